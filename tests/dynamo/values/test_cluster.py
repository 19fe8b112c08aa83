"""The gossiped cluster state: merging, and the phases of a change."""

from collections.abc import Callable
from functools import reduce

import pytest
from hypothesis import given
from hypothesis import strategies as st

from dynamo.values.changes import advance, clear, commit, depart, stage
from dynamo.values.cluster import (
    Change,
    ChangeKind,
    ClusterState,
    Delta,
    Member,
    Phase,
    RingVersion,
    Seen,
    all_have_seen,
    delta,
    initial_state,
    merge,
)

NAMES = ("n1", "n2", "n3", "n4")
CHANGES = [
    Change(ChangeKind.JOIN, "n5", address="n5:1"),
    Change(ChangeKind.LEAVE, "n2"),
    Change(ChangeKind.REPLACE, "n3", by="n6", address="n6:1"),
    Change(ChangeKind.REMOVE, "n4"),
    Change(ChangeKind.REMOVE, "n2"),
]


def with_reports(cluster: ClusterState, *names: str, ready: bool = True) -> ClusterState:
    """Return `cluster` after the named nodes have acknowledged its ring state."""
    reports = {name: Seen(cluster.ring_state.ring_version, ready) for name in names}
    return cluster._replace(seen={**cluster.seen, **reports})


def stable_cluster(names: tuple[str, ...] = NAMES, n: int = 3) -> ClusterState:
    cluster = advance(
        with_reports(initial_state({name: f"{name}:1" for name in names}, 8, n), *names)
    )
    return with_reports(cluster, *names)


def committed(change: Change, cluster: ClusterState | None = None, by: str = "n1") -> ClusterState:
    return commit(stage(cluster or stable_cluster(), change, by), by)


def after_all_report(cluster: ClusterState, *, ready: bool = True) -> ClusterState:
    return advance(with_reports(cluster, *cluster.ring_state.live, ready=ready))


# Merging reachable cluster states ----------------------------------------------------------------

Nodes = dict[str, ClusterState]
Action = Callable[[Nodes, str, str, Change], ClusterState]


def _restart(nodes: Nodes, me: str, other: str, change: Change) -> ClusterState:
    mine = nodes[me]
    if me not in mine.members:
        return mine
    member = mine.members[me]
    again = member._replace(version=member.version + 1, incarnation=member.incarnation + 7)
    return mine._replace(members={**mine.members, me: again})


def _report(nodes: Nodes, me: str, other: str, change: Change) -> ClusterState:
    cluster = nodes[me]
    return advance(with_reports(cluster, me) if me in cluster.ring_state.live else cluster)


ACTIONS: list[Action] = [
    lambda nodes, me, other, change: merge(nodes[me], nodes[other]),
    lambda nodes, me, other, change: merge(nodes[me], nodes[other]),
    _report,
    _report,
    _restart,
    lambda nodes, me, other, change: stage(nodes[me], change, me),
    lambda nodes, me, other, change: commit(nodes[me], me),
    lambda nodes, me, other, change: clear(nodes[me], me),
    lambda nodes, me, other, change: depart(nodes[me], me),
]


@st.composite
def reachable_states(draw: st.DrawFn) -> list[ClusterState]:
    """Generate the states of several nodes after random gossip, changes and restarts."""
    start = draw(
        st.sampled_from(
            [stable_cluster(), initial_state({name: f"{name}:1" for name in NAMES}, 8, 3)]
        )
    )
    nodes = dict.fromkeys((*NAMES, "n5", "n6"), start)
    name = st.sampled_from(sorted(nodes))
    steps = st.tuples(st.sampled_from(ACTIONS), name, name, st.sampled_from(CHANGES))
    for action, me, other, change in draw(st.lists(steps, max_size=40)):
        if me not in nodes[me].ring_state.members and action not in ACTIONS[:2]:
            continue  # a node that is not a member only receives gossip
        try:
            nodes[me] = action(nodes, me, other, change)
        except ValueError:
            continue
    return list(nodes.values())


