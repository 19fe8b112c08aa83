"""Puts that read before they write: conditional puts and ephemeral puts.

A conditional put reads a quorum, merges the copies, and writes only if its condition holds. This is
best effort, without consensus: two such puts at different coordinators may both succeed at the same
time, and their values become siblings. To make that rare, clients send all conditional puts of
a key to its first owner that is neither down nor overdue (stuck in a slow commit).

When clients switch owners, a pause separates the two owners' puts. An overdue owner has
written nothing since its slow commit began, and after giving a put back it waits `HANDOVER_S`
before it checks another condition.

An ephemeral put is refused if the key contains non-ephemeral data. A blind put checks only the
local copy. A put with a context reads a quorum, because it must know what it replaces.
"""

from collections.abc import Iterable

import msgspec

from dynamo.errors import CorruptData
from dynamo.protocol.messages import (
    Condition,
    Envelope,
    ErrorReason,
    ErrorReply,
    Put,
)
from dynamo.protocol.requests.get import PendingRead
from dynamo.protocol.requests.pending import RequestContext
from dynamo.protocol.requests.put import PendingPut, ephemeral_conflict
from dynamo.values import versions
from dynamo.values.contexts import mark
from dynamo.values.versions import Siblings

HANDOVER_S = 0.5
"""How long a node delays conditional puts after it has given one back to the client.

The delay lets the next owner finish that put first.
"""


def needs_read(put: Put) -> bool:
    """Return whether `put` must read a quorum before it writes.

    The read checks the put's condition, or that an ephemeral value replaces only ephemeral data.
    """
    if put.condition is not Condition.NONE:
        return True
    return put.ephemeral and any(item.context is not None for item in put.items)


class PendingConditionalPut(PendingRead):
    """A put that reads `r` copies and checks its condition before it writes.

    The write is left to a `PendingPut`, with a context that covers what was read. The read
    begins at `read_at`, or after half of the put's timeout if that is earlier.
    """

    def __init__(self, ctx: RequestContext, n: int, r: int, read_at: float) -> None:
        self._read_at = min(read_at, (ctx.began_at + ctx.deadline) / 2)
        self._request: Put = ctx.request.message  # type: ignore[assignment]
        (self._item,) = self._request.items
        super().__init__(ctx, [self._item.key], n, r)

    @property
    def held_bytes(self) -> int:
        return len(self._item.value or b"") + self._reads.held_bytes

    def start(self, now: float) -> Iterable[Envelope]:
        if not self._read_local():
            raise CorruptData(f"the copy of {self._item.key!r} is corrupt")
        return self._read(now)

    def _read(self, now: float) -> Iterable[Envelope]:
        if now < self._read_at:
            self.wake_at = self._read_at
            return []
        return self._decide(now) if self._reads.enough else self._ask_silent(now)

    def give_back(self) -> ErrorReply:
        self.wake_at = None  # end the request, because the copies that it has read will be stale
        return msgspec.structs.replace(super().give_back(), is_unwritten=self._request.first_try)

    def on_reply(self, envelope: Envelope, now: float) -> Iterable[Envelope]:
        self._reads.on_reply(envelope)
        return self._decide(now) if self._reads.enough else []

    def on_ring_change(self, now: float) -> Iterable[Envelope]:
        self._reads.set_owners(self._owners)
        return self._read(now)

    def on_wake(self, now: float) -> Iterable[Envelope]:
        if now < self._ctx.deadline:
            return self._fail_if_unreachable(now) or self._read(now)
        return self._fail(now)

    def _decide(self, now: float) -> Iterable[Envelope]:
        """Check the condition against the merged copies, then refuse the put or start the write."""
        if not self._read_local():  # reread the local copy, which another put may have changed
            return self._fail_corrupt()
        (current,) = self._reads.answer()
        refusal = self._refusal(current)
        if refusal:
            return self._end(self._ctx.answer(refusal))
        request = self._request
        item = self._item
        if self._reads.needed > 1:
            self._replica.merge(item.key, current, request.durable)
        if request.condition is not Condition.NONE:
            # The client may have seen versions that none of these replicas has yet.
            context = versions.join([current.context, item.context or {}])
            item = msgspec.structs.replace(item, context=context)
            request = msgspec.structs.replace(request, items=(item,))
        self._ctx.request = msgspec.structs.replace(self._ctx.request, message=request)
        self.successor = PendingPut(self._ctx)
        return self.successor.start(now)

    def _refusal(self, current: Siblings) -> ErrorReply | None:
        refusal = ephemeral_conflict(current) if self._request.ephemeral else None
        if refusal:
            return ErrorReply(0, *refusal)
        if self._condition_holds(current):
            return None
        live = versions.as_of(current, self._wall())
        return ErrorReply(0, ErrorReason.CONFLICT, context=current.context, values=len(live.values))

    def _condition_holds(self, current: Siblings) -> bool:
        """Return whether the put's condition holds for the merged copy `current`.

        A client that lost its connection resends the put, so versions from its earlier tries are
        not a conflict. If such a version has since been replaced, the put has already succeeded.
        """
        if self._was_replaced(current):
            return True
        wall = self._wall()
        others = tuple(v for v in current.versions if not self._is_own(v))
        others = versions.as_of(current._replace(versions=others), wall).versions
        match self._request.condition:
            case Condition.ABSENT:
                return all(v.value is None for v in others)
            case Condition.UNCHANGED:
                return all(versions.knows(self._item.context or {}, v) for v in others)
            case Condition.NONE:
                return True

    def _was_replaced(self, current: Siblings) -> bool:
        """Return whether an earlier try of this put was written and has since been replaced."""
        put = self._request
        item = self._item
        has_dot = item.dot is not None and versions.seen(current.context, item.dot)
        was_written = has_dot or mark(item.value, put.written_at, put.ephemeral) in current.context
        return was_written and not any(map(self._is_own, current.versions))

    def _wall(self) -> float:
        """Return the time to use when deciding which values have expired.

        The client's clock caps this time. Otherwise a node with a fast clock could treat a live
        value as absent and replace it.
        """
        return min(self._ctx.wall(), self._request.written_at + self._ctx.settings.clock_slack_s)

    def _is_own(self, version: versions.Version) -> bool:
        """Return whether an earlier try of this put wrote `version`.

        This includes the tombstone that an ephemeral put may write next to its value.
        """
        put = self._request
        item = self._item
        is_own_tombstone = put.ephemeral and version.value is None
        return version.written_at == put.written_at and (
            is_own_tombstone or version.value == item.value
        )
