"""The option `max_rejects`, which fails a job that drops too many items.

Each attempt counts its own rejects, so that it can stop early. The run counts the rejects of all
winning attempts, and checks their total before every commit.

The job fails without further attempts as soon as one running task, or all finished tasks together,
exceed the limit.
"""

from collections import Counter
from collections.abc import Hashable, Mapping

from mapreduce.engine.plan.specs import JobSpec
from mapreduce.engine.plan.task_errors import FinalError

REJECTED_COUNTER = "rejected: "
"""The prefix of the counters of rejected items. The reason follows it."""
REASONS_SHOWN = 3


class TooManyRejects(FinalError):
    """One attempt has exceeded `max_rejects`, so its job fails without further attempts."""

    def __init__(self, message: str, counters: Mapping[str, int]) -> None:
        super().__init__(message)
        self.counters = dict(counters)
        """The attempt's counters when it stopped."""


def rejects_in(counters: Mapping[str, int]) -> dict[str, int]:
    """Return the numbers of rejected items and skipped records in `counters`, by reason.

    >>> rejects_in({"rejected: KeyError": 2, "skipped_records": 1, "map_input_records": 9})
    {'KeyError': 2, 'skipped_records': 1}
    """
    return {
        name.removeprefix(REJECTED_COUNTER): count
        for name, count in counters.items()
        if count > 0 and (name.startswith(REJECTED_COUNTER) or name == "skipped_records")
    }


class RejectLimit:
    """A running total of a job's rejects, which begins with the rejects before a `persist`."""

    def __init__(self, spec: JobSpec) -> None:
        self._limit = spec.max_rejects
        self._by_reason = Counter(spec.earlier_rejects)
        self._total = self._by_reason.total()
        self._by_source: dict[Hashable, dict[str, int]] = {}

    def add(self, reason: str, count: int = 1) -> None:
        self._by_reason[reason] += count
        self._total += count

    def record(self, source: Hashable, counters: Mapping[str, int]) -> None:
        """Record the counters of a finished task or subjob, replacing its earlier counters."""
        if self._limit is None:
            return
        for reason, count in self._by_source.pop(source, {}).items():
            self.add(reason, -count)
        if rejects := rejects_in(counters):
            self._by_source[source] = rejects
            for reason, count in rejects.items():
                self.add(reason, count)

    def refusal(self) -> str:
        """Return an error message if the total is above the limit, otherwise ""."""
        if self._limit is None or self._total <= self._limit:
            return ""
        commonest = self._by_reason.copy().most_common(REASONS_SHOWN)  # other threads may count
        reasons = ", ".join(f"{reason} {count:,}" for reason, count in commonest if count)
        return (
            f"more items were rejected than max_rejects={self._limit} allows ({self._total:,} so "
            f"far); the commonest reasons: {reasons}. Fix their cause, or raise max_rejects"
        )