@pytest.mark.slow
@given(reachable_states(), st.randoms())
def test_merge_is_commutative_associative_and_idempotent(
    states: list[ClusterState], random: object
) -> None:
    one, two, three = states[:3]
    assert merge(one, two) == merge(two, one)
    assert merge(one, merge(two, three)) == merge(merge(one, two), three)
    assert merge(one, one) == one
    assert merge(merge(one, two), two) == merge(one, two)
    assert reduce(merge, states) == reduce(merge, reversed(states))


@pytest.mark.slow
@given(reachable_states())
def test_ring_versions_never_decrease(states: list[ClusterState]) -> None:
    for one in states:
        assert advance(one).ring_state.ring_version >= one.ring_state.ring_version
        for other in states:
            merged = merge(one, other)
            assert merged.ring_state.ring_version == max(
                one.ring_state.ring_version, other.ring_state.ring_version
            )
            for name, seen in merged.seen.items():
                assert seen >= one.seen.get(name, seen)


@pytest.mark.slow
@given(reachable_states())
def test_every_member_has_an_address(states: list[ClusterState]) -> None:
    for cluster in states:
        assert cluster.members.keys() == {*cluster.ring_state.members}
        assert {*cluster.ring_state.owners, *cluster.ring_state.target} <= cluster.members.keys()


@pytest.mark.slow
@given(reachable_states())
def test_delta_contains_exactly_the_state_that_the_receiver_lacks(
    states: list[ClusterState],
) -> None:
    for one in states:
        for known in states:
            merged = merge(one, known)
            difference = delta(merged, known)
            assert merge(known, difference) == merged
            assert bool(difference) == (merged != known)
            if merged.ring_state.ring_version == known.ring_state.ring_version:
                assert difference.ring_state is None


def test_entries_of_a_node_that_is_not_a_member_are_dropped() -> None:
    cluster = stable_cluster()
    stranger = Delta(
        None, {"n9": Member("n9:1", 3)}, {"n9": Seen(cluster.ring_state.ring_version, True)}
    )
    assert merge(cluster, stranger) == cluster


# New clusters ------------------------------------------------------------------------------------


def test_all_initial_members_compute_the_same_state() -> None:
    addresses = {name: f"{name}:1" for name in NAMES}
    backwards = dict(reversed(addresses.items()))
    assert initial_state(addresses, 8, 3) == initial_state(backwards, 8, 3)
    assert (
        initial_state(addresses, 8, 3).ring_state.ring_version
        != initial_state(addresses, 8, 2).ring_state.ring_version
    )
    moved = {**addresses, "n4": "elsewhere:1"}
    assert (
        initial_state(addresses, 8, 3).ring_state.cluster_id
        != initial_state(moved, 8, 3).ring_state.cluster_id
    )


def test_the_state_with_fewer_initial_members_wins() -> None:
    """A node that was added to the configuration starts with a state that includes it."""
    old = initial_state({name: f"{name}:1" for name in NAMES}, 8, 3)
    new = initial_state({name: f"{name}:1" for name in (*NAMES, "n5")}, 8, 3)
    assert merge(new, old).ring_state == merge(old, new).ring_state == old.ring_state


def test_an_existing_cluster_wins_over_a_new_one() -> None:
    alone = initial_state({"n5": "n5:1"}, 8, 3)
    assert merge(alone, stable_cluster()).ring_state == stable_cluster().ring_state


def test_a_cluster_starts_when_all_initial_members_have_connected() -> None:
    cluster = initial_state({name: f"{name}:1" for name in NAMES}, 8, 3)
    assert advance(with_reports(cluster, "n1", "n2", "n3")).ring_state.ring_version.epoch == 0
    assert advance(with_reports(cluster, *NAMES)).ring_state.ring_version == RingVersion(1)


def test_nothing_is_staged_before_all_initial_members_have_connected() -> None:
    cluster = with_reports(initial_state({name: f"{name}:1" for name in NAMES}, 8, 3), "n1", "n3")
    with pytest.raises(ValueError, match="members have connected yet; missing: n2, n4"):
        stage(cluster, CHANGES[0], "n1")


# A change and its phases -------------------------------------------------------------------------


