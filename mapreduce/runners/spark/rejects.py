"""Enforces `max_rejects` while a Spark job is running.

Spark returns the results of a subjob only when all its tasks have ended. So each task also reports
its rejects through an accumulator, which Spark updates as soon as that task ends.
"""

from collections import deque
from collections.abc import Mapping
from typing import TYPE_CHECKING, Any

from mapreduce.engine.plan.reject_limit import RejectLimit
from mapreduce.engine.plan.specs import JobSpec
from mapreduce.engine.scheduling.events import TaskId

if TYPE_CHECKING:
    from pyspark import Accumulator, SparkContext

Reports = deque[tuple[TaskId, Mapping[str, int]]]
"""Finished tasks with their counters. A task that Spark has repeated appears more than once."""


class RejectWatch:
    """Adds up the rejects that the tasks of one run report."""

    def __init__(self, spark: "SparkContext", spec: JobSpec) -> None:
        self._limit = RejectLimit(spec)
        concatenation: Any = _Concatenation()
        self.reports: Accumulator[Reports] = spark.accumulator(deque(), concatenation)

    def refusal(self) -> str:
        """Return an error message if the finished tasks exceed the limit, otherwise ""."""
        while reports := self.reports.value:
            self._limit.record(*reports.popleft())
        return self._limit.refusal()


class _Concatenation:
    """The `pyspark.AccumulatorParam` for `Reports`."""

    def zero(self, reports: Reports) -> Reports:
        return deque()

    def addInPlace(self, reports: Reports, more: Reports) -> Reports:  # noqa: N802
        reports.extend(more)
        return reports
