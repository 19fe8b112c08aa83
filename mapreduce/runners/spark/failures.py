"""Fails a running Spark job that exceeds `max_rejects`, or whose task must not be tried again.

Spark repeats every task that raises, and returns the results of a subjob only when all its tasks
have ended. So such a task ends normally, and reports through an accumulator, which Spark updates
at once.
"""

from collections import deque
from collections.abc import Mapping
from typing import TYPE_CHECKING, Any

from mapreduce.engine.plan.reject_limit import RejectLimit
from mapreduce.engine.plan.specs import JobSpec
from mapreduce.engine.scheduling.events import TaskId

if TYPE_CHECKING:
    from pyspark import Accumulator, SparkContext

Reports = deque[tuple[TaskId, Mapping[str, int], str]]
"""Finished tasks with their counters and errors. A task that Spark has repeated appears twice."""


class FailureWatch:
    """Reads the reports of the tasks of one run."""

    def __init__(self, spark: "SparkContext", spec: JobSpec) -> None:
        self._limit = RejectLimit(spec)
        concatenation: Any = _Concatenation()
        self.reports: Accumulator[Reports] = spark.accumulator(deque(), concatenation)

    def refusal(self) -> str:
        """Return an error message if the job must fail, otherwise ""."""
        reports: Reports = self.reports.value
        while reports:
            task, counters, error = reports.popleft()
            if error:
                return error
            self._limit.record(task, counters)
        return self._limit.refusal()


class _Concatenation:
    """The `pyspark.AccumulatorParam` for `Reports`."""

    def zero(self, reports: Reports) -> Reports:
        return deque()

    def addInPlace(self, reports: Reports, more: Reports) -> Reports:  # noqa: N802
        reports.extend(more)
        return reports
