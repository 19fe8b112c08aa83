"""Gossip: all nodes learn the same cluster state, and membership changes progress through it.

Each node has a `ClusterState` (see `dynamo.values.cluster`), also on its disk. It sends everything
new once to a few random members, which send it on to others: this quickly reaches nearly all nodes.
Periodically it also compares a digest with one member, to repair what was missed. A node reports
that it has *seen* a ring state and is *ready* for the next phase only when that state is on its
disk.

A node that starts knows only the state on its disk, which may be missing or long out of date. It
serves no reads until it has *settled*: it has heard from another member, or has given up
waiting. The nodes of a new cluster serve nothing until all of them have connected.

A starting node does not announce its new incarnation until it has heard from a member. If that
member knows a later entry than the one on the node's disk, the node last ran on another disk. A
node with an empty folder then bootstraps all its partitions from the other replicas. Meanwhile its
member entry records which disk it *stands in for*. If that disk was merely unmounted and returns,
it is trusted to lack only recent writes.

Any other disk with records is *outdated*: it may contain values whose tombstones are reaped, so the
node refuses to serve. A node renews its entry whenever it agrees to reap, which reveals every copy
of its disk from before the delete. Until the node has heard from a member, its disk is *in doubt*.
It then exchanges no copies, even if it has given up waiting and serves clients alone.

If all nodes start with empty folders, they form a new cluster. One node that starts with its data
prevents that, unless it stopped while the old cluster was first being created.

Sources: the Dynamo paper, sections 4.8.1 and 4.8.2; Demers et al., "Epidemic Algorithms for
Replicated Database Maintenance" (1987): rumour mongering, backed up by anti-entropy.
"""

import hashlib
import math
from collections.abc import Callable, Collection, Iterable
from random import Random

import msgspec

from dynamo.disk import record
from dynamo.disk.contract import CLUSTER
from dynamo.disk.write_batch import WriteBatch
from dynamo.errors import UNDECODABLE, CorruptData
from dynamo.protocol.cluster.zstd_switch import ZstdSwitch
from dynamo.protocol.component import NodeContext, Requester
from dynamo.protocol.messages import (
    ClearPlan,
    ClusterReply,
    CommitPlan,
    Envelope,
    ErrorReason,
    GetCluster,
    Gossip,
    GossipReply,
    Rumour,
    RumourReply,
    StageChange,
)
from dynamo.values import changes
from dynamo.values import cluster as states
from dynamo.values.cluster import ClusterState, Delta, Member, Phase, RingState, Seen
from dynamo.values.moves import promotions
from dynamo.values.ring import Ring
from dynamo.values.wording import listed

FANOUT = 4
"""How many members receive a rumour. Each that learns something new passes it on likewise."""
RUMOUR_S = 0.1
"""The minimum interval between a node's rumours. Changes in between are sent together."""
REPLY_PERIODS = 5
"""How many `suspect_s` periods a starting node waits for a live member's cluster state.

That state may show that this node's disk is an old copy, which must not serve reads.
"""

_encode = msgspec.msgpack.Encoder().encode
_encode_in_order = msgspec.msgpack.Encoder(order="deterministic").encode
"""An encoder that sorts mappings, so that equal states give equal bytes on all nodes."""
_decoder = msgspec.msgpack.Decoder(ClusterState)


