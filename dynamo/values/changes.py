"""Changes of members or layout: what operators stage and commit, and the phases that follow.

A change moves partitions from their present owners to the `target` owners, in phases:

    STABLE          Reads and writes use the owners.
    BOOTSTRAPPING   Reads use the old owners. Writes need a quorum of the old owners and one of the
                    target owners. New owners copy their partitions from the others.
    SWITCHING       All new owners are complete. Reads use the target owners; writes still need both
                    quorums.
    STABLE          The target owners have become the owners.

The quorums of one phase and the next intersect, those of phases further apart need not. So a phase
begins only when all members have *seen* the one before it. `advance` decides that by a rule that
gives the same result on every node. No leader is needed, and no two nodes can disagree.

The number of replicas changes in the same way: the target lists are longer or shorter, and each
ring has its own quorums. If they are shorter, the owners that stay catch up while BOOTSTRAPPING.

A member that is down blocks a change until an operator declares it dead. The others then refuse its
messages permanently. The declaration keeps the target, because a node may already be in the next
phase and read from the target owners. If all members see the declaration while BOOTSTRAPPING, and
the dead member was to gain partitions, the change begins again with a new target. Otherwise the
next change takes the partitions of the dead member away.

Sources: the joint quorum is that of Raft's joint consensus (Ongaro and Ousterhout 2014, section 6).
Riak's ring gossip also waits until all members have seen a change.
"""

import math
from collections import Counter
from collections.abc import Collection, Sequence
from itertools import chain

from dynamo.values.cluster import (
    Change,
    ChangeKind,
    ClusterState,
    Layout,
    Member,
    Phase,
    RingState,
    RingVersion,
    all_have_seen,
    only_members,
    sites_of,
    without,
)
from dynamo.values.domains import Domains, Site
from dynamo.values.joins import add_joiners
from dynamo.values.rebalance import Lists, rebalance, shares

_IN_PROGRESS = (
    "a membership change is in progress: see `dynamo transfers`, and wait until it is done"
)


def advance(cluster: ClusterState) -> ClusterState:
    """Begin the next phase if all live members have seen this one and are ready.

    >>> from dynamo.values.cluster import Seen, initial_state
    >>> alone = initial_state({"n1": "127.0.0.1:7401"}, partitions=4, n=1)
    >>> alone = alone._replace(seen={"n1": Seen(alone.ring_state.ring_version, ready=True)})
    >>> advance(alone).ring_state.ring_version
    RingVersion(epoch=1, stage=0, proposer='')
    """
    ring_state = cluster.ring_state
    is_final = (
        ring_state.phase is Phase.STABLE
        and not ring_state.dead
        and ring_state.ring_version.epoch > 0
    )
    if is_final or not all_have_seen(cluster):
        return cluster
    next_version = RingVersion(ring_state.ring_version.epoch + 1)
    if ring_state.phase is Phase.BOOTSTRAPPING and _moves_to_dead_member(ring_state):
        # The higher stage distinguishes this state from a stored state that began SWITCHING as
        # `next_version`.
        ring_state = _begin_without_dead(cluster, next_version._replace(stage=1))
    elif ring_state.phase is Phase.BOOTSTRAPPING:
        if not all(cluster.seen[member].ready for member in ring_state.live):
            return cluster
        ring_state = ring_state._replace(ring_version=next_version, phase=Phase.SWITCHING)
    elif ring_state.phase is Phase.SWITCHING:
        gone = without(ring_state.dead, ring_state.final.members)
        ring_state = ring_state._replace(
            ring_version=next_version,
            phase=Phase.STABLE,
            n=ring_state.final.n,
            owners=ring_state.target,
            lists=ring_state.target_lists,
            target=(),
            target_lists=(),
            target_n=0,
            members=without(ring_state.members, gone),
            dead=without(ring_state.dead, gone),
        )
    elif ring_state.dead:  # remove the members that were declared dead during the last change
        ring_state = _begin_without_dead(cluster, next_version)
    else:  # all initial members have seen each other
        ring_state = ring_state._replace(ring_version=next_version)
    return only_members(cluster._replace(ring_state=ring_state))