@pytest.mark.parametrize("change", CHANGES, ids=str)
def test_ring_change_completes_all_its_phases(change: Change) -> None:
    bootstrapping = committed(change)
    old, new = bootstrapping.ring_state.owners, bootstrapping.ring_state.target
    assert bootstrapping.ring_state.phase is Phase.BOOTSTRAPPING
    assert bootstrapping.ring_state.reading.owners == old
    assert [ring.owners for ring in bootstrapping.ring_state.writing] == [old, new]
    switching = after_all_report(bootstrapping)
    assert switching.ring_state.phase is Phase.SWITCHING
    assert switching.ring_state.reading.owners == new
    assert [ring.owners for ring in switching.ring_state.writing] == [old, new]
    stable = after_all_report(switching)
    assert stable.ring_state.phase is Phase.STABLE
    assert stable.ring_state.owners == new
    assert [ring.owners for ring in stable.ring_state.writing] == [new]
    assert stable.ring_state.ring_version.epoch == bootstrapping.ring_state.ring_version.epoch + 2
    gone = change.node if change.kind is not ChangeKind.JOIN else ""
    assert gone not in stable.ring_state.owners
    assert (change.joins or "n1") in stable.ring_state.owners
    assert after_all_report(stable) == with_reports(stable, *stable.ring_state.live)


def test_next_phase_waits_until_every_member_has_seen_the_current_phase() -> None:
    bootstrapping = committed(CHANGES[0])
    assert not all_have_seen(bootstrapping)
    for absent in bootstrapping.ring_state.live:
        others = [name for name in bootstrapping.ring_state.live if name != absent]
        assert advance(with_reports(bootstrapping, *others)).ring_state == bootstrapping.ring_state


def test_reads_use_the_new_owners_only_when_all_are_complete() -> None:
    bootstrapping = committed(CHANGES[0])
    waiting = with_reports(
        with_reports(bootstrapping, *bootstrapping.ring_state.live), "n5", ready=False
    )
    assert advance(waiting).ring_state == bootstrapping.ring_state
    assert advance(with_reports(waiting, "n5")).ring_state.phase is Phase.SWITCHING


def test_leaving_node_stays_a_member_until_it_announces_its_departure() -> None:
    stable = after_all_report(after_all_report(committed(Change(ChangeKind.LEAVE, "n2"))))
    assert "n2" in stable.ring_state.members
    with pytest.raises(ValueError, match="a membership change is in progress"):
        stage(stable, CHANGES[0], "n1")
    left = depart(stable, "n2")
    assert "n2" not in left.ring_state.members
    assert left.ring_state.ring_version > stable.ring_state.ring_version
    assert "n2" not in left.members


def test_node_cannot_depart_while_it_owns_partitions() -> None:
    for cluster in (stable_cluster(), committed(Change(ChangeKind.LEAVE, "n2"))):
        with pytest.raises(ValueError, match="n2 is still in use"):
            depart(cluster, "n2")


# Dead members ------------------------------------------------------------------------------------


def test_dead_members_block_nothing_and_stay_removed() -> None:
    bootstrapping = committed(Change(ChangeKind.REMOVE, "n4"))
    assert bootstrapping.ring_state.removed == ("n4",)
    stable = after_all_report(after_all_report(bootstrapping))
    assert stable.ring_state.phase is Phase.STABLE
    assert stable.ring_state.members == ("n1", "n2", "n3")
    assert (stable.ring_state.dead, stable.ring_state.removed) == ((), ("n4",))


@pytest.mark.parametrize("n", [1, 3])
@pytest.mark.parametrize("change", [CHANGES[0], CHANGES[2]], ids=str)
def test_reads_never_switch_to_a_removed_joining_node(change: Change, n: int) -> None:
    joining = committed(change, stable_cluster(n=n))
    cluster = committed(Change(ChangeKind.REMOVE, change.joins), joining)
    assert advance(with_reports(cluster, "n1", "n2")).ring_state == cluster.ring_state
    # The target must change before any node is ready, because older releases would then switch.
    cluster = after_all_report(cluster, ready=False)
    for _ in range(2):
        assert all(change.joins not in ring.members for ring in cluster.ring_state.writing)
        cluster = after_all_report(cluster)
    assert (cluster.ring_state.phase, cluster.ring_state.members) == (Phase.STABLE, NAMES)


