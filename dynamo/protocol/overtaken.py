"""How a client resolves an *overtaken* put: one that meets a write with a later timestamp.

If the other write happened after the put began, it rightly wins, and the put is done. If it
happened before, the client's clock is slow, and the put needs a later timestamp. But with a
new timestamp the put takes effect again, even if its value was read and deleted meanwhile. So
the client decides for each key, using the first row that applies:

    no node has written the item                          write it with a later timestamp
    a newer write was acknowledged before the put began,
        or a replica has forgotten when                   the outcome is unknown
    no newer write was acknowledged before the put began  done
    the reply took too long to tell                       send the same put again

Replicas report how long ago they acknowledged a newer write, so no two clocks need to agree.
If that write was complete before the put began, W replicas had acknowledged it by then, and
with 2 W > N at least one of them is in the put's quorum.

A put that must keep its timestamp (`dynamo.fencing`) is refused instead of being rewritten. Nor is
a key rewritten once its client has begun the next write of that key. The other rows then decide.

A coordinator rejects the overtaken keys of a first try (`Put.first_try`) without writing them,
which is how the client knows that no node has written an item. A put that was sent to two
nodes is rewritten only if both have rejected it.
"""

from collections import defaultdict
from collections.abc import Callable, Container, Sequence
from enum import Enum, auto

import msgspec

from dynamo.protocol.messages import Item, Overtaker, Put, PutReply
from dynamo.values.contexts import has_later_mark
from dynamo.values.versions import EMPTY, overtaken_by

REWRITES = 3
"""After this many rounds, a put with a new timestamp is no longer sent as a first try.

Otherwise coordinators could reject it forever while other clients keep writing the key.
"""
ROUNDS = 20
"""After this many replies, keys that are still undecided are reported as unknown."""


class Verdict(Enum):
    """What to do about one overtaken key; see the table at the top of this module."""

    REWRITE = auto()
    DONE = auto()
    UNKNOWN = auto()
    REPEAT = auto()


class OvertakenPut:
    """The client's state while it resolves an overtaken put. Each round is a new request.

    `began_at` is the monotonic clock just before the writer read its wall clock for the put.
    `chance` returns a random number from 0 to 1.
    """

    def __init__(
        self, began_at: float, chance: Callable[[], float], keeps_time: bool = False
    ) -> None:
        self._began_at = began_at
        self._keeps_time = keeps_time
        self.sent_at = began_at
        """A lower bound on when the current round's request was sent.

        A client that queues requests should raise it, because a tighter bound saves rounds.
        """
        self.followed: Container[str] = ()
        """The keys that must not be rewritten, because the client has written them again."""
        self.rewritten_at = 0.0
        """The latest timestamp that a rewritten item has received."""
        self._chance = chance
        self.rounds = 0
        """The number of replies received so far."""
        self._cleared: dict[str, set[str]] = defaultdict(set)
        """Key -> the nodes that had certainly acknowledged no newer write when the put began."""
        self.waiting: list[Put] = []
        """The requests that remain to be sent in later rounds."""
        self.unknown: dict[str, float] = {}
        """For each key with an unknown outcome, how many seconds newer the other write is."""
        self.refused: dict[str, float] = {}
        """For each key that `keeps_time` forbids rewriting, the timestamp of the newer write."""

    def next_round(self, put: Put, reply: PutReply, now: float, wall: float) -> Put | None:
        """Process `reply` and return the next request, or None when all keys are decided.

        `put` is this round's request, exactly as it was last sent.
        """
        self.rounds += 1
        overtakers: dict[str, list[Overtaker]] = defaultdict(list)
        for overtaker in reply.overtakers:
            overtakers[overtaker.key].append(overtaker)
        newest = {key: max(o.written_at for o in reports) for key, reports in overtakers.items()}
        items: dict[Verdict, list[Item]] = defaultdict(list)
        for item in put.items:
            if item.key in overtakers:
                items[self._verdict(put, item, reply, overtakers[item.key], now)].append(item)
        for item in items[Verdict.UNKNOWN]:
            self.unknown[item.key] = newest[item.key] - put.written_at
        if again := items[Verdict.REPEAT]:
            self.waiting.append(msgspec.structs.replace(put, items=tuple(again), first_try=False))
        if self._keeps_time:
            self.refused |= {item.key: newest[item.key] for item in items[Verdict.REWRITE]}
        elif later := items[Verdict.REWRITE]:
            after = max(newest[item.key] for item in later)
            self.waiting.append(self._rewritten(put, later, after, wall))
        self.sent_at = now
        return self.waiting.pop() if self.waiting else None

    def _verdict(
        self, put: Put, item: Item, reply: PutReply, overtakers: Sequence[Overtaker], now: float
    ) -> Verdict:
        rejected = item.key in reply.rejected
        may_rewrite = rejected and put.first_try and item.key not in self.followed
        # If the item's own context contains a newer blind write, no node ever stores the item,
        # however often it was sent.
        if may_rewrite or overtaken_by(EMPTY, item.context, item.value, put.written_at):
            return Verdict.REWRITE
        if rejected:  # only a try that is not rejected shows whether a newer write came first
            return Verdict.REPEAT
        if has_later_mark(item.context or {}, put.written_at):
            return Verdict.UNKNOWN  # the writer has read a newer write, which may have survived
        # Each replica measured `age_s` at some time between `sent_at` and `now`.
        if any(now - overtaker.age_s < self._began_at for overtaker in overtakers):
            return Verdict.UNKNOWN
        doubtful = {o.node for o in overtakers if self.sent_at - o.age_s < self._began_at}
        cleared = self._cleared[item.key]
        cleared.update(set(reply.nodes) - doubtful)
        if doubtful <= cleared:
            return Verdict.DONE
        return Verdict.UNKNOWN if self.rounds >= ROUNDS else Verdict.REPEAT

    def later_than(self, written_at: float, wall: float) -> float:
        """Return a timestamp that is later than `written_at`: `wall`, if that is late enough."""
        earliest = written_at + 2e-6
        # Random jitter gives different timestamps to puts that the same write has overtaken.
        return wall if wall > earliest else earliest + 1e-3 * self._chance()

    def _rewritten(self, put: Put, items: Sequence[Item], after: float, wall: float) -> Put:
        """Return a put of `items` with a timestamp later than `after`."""
        written_at = self.later_than(after, wall)
        self.rewritten_at = max(self.rewritten_at, written_at)
        return msgspec.structs.replace(
            put, items=tuple(items), written_at=written_at, first_try=self.rounds < REWRITES
        )
