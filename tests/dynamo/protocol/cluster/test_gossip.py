"""How one node sends and receives cluster state (Dynamo paper, sections 4.8.1 and 4.8.2).

`test_gossip_model.py` tests several nodes together, with ring changes and faults.
"""

import math
from collections.abc import Iterable
from dataclasses import replace
from itertools import count

from dynamo.disk.contract import MemoryDisk
from dynamo.disk.write_batch import WriteBatch
from dynamo.protocol.admission.controller import Controller
from dynamo.protocol.cluster.failure_detector import FailureDetector
from dynamo.protocol.cluster.gossip import FANOUT, REPLY_PERIODS, RUMOUR_S, Gossiper, load
from dynamo.protocol.cluster.view import View
from dynamo.protocol.component import NodeContext
from dynamo.protocol.messages import (
    CommitPlan,
    Envelope,
    ErrorReply,
    Gossip,
    GossipReply,
    Message,
    Rumour,
    RumourReply,
    StageChange,
)
from dynamo.protocol.settings import Settings
from dynamo.values.changes import commit, stage
from dynamo.values.cluster import (
    Change,
    ChangeKind,
    ClusterState,
    Delta,
    Member,
    Phase,
    RingState,
    RingVersion,
    Seen,
    initial_state,
)
from tests.dynamo.protocol.bench import cluster_of, ring_of

SETTINGS = Settings(gossip_s=1.0, resend_s=0.5, suspect_s=1.5)
SEVEN_NODES = cluster_of(ring_of(7))
NEW_CLUSTER = initial_state(
    {name: f"host-of-{name}" for name in ("n1", "n2", "n3")}, partitions=8, n=3
)
"""The initial state that three nodes compute before they have contacted each other."""


class GossipBench:
    """The gossiper of node `n1`, with its disk.

    `fills` lists the partitions that the gossiper has asked the node to copy from other replicas.
    """

    def __init__(
        self,
        cluster: ClusterState = SEVEN_NODES,
        settings: Settings = SETTINGS,
        silent: bool = False,
        has_old_copies: bool = False,
    ) -> None:
        ids, self.now, self.fills = count(1).__next__, 0.0, list[int]()
        self.disk = MemoryDisk()
        self._staging = WriteBatch(self.disk, read_only=silent)
        self.view = View("n1", cluster)
        self.members = FailureDetector("n1", self.view.members, settings, ids)
        self.synced: list[bool] = []
        """Whether each step that wrote to disk requested an fsync."""
        self.gossip = Gossiper(
            NodeContext(
                self.view,
                self._staging,
                settings,
                self.members,
                7,
                lambda: 0.0,
                iter([ids]),
                Controller(),
            ),
            "host-of-n1",
            begin_fill=self.fills.extend,
            begin_rebuild=self.fills.extend,
            lacks_any=lambda: bool(self.fills),
            catch_up=self.fills.extend,
            filling=lambda: self.fills,
            endangers_replicas=lambda ring_state: False,
            has_old_copies=lambda: has_old_copies,
            silent=silent,
        )

    def mark_all_down(self) -> None:
        for member in self.members.others:
            self.members.mark_down(member, self.now)

    def hears(self, message: Message, sender: str = "n2") -> list[Message]:
        """Deliver `message`, and return all messages that the gossiper sends in that step."""
        envelope = Envelope(sender, "n1", message)
        handle = self.gossip.handlers.get(type(message), self.gossip.on_reply)
        return self._step(handle(envelope, self.now))

    def at(self, now: float) -> list[Message]:
        """Advance the clock to `now`, and return the messages that the gossiper sends."""
        self.now = now
        return self._step([])

    def _step(self, sent: Iterable[Envelope]) -> list[Message]:
        envelopes = [*sent, *self.gossip.tick(self.now)]
        writes, sync = self._staging.take()
        self.disk.commit(writes, sync=sync)
        self.synced += [sync] if writes else []
        return [envelope.message for envelope in envelopes]

    @property
    def on_disk(self) -> ClusterState:
        known = load(self._staging)
        assert known is not None
        return known


