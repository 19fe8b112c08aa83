"""Finds the records that make a task fail by binary search, and runs the task without them.

A *probe* runs the task on a range of its records and discards the output. A range that fails is
halved until a single record fails. This takes about two probes for each halving and bad record, and
it works for every kind of failure: an error, a crash, or a record that takes too long. (Hadoop's
`SkipBadRecords` narrows the range with each failed attempt; here one attempt finds them all.)

A `Dataset` may unpack many items from one record. The search is then repeated at each *gate* that
these items pass, while later gates are closed. So a failure is blamed on the item that passed the
last gate before it.
"""

from collections.abc import Callable, Generator

import msgspec

from mapreduce.engine.plan.specs import JobSpec, TaskSpec, is_early
from mapreduce.features.outcomes import Outcome, Skipped
from mapreduce.features.skipping.selection import RECORDS, SelectedTask, count_records

Range = tuple[int, int]

FAILURES = 2
"""A task searches for bad records after this many failures, which rules out transient causes."""


def is_due(spec: JobSpec, task: TaskSpec) -> bool:
    """Return whether an attempt should search for bad records.

    The search begins when the task has failed twice or has only one attempt left.
    """
    needed = min(FAILURES, spec.max_attempts - 1)
    return spec.skip_bad_records > 0 and task.failures >= needed and not is_early(task)


def search(count: int, limit: int) -> Generator[Range, bool, list[int]]:
    """Find the bad ones among `count` records, or the first `limit` + 1 of them.

    Yields ranges to try; the caller sends True for a range that had no failure. A bad record must
    fail in every range.

    >>> binary_search, tried = search(8, limit=10), []
    >>> try:
    ...     probe = next(binary_search)
    ...     while True:
    ...         tried.append(probe)
    ...         probe = binary_search.send(5 not in range(*probe))
    ... except StopIteration as end:
    ...     tried, end.value
    ([(0, 8), (0, 4), (4, 6), (4, 5), (5, 6), (6, 8)], [5])
    """
    bad: list[int] = []
    if not (yield 0, count):
        yield from _search_failed(0, count, bad, limit)
    return bad


def _search_failed(
    start: int, stop: int, bad: list[int], limit: int
) -> Generator[Range, bool, None]:
    """Search a range that has failed, or that must fail because the other half did not."""
    if stop - start <= 1:
        bad.append(start)
        return
    middle = (start + stop) // 2
    left_is_good = yield start, middle
    if not left_is_good:
        yield from _search_failed(start, middle, bad, limit)
    if len(bad) > limit:
        return
    # If the range fails and its first half does not, the second half must fail, and needs no probe.
    # A single record is probed all the same: records may fail only together, and then none is bad.
    alone = stop - middle == 1
    if (left_is_good and not alone) or not (yield middle, stop):
        yield from _search_failed(middle, stop, bad, limit)


def skip_bad_records(
    task_spec: TaskSpec, limit: int, attempt: Callable[[SelectedTask], Outcome]
) -> Outcome:
    """Find up to `limit` records that make a task fail, and run the task without them.

    `attempt` is a function that runs a task once.
    """
    return _TaskSearch(task_spec, limit, attempt).run()


class _TaskSearch:
    """Searches one task for bad records, and then for bad items at each later gate."""

    def __init__(
        self, task_spec: TaskSpec, limit: int, attempt: Callable[[SelectedTask], Outcome]
    ) -> None:
        self._task_spec = task_spec
        self._limit = limit
        self._attempt = attempt
        self._errors: dict[int, dict[int, str]] = {}
        """The errors of the bad records and items, by gate and index."""

    def run(self) -> Outcome:
        gates = [RECORDS]
        while gates:
            gate = gates[0]
            without_any = self._run_without_bad(gate, (0, 0))
            if without_any.result is None:
                return without_any  # no record is to blame
            if failure := self._search_at(gate, without_any.result.records):
                return failure
            gates = [later for later in without_any.result.gates if later > gate]
        return _add_errors(self._run_without_bad(RECORDS, None), self._errors)

    def _search_at(self, gate: int, count: int) -> Outcome | None:
        """Find the bad indexes at a gate. Return an outcome only if the attempt must fail."""
        binary_search = search(count, limit=count)  # `_check_limit` ends it earlier
        probe = next(binary_search)
        while True:
            outcome = self._run_without_bad(gate, probe)
            if outcome.lost or outcome.outage or outcome.is_input_changed or outcome.is_returned:
                return outcome
            if outcome.result is None and probe[1] - probe[0] == 1:
                self._errors.setdefault(gate, {})[probe[0]] = outcome.error
                if failure := self._check_limit(gate, outcome.error):
                    return failure
            try:
                probe = binary_search.send(outcome.result is not None)
            except StopIteration:
                return None

    def _check_limit(self, gate: int, error: str) -> Outcome | None:
        """Return a failed outcome if the task would have to skip too much."""
        limit = self._limit
        count = sum(map(len, self._errors.values()))
        if gate != RECORDS and count > limit:
            # Only a probe that succeeds can report which records the items are from.
            listing = self._run_without_bad(gate, (0, 0))
            if listing.result is None:
                return listing
            count = count_records(listing.result.skipped)
        if count <= limit:
            return None
        return Outcome(attempt=self._task_spec.attempt, error=_describe_too_many(limit, error))

    def _run_without_bad(self, gate: int, probe: Range | None) -> Outcome:
        task = self._task_spec
        without = {place: tuple(errors) for place, errors in self._errors.items()}
        return self._attempt(
            SelectedTask(
                attempt=task.attempt,
                task=task,
                probe=probe,
                gate=gate,
                without=without.pop(RECORDS, ()),
                without_items=without,
            )
        )


def _describe_too_many(limit: int, error: str) -> str:
    return (
        f"the task has more bad records than the {limit:,} that it may skip "
        f"(skip_bad_records); the error of one of them:\n{error}"
    )


def _add_errors(outcome: Outcome, errors: dict[int, dict[int, str]]) -> Outcome:
    """Add to each skipped record the error that it caused."""
    if outcome.result is None:
        return outcome

    def error_of(skipped: Skipped) -> str:
        return errors[skipped.gate][skipped.number if skipped.gate == RECORDS else skipped.index]

    with_errors = tuple(
        msgspec.structs.replace(skipped, error=summarize_error(error_of(skipped)))
        for skipped in outcome.result.skipped
    )
    return msgspec.structs.replace(
        outcome, result=msgspec.structs.replace(outcome.result, skipped=with_errors)
    )


def summarize_error(error: str) -> str:
    """Return the most informative line of an error: its type and message.

    >>> summarize_error("Traceback (most recent call last):\\n  File ...\\nValueError: no\\nin map")
    'ValueError: no'
    """
    lines = [
        line for line in error.splitlines() if line and not line.startswith((" ", "Traceback"))
    ]
    return lines[0] if lines else error
