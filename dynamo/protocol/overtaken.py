"""What a writer does when its put is *overtaken*: a replica has a write with a later time.

Either that write came after the put began; then it rightly wins, and the put is done. Or it came
before, and the writer's clock is slow; then the put needs a later time. But a put that gets a later
time takes effect again, even if it was read and deleted meanwhile. So the writer decides for each
key, by the first row that holds:

    no node has written the item                          write it with a later time
    a newer write arrived before the put began,
        or a replica has forgotten when                   the outcome is unknown
    all newer writes arrived after the put began          done
    the reply took too long to tell                       send the same put again

Replicas report how long they have had a newer write, so no two clocks need to agree. If that write
was acknowledged before the put began, W replicas had it then, and with 2 W > N one of them is in
the put's quorum. That replica reports it even if a third write has replaced it since: the third one
may be on no other replica yet.
"""

from collections import defaultdict
from collections.abc import Callable, Sequence
from enum import Enum, auto

import msgspec

from dynamo.protocol.messages import Item, Overtaker, Put, PutReply
from dynamo.values.contexts import has_later_mark
from dynamo.values.versions import EMPTY, overtaken_by

REWRITES = 3
"""After this many later times the writer lets no coordinator reject its put any more: otherwise it
would never finish while others write the key continuously."""
ROUNDS = 20
"""After this many replies the outcome of the undecided keys is unknown."""
CONCURRENT_S = 0.05
"""A write that arrived at most this long before a put began counts as concurrent with it, unless
its time shows a faster clock. Messages take time, so a writer can't place an arrival exactly, and
without a margin writers that race with correct clocks would get errors."""


class Verdict(Enum):
    REWRITE = auto()
    DONE = auto()
    UNKNOWN = auto()
    REPEAT = auto()


class OvertakenPut:
    """The rounds of a put. Each round is one request, with an id of its own.

    `began_at` is the monotonic clock just before the writer read `written_at` from its wall clock.
    `chance` returns a random number from 0 to 1.
    """

    def __init__(self, written_at: float, began_at: float, chance: Callable[[], float]) -> None:
        self._written_at = written_at
        self._began_at = began_at
        self.sent_at = began_at
        """The current round was not sent before this time. A writer whose requests wait in a queue
        sets a later one, which saves rounds."""
        self._chance = chance
        self._rounds = 0
        self.waiting: list[Put] = []
        """The requests of later rounds."""
        self.unknown: dict[str, float] = {}
        """Key whose outcome is unknown -> by how many seconds it was overtaken."""

    def next_round(self, put: Put, reply: PutReply, now: float, wall: float) -> Put | None:
        """The request to send after `reply`; None when all keys are decided. `put` is the request
        of this round, as it was last sent."""
        self._rounds += 1
        overtakers: dict[str, list[Overtaker]] = defaultdict(list)
        for overtaker in reply.overtakers:
            overtakers[overtaker.key].append(overtaker)
        newest = {key: max(one.written_at for one in found) for key, found in overtakers.items()}
        items: dict[Verdict, list[Item]] = defaultdict(list)
        for item in put.items:
            if item.key in overtakers:
                rejected = item.key in reply.rejected
                items[self._verdict(put, item, rejected, overtakers[item.key], now)].append(item)
        for item in items[Verdict.UNKNOWN]:
            self.unknown[item.key] = newest[item.key] - put.written_at
        if again := items[Verdict.REPEAT]:
            self.waiting.append(msgspec.structs.replace(put, items=tuple(again), first_try=False))
        if later := items[Verdict.REWRITE]:
            after = max(newest[item.key] for item in later)
            self.waiting.append(self._rewritten(put, later, after, wall))
        self.sent_at = now
        return self.waiting.pop() if self.waiting else None

    def _verdict(
        self, put: Put, item: Item, rejected: bool, overtakers: Sequence[Overtaker], now: float
    ) -> Verdict:
        # No node writes an item that its own context overtakes, however often it was sent.
        if (rejected and put.first_try) or overtaken_by(
            EMPTY, item.context, item.value, put.written_at
        ):
            return Verdict.REWRITE
        if rejected:  # the reply to the first of several tries says nothing about the others
            return Verdict.REPEAT
        if has_later_mark(item.context or {}, put.written_at):
            return Verdict.UNKNOWN  # the writer has read a newer write, which may have survived
        if any(overtaker.held_s > now - self._began_at for overtaker in overtakers):
            return Verdict.UNKNOWN
        # A replaced write counts only as such proof. On a busy key, doubts about it would not end.
        if all(one.is_replaced or self._is_concurrent(one, now) for one in overtakers):
            return Verdict.DONE
        return Verdict.UNKNOWN if self._rounds >= ROUNDS else Verdict.REPEAT

    def _is_concurrent(self, overtaker: Overtaker, now: float) -> bool:
        """True if a write reached its replica after the put began; see also `CONCURRENT_S`."""
        earliest_arrival = self.sent_at - overtaker.held_s
        own_clock = self._written_at + (now - self._began_at)
        has_faster_clock = overtaker.written_at + overtaker.held_s > own_clock
        return earliest_arrival > self._began_at - (0.0 if has_faster_clock else CONCURRENT_S)

    def _rewritten(self, put: Put, items: Sequence[Item], after: float, wall: float) -> Put:
        """`items` with a time later than `after`."""
        earliest = after + 2e-6
        # Chance gives different times to several puts that one write has overtaken.
        written_at = wall if wall > earliest else earliest + 1e-3 * self._chance()
        return msgspec.structs.replace(
            put, items=tuple(items), written_at=written_at, first_try=self._rounds < REWRITES
        )