class Gossiper(Requester):
    """One node's cluster state, and its gossip with other members.

    Args:
        node: The node's shared state. Its incarnation seeds the random choice of peers.
        address: This node's current address.
        begin_fill: Starts bootstrapping the given partitions.
        begin_rebuild: Starts bootstrapping partitions whose data was lost.
        catch_up: Syncs the given partitions again while they keep serving reads.
        filling: Returns the partitions that are still syncing.
        lacks_any: Returns whether any partition is `Completeness.LACKING`.
        has_old_copies: Returns whether this node was removed and still stores its old copies.
            It must then not rejoin, because deleted keys would come back.
        endangers_replicas: Returns whether this node's disk must not be used if it is outdated,
            in a cluster with the given ring state.
        silent: Whether the node must report nothing about itself, because its disk can't store
            the reports. Membership changes then wait for this node.
    """

    def __init__(
        self,
        node: NodeContext,
        address: str,
        begin_fill: Callable[[Iterable[int]], None],
        begin_rebuild: Callable[[Iterable[int]], None],
        catch_up: Callable[[Iterable[int]], None],
        filling: Callable[[], Collection[int]],
        lacks_any: Callable[[], bool],
        has_old_copies: Callable[[], bool],
        endangers_replicas: Callable[[RingState], bool],
        silent: bool = False,
    ) -> None:
        super().__init__(node)
        self._random = Random(node.incarnation)
        self._interval_s = node.settings.gossip_s or math.inf
        self._start_bootstrap = begin_fill
        self._start_rebuild = begin_rebuild
        self._catch_up = catch_up
        self._lacks_any = lacks_any
        self._bootstrapping = filling
        self._has_old_copies = has_old_copies
        self._endangers_replicas = endangers_replicas
        self._silent = silent
        self._zstd = ZstdSwitch(node)
        self.has_refused = False
        """True once this node has refused to serve from its outdated disk. It then must stop."""
        self._renews_at = -math.inf
        self._up = node.members.up
        """The members that were up when this node last looked for one to ask."""
        self._bootstrapped_for: object = None
        """The ring version for which this node has bootstrapped after all members had seen it."""
        self.settled = False
        """False until this node can assume that its cluster state is up to date."""
        self._has_heard_peer = False
        """True once another member has sent its cluster state or confirmed ours."""
        self._asked = range(0)
        """The span of the ids of this incarnation's `Gossip` requests."""
        self._has_other_disk = False
        """True if this node has found that its last incarnation ran on another disk."""
        self.on_other_disk: list[Callable[[Iterable[int]], None]] = []
        """Called with this node's partitions when it learns that it last ran on another disk."""
        self.incompatible = ""
        """Why this new node can never join, or ""."""
        self._next_round = -math.inf
        self._rumours_at = math.inf
        self._rumours_sent_at = -math.inf
        self._announced = node.view.cluster
        """The cluster state at the last rumour. The next rumour contains the changes since."""
        self._is_saved = True
        """False while other members' entries on the disk are out of date."""
        self._digest: bytes | None = None
        self._awaits_bootstrap = False
        """True while this node must still report that its bootstrap is complete."""
        self._settles_at: float | None = None
        self._settles_at_last = math.inf
        self._start(address, node.incarnation)
        self.handlers = {
            Gossip: self._on_gossip,
            Rumour: self._on_rumour,
            GetCluster: lambda envelope, now: [self._cluster_reply(envelope)],
            StageChange: self._on_stage,
            ClearPlan: lambda envelope, now: self._change(envelope, now, changes.clear),
            CommitPlan: self._on_commit,
        }

    def _start(self, address: str, incarnation: int) -> None:
        """Begin a new incarnation, with the stored cluster state."""
        known = self._view.cluster
        before = known.members.get(self._view.me, Member(address))
        self._disk_version = before.version
        self._own_entry = Member(address, before.version + 1, incarnation, before.stands_in_for)
        self.settled = self._has_heard_peer = not self._members.others
        self._update(known)
        self._save(durable=True)

    @property
    def knows_its_disk(self) -> bool:
        """Whether this node has had the chance to find out if its disk is an outdated copy."""
        return self._has_heard_peer or self._has_other_disk or not self._members.others

    @property
    def is_in_doubt(self) -> bool:
        """Whether the disk is from an earlier incarnation, and may yet turn out to be outdated."""
        return not self.knows_its_disk and self._disk_version > 0

    def refuse(self) -> None:
        """Refuse to serve, because the disk is outdated."""
        self.has_refused = True
        self.settled = False

    def renew_entry(self, now: float) -> None:
        """Announce a later version of this node's entry, because it has agreed to reap tombstones.

        The two checks of a tombstone are `reap_after_s` apart. So with at most half of that between
        renewals, one falls after the delete, and long enough before the tombstone is dropped.
        """
        if now >= self._renews_at and self.knows_its_disk:
            self._renews_at = now + self._settings.reap_after_s / 2
            self._announce_next(self._own_entry, now)

    def obstacle(self) -> str:
        """Return a message that says why this starting node can't serve yet, or "" if it can."""
        if self.settled:
            return ""
        me = self._view.me
        members = self._members
        awaited = [name for name in members.others if name not in members.up] or members.others
        state = "is starting" if self._view.table.ring_version.epoch else "has an empty folder"
        return f"{me} {state}, and serves nothing while it waits for {listed(awaited)}"

    # Rounds --------------------------------------------------------------------------------------

    @property
    def idle_until(self) -> float:
        if self._awaits_bootstrap or self._own_entry.stands_in_for or not self.settled:
            return -math.inf
        if not self._has_heard_peer and self._up is not self._members.up:
            return -math.inf
        return self._next_round if self._next_round < self._rumours_at else self._rumours_at

    def next_wake(self) -> float:
        wake_at = min(self._next_round, self._rumours_at)
        if not self.settled and self._settles_at is not None:
            wake_at = min(wake_at, self._settles_at)
        return wake_at

    def tick(self, now: float) -> Iterable[Envelope]:
        if not self.settled:
            self._wait_for_others(now)
        if not self._has_heard_peer:
            self._ask_returned_members(now)
        if self._awaits_bootstrap and not self._bootstrapping():
            self._update(self._view.cluster)
            self._schedule_rumours(now)
        if self._own_entry.stands_in_for and not self._lacks_any():
            self._end_stand_in(now)
        sent: list[Envelope] = []
        if now >= self._next_round:
            sent += self._round(now)
        if now >= self._rumours_at:
            sent += self._send_rumours(now)
        return sent

    def _round(self, now: float) -> Iterable[Envelope]:
        """Send the state's digest to a random member, or to several if none has answered yet."""
        self._next_round = math.inf
        interval_s = self._interval_s if self._has_heard_peer else self._settings.resend_s
        self._schedule_round(now + interval_s)
        digest = self._current_digest()
        peers = self._random_peers(1 if self._has_heard_peer else FANOUT)
        if self.settled and self._zstd.begin_poll():
            peers = self._members.others
        sent = []
        for peer in peers:
            id = self._next_id()
            self._asked = range(self._asked.start if self._asked else id, id + 1)
            sent.append(Envelope(self._view.me, peer, Gossip(id, digest, self._view.zstd)))
        return sent

    def _ask_returned_members(self, now: float) -> None:
        """Begin a round at once if a member is up again, because its requests are waiting."""
        if self._members.up - self._up:
            self._schedule_round(now)
        self._up = self._members.up

    def _schedule_round(self, at: float) -> None:
        if self._members.others:
            self._next_round = min(self._next_round, at)

    def _send_rumours(self, now: float) -> Iterable[Envelope]:
        """Send recent changes to `FANOUT` random members, and save any unsaved member entries."""
        if not self._is_saved:
            self._save(durable=False)
        delta = states.delta(self._view.cluster, self._announced)
        self._rumours_at = math.inf
        self._rumours_sent_at = now
        self._announced = self._view.cluster
        self._schedule_round(now + self._interval_s)  # none is scheduled if the node was alone
        return [self._rumour(peer, delta) for peer in self._random_peers(FANOUT)] if delta else []

    def _schedule_rumours(self, now: float) -> None:
        self._rumours_at = min(self._rumours_at, max(now, self._rumours_sent_at + RUMOUR_S))

    def _rumour(self, peer: str, delta: Delta) -> Envelope:
        return Envelope(self._view.me, peer, Rumour(self._next_id(), delta))

    def _random_peers(self, count: int) -> list[str]:
        """Return up to `count` random members that are up, or any members if all are down."""
        peers = self._members.others_up or self._members.others
        return self._random.sample(peers, min(count, len(peers)))

    # Received messages ---------------------------------------------------------------------------

    def _on_gossip(self, envelope: Envelope, now: float) -> Iterable[Envelope]:
        message: Gossip = envelope.message  # type: ignore[assignment]
        if envelope.sender in self._view.members:
            self._zstd.adopt(message.zstd)
        cluster = None if message.digest == self._current_digest() else self._view.cluster
        return [envelope.reply(GossipReply(message.id, cluster, self._view.zstd))]

    def on_reply(self, envelope: Envelope, now: float) -> Iterable[Envelope]:
        """Merge the state of a member that was asked for it. Replies to rumours are ignored."""
        message = envelope.message
        if not isinstance(message, GossipReply):
            return []
        if not self._has_heard_peer and message.id not in self._asked:
            return []  # a reply to an earlier incarnation says nothing about the present disk
        sent = []
        if message.cluster is not None:
            if not self._accepts(message.cluster.ring_state, envelope.sender):
                return []
            self._merge_received(message.cluster, now)
            if self.has_refused:
                return []
            delta = states.delta(self._view.cluster, message.cluster)
            if delta and envelope.sender in self._view.members:
                sent.append(self._rumour(envelope.sender, delta))
        if not self._has_heard_peer and self._view.table.ring_version.epoch > 0:
            # In a new cluster (epoch 0) the other members don't know more than this node.
            self._has_heard_peer = True
            self._settle(now)
        if self._zstd.on_answer(envelope.sender, message.zstd):
            self._schedule_round(now)
        return sent

    def _on_rumour(self, envelope: Envelope, now: float) -> Iterable[Envelope]:
        delta: Delta = envelope.message.news  # type: ignore[union-attr]
        if delta.ring_state is None or self._accepts(delta.ring_state, envelope.sender):
            self._merge_received(delta, now)
        return [envelope.reply(RumourReply(envelope.message.id))]

    def _accepts(self, ring_state: RingState, sender: str) -> bool:
        """Return whether a received ring state fits this node's cluster and configuration.

        A node with an empty data folder trusts only members, because a non-member may not know
        that this node has run before.
        """
        mine = self._view.table
        if mine.ring_version.epoch == 0 and sender not in ring_state.members:
            return False
        if len(ring_state.owners) != self._view.partitions:
            if mine.ring_version.epoch == 0 and ring_state.ring_version.epoch > 0:
                self.incompatible = (
                    f"the cluster has {len(ring_state.owners)} partitions, and {self._view.me} is "
                    f"configured for {self._view.partitions}; the number can't be changed: write "
                    f"partitions = {len(ring_state.owners)} in cluster.ini"
                )
            return False
        return (
            min(mine.ring_version.epoch, ring_state.ring_version.epoch) == 0
            or mine.cluster_id == ring_state.cluster_id
        )

    def _merge_received(self, received: ClusterState | Delta, now: float) -> None:
        before = self._view.cluster
        me = self._view.me
        joins_again = received.ring_state is not None and me in received.ring_state.members
        if joins_again and me in before.ring_state.removed and self._has_old_copies():
            return
        merged = states.merge(before, received)
        mine = received.members.get(me)
        if merged is before and mine in (None, self._own_entry):
            return  # the usual case: nothing is new
        if (
            mine
            and mine.incarnation != self._own_entry.incarnation
            and mine.version >= self._own_entry.version
        ):
            if self._is_outdated(mine) and self._endangers_replicas(merged.ring_state):
                self.refuse()  # without the merge, which would hide the finding from the next start
                return
            self._on_other_disk(mine, _owned(merged.ring_state.writing, me))
        elif not self._has_heard_peer and self._bootstrapping():
            self._rebuild_forgotten(merged.ring_state)
        self._update(merged)
        if self._view.cluster != before:
            self._schedule_rumours(now)

    def _is_outdated(self, last: Member) -> bool:
        """Return whether the disk is an old copy, given this node's entry from another disk."""
        return self._disk_version > 0 and not self._has_returned(last)

    def _has_returned(self, last: Member) -> bool:
        return 0 < last.stands_in_for <= self._disk_version

    def _rebuild_forgotten(self, ring_state: RingState) -> None:
        """Bootstrap the partitions that this node gained in a change that its disk has lost."""
        owned = _owned([ring_state.reading], self._view.me)
        if forgotten := sorted(owned.difference(self._view.local_partitions)):
            for callback in self.on_other_disk:
                callback(forgotten)
            self._start_rebuild(forgotten)

    def _on_other_disk(self, last: Member, partitions: Iterable[int]) -> None:
        """Bootstrap `partitions`, because this node has run on another disk since using this one.

        `last` is the member entry that the node announced from the other disk.
        """
        self._has_other_disk = True
        has_returned = self._has_returned(last)
        # Skip a version: a restart on the other disk would use `last.version + 1`, and must still
        # see this entry as newer.
        self._own_entry = self._own_entry._replace(
            version=last.version + 2,
            stands_in_for=0 if has_returned else last.stands_in_for or last.version,
        )
        for callback in self.on_other_disk:
            callback(partitions)
        if has_returned:
            self._start_bootstrap(partitions)
        else:
            self._start_rebuild(partitions)

    def _end_stand_in(self, now: float) -> None:
        """Announce that the rebuild is done, so the missing disk now counts as an old copy."""
        self._announce_next(self._own_entry._replace(stands_in_for=0), now)

    def _announce_next(self, entry: Member, now: float) -> None:
        self._own_entry = entry._replace(version=entry.version + 1)
        self._update(self._view.cluster)
        self._schedule_rumours(now)

    def _wait_for_others(self, now: float) -> None:
        """Stop waiting for another member's state if no member is up, or none replies in time."""
        suspect_s = self._settings.suspect_s
        if self._settles_at is None:
            self._settles_at = now + suspect_s
            self._settles_at_last = now + REPLY_PERIODS * suspect_s
            self._schedule_rumours(now)
        if now >= self._settles_at:
            self._settles_at = now + suspect_s
            # In epoch 0 this node may be new to an existing cluster, so it continues to wait.
            is_alone = not self._members.others_up or now >= self._settles_at_last
            if is_alone and self._view.table.ring_version.epoch > 0:
                self._settle(now)

    def _settle(self, now: float) -> None:
        """Start serving requests, assuming that no reachable member has a newer cluster state."""
        self.settled = True
        if self._has_heard_peer:
            self._next_round = now if self._zstd.is_polling else now + self._interval_s
        self._update(self._view.cluster)
        self._rumours_at = now

    def _update(self, cluster: ClusterState) -> None:
        """Adopt `cluster`, add this node's reports to it, and begin any phases that are due."""
        while True:
            reported = self._with_own_reports(cluster)
            self._bootstrap_for(reported)
            cluster = changes.advance(self._with_own_reports(reported))
            if cluster == reported:
                break
        if cluster != self._view.cluster:
            self._apply(cluster)
        self._awaits_bootstrap = (
            self._bootstrapped_for == cluster.ring_state.ring_version
            and not self._is_ready(cluster)
        )

    def _with_own_reports(self, cluster: ClusterState) -> ClusterState:
        """Return `cluster` with this node's `Seen` and `Member` entries updated, if it is a member.

        The disk may be an old copy. So until another member has sent its state, this node must not
        announce its new incarnation: that would replace the entry which reveals the old disk.
        """
        me = self._view.me
        ring_state = cluster.ring_state
        if me not in ring_state.live or self._silent:
            return cluster
        ready = ring_state.phase is not Phase.BOOTSTRAPPING or self._is_ready(cluster)
        seen = Seen(ring_state.ring_version, ready)
        if cluster.seen.get(me) != seen:
            cluster = cluster._replace(seen={**cluster.seen, me: seen})
        knows_its_disk = self._has_heard_peer or self._has_other_disk
        if knows_its_disk and cluster.members.get(me) != self._own_entry:
            cluster = cluster._replace(members={**cluster.members, me: self._own_entry})
        return cluster

    def _apply(self, cluster: ClusterState) -> None:
        """Replace this node's cluster state, and save it if necessary."""
        known = self._view.cluster
        me = self._view.me
        self._view.change(cluster)
        self._digest = None
        same_ring_state = cluster.ring_state is known.ring_state
        if not same_ring_state:
            self._members.set_members(cluster.ring_state.live)
        if not same_ring_state or cluster.members.get(me) != known.members.get(me):
            self._save(durable=True)
        elif cluster.members != known.members:
            self._is_saved = False

    def _save(self, durable: bool) -> None:
        self._is_saved = True
        self._staging.put(CLUSTER, record.seal(_encode(self._view.cluster)), durable=durable)

    def _current_digest(self) -> bytes:
        """Return a digest of the cluster state. Of the ring state, only the version is hashed."""
        if self._digest is None:
            known = self._view.cluster
            encoded = _encode_in_order((known.ring_state.ring_version, known.members, known.seen))
            self._digest = hashlib.blake2b(encoded, digest_size=8).digest()
        return self._digest

    # Bootstrap for a membership change -----------------------------------------------------------

    def _bootstrap_for(self, cluster: ClusterState) -> None:
        """Bootstrap the partitions that this node gains in a membership change.

        This happens when the node first sees the new ring state, and again when all members have
        seen it. Until then, a member may complete a write with a quorum of only the old owners,
        and the first bootstrap may miss that write.
        """
        ring_state = cluster.ring_state
        me = self._view.me
        if ring_state.phase is not Phase.BOOTSTRAPPING or me not in ring_state.live or self._silent:
            return
        if ring_state.ring_version != self._view.table.ring_version:
            self._start_bootstrap(_gained(ring_state, me))
        if self._bootstrapped_for != ring_state.ring_version and states.all_have_seen(cluster):
            self._bootstrapped_for = ring_state.ring_version
            self._start_bootstrap(_gained(ring_state, me))
            self._catch_up(_to_catch_up(ring_state, me, is_full=bool(self._staging.full)))

    def _is_ready(self, cluster: ClusterState) -> bool:
        """Return whether this node has all the copies that it needs for the next phase.

        Once the node has reported that it is ready, the report can't be retracted.
        """
        if cluster.seen.get(self._view.me) == Seen(cluster.ring_state.ring_version, ready=True):
            return True
        return (
            self._bootstrapped_for == cluster.ring_state.ring_version and not self._bootstrapping()
        )

    # Requests of operators -----------------------------------------------------------------------

    def _on_stage(self, envelope: Envelope, now: float) -> Iterable[Envelope]:
        change = envelope.message.change  # type: ignore[union-attr]
        return self._change(envelope, now, lambda known, me: changes.stage(known, change, me))

    def _on_commit(self, envelope: Envelope, now: float) -> Iterable[Envelope]:
        plan: CommitPlan = envelope.message  # type: ignore[assignment]
        if plan.rank != self._view.table.ring_version:
            detail = "the plan has changed since it was shown; see `dynamo plan`, then commit that"
            return envelope.refuse(ErrorReason.REQUEST, detail)
        return self._change(envelope, now, lambda known, me: changes.commit(known, me, plan.layout))

    def depart(self, now: float) -> None:
        """Remove this leaving node from the cluster, now that it has handed off its data."""
        self._update(changes.depart(self._view.cluster, self._view.me))
        self._schedule_rumours(now)

    def _change(
        self, envelope: Envelope, now: float, change: Callable[[ClusterState, str], ClusterState]
    ) -> Iterable[Envelope]:
        me = self._view.me
        try:
            if me not in self._view.members:
                raise ValueError(f"{me} is not a member of the cluster; use a node that is")
            if self._silent:
                raise ValueError(f"{me} is read-only; use another member")
            self._update(change(self._view.cluster, me))
        except ValueError as error:
            return envelope.refuse(ErrorReason.REQUEST, str(error))
        self._schedule_rumours(now)
        return [self._cluster_reply(envelope)]

    def _cluster_reply(self, envelope: Envelope) -> Envelope:
        return envelope.reply(ClusterReply(envelope.message.id, self._view.cluster))