def _moves_to_dead_member(ring_state: RingState) -> bool:
    """Return whether the change in progress gives a partition to a member that is dead."""
    before, after = ring_state.writing
    return any(
        set(after.held_by(node, after.n)).difference(before.held_by(node, before.n))
        for node in ring_state.dead
    )


def _begin_without_dead(cluster: ClusterState, ring_version: RingVersion) -> RingState:
    """Begin to move partitions from their present owners to live members, replacing any target."""
    ring_state = cluster.ring_state
    sites = sites_of(cluster, ring_state.members)
    present = ring_state._replace(target=(), target_lists=(), target_n=0, sites=sites)
    n = ring_state.final.n
    lists = _target(present.final.preference_lists, _remaining_sites(present), n)
    return _begin(present, ring_version, n, lists)


def stage(cluster: ClusterState, change: Change, proposer: str) -> ClusterState:
    """Add a change to the plan. Raises ValueError with the reason if it can't be made."""
    _check(cluster, change, proposer)
    staged = (*cluster.ring_state.staged, change)
    return cluster._replace(ring_state=_with_plan(cluster.ring_state, staged, proposer))


def clear(cluster: ClusterState, proposer: str) -> ClusterState:
    if not cluster.ring_state.staged:
        return cluster
    return cluster._replace(ring_state=_with_plan(cluster.ring_state, (), proposer))


def _with_plan(ring_state: RingState, staged: tuple[Change, ...], proposer: str) -> RingState:
    known = ring_state.ring_version
    ring_version = RingVersion(known.epoch, known.stage + 1, proposer)
    return ring_state._replace(ring_version=ring_version, staged=staged)


def commit(cluster: ClusterState, proposer: str, layout: Layout | None = None) -> ClusterState:
    """Begin all staged changes, and the change to `layout` if one is given.

    Members that `layout` does not mention keep their sites. Raises ValueError with the reason if
    the changes can't begin.
    """
    ring_state = cluster.ring_state
    if layout is not None:
        _check_layout(cluster, layout)
    elif not ring_state.staged:
        raise ValueError("nothing is staged; see `dynamo join --help` and `dynamo leave --help`")
    dead = {change.node for change in ring_state.staged if change.kind is ChangeKind.REMOVE}
    if ring_state.phase is not Phase.STABLE:
        return cluster._replace(ring_state=_declare_dead(ring_state, dead, proposer))
    joining = {change.joins: change.address for change in ring_state.staged if change.joins}
    left = {
        change.node
        for change in ring_state.staged
        if change.kind in (ChangeKind.LEAVE, ChangeKind.REPLACE)
    }
    members = {**cluster.members, **{name: Member(at) for name, at in joining.items()}}
    cluster = cluster._replace(members=members)
    names = sorted({*ring_state.members, *joining})
    n, sites = layout or (ring_state.n, ())
    new_sites = {site.node: site for site in sites}
    planned = ring_state._replace(
        members=tuple(names),
        sites=tuple(new_sites.get(site.node, site) for site in sites_of(cluster, names)),
        leaving=tuple(sorted({*ring_state.leaving, *left} - dead)),
        dead=tuple(sorted({*ring_state.dead, *dead})),
        removed=tuple(sorted({*ring_state.removed, *dead} - set(joining))),
        staged=(),
    )
    ring_version = RingVersion(ring_state.ring_version.epoch + 1, proposer=proposer)
    remaining = _remaining_sites(planned)
    lists = None
    if _only_adds_members(cluster, remaining, n):
        lists = add_joiners(ring_state.final.preference_lists, remaining, n)
    lists = lists or _target(_with_replacements(ring_state), remaining, n)
    return only_members(cluster._replace(ring_state=_begin(planned, ring_version, n, lists)))


