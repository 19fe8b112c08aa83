"""The invariants of conditional puts (see `dynamo.protocol.requests.conditional_put`).

Conditional puts don't use consensus, so two concurrent puts through different nodes may both
succeed. These weaker guarantees are checked:

- A successful put has seen every write that was acknowledged before it began.
- Of two successful puts through the same node, one has seen the other.
- A put is refused only if there is a write that may conflict with it.
"""

import math
from collections.abc import Iterator, Mapping, Sequence
from itertools import combinations

from dynamo.protocol.messages import Condition, ErrorReason
from dynamo.simulation.checkers import ended_before, in_owners
from dynamo.simulation.history import History, Operation
from dynamo.simulation.writes import Violation, Writes, bits


def check(
    history: History,
    owners: Mapping[str, Sequence[str]],
    w: int,
    reap_after_s: float = math.inf,
    disks_are_reliable: bool = True,
) -> list[Violation]:
    """Check all conditional puts of a run, and return the violations.

    Pass `disks_are_reliable=False` if a disk may have lost or corrupted synced data.
    """
    violations: list[Violation] = []
    for key in dict.fromkeys(op.key for op in history.of_kind("put") if op.condition):
        puts = ConditionalPuts(key, history, owners[key], w, reap_after_s)
        violations += puts.overlooked()
        violations += puts.wrongly_refused()
        if disks_are_reliable:
            violations += puts.both_succeeded()
    return violations


class ConditionalPuts:
    """Checks the conditional puts of one key against all writes of that key."""

    def __init__(
        self,
        key: str,
        history: History,
        owners: Sequence[str],
        w: int,
        reap_after_s: float = math.inf,
    ) -> None:
        self._key = key
        self._writes = Writes(key, history, reap_after_s)
        self._in_owners = [op.succeeded and in_owners(op, owners, w) for op in self._writes.all]
        self._coordinators = [history.coordinators[key, op.written_at] for op in self._writes.all]

    def overlooked(self) -> Iterator[Violation]:
        """Check that each successful put saw all writes that were acknowledged before it began."""
        for put_number, put in self._conditional():
            if not put.succeeded:
                continue
            seen = self._seen_by(put_number)
            for number, op in enumerate(self._writes.all):
                if self._in_owners[number] and ended_before(op, put) and not seen >> number & 1:
                    text = f"{put} succeeded if {put.condition}, but {op} was acknowledged before"
                    yield Violation("condition overlooked", self._key, text)

    def both_succeeded(self) -> Iterator[Violation]:
        """Check that of two successful puts with the same coordinator, one saw the other."""
        delivered_once = [
            (number, put)
            for number, put in self._conditional()
            if put.succeeded and self._writes.delivered[number] == 1
        ]
        for (first_number, first), (second_number, second) in combinations(delivered_once, 2):
            seen = self._seen_by(second_number) >> first_number & 1
            seen |= self._seen_by(first_number) >> second_number & 1
            if self._coordinators[first_number] == self._coordinators[second_number] and not seen:
                text = f"{first} and {second} succeeded through one node, but neither saw the other"
                yield Violation("both succeeded", self._key, text)

    def wrongly_refused(self) -> Iterator[Violation]:
        """Check that for each refused put there is another write that may have conflicted."""
        for put_number, put in self._conditional():
            if put.refusal is not ErrorReason.CONFLICT:
                continue
            others = enumerate(self._writes.all)
            if not any(self._may_conflict(put_number, n, op) for n, op in others if op is not put):
                text = f"{put} was refused, but no write can have conflicted with it"
                yield Violation("refused for nothing", self._key, text)

    def _conditional(self) -> list[tuple[int, Operation]]:
        return [(n, op) for n, op in enumerate(self._writes.all) if op.condition]

    def _seen_by(self, put_number: int) -> int:
        """Return a bit mask of the writes that a put may have seen, and those they replaced."""
        writes = self._writes
        put = self._writes.all[put_number]
        assert put.ended_at is not None
        if put.condition is Condition.ABSENT:
            return writes.with_replaced(writes.absent_for(put_number), put.ended_at)
        saw = bits(writes.number[stamp] for stamp in put.saw if stamp in writes.number)
        return writes.with_replaced(saw, put.ended_at)

    def _may_conflict(self, put_number: int, number: int, op: Operation) -> bool:
        """Return whether the write `op` may have caused the refusal of the put `put_number`."""
        writes = self._writes
        put = self._writes.all[put_number]
        ended_at = put.ended_at if put.ended_at is not None else math.inf
        once = writes.delivered[number] == 1
        refused = op.refusal is ErrorReason.CONFLICT and once
        if op.began_at >= ended_at or not writes.delivered[number] or refused:
            return False
        if put.condition is Condition.ABSENT:
            earliest = writes.clocks.earliest(put.began_at, ended_at)
            harmless = op.kind == "delete" or 0 < op.expires_at <= earliest
        else:
            harmless = once and bool(writes.ancestors[put_number] >> number & 1)
        return not harmless and not (once and self._was_replaced(number, put))

    def _was_replaced(self, number: int, put: Operation) -> bool:
        """Return whether an acknowledged write had replaced write `number` before `put` began."""
        return any(
            self._in_owners[later]
            and op.durable
            and not op.ephemeral
            and ended_before(op, put)
            and self._writes.ancestors[later] >> number & 1
            for later, op in enumerate(self._writes.all)
        )
