"""A put at its coordinator: write locally, replicate, and wait for W acknowledgements.

The other replicas store the copy while the coordinator commits its own (see
`StepResult.before_commit`).
"""

from collections.abc import Collection, Iterable

import msgspec

from dynamo.disk import record
from dynamo.errors import TooLarge
from dynamo.protocol.messages import (
    Envelope,
    ErrorReason,
    ErrorReply,
    Overtaker,
    Put,
    PutReply,
    StoreCopies,
    StoreCopiesReply,
)
from dynamo.protocol.requests.pending import (
    PendingRequest,
    RequestContext,
    corrupt_on,
    is_corrupt,
    is_overdue,
    is_read_only,
)
from dynamo.protocol.requests.quorum import Owners, WriteQuorum, unasked
from dynamo.values.ring import Placement
from dynamo.values.versions import Siblings, is_ephemeral


class PendingPut(PendingRequest):
    """A put whose coordinator has a replica of the key.

    If an owner is down, a fallback node stores the copy as a hint. An owner may also fail while
    its copy is in flight. So the put stays pending after the reply, until every owner has
    stored the copy or has a hint waiting for it.

    A fallback also stands in for an owner with a read-only disk, and for another fallback that
    refuses for any reason. The same is true for an owner whose disk hangs or whose copy is corrupt,
    but the copy is resent to that owner for as long as the quorum is incomplete. An owner that
    refuses for another reason, such as a full queue, is only asked again. `WriteQuorum` decides
    whether a fallback counts towards W.
    """

    def __init__(self, ctx: RequestContext) -> None:
        super().__init__(ctx)
        self._put: Put = ctx.request.message  # type: ignore[assignment]
        self._n = self._put.n
        self._keys: tuple[str, ...] = (self._put.key,)
        """One representative key for each distinct set of owners in the batch.

        All keys have the same owners when the put begins, but a ring change can separate them.
        """
        self._quorum = WriteQuorum(self._preference_lists())
        self._asked: list[Placement] = []
        """The owners and fallbacks to which the copy was sent, except fallbacks that failed."""
        self._refusals: dict[str, str] = {}
        """Read-only owners and refusing fallbacks, each with its reason."""
        self._busy: dict[str, str] = {}
        """Owners whose refusal is presumably temporary, each with its reason."""
        self._corrupt: set[str] = set()
        """Owners whose own copy is corrupt. They refuse the put until repaired, so it is resent."""
        self._hung: dict[str, str] = {}
        """Nodes whose disks hang, each with its reason."""
        self._answered = False
        self._blind = any(item.context is None for item in self._put.items)
        self._copies: tuple[tuple[str, bytes], ...] = ()
        self._overtakers: list[Overtaker] = []
        self._rejected: tuple[str, ...] = ()

    def _preference_lists(self) -> list[Owners]:
        """Return the lists of owners that each need a quorum: old and new during a ring change."""
        lists = []
        for ring in self._view.rings:
            needed = self._put.w or ring.quorum(self._ctx.settings.w, self._n)
            read_quorum = ring.quorum(self._ctx.settings.r, self._n)
            for key in self._keys:
                nodes = ring.preference_list(key, ring.capped(self._n))
                lists.append(Owners(nodes, min(needed, len(nodes)), ring.domains, read_quorum))
        return lists

    def _placements(self, up: Collection[str]) -> list[Placement]:
        """Return the owners and fallbacks to write to if only the nodes in `up` are available."""
        return [place for key in self._keys for place in self._view.placements(key, self._n, up)]

    @property
    def _writable(self) -> frozenset[str]:
        """The nodes that can store the copy now."""
        up = self._ctx.members.up
        if self._refusals or self._corrupt or self._hung:
            up = up - self._refusals.keys() - self._corrupt - self._hung.keys()
        return up

    @property
    def _refusing(self) -> set[str]:
        """The nodes that can't store the copy now, but may answer reads."""
        return {*self._refusals, *self._corrupt, *self._hung} & self._ctx.members.up

    def start(self, now: float) -> Iterable[Envelope]:
        if self._cannot_reach(now):
            needed = self._quorum.shortfall(self._writable)[0]
            silent = tuple(owner for owner in self._quorum.silent if owner != self._ctx.me)
            return self._end(
                self._ctx.quorum_failed(needed, (), silent, now, {}, "nothing was written")
            )
        try:
            refusal = self._write()
        except TooLarge as error:
            size = error.size_bytes
            limit = error.limit_bytes
            refusal = ErrorReply(0, ErrorReason.KEY, str(error), size_bytes=size, limit_bytes=limit)
        if refusal:
            return self._end(self._ctx.answer(refusal))
        # The local copy can count towards W now, because the driver commits it before replying.
        self._quorum.add(self._ctx.me)
        self._asked.append(Placement(self._ctx.me))
        self.wake_at = self._ctx.next_wake(now)
        return self._send_to_new_nodes() + self._answer_or_end()

    def on_reply(self, envelope: Envelope, now: float) -> Iterable[Envelope]:
        if isinstance(envelope.message, StoreCopiesReply):
            self._overtakers += envelope.message.overtakers
            self._quorum.add(envelope.sender, envelope.message.hint_for)
            self._corrupt.discard(envelope.sender)
            self._hung.pop(envelope.sender, None)
            self._busy.pop(envelope.sender, None)
            return self._answer_or_end() + self._fail_if_unreachable(now)
        if isinstance(envelope.message, ErrorReply):
            return self._on_refusal(envelope.sender, envelope.message, now)
        return []

    def _on_refusal(self, node: str, refusal: ErrorReply, now: float) -> list[Envelope]:
        is_fallback = any(place.node == node and place.hint_for for place in self._asked)
        if is_fallback or is_read_only(refusal):
            self._refusals[node] = refusal.detail
            return self._use_fallback(node) + self._fail_if_unreachable(now)
        if is_overdue(refusal):
            self._hung[node] = refusal.detail
            return self._use_fallback(node)
        if is_corrupt(refusal):
            self._corrupt.add(node)
            return self._use_fallback(node) + self._fail_if_corrupt()
        self._busy[node] = refusal.detail
        return []

    def on_lost(self, member: str, now: float) -> Iterable[Envelope]:
        return self._use_fallback(member) + self._fail_if_corrupt()

    def on_ring_change(self, now: float) -> Iterable[Envelope]:
        self._keys = self._view.representatives(self._put.keys, self._n)
        self._quorum.set_owners(self._preference_lists())
        return self._send_to_new_nodes() + self._answer_or_end()

    def give_back(self) -> ErrorReply:
        """Return the `OVERDUE` reply, with the dots that this node assigned to the writes.

        The copies have already been sent to other replicas. The dots let the next coordinator
        recognise the put, however many writes have replaced it by then.
        """
        self._answered = True
        put = self._put
        values = {item.key: item.value for item in put.items}
        dots = {
            key: version.dot
            for key, stored in (() if self._blind else self._copies)  # blind writes need no dots
            for version in record.decode(stored).siblings.versions
            if (version.written_at, version.value) == (put.written_at, values[key])
        }
        return msgspec.structs.replace(super().give_back(), dots=dots)

    def restore(self, key: str) -> None:
        """Reapply this put to the local copy of `key`, which was corrupt and has been repaired.

        The repair used other owners' copies, which may not include this put.
        """
        for name, stored in self._copies:
            if name == key:
                self._replica.merge(key, record.decode(stored).siblings, self._put.durable)

    def _use_fallback(self, member: str) -> list[Envelope]:
        """Send the copy to the next fallback, if any, because `member` will not store it."""
        self._asked = [place for place in self._asked if place.node != member or not place.hint_for]
        return self._send_to_new_nodes() + self._answer_or_end()

    def _fail_if_unreachable(self, now: float) -> list[Envelope]:
        """Fail before the deadline if the quorum can't be reached and no reply is outstanding."""
        if self._answered:
            return []
        if self._awaited or not self._cannot_reach(now):
            return []
        return self._end(self._quorum_failed(now))

    def _fail_if_corrupt(self) -> list[Envelope]:
        """Fail a multi-key put if all remaining nodes have reported a corrupt copy.

        The affected key must wait for its repair, but the client can retry the others separately.
        """
        awaited = self._awaited
        if self._answered or len(self._put.items) == 1 or not awaited or awaited - self._corrupt:
            return []
        return self._end(self._ctx.answer(ErrorReply(0, ErrorReason.CORRUPT)))

    @property
    def _awaited(self) -> set[str]:
        """The nodes that are up and may still store the copies."""
        asked = {node for node, _ in self._asked} & self._ctx.members.up
        return asked - self._refusals.keys() - set(self._quorum.answered)

    def _cannot_reach(self, now: float) -> bool:
        """Return whether so many nodes are read-only or long down that W can't be reached."""
        quorum = self._quorum
        up = self._ctx.members.up
        down = [owner for owner in quorum.silent if owner not in up]
        if not down and not self._refusals:
            return False
        places = self._placements(up - self._refusals.keys())
        missing = quorum.missing(places, up & self._refusals.keys())
        return self._ctx.cannot_reach(missing, down, now)

    def _quorum_failed(self, now: float) -> Envelope:
        refusals = self._busy | self._refusals | self._hung | corrupt_on(self._corrupt)
        shortfall = self._quorum.shortfall(self._writable, self._refusing)
        return self._ctx.quorum_failed(*shortfall, now, refusals)

    def on_wake(self, now: float) -> Iterable[Envelope]:
        quorum = self._quorum
        if now >= self._ctx.deadline:
            self.wake_at = None
            return [] if self._answered else [self._quorum_failed(now)]
        self.wake_at = self._ctx.next_wake(now)
        again = [self._copy_for(o, "") for o in quorum.silent if o not in self._refusals]
        sent = again + self._send_to_new_nodes() + self._answer_or_end()
        return sent + self._fail_if_unreachable(now)

    def _send_to_new_nodes(self) -> list[Envelope]:
        """Send the copy to each owner or fallback that should store it and has not been asked."""
        writable = self._writable
        places = unasked(self._placements(writable), self._asked, writable)
        self._asked += places
        return [self._copy_for(place.node, place.hint_for or "") for place in places]

    def _write(self) -> ErrorReply | None:
        """Stage the local write and keep the copies for replication. Return an error if refused."""
        put = self._put
        if put.ephemeral:
            copies = [self._replica.read(item.key) for item in put.items]
            refusal = next(filter(None, map(ephemeral_conflict, copies)), None)
            if refusal:
                return ErrorReply(0, *refusal)
        written = self._replica.write(put)
        self._copies = tuple([(write.item.key, write.record) for write in written])
        self._overtakers = [write.overtaker for write in written if write.overtaker]
        if self._overtakers and put.first_try:
            self._rejected = tuple([write.item.key for write in written if write.overtaker])
        return None

    def _copy_for(self, node: str, hint_for: str) -> Envelope:
        put = self._put
        copies = StoreCopies(
            self._ctx.id, self._copies, put.durable, hint_for, put.written_at, self._blind
        )
        return self._ctx.ask(node, copies)

    def _answer_or_end(self) -> list[Envelope]:
        """Acknowledge the put once the quorum is complete. End it when no replica is awaited."""
        sent = []
        if not self._answered and self._quorum.enough(self._writable, self._refusing):
            self._answered = True
            self._replica.acknowledge(self._put)
            reply = PutReply(0, self._quorum.answered, tuple(self._overtakers), self._rejected)
            sent.append(self._ctx.answer(reply))
        if self._answered and not self._awaits_replicas():
            self.wake_at = None
        return sent

    def _awaits_replicas(self) -> bool:
        quorum = self._quorum
        able = self._writable | self._corrupt
        awaited = [owner for owner in quorum.silent if owner in able]
        answered = quorum.answered
        awaited += [node for node, hint_for in self._asked if hint_for and node not in answered]
        return bool(awaited) and self._ctx.may_outlive_reply()


def ephemeral_conflict(copy: Siblings | None) -> tuple[ErrorReason, str] | None:
    """Return why an ephemeral put may not overwrite `copy`, or None if it may."""
    if copy is None or not copy.context or is_ephemeral(copy):
        return None
    detail = "the key has, or had, a persistent value; an ephemeral put needs a key of its own"
    return ErrorReason.KEY, f"{detail}, or put it with `ttl_s` but without `ephemeral`"