def _only_adds_members(cluster: ClusterState, remaining: Sequence[Site], n: int) -> bool:
    """Return whether the plan consists of joins, and gives the old members no reason to move data.

    `remaining` and `n` are the sites and the number of replicas after the plan.
    """
    ring_state = cluster.ring_state
    old_sites = sites_of(cluster, ring_state.members)
    old_domains = Domains(old_sites, ring_state.n)
    return (
        {change.kind for change in ring_state.staged} == {ChangeKind.JOIN}
        and set(old_sites).issubset(remaining)
        and min(n, len(old_sites)) == old_domains.n
        and all(map(old_domains.is_spread, ring_state.final.preference_lists))
    )


def _with_replacements(ring_state: RingState) -> Lists:
    """Return the preference lists with each staged replacement substituted for its old node."""
    successors = {change.node: change.by for change in ring_state.staged if change.by}
    lists = ring_state.final.preference_lists
    return tuple(tuple(successors.get(node, node) for node in nodes) for nodes in lists)


def _declare_dead(ring_state: RingState, dead: Collection[str], proposer: str) -> RingState:
    """Continue the change in progress without `dead`; `advance` removes them when it is done.

    The epoch stays the same. So if a member has already begun the next phase, its state wins, and
    the removal must be repeated.
    """
    if any(change.kind is not ChangeKind.REMOVE for change in ring_state.staged):
        raise ValueError(_IN_PROGRESS)
    return _with_plan(ring_state, (), proposer)._replace(
        leaving=without(ring_state.leaving, dead),
        dead=tuple(sorted({*ring_state.dead, *dead})),
        removed=tuple(sorted({*ring_state.removed, *dead})),
    )


def depart(cluster: ClusterState, name: str) -> ClusterState:
    """Remove a leaving member that owns no partition any more."""
    ring_state = cluster.ring_state
    if name not in ring_state.leaving or any(name in ring.members for ring in ring_state.writing):
        raise ValueError(f"{name} is still in use and can't depart")
    left = ring_state._replace(
        ring_version=RingVersion(ring_state.ring_version.epoch + 1, proposer=name),
        members=without(ring_state.members, [name]),
        leaving=without(ring_state.leaving, [name]),
    )
    return only_members(cluster._replace(ring_state=left))


def _remaining_sites(ring_state: RingState) -> list[Site]:
    stay = set(ring_state.live).difference(ring_state.leaving)
    return [site for site in ring_state.sites if site.node in stay]


def _begin(ring_state: RingState, ring_version: RingVersion, n: int, lists: Lists) -> RingState:
    """Begin to move partitions to the preference lists `lists`, for `n` replicas.

    If nothing must move, the phase stays stable.
    """
    if lists != ring_state.final.preference_lists or n != ring_state.n:
        return ring_state._replace(
            ring_version=ring_version,
            phase=Phase.BOOTSTRAPPING,
            target=tuple(nodes[0] for nodes in lists),
            target_lists=lists,
            target_n=0 if n == ring_state.n else n,
        )
    members = without(ring_state.members, ring_state.dead)
    return ring_state._replace(
        ring_version=ring_version, phase=Phase.STABLE, target=(), members=members, dead=()
    )


def _target(present: Lists, sites: Sequence[Site], n: int) -> Lists:
    """Return the target preference lists for the nodes at `sites`.

    The `present` lists are kept if they are spread over the failure domains, and each node is
    less than `n` copies from its share. Lists from a walk around the ring can't be more even,
    because there each partition that a node owns gives it `n` copies.
    """
    domains = Domains(sites, n)
    wanted = shares(present, sites, n)
    held = Counter(chain.from_iterable(present))
    is_good = (
        held.keys() == wanted.keys()
        and all(len(nodes) == domains.n and domains.is_spread(nodes) for nodes in present)
        and all(abs(held[node] - share) < domains.n for node, share in wanted.items())
    )
    return present if is_good else rebalance(present, sites, n)