@pytest.mark.parametrize(
    ("name", "phase"),
    [("n3", Phase.BOOTSTRAPPING), ("n3", Phase.SWITCHING), ("n5", Phase.SWITCHING)],
)
def test_removal_unblocks_the_current_ring_change_and_is_applied_afterwards(
    phase: Phase, name: str
) -> None:
    cluster = committed(CHANGES[0])
    if phase is Phase.SWITCHING:
        cluster = after_all_report(cluster)
    target = cluster.ring_state.target
    others = [other for other in cluster.ring_state.live if other != name]
    assert advance(with_reports(cluster, *others)).ring_state == cluster.ring_state
    removed = committed(Change(ChangeKind.REMOVE, name), cluster)
    # The target ring must not change, because a member in the next phase may already read from it.
    assert (removed.ring_state.target, removed.ring_state.phase) == (target, phase)
    while removed.ring_state.target == target:
        removed = after_all_report(removed)
    assert removed.ring_state.owners == target
    removed = after_all_report(removed)
    assert (removed.ring_state.phase, removed.ring_state.dead) == (Phase.BOOTSTRAPPING, (name,))
    stable = after_all_report(after_all_report(removed))
    assert name not in (*stable.ring_state.members, *stable.ring_state.owners)
    assert stable.ring_state.removed == (name,)


def test_a_removal_is_lost_if_a_member_has_begun_the_next_phase() -> None:
    bootstrapping = committed(CHANGES[0])
    ahead = after_all_report(bootstrapping)
    removed = committed(Change(ChangeKind.REMOVE, "n3"), bootstrapping)
    assert merge(removed, ahead).ring_state == ahead.ring_state
    again = committed(Change(ChangeKind.REMOVE, "n3"), ahead)
    assert again.ring_state.dead == ("n3",)


def test_one_of_two_concurrent_changes_wins_and_the_loser_can_tell() -> None:
    one = committed(CHANGES[0], by="n1")
    other = committed(CHANGES[1], by="n2")
    both = merge(one, other)
    assert both.ring_state == other.ring_state
    # The different ring version shows n1 that its change was lost.
    assert both.ring_state.ring_version != one.ring_state.ring_version
    assert "n5" not in both.members
    assert both.ring_state.staged == ()


def test_a_node_that_was_removed_may_join_again() -> None:
    stable = after_all_report(after_all_report(committed(Change(ChangeKind.REMOVE, "n4"))))
    stable = with_reports(stable, *stable.ring_state.live)
    assert committed(Change(ChangeKind.JOIN, "n4", address="n4:2"), stable).ring_state.removed == ()


# Changes that are refused ------------------------------------------------------------------------


@pytest.mark.parametrize(
    ("change", "complaint"),
    [
        (
            Change(ChangeKind.JOIN, "n1", address="n9:1"),
            "n1 is already a member; members: n1, n2, n3, n4",
        ),
        (Change(ChangeKind.JOIN, "n5", address="n1:1"), "n1:1 is the address of n1"),
        (Change(ChangeKind.JOIN, "n5"), "the address of n5 is missing"),
        (Change(ChangeKind.LEAVE, "n9"), "n9 is not a member; members: n1, n2, n3, n4"),
        (Change(ChangeKind.REPLACE, "n9", by="n5", address="n5:1"), "n9 is not a member"),
        (Change(ChangeKind.REPLACE, "n2", by="n3", address="n5:1"), "n3 is already a member"),
        (Change(ChangeKind.REMOVE, "n1"), "n1 answers, so it is not dead"),
    ],
    ids=str,
)
def test_impossible_membership_change_is_refused(change: Change, complaint: str) -> None:
    with pytest.raises(ValueError, match=complaint):
        stage(stable_cluster(), change, "n1")


