"""A get at its coordinator: merge the copies of R owners, answer, then repair stale replicas."""

from collections.abc import Iterable, Sequence
from contextlib import suppress

from dynamo.disk import record
from dynamo.errors import CorruptData
from dynamo.protocol.component import NodeContext
from dynamo.protocol.messages import Envelope, ErrorReason, ErrorReply, Get, GetReply, StoreCopies
from dynamo.protocol.replica.replica import Replica
from dynamo.protocol.requests.pending import PendingRequest, RequestContext, corrupt_on
from dynamo.protocol.requests.quorum import ReplicaReads
from dynamo.values.versions import as_of, is_ephemeral, without_values


class PendingRead(PendingRequest):
    """A request whose coordinator has a replica, and reads `r` of the `n` copies of `keys`."""

    def __init__(self, ctx: RequestContext, keys: Sequence[str], n: int, r: int) -> None:
        super().__init__(ctx)
        self._keys = keys
        self._n = n
        self._replicas = ctx.view.ring.replicas
        self._reads = ReplicaReads(ctx.me, ctx.id, keys, self._owners, r)

    @property
    def is_outdated(self) -> bool:
        return self._replicas != self._view.ring.replicas and not self._reads.enough

    @property
    def _owners(self) -> tuple[str, ...]:
        return self._view.ring.preference_list(self._keys[0], self._n)

    def _read_local(self) -> bool:
        """Add the local copies to the quorum. Return False if the first copy is corrupt."""
        own = self._replica.read_first(self._keys)
        self._reads.add(self._ctx.me, own)
        return own is not None

    def _ask_silent(self, now: float) -> list[Envelope]:
        self.wake_at = self._ctx.next_wake(now)
        return self._reads.ask_silent()

    def _fail_if_unreachable(self, now: float) -> list[Envelope]:
        reads = self._reads
        missing = reads.needed - len(reads.answered)
        return self._fail(now) if self._ctx.cannot_reach(missing, reads.silent, now) else []

    def _fail(self, now: float) -> list[Envelope]:
        reads = self._reads
        refusals = reads.refusals | corrupt_on(reads.corrupt.intersection(reads.silent))
        return self._end(
            self._ctx.quorum_failed(reads.needed, reads.answered, reads.silent, now, refusals)
        )

    def _fail_corrupt(self) -> list[Envelope]:
        return self._end(self._ctx.answer(ErrorReply(0, ErrorReason.CORRUPT)))


class PendingGet(PendingRead):
    """A get whose coordinator has a replica of the key.

    Read repair comes after the reply, when all owners have answered or `read_repair_wait_s` has
    passed.
    """

    def __init__(self, ctx: RequestContext, n: int, r: int) -> None:
        super().__init__(ctx, ctx.request.message.keys, n, r)  # type: ignore[union-attr]
        self._answered = False

    @property
    def held_bytes(self) -> int:
        return self._reads.held_bytes

    def start(self, now: float) -> Iterable[Envelope]:
        self._read_local()
        if self._reads.silent == (self._ctx.me,) and not self._reads.enough:
            return self._fail_corrupt()  # there is no other replica
        if self._reads.enough:  # r=1: no one else is asked, so there is nothing to repair
            return self._end(self._answer())
        return self._fail_if_unreachable(now) or self._ask_silent(now)

    def on_reply(self, envelope: Envelope, now: float) -> Iterable[Envelope]:
        self._reads.on_reply(envelope)
        return self._answer_or_end(now) or self._fail_if_corrupt()

    def give_up(self, detail: str) -> list[Envelope]:
        """End the get because its copies exceed the coordinator's memory limit.

        If the client has already been answered, only the read repair is skipped.
        """
        last = self._ctx.answer(ErrorReply(0, ErrorReason.OVERLOADED, detail))
        self.wake_at = None
        return [] if self._answered else [last]

    def on_ring_change(self, now: float) -> Iterable[Envelope]:
        self._reads.set_owners(self._owners)
        return self._answer_or_end(now) or self._ask_silent(now)

    def on_wake(self, now: float) -> Iterable[Envelope]:
        if self._answered:
            return self._repair()
        if now < self._ctx.deadline:
            sent = self._retry_local(now) or self._fail_if_unreachable(now)
            return sent or self._ask_silent(now)
        return self._fail(now)

    def _fail_if_corrupt(self) -> list[Envelope]:
        """Fail a multi-key get if all remaining owners have reported a corrupt copy.

        The affected key must wait for its repair, but the client can retry the others separately.
        """
        if self._answered or len(self._keys) == 1:
            return []
        return self._fail_corrupt() if self._reads.corrupt.issuperset(self._reads.silent) else []

    def _retry_local(self, now: float) -> list[Envelope]:
        """Read the local copy again if it was corrupt: it may have been repaired."""
        if self._ctx.me not in self._reads.silent:
            return []
        self._read_local()
        return self._answer_or_end(now)

    def _answer_or_end(self, now: float) -> list[Envelope]:
        """Answer the client once R copies have arrived, and repair when no more are awaited."""
        sent: list[Envelope] = []
        if not self._answered and self._reads.enough:
            self._answered = True
            self.wake_at = now + self._ctx.settings.read_repair_wait_s
            sent.append(self._answer())
        if not self._reads.silent or (self._answered and not self._ctx.may_outlive_reply()):
            sent += self._repair()
        return sent

    def _answer(self) -> Envelope:
        wall = self._ctx.wall()
        siblings = tuple([as_of(merged, wall) for merged in self._reads.answer()])
        return self._ctx.answer(GetReply(0, siblings, self._reads.answered))

    def _repair(self) -> list[Envelope]:
        """Perform read repair: send the merged copies to each replica that was stale."""
        self.wake_at = None
        sent = []
        for node, copies in self._reads.repairs().items():
            durable = not all(is_ephemeral(siblings) for _, siblings in copies)
            if node != self._ctx.me:
                records = tuple([(key, record.of_siblings(copy)) for key, copy in copies])
                sent.append(self._ctx.ask(node, StoreCopies(self._ctx.id, records, durable)))
                continue
            for key, siblings in copies:
                with suppress(CorruptData):  # corruption repair will replace such a copy
                    if self._replica.has_space_for(key, siblings):
                        self._replica.merge(key, siblings, durable)
        return sent


def direct_read_reply(get: Get, n: int, r: int, node: NodeContext, replica: Replica) -> GetReply:
    """Return this node's reply to a get that the client sent directly to several owners.

    The client's ring may be outdated, so each node checks that the nodes in `get.asked` are a
    read quorum. The reply is empty if they are not, or if the local copy is unusable.
    """
    me = node.view.me
    asked = set(get.asked)
    is_quorum = len(asked) >= r and asked.issubset(node.view.ring.preference_list(get.key, n))
    may_answer = is_quorum and me in asked and replica.has_complete(get.key)
    copy = replica.read(get.key) if may_answer else None
    if copy is None:
        return GetReply(get.id, (), ())
    copy = as_of(copy, node.wall())
    return GetReply(get.id, (copy if me == get.asked[0] else without_values(copy),), get.asked)