def settled(cluster: ClusterState = SEVEN_NODES, settings: Settings = SETTINGS) -> GossipBench:
    """Return a gossiper that has finished starting and has announced its new incarnation."""
    gossiping = GossipBench(cluster, settings)
    for asked in gossiping.at(0.0):
        if isinstance(asked, Gossip):
            gossiping.hears(GossipReply(asked.id, None))
    gossiping.at(0.5)
    assert gossiping.gossip.settled
    return gossiping


def seen_by(name: str, rank: RingVersion, ready: bool = True) -> Delta:
    return Delta(None, {}, {name: Seen(rank, ready)})


def rumours(messages: Iterable[Message]) -> list[Rumour]:
    return [message for message in messages if isinstance(message, Rumour)]


NEXT_VERSION = RingVersion(SEVEN_NODES.ring_state.ring_version.epoch + 1)
JOINING = commit(
    stage(SEVEN_NODES, Change(ChangeKind.JOIN, "n8", address="host-of-n8"), "n2"), "n2"
)
"""The seven-node cluster while an eighth node is joining."""


# Gossip rounds ------------------------------------------------------------------------------------


def test_idle_node_sends_one_gossip_message_per_round() -> None:
    gossiping = settled()
    for number in range(1, 6):
        wake_at = gossiping.gossip.next_wake()
        assert wake_at < math.inf
        assert gossiping.at(wake_at - 0.01) == []
        [message] = gossiping.at(wake_at)
        assert isinstance(message, Gossip)
        gossiping.hears(GossipReply(message.id, None))
        assert wake_at < number * SETTINGS.gossip_s + 1.0


def test_reply_to_an_earlier_incarnation_does_not_settle_a_starting_node() -> None:
    gossiping = GossipBench(SEVEN_NODES, SETTINGS)
    ids = [message.id for message in gossiping.at(0.0) if isinstance(message, Gossip)]
    for foreign_id in min(ids) - 1, max(ids) + 1:
        gossiping.hears(GossipReply(foreign_id, None))
    assert not gossiping.gossip.settled
    gossiping.hears(GossipReply(ids[0], None))
    assert gossiping.gossip.settled


def test_rumours_are_forwarded_even_if_periodic_gossip_is_disabled() -> None:
    gossiping = settled(settings=replace(SETTINGS, gossip_s=0.0))
    assert gossiping.gossip.next_wake() == math.inf
    assert rumours(gossiping.hears(Rumour(5, seen_by("n3", NEXT_VERSION))))


def test_gossip_skips_members_that_are_down() -> None:
    gossiping = settled()
    for name in ("n2", "n3", "n4", "n5"):
        gossiping.members.mark_down(name, gossiping.now)
    gossiping.now = 0.6
    envelope = Envelope("n6", "n1", Rumour(5, seen_by("n3", NEXT_VERSION)))
    list(gossiping.gossip.handlers[Rumour](envelope, 0.6))
    assert {e.receiver for e in gossiping.gossip.tick(0.6)} == {"n6", "n7"}


# Comparing cluster states -------------------------------------------------------------------------


def test_nodes_with_equal_state_exchange_only_a_digest() -> None:
    gossiping = settled()
    [asked] = gossiping.at(2.0)
    assert isinstance(asked, Gossip)
    assert gossiping.hears(Gossip(9, asked.digest)) == [GossipReply(9, None)]
    assert gossiping.hears(GossipReply(asked.id, None)) == []


def test_different_digest_is_answered_with_the_full_cluster_state() -> None:
    gossiping = settled()
    assert gossiping.hears(Gossip(9, b"other")) == [GossipReply(9, gossiping.view.cluster)]


def test_peer_that_sends_its_state_receives_only_the_entries_it_lacks() -> None:
    gossiping = settled()
    theirs = SEVEN_NODES._replace(seen={**SEVEN_NODES.seen, "n3": Seen(NEXT_VERSION, True)})
    first, *others = rumours(gossiping.hears(GossipReply(9, theirs)))
    mine = gossiping.view.cluster
    assert first.news == Delta(None, {"n1": mine.members["n1"]}, {})
    assert mine.seen["n3"] == Seen(NEXT_VERSION, True)
    assert all(other.news == seen_by("n3", NEXT_VERSION) for other in others)


# Rumours ------------------------------------------------------------------------------------------