def test_staging_a_second_change_for_the_same_node_is_refused() -> None:
    cluster = stage(stable_cluster(), Change(ChangeKind.LEAVE, "n2"), "n1")
    for change in (
        Change(ChangeKind.REMOVE, "n2"),
        Change(ChangeKind.REPLACE, "n2", by="n5", address="n5:1"),
    ):
        with pytest.raises(ValueError, match="leave n2 is already staged; `dynamo plan --clear`"):
            stage(cluster, change, "n1")


def test_only_removals_are_accepted_during_a_change() -> None:
    bootstrapping = committed(CHANGES[0])
    with pytest.raises(ValueError, match="change is in progress: see `dynamo transfers`"):
        stage(bootstrapping, Change(ChangeKind.LEAVE, "n2"), "n1")
    assert stage(bootstrapping, Change(ChangeKind.REMOVE, "n2"), "n1").ring_state.staged


def test_a_plan_is_not_committed_during_another_change() -> None:
    planned = stage(stable_cluster(), Change(ChangeKind.LEAVE, "n2"), "n1")
    bootstrapping = committed(CHANGES[0])
    overtaken = bootstrapping._replace(
        ring_state=bootstrapping.ring_state._replace(staged=planned.ring_state.staged)
    )
    with pytest.raises(ValueError, match="a membership change is in progress"):
        commit(overtaken, "n1")


def test_an_empty_plan_is_not_committed() -> None:
    with pytest.raises(ValueError, match="nothing is staged; see `dynamo join --help`"):
        commit(stable_cluster(), "n1")


def test_clear_discards_the_plan_and_does_nothing_without_one() -> None:
    planned = stage(stable_cluster(), CHANGES[0], "n1")
    assert clear(planned, "n2").ring_state.staged == ()
    assert clear(planned, "n2").ring_state.ring_version > planned.ring_state.ring_version
    assert clear(stable_cluster(), "n2") == stable_cluster()


def test_the_last_member_can_not_leave() -> None:
    alone = stable_cluster(("n1",), 1)
    with pytest.raises(ValueError, match="n1 is the last member; a cluster needs one"):
        stage(alone, Change(ChangeKind.LEAVE, "n1"), "n1")


def test_below_n_members_nodes_leave_one_at_a_time() -> None:
    """With three replicas, a write may be stored only on the two nodes that would leave."""
    three = stable_cluster(NAMES[:3])
    one_leaves = stage(three, Change(ChangeKind.LEAVE, "n2"), "n1")
    with pytest.raises(ValueError, match="3 members, let the nodes leave one at a time"):
        stage(one_leaves, Change(ChangeKind.LEAVE, "n3"), "n1")
    replaced = Change(ChangeKind.REPLACE, "n3", by="n5", address="n5:1")
    assert stage(stage(three, replaced, "n1"), Change(ChangeKind.JOIN, "n6", address="n6:1"), "n1")


def test_join_is_refused_if_members_would_outnumber_partitions() -> None:
    eight = stable_cluster(tuple(f"n{number}" for number in range(1, 9)))
    with pytest.raises(ValueError, match="8 partitions can't be shared by more nodes"):
        stage(eight, Change(ChangeKind.JOIN, "n9", address="n9:1"), "n1")


@pytest.mark.parametrize(
    ("members", "other"),
    [
        (7, Change(ChangeKind.REPLACE, "n7", by="n8", address="n8:1")),
        (8, Change(ChangeKind.LEAVE, "n8")),
        (8, Change(ChangeKind.REMOVE, "n8")),
    ],
    ids=lambda value: str(value),
)
def test_departing_nodes_do_not_count_toward_the_member_limit(members: int, other: Change) -> None:
    cluster = stable_cluster(tuple(f"n{number}" for number in range(1, members + 1)))
    join = Change(ChangeKind.JOIN, "n9", address="n9:1")
    changing = committed(join, stage(cluster, other, "n1"))
    assert len(set(changing.ring_state.target)) == 8, "each has one of the 8 partitions"
    too_many = Change(ChangeKind.JOIN, "n10", address="n10:1")
    with pytest.raises(ValueError, match="8 partitions can't be shared by more nodes"):
        stage(stage(stage(cluster, other, "n1"), join, "n1"), too_many, "n1")
