"""Bundles of small tasks, which a task process runs without waiting for its parent in between.

A bundle shares only its message. Each task is still a separate attempt, with its own seed, files,
outcome and initial state. Sizes can't reveal a slow function, so tasks are bundled only after
a task of the same stage has been fast.

The tasks after the first are the *followers*. The process drops them when a task fails, and when
it reports a task's progress, which it does twice a second. So no task waits long behind a slow one.
"""

from collections.abc import Iterable
from typing import NamedTuple

from mapreduce.engine.plan.specs import MapTask, ReduceTask, SubjobSpec, Task, TaskResult
from mapreduce.engine.scheduling.events import AttemptId

BUNDLE_S = 0.1
"""The longest expected duration of a bundle."""
MAX_FOLLOWERS = 8


class _Measured(NamedTuple):
    seconds: float
    size_bytes: int


class Bundler:
    """Chooses followers by the duration and the input size of each stage's latest task."""

    def __init__(self) -> None:
        self._latest: dict[tuple[str, str], _Measured] = {}

    def add(self, subjob: SubjobSpec, task: Task, result: TaskResult | None) -> None:
        """Note how a task has ended. `result` is None if it has failed."""
        needs_watching = subjob.spec.limits_tasks or subjob.spec.skip_bad_records
        if result is None or needs_watching or not isinstance(task, MapTask | ReduceTask):
            self._latest.pop(_stage(task.attempt), None)
        else:
            self._latest[_stage(task.attempt)] = _Measured(result.seconds, _size_bytes(task))

    def usual_count(self, ended: AttemptId) -> int:
        """Return how many tasks fit into a bundle, or 0, if they are like their stage's latest."""
        latest = self._latest.get(_stage(ended))
        if latest is None or latest.seconds > BUNDLE_S / 2:
            return 0
        return int(BUNDLE_S / max(latest.seconds, BUNDLE_S / MAX_FOLLOWERS))

    def count(self, first: Task, candidates: Iterable[Task]) -> int:
        """Return how many of the leading `candidates` should follow the task `first`."""
        latest = self._latest.get(_stage(first.attempt))
        if latest is None:
            return 0
        count, seconds = 0, 0.0
        for task in (first, *candidates)[: 1 + MAX_FOLLOWERS]:
            seconds += latest.seconds * max(1, _size_bytes(task) / max(1, latest.size_bytes))
            if seconds > BUNDLE_S or _stage(task.attempt) != _stage(first.attempt):
                break
            count += 1
        return max(0, count - 1)


def _stage(attempt: AttemptId) -> tuple[str, str]:
    return attempt.task.job, attempt.task.kind


def _size_bytes(task: Task) -> int:
    if isinstance(task, ReduceTask):
        return sum(piece.size_bytes for piece in task.pieces)
    return task.split.size_bytes if isinstance(task, MapTask) else 0