def test_new_state_is_forwarded_to_a_few_members_as_a_delta() -> None:
    gossiping = settled()
    heard, *told = gossiping.hears(Rumour(5, seen_by("n3", NEXT_VERSION)))
    assert heard == RumourReply(5)
    assert [rumour.news for rumour in rumours(told)] == [seen_by("n3", NEXT_VERSION)] * FANOUT


def test_known_rumour_is_not_forwarded_again() -> None:
    gossiping = settled()
    gossiping.hears(Rumour(5, seen_by("n3", NEXT_VERSION)))
    gossiping.now += 2 * RUMOUR_S
    assert gossiping.hears(Rumour(6, seen_by("n3", NEXT_VERSION))) == [RumourReply(6)]
    assert gossiping.hears(Rumour(7, seen_by("n3", SEVEN_NODES.ring_state.ring_version))) == [
        RumourReply(7)
    ]


def test_rumours_in_quick_succession_are_forwarded_together() -> None:
    gossiping = settled()
    gossiping.hears(Rumour(5, seen_by("n3", NEXT_VERSION)))
    assert gossiping.hears(Rumour(6, seen_by("n4", NEXT_VERSION))) == [RumourReply(6)]
    assert gossiping.hears(Rumour(7, seen_by("n5", NEXT_VERSION))) == [RumourReply(7)]
    told = rumours(gossiping.at(gossiping.now + RUMOUR_S))
    assert {name for rumour in told for name in rumour.news.seen} == {"n4", "n5"}
    assert len(told) == FANOUT


def test_new_ring_state_is_synced_and_forwarded_with_all_members() -> None:
    gossiping = settled()
    gossiping.synced.clear()
    told = rumours(gossiping.hears(Rumour(5, Delta(*JOINING))))
    assert gossiping.synced == [True]
    assert gossiping.on_disk.ring_state == JOINING.ring_state
    for rumour in told:
        assert rumour.news.ring_state == JOINING.ring_state
        assert rumour.news.members.keys() == JOINING.members.keys()
        assert rumour.news.seen["n1"].ring_version == JOINING.ring_state.ring_version


def test_ring_version_report_of_a_peer_causes_no_disk_commit() -> None:
    gossiping = settled()
    gossiping.synced.clear()
    gossiping.hears(Rumour(5, seen_by("n3", NEXT_VERSION)))
    gossiping.at(5.0)
    assert gossiping.synced == []


def test_new_incarnation_of_a_peer_is_saved_without_fsync() -> None:
    gossiping = settled()
    gossiping.synced.clear()
    again = Member("host-of-n3", version=4, incarnation=99)
    gossiping.hears(Rumour(5, Delta(None, {"n3": again}, {})))
    assert gossiping.synced == [False]
    assert gossiping.on_disk.members["n3"] == again


# Node startup -------------------------------------------------------------------------------------


def test_new_cluster_starts_only_after_all_initial_members_have_reported() -> None:
    gossiping = GossipBench(NEW_CLUSTER)
    gossiping.at(0.0)
    gossiping.hears(GossipReply(1, NEW_CLUSTER))
    gossiping.hears(Rumour(2, seen_by("n2", NEW_CLUSTER.ring_state.ring_version)))
    assert not gossiping.gossip.settled
    gossiping.at(60.0)  # no timeout applies, because an older cluster may exist
    assert not gossiping.gossip.settled
    gossiping.hears(Rumour(3, seen_by("n3", NEW_CLUSTER.ring_state.ring_version)))
    assert gossiping.view.table.ring_version == RingVersion(1)
    gossiping.hears(GossipReply(4, None))
    assert gossiping.gossip.settled


def test_restarted_node_asks_several_members_and_starts_after_one_reply() -> None:
    gossiping = GossipBench()
    asked = gossiping.at(0.0)
    assert [type(message) for message in asked[:FANOUT]] == [Gossip] * FANOUT
    assert not gossiping.gossip.settled
    gossiping.hears(GossipReply(1, None))
    assert gossiping.gossip.settled


