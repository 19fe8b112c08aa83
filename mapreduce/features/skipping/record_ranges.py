"""Lets an attempt process a range of its records, or all but the bad ones."""

import functools
import reprlib
from collections.abc import Callable, Iterator
from typing import Any

from msgspec.structs import replace

from mapreduce.data.formats import Batch
from mapreduce.data.formats.pickled import NO_KEY
from mapreduce.engine.plan.specs import JobSpec
from mapreduce.engine.shuffle.pieces import Group
from mapreduce.engine.tasks.attempt_context import ALL_RECORDS, Selection
from mapreduce.features.outcomes import FullResult, Skipped
from mapreduce.features.skipping.selection import (
    LIMITS,
    RECORDS,
    SelectedTask,
    count_records,
    limits_of,
)
from mapreduce.terminal import safe_name

MAX_ITEM_CHARACTERS = 300

_item_repr = reprlib.Repr()
_item_repr.maxstring = _item_repr.maxother = 150
_item_repr.maxdict = _item_repr.maxtuple = 20


class _BeforeSearch(Selection):
    """Selects all records, in a job with `skip_bad_records` whose search has not begun."""

    may_leave_out = True


def all_records(spec: JobSpec) -> Selection:
    """Return the selection for an ordinary attempt, which processes every record."""
    return _BeforeSearch() if spec.skip_bad_records else ALL_RECORDS


class SomeRecords(Selection):
    """Selects records of a map attempt, or groups of a reduce attempt, while they are read."""

    is_whole = False
    may_leave_out = True

    def __init__(self, task: SelectedTask) -> None:
        self.keeps_output = task.probe is None
        self.records = 0
        """The number of records or groups read so far, including skipped ones."""
        self.skipped: list[Skipped] = []
        self._task = task
        self._probe = task.probe if task.gate == RECORDS else None
        self._without = task.without
        self._items: dict[int, int] = {}
        """How many items have arrived at each gate."""
        self._current: Callable[[], Skipped] = lambda: Skipped(number=0)
        """Describes the record or key that is being processed."""
        self.gate_at = self._gate_at

    def completed(self, result: FullResult, spec: JobSpec) -> FullResult:
        """Add the skipped records to a result. A probe returns only what the search needs."""
        if not self.keeps_output:
            return FullResult(
                records=self._items.get(self._task.gate, self.records),
                gates=tuple(self._items),
                skipped=tuple(self.skipped),
            )
        if not self.skipped:
            return result
        counters = result.counters | {"skipped_records": len(self.skipped)}
        context = result.reads.context | {LIMITS: limits_of(spec)}
        reads = replace(
            result.reads, context=context, has_rejects=True, max_skipped=count_records(self.skipped)
        )
        return replace(result, counters=counters, reads=reads, skipped=tuple(self.skipped))

    @property
    def is_done(self) -> bool:
        """Whether a probe has read its whole range. The probe (0, 0) reads on, to count records."""
        return self._probe is not None and 0 < self._probe[1] <= self.records

    def select_records(self, batch: Batch, input: str) -> Iterator[Batch]:
        first = self.records
        self.records += batch.size
        for number in self._without:
            if first <= number < self.records:
                [(key, _)] = batch.part(number - first, number - first + 1).pairs
                self.skipped.append(_describe(number, input, key))
        for start, stop in chosen(first, self.records, self._probe, self._without):
            part = batch.part(start - first, stop - first)
            self._current = functools.partial(_describe_current, part, start, input)
            yield part

    def select_groups(self, groups: Iterator[Group]) -> Iterator[Group]:
        for number, group in enumerate(groups):
            self.records = number + 1
            if number in self._without:
                self.skipped.append(_describe(number, "", group[0]))
            elif self._probe is None or self._probe[0] <= number < self._probe[1]:
                self._current = functools.partial(_describe, number, "", group[0])
                yield group
            if self.is_done:
                break

    def restart(self) -> Selection:
        return SomeRecords(self._task)

    def _gate_at(self, gate: int) -> Callable[[Any], bool]:
        self._items.setdefault(gate, 0)
        without = frozenset(self._task.without_items.get(gate, ()))
        probe = self._task.probe

        def passes(item: Any) -> bool:
            index = self._items[gate]
            self._items[gate] += 1
            if index in without:
                shown = safe_name(_item_repr.repr(item)[:MAX_ITEM_CHARACTERS])
                self.skipped.append(replace(self._current(), item=shown, gate=gate, index=index))
                return False
            if probe is None or gate < self._task.gate:
                return True
            return gate == self._task.gate and probe[0] <= index < probe[1]

        return passes


def _describe(number: int, input: str, key: Any) -> Skipped:
    is_placeholder = type(key) is bytes and key == NO_KEY
    return Skipped(number=number, input=input, position="" if is_placeholder else reprlib.repr(key))


def _describe_current(batch: Batch, first_number: int, input: str) -> Skipped:
    [(key, _)] = batch.part(batch.done, batch.done + 1).pairs
    return _describe(first_number + batch.done, input, key)


def chosen(
    start: int, stop: int, probe: tuple[int, int] | None, without: tuple[int, ...]
) -> Iterator[tuple[int, int]]:
    """Yield the ranges from `start` to `stop` that lie within `probe` and avoid `without`.

    >>> list(chosen(10, 20, None, (3, 12, 19))), list(chosen(10, 20, (15, 30), ()))
    ([(10, 12), (13, 19)], [(15, 20)])
    """
    if probe is not None:
        start = max(start, probe[0])
        stop = min(stop, probe[1])
    for number in without:
        if start <= number < stop:
            if start < number:
                yield start, number
            start = number + 1
    if start < stop:
        yield start, stop