def _check_layout(cluster: ClusterState, layout: Layout) -> None:
    _check_connected(cluster)
    if cluster.ring_state.phase is not Phase.STABLE:
        raise ValueError(_IN_PROGRESS)
    if layout.n < 1 or not all(0 < site.capacity < math.inf for site in layout.sites):
        raise ValueError("the number of replicas and all capacities must be above 0")


def _check_connected(cluster: ClusterState) -> None:
    ring_state = cluster.ring_state
    if ring_state.ring_version.epoch == 0:
        seen_by = [
            name
            for name, seen in cluster.seen.items()
            if seen.ring_version == ring_state.ring_version
        ]
        missing = ", ".join(without(ring_state.members, seen_by))
        raise ValueError(f"not all initial members have connected yet; missing: {missing}")


def _check(cluster: ClusterState, change: Change, proposer: str) -> None:
    """Raise ValueError, with the reason for the operator, if a change can't be made."""
    ring_state = cluster.ring_state
    node = change.node
    _check_connected(cluster)
    if (
        ring_state.phase is not Phase.STABLE or ring_state.leaving
    ) and change.kind is not ChangeKind.REMOVE:
        raise ValueError(_IN_PROGRESS)
    for other in ring_state.staged:
        if {node, change.joins} & {other.node, other.joins} - {""}:
            raise ValueError(f"{other} is already staged; `dynamo plan --clear` discards the plan")
    if change.joins and not change.address:
        raise ValueError(f"the address of {change.joins} is missing")
    if change.joins in ring_state.members:
        raise ValueError(
            f"{change.joins} is already a member; members: {', '.join(ring_state.members)}"
        )
    taken = [name for name, member in cluster.members.items() if member.address == change.address]
    if change.joins and taken:
        raise ValueError(f"{change.address} is the address of {taken[0]}")
    if change.kind is ChangeKind.JOIN:
        if len(staying(ring_state, (*ring_state.staged, change))) > len(ring_state.owners):
            raise ValueError(f"{len(ring_state.owners)} partitions can't be shared by more nodes")
        return
    if node not in ring_state.members:
        raise ValueError(f"{node} is not a member; members: {', '.join(ring_state.members)}")
    if node in ring_state.dead:
        raise ValueError(f"{node} is already declared dead")
    if change.kind is ChangeKind.REMOVE and node == proposer:
        raise ValueError(
            f"{node} answers, so it is not dead; `dynamo leave {node}` removes it without losing "
            "data"
        )
    _check_stay(ring_state, (*ring_state.staged, change))


def _check_stay(ring_state: RingState, staged: Sequence[Change]) -> None:
    """Raise ValueError if the remaining members can't do without those that leave."""
    gone = [change for change in staged if change.kind is not ChangeKind.JOIN]
    stay = staying(ring_state, staged)
    if not stay:
        raise ValueError(f"{gone[-1].node} is the last member; a cluster needs one")
    # With fewer than n members left, no other node takes over their copies, and the leaving nodes
    # may have all W copies of a write.
    leaves = any(change.kind is ChangeKind.LEAVE for change in gone)
    if leaves and len(gone) > 1 and len(stay) < ring_state.n:
        raise ValueError(
            f"only {len(stay)} would remain, and each key has {ring_state.n} replicas: to shrink "
            f"the cluster below {ring_state.n} members, let the nodes leave one at a time"
        )


def staying(ring_state: RingState, staged: Sequence[Change]) -> set[str]:
    """Return the members that will share the partitions after the staged changes."""
    joining = {change.joins for change in staged}
    gone = {change.node for change in staged if change.kind is not ChangeKind.JOIN}
    return {*ring_state.live, *joining} - {"", *ring_state.leaving, *gone}