def test_isolated_node_starts_from_its_saved_state_after_a_timeout() -> None:
    gossiping = GossipBench()
    gossiping.at(0.0)
    gossiping.mark_all_down()
    gossiping.at(SETTINGS.suspect_s - 0.1)
    assert not gossiping.gossip.settled
    gossiping.at(SETTINGS.suspect_s)
    assert gossiping.gossip.settled


def test_starting_node_waits_longer_for_gossip_while_a_member_is_up() -> None:
    """The member's reply may be late. Without it, an outdated disk could serve reads."""
    gossiping = GossipBench()
    gossiping.at(0.0)
    gossiping.at(SETTINGS.suspect_s)
    assert not gossiping.gossip.settled
    gossiping.at(REPLY_PERIODS * SETTINGS.suspect_s)
    assert gossiping.gossip.settled


def test_new_incarnation_is_announced_only_after_a_peer_confirms_the_disk() -> None:
    gossiping = GossipBench()
    gossiping.at(0.0)
    [answer] = gossiping.hears(Gossip(9, b"other"))
    assert isinstance(answer, GossipReply) and answer.cluster is not None
    assert answer.cluster.members["n1"] == SEVEN_NODES.members["n1"]
    told = rumours(gossiping.hears(GossipReply(1, None)))
    assert all(rumour.news.members["n1"].incarnation == 7 for rumour in told)
    assert told


def test_isolated_node_does_not_announce_its_new_incarnation() -> None:
    """Peers would forget the previous incarnation, which is needed to detect an outdated disk."""
    gossiping = GossipBench()
    gossiping.mark_all_down()
    told = [*gossiping.at(0.0), *gossiping.at(SETTINGS.suspect_s), *gossiping.at(5.0)]
    assert gossiping.gossip.settled
    assert gossiping.on_disk.members["n1"] == SEVEN_NODES.members["n1"]
    assert rumours(told) == []
    # n1 keeps asking its peers.
    assert sum(isinstance(message, Gossip) for message in told) > FANOUT
    later = Member("host-of-n1", version=1, incarnation=6)
    gossiping.hears(
        GossipReply(1, SEVEN_NODES._replace(members={**SEVEN_NODES.members, "n1": later}))
    )
    assert sorted(gossiping.fills) == list(gossiping.view.local_partitions)


def test_node_with_an_outdated_disk_rebuilds_and_raises_its_version() -> None:
    gossiping = GossipBench()
    gossiping.at(0.0)
    later = Member("host-of-n1", version=5, incarnation=6)
    gossiping.hears(
        GossipReply(1, SEVEN_NODES._replace(members={**SEVEN_NODES.members, "n1": later}))
    )
    assert sorted(gossiping.fills) == list(gossiping.view.local_partitions)
    assert gossiping.view.cluster.members["n1"] == Member("host-of-n1", 7, 7, stands_in_for=5)


# Incompatible, read-only and removed nodes -------------------------------------------------------


def test_new_node_reports_a_partition_count_mismatch_and_does_not_start() -> None:
    gossiping = GossipBench(NEW_CLUSTER)
    gossiping.at(0.0)
    gossiping.hears(GossipReply(1, cluster_of(ring_of(4, partitions=16))))
    assert "partitions = 16 in cluster.ini" in gossiping.gossip.incompatible
    assert gossiping.view.table == NEW_CLUSTER.ring_state
    assert not gossiping.gossip.settled


def test_member_ignores_a_ring_with_a_different_partition_count() -> None:
    gossiping = settled()
    before = gossiping.view.cluster
    stranger = cluster_of(ring_of(4, partitions=16))
    table = stranger.ring_state._replace(ring_version=RingVersion(99))
    assert gossiping.hears(Rumour(5, Delta(table, stranger.members, stranger.seen))) == [
        RumourReply(5)
    ]
    assert gossiping.gossip.incompatible == ""
    assert gossiping.view.cluster is before


def test_ring_state_of_another_cluster_is_ignored() -> None:
    gossiping = settled()
    other = SEVEN_NODES.ring_state._replace(ring_version=RingVersion(99), cluster_id="another")
    gossiping.hears(Rumour(5, Delta(other, SEVEN_NODES.members, SEVEN_NODES.seen)))
    gossiping.hears(GossipReply(6, SEVEN_NODES._replace(ring_state=other)))
    assert gossiping.view.table == SEVEN_NODES.ring_state