def load(staging: WriteBatch) -> ClusterState | None:
    """Return the cluster state stored on disk, or None if it is missing or corrupt."""
    try:
        stored = staging.get(CLUSTER)
        return None if stored is None else _decoder.decode(record.unseal(stored))
    except (CorruptData, *UNDECODABLE):
        return None


def _owned(rings: Iterable[Ring], me: str) -> set[int]:
    return {partition for ring in rings for partition in ring.held_by(me, ring.n)}


def _gained(ring_state: RingState, me: str) -> list[int]:
    """Return the partitions that `me` gains through the change in progress."""
    before, after = ring_state.writing
    return sorted(_owned([after], me) - _owned([before], me))


def _to_catch_up(ring_state: RingState, me: str, *, is_full: bool) -> list[int]:
    """Return the partitions that `me` keeps, but must sync before reads use the new ring.

    If the number of replicas shrinks, a read quorum of the remaining owners could miss a write that
    a quorum of the old owners acknowledged. The same is true for a put with a lower `n` if `me`
    moves forward in the preference list. A full node skips that second case, because it could not
    store the values and would block the change.
    """
    before, after = ring_state.writing
    if after.replicas >= before.replicas:
        return [] if is_full else promotions(before, after, me)
    return sorted(_owned([after], me) & _owned([before], me))
