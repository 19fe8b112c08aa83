"""Computes which writes of a key the result of a get accounts for, to detect lost writes.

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
    """A violated invariant: its name, the affected key, and a description."""

    rule: str
    key: str
    text: str

    def __str__(self) -> str:
        return f"{self.rule} [{self.key}] {self.text}"


class Writes:
    """The puts and deletes of one key, and which of them replace which.

    A write's *number* is its index in `all`. For speed, a set of writes is a bit mask of numbers.
    """

    def __init__(self, key: str, history: History, reap_after_s: float = math.inf) -> None:
        self.all = [op for op in history.of_kind("put", "delete") if op.key == key]
        self.number = {
            written_at: number for number, op in enumerate(self.all) for written_at in op.times
        }
        self.ancestors: list[int] = []
        """For each write, a bit mask of the writes that its client had seen, transitively."""
        for op in self.all:  # ordered by start time, so a write's ancestors are already done
            seen = 0
            for stamp in op.saw:
                if stamp in self.number:  # `checkers.invented_values` reports unknown versions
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
        """Return whether write `later` replaces every duplicate of write `number`, which it saw.

        A write that was delivered several times may be stored under several dots. A context
        covers all of them only for the latest `MARKS` writes, including `later` itself.
        """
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
        """Return a bit mask of the writes that may have made the key look absent to a put.

        These are the deletes, and the values that may have expired.
        """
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
        """Return whether the value of `op` had expired by any clock during this period."""
        return 0 < op.expires_at <= self.clocks.latest(began, ended)

    def accounted(self, get: Operation) -> int:
        """Return a bit mask of the writes that a get returned, or was allowed to omit."""
        assert get.siblings is not None and get.ended_at is not None
        returned = bits(
            self.number[v.written_at] for v in get.siblings.versions if v.written_at in self.number
        )
        return self.with_replaced(returned, get.ended_at)

    def with_replaced(self, writes: int, before: float) -> int:
        """Extend the bit mask `writes` by the writes that a reader of them need not see.

        These are the writes that may have been lost, reaped or dropped by the time `before`,
        and, transitively, all writes that any included write replaced.
        """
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
        """Return a bit mask of the writes that the store was allowed to lose by the time `before`.

        A write without fsync may be lost in a later crash. An ephemeral write may be lost in a
        membership change, because new owners receive ephemeral data last.
        """
        crashes = [at for at in self._crashed_at if at < before]
        last = max(crashes, default=-1.0)
        return bits(
            n
            for n, op in enumerate(self.all)
            if (not op.durable and op.began_at < last)
            or (op.ephemeral and self._changed_at < before)
        )

    def _may_be_reaped(self, before: float) -> int:
        """Return a bit mask of the deletes and expired values that may be reaped by `before`.

        A value must have expired by more than one clock. `checkers.resurrected` checks that
        the data which these writes replaced stays gone.
        """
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
        """Return a bit mask of the ephemeral writes that may have expired by the time `before`.

        Their deletes are included, because those tombstones expire with the deleted data.
        """
        gone = bits(
            n
            for n, op in enumerate(self.all)
            if op.ephemeral and self.may_have_expired(op, op.began_at, before)
        )
        for n, op in enumerate(self.all):  # ordered by start time, so ancestors come first
            if gone and op.kind == "delete":
                blind = op.context is None
                gone |= (blind or not self.ancestors[n] & ~gone) << n
        return gone


def bits(numbers: Iterable[int]) -> int:
    """Return the bit mask in which the given bit positions are set.

    >>> bits([0, 2])
    5
    """
    result = 0
    for number in numbers:
        result |= 1 << number
    return result


def members(mask: int) -> Iterator[int]:
    """Yield the positions of the set bits of `mask`, lowest first.

    >>> list(members(5))
    [0, 2]
    """
    while mask:
        lowest = mask & -mask
        yield lowest.bit_length() - 1
        mask ^= lowest