def test_read_only_node_learns_ring_changes_without_acknowledging_them() -> None:
    gossiping = GossipBench(silent=True)
    gossiping.at(0.0)
    gossiping.hears(GossipReply(1, JOINING))
    cluster = gossiping.view.cluster
    assert cluster.ring_state == JOINING.ring_state
    assert cluster.members["n1"].incarnation == 0  # unchanged since n1 was last writable
    assert (
        cluster.seen["n1"].ring_version == SEVEN_NODES.ring_state.ring_version
    )  # the ring change therefore waits for n1
    assert gossiping.fills == [] and gossiping.synced == []


def test_read_only_node_refuses_to_stage_a_ring_change() -> None:
    gossiping = GossipBench(silent=True)
    gossiping.at(0.0)
    join = StageChange(3, Change(ChangeKind.JOIN, "n8", address="host-of-n8"))
    [refused] = gossiping.hears(join, sender="operator")
    assert isinstance(refused, ErrorReply) and "n1 is read-only" in refused.detail
    assert gossiping.view.table == SEVEN_NODES.ring_state


REMOVED = SEVEN_NODES.ring_state._replace(
    ring_version=NEXT_VERSION,
    members=SEVEN_NODES.ring_state.members[1:],
    owners=("n2", "n3", "n4", "n5", "n6", "n7", "n2", "n3"),
    removed=("n1",),
)
REJOINING = REMOVED._replace(
    ring_version=RingVersion(NEXT_VERSION.epoch + 1),
    phase=Phase.BOOTSTRAPPING,
    members=SEVEN_NODES.ring_state.members,
    target=SEVEN_NODES.ring_state.owners,
    removed=(),
)


def cluster_with(table: RingState) -> ClusterState:
    members = {name: Member(f"host-of-{name}") for name in table.members}
    return ClusterState(table, members, {})


def test_removed_node_cannot_rejoin_with_its_old_data() -> None:
    gossiping = GossipBench(cluster_with(REMOVED), has_old_copies=True)
    gossiping.at(0.0)
    gossiping.hears(Rumour(5, Delta(*cluster_with(REJOINING))))
    assert gossiping.view.table == REMOVED


def test_a_node_that_was_removed_and_is_empty_may_join_again() -> None:
    gossiping = GossipBench(cluster_with(REMOVED), has_old_copies=False)
    gossiping.at(0.0)
    gossiping.hears(Rumour(5, Delta(*cluster_with(REJOINING))))
    assert gossiping.view.table == REJOINING
    assert gossiping.fills


# Ring changes by operators ------------------------------------------------------------------------


def test_a_plan_that_has_changed_since_it_was_shown_is_not_committed() -> None:
    gossiping = settled()
    gossiping.hears(StageChange(3, Change(ChangeKind.LEAVE, "n7")), sender="operator")
    shown = gossiping.view.table.ring_version
    gossiping.hears(StageChange(4, Change(ChangeKind.LEAVE, "n6")), sender="operator")
    [refused] = gossiping.hears(CommitPlan(5, shown), sender="operator")
    assert isinstance(refused, ErrorReply) and "has changed" in refused.detail
    assert gossiping.view.table.phase is Phase.STABLE


def test_node_bootstraps_exactly_the_partitions_it_gains() -> None:
    gossiping = settled()
    staged = stage(SEVEN_NODES, Change(ChangeKind.LEAVE, "n6"), "n2")
    leave = commit(stage(staged, Change(ChangeKind.LEAVE, "n5"), "n2"), "n2")
    gossiping.hears(Rumour(5, Delta(*leave)))
    before, after = leave.ring_state.writing
    gained = {*after.held_by("n1", 3)} - {*before.held_by("n1", 3)}
    assert gained
    assert {*gossiping.fills} == gained


def test_leaving_node_bootstraps_no_partitions() -> None:
    gossiping = settled()
    gossiping.hears(
        Rumour(5, Delta(*commit(stage(SEVEN_NODES, Change(ChangeKind.LEAVE, "n1"), "n2"), "n2")))
    )
    assert gossiping.view.table.leaving == ("n1",)
    assert gossiping.fills == []
