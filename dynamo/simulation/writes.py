"""Which writes of a key the result of a get accounts for.

A write is identified by its key and `written_at`, which the workload makes unique. Write u
*replaces* write t if u's context covers t, or if u is blind (has no context) and has the later
time by the writers' clocks. A get *accounts for* a write if it returns the write, or something that
replaced it, directly or in several steps. So a tombstone accounts for the deleted value, and an
expired value counts like a tombstone. A get need not account for writes that may be gone:

- tombstones that may have been reaped
- ephemeral values that have expired by some clock
- writes without fsync, if a machine has crashed since
"""

import math
from collections.abc import Iterable, Iterator
from typing import NamedTuple

from dynamo.protocol.messages import Condition
from dynamo.simulation.history import History, Operation
from dynamo.values.contexts import MARKS


class Violation(NamedTuple):
    """A broken rule."""

    rule: str
    key: str
    text: str

    def __str__(self) -> str:
        return f"{self.rule} [{self.key}] {self.text}"


class Writes:
    """The writes of one key. Sets of them are bit masks, which are fast to combine."""

    def __init__(self, key: str, history: History, reap_after_s: float = math.inf) -> None:
        self.all = [op for op in history.of_kind("put", "delete") if op.key == key]
        self.number = {
            written_at: number for number, op in enumerate(self.all) for written_at in op.times
        }
        self.ancestors: list[int] = []
        """For each write, the writes that its client had seen, and in turn those that their clients
        had seen."""
        for op in self.all:  # in order of their beginning, so the writes that it saw come first
            seen = 0
            for stamp in op.saw:
                if stamp in self.number:  # otherwise see `invented_values`
                    seen |= 1 << self.number[stamp] | self.ancestors[self.number[stamp]]
            self.ancestors.append(seen)
        self._crashed_at = history.crashed_at
        self._changed_at = min(history.changed_at, default=math.inf)
        self.clocks = history.clocks
        self.delivered = [sum(history.deliveries[key, at] for at in op.times) for op in self.all]
        """How often each write has reached a node that coordinates it."""
        self._forgotten = {at for name, at in history.forgotten if name == key}
        self._marked = history.marked[key]
        self._reap_after_s = reap_after_s
        self.replaces = [self._replaced_by(number) for number in range(len(self.all))]

    def knows_all_of(self, later: int, number: int) -> bool:
        """True if the write `later`, whose client had seen the write `number`, replaces that one
        wherever it was delivered. A context names only the latest `MARKS` writes, including its
        own."""
        if self.delivered[number] == 1:
            return True
        written_at = self.all[number].written_at
        if written_at in self._forgotten:
            return False
        latest = max((self._marked.get(at, 0) for at in self.all[later].times), default=0)
        return latest - self._marked.get(written_at, latest) < MARKS

    def _replaced_by(self, number: int) -> int:
        op = self.all[number]
        if op.condition is Condition.ABSENT:
            return self.absent_for(number)
        if op.context is not None:
            return self.ancestors[number]
        return bits(n for n, other in enumerate(self.all) if other.times[0] < op.written_at)

    def absent_for(self, number: int) -> int:
        """The deletes, and the values that may have expired, which this write may have met."""
        op = self.all[number]
        once = op.succeeded and self.delivered[number] == 1
        ended_at = op.ended_at if once and op.ended_at is not None else math.inf
        return bits(
            n
            for n, other in enumerate(self.all)
            if other.began_at < ended_at
            and (other.kind == "delete" or self.may_have_expired(other, op.began_at, ended_at))
        )

    def may_have_expired(self, op: Operation, began: float, ended: float) -> bool:
        """True if this write had expired by some clock in this period."""
        return 0 < op.expires_at <= self.clocks.latest(began, ended)

    def accounted(self, get: Operation) -> int:
        """All writes that the result of a get accounts for."""
        assert get.siblings is not None and get.ended_at is not None
        returned = bits(
            self.number[v.written_at] for v in get.siblings.versions if v.written_at in self.number
        )
        return self.with_replaced(returned, get.ended_at)

    def with_replaced(self, writes: int, before: float) -> int:
        """`writes`, those that may be gone before this time, and everything that they replaced."""
        new = writes | self.may_be_lost(before) | self._may_be_reaped(before)
        new |= self._may_be_dropped(before)
        begun = bits(n for n, op in enumerate(self.all) if op.began_at < before)
        accounted = 0
        while new:
            accounted |= new
            replaced = 0
            for number in members(new):
                replaced |= self.replaces[number]
            new = replaced & begun & ~accounted
        return accounted

    def may_be_lost(self, before: float) -> int:
        """Writes without fsync, if a machine has crashed before this time. Also ephemeral writes,
        if their owners may have changed, because new owners receive them last."""
        crashes = [at for at in self._crashed_at if at < before]
        last = max(crashes, default=-1.0)
        return bits(
            n
            for n, op in enumerate(self.all)
            if (not op.durable and op.began_at < last)
            or (op.ephemeral and self._changed_at < before)
        )

    def _may_be_reaped(self, before: float) -> int:
        """Deletes that reached a node long enough before this time for their tombstones to be
        reaped. What they deleted must be gone too: see `resurrected`. Also expired values,
        but one clock is not enough for that."""
        latest = before - self._reap_after_s
        return bits(
            n
            for n, op in enumerate(self.all)
            if op.began_at <= latest
            and self.delivered[n]
            and (
                op.kind == "delete" or 0 < op.expires_at <= self.clocks.agreed(op.began_at, latest)
            )
        )

    def _may_be_dropped(self, before: float) -> int:
        """Ephemeral writes that a node may have dropped before this time, and deletes of them,
        whose tombstones last only as long as the deleted data would have."""
        gone = bits(
            n
            for n, op in enumerate(self.all)
            if op.ephemeral and self.may_have_expired(op, op.began_at, before)
        )
        for n, op in enumerate(self.all):  # in order of their beginning: ancestors come first
            if gone and op.kind == "delete":
                blind = op.context is None
                gone |= (blind or not self.ancestors[n] & ~gone) << n
        return gone


def bits(numbers: Iterable[int]) -> int:
    """
    >>> bits([0, 2])
    5
    """
    result = 0
    for number in numbers:
        result |= 1 << number
    return result


def members(mask: int) -> Iterator[int]:
    """
    >>> list(members(5))
    [0, 2]
    """
    while mask:
        lowest = mask & -mask
        yield lowest.bit_length() - 1
        mask ^= lowest
