"""Converts Spark's progress information to the `JobStatus` that our own scheduler reports."""

import time
from collections.abc import Sequence
from typing import TYPE_CHECKING

from mapreduce.engine.scheduling.events import JobState
from mapreduce.engine.scheduling.status import JobStatus, StageStatus
from mapreduce.runners.spark.tasks import Ended

if TYPE_CHECKING:
    from pyspark import SparkContext, SparkStageInfo


class SparkStages:
    """Tracks the map and reduce stages of a subjob, which runs as the Spark job group `group`."""

    def __init__(self, spark: "SparkContext", group: str, maps: int, reduces: int) -> None:
        self._spark = spark
        self._tracker = spark.statusTracker()
        self.group = group
        self._maps = maps
        self._reduces = reduces
        self._started_at = time.time()

    def status(self, ended: Sequence[Ended] = ()) -> JobStatus:
        """Return the current task counts, and the stages' end times if `ended` is given."""
        maps, reduces = [*self._stages(), None, None][:2]
        times = {"map": self._started_at, "reduce": self._started_at}
        for task in ended:
            kind = task.attempt.task.kind
            times[kind] = max(times[kind], task.at)
        times["reduce"] = max(times.values())  # the clocks of machines may differ a little
        map_at, reduce_at = (times["map"], times["reduce"]) if ended else (None, None)
        return JobStatus(
            job=self.group,
            state=JobState.SUCCEEDED if ended else JobState.RUNNING,
            error="",
            committing=False,
            map=_stage(self._maps, maps, self._started_at, map_at),
            reduce=_stage(self._reduces, reduces, map_at, reduce_at),
            started_at=self._started_at,
            ended_at=reduce_at,
        )

    def is_quiet(self) -> bool:
        """Return True if no attempt is still running, including attempts that Spark has killed."""
        return not any(stage.numActiveTasks for stage in self._stages())

    def ended_attempts(self) -> int:
        return sum(stage.numCompletedTasks + stage.numFailedTasks for stage in self._stages())

    def result_bytes(self) -> int:
        """Return the size of the results that the driver has received so far."""
        history = self._spark._jsc.sc().statusStore()
        return sum(history.lastStageAttempt(stage.stageId).resultSize() for stage in self._stages())

    def _stages(self) -> "list[SparkStageInfo]":
        jobs = map(self._tracker.getJobInfo, self._tracker.getJobIdsForGroup(self.group))
        stages = sorted({stage for job in jobs if job for stage in job.stageIds})
        return [info for info in map(self._tracker.getStageInfo, stages) if info]


def _stage(
    total: int, info: "SparkStageInfo | None", started_at: float | None, ended_at: float | None
) -> StageStatus:
    completed = min(total, info.numCompletedTasks) if info else 0
    done = total if ended_at else completed
    running = min(total - done, info.numActiveTasks) if info else 0
    return StageStatus(
        total=total,
        waiting=total - done - running,
        running=running,
        done=done,
        failed_attempts=info.numFailedTasks if info else 0,
        started_at=started_at,
        ended_at=ended_at,
        seconds=None if started_at is None else (ended_at or time.time()) - started_at,
    )
