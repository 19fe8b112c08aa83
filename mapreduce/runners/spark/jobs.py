"""Runs one Spark job in the background, and explains why it waits or has failed."""

import contextlib
import re
import sys
import time
from collections.abc import Callable
from concurrent.futures import Future, wait
from typing import TYPE_CHECKING, Generic, TypeVar

from dynamo.system.threads import ThreadPool
from mapreduce.runners.spark.local_folders import TOO_LARGE, Refused
from mapreduce.runners.spark.stages import SparkStages
from mapreduce.runners.spark.tasks import MARK
from mapreduce.terminal import safe_name

if TYPE_CHECKING:
    from pyspark import SparkContext

T = TypeVar("T")

POLL_S = 0.2
"""The interval at which Spark is polled for progress."""
WAITING_S = 15.0
"""How long a job may be without a running task before it warns."""
_SETTLE_S = 10.0
"""How long to wait for attempts that Spark has killed."""
_OVER_LIMIT = re.compile(r"spark\.driver\.maxResultSize|java\.lang\.OutOfMemoryError")
"""Matches Spark's errors for results that exceed its limit, or Java's memory."""
_PYTHON_TRACEBACK = re.compile(r"Traceback \(most recent call last\):(\n(?!\tat ).*)*")
"""Matches the traceback of a Python worker, up to the Java frames that follow it."""


class SparkJob(Generic[T]):
    """The tasks of the job group `stages.group`, which Spark's UI shows under `name`.

    `compute` runs the tasks in a background thread, so that the calling thread can report
    progress and be interrupted. If the tasks may return files, `max_result_bytes` is their limit.
    """

    def __init__(
        self,
        spark: "SparkContext",
        name: str,
        stages: SparkStages,
        compute: Callable[[], list[T]],
        max_result_bytes: int = 0,
    ) -> None:
        self._spark = spark
        self.stages = stages
        self._next_check_at = time.monotonic() + WAITING_S
        self._ended_attempts = 0
        self._has_warned = False
        self._max_result_bytes = max_result_bytes
        self._is_over_limit = False
        # Properties such as the scheduler's pool belong to the thread that has set them.
        properties = spark._jsc.sc().getLocalProperties().clone()

        def compute_in_group() -> list[T]:
            spark._jsc.sc().setLocalProperties(properties)
            spark.setJobGroup(stages.group, name, interruptOnCancel=True)
            try:
                return compute()
            except Exception as error:
                if self._is_caused_by_size(str(error)):
                    raise Refused(TOO_LARGE) from None
                raise

        thread = ThreadPool(1, "spark")
        self.future: Future[list[T]] = thread.submit(compute_in_group)
        thread.shutdown(wait=False)

    def results(self) -> list[T]:
        """Wait for the tasks and return their results. Afterwards no attempt is running."""
        try:
            while not wait([self.future], POLL_S).done:
                self.watch()
            return self.future.result()
        finally:
            self.settle()

    def watch(self) -> None:
        """Cancel the tasks if their results are too large, and warn if none can start."""
        if self._max_result_bytes and self.stages.result_bytes() > self._max_result_bytes:
            self._is_over_limit = True
            self._spark.cancelJobGroup(self.stages.group)
        self._warn_if_waiting()

    def _is_caused_by_size(self, error: str) -> bool:
        if not self._max_result_bytes or MARK in error:
            return False
        return self._is_over_limit or bool(_OVER_LIMIT.search(error))

    def _warn_if_waiting(self) -> None:
        """Warn once if no task is running, and none has ended in the last `WAITING_S`."""
        if self._has_warned or self.future.done() or time.monotonic() < self._next_check_at:
            return
        self._next_check_at = time.monotonic() + WAITING_S
        ended_before = self._ended_attempts
        self._ended_attempts = self.stages.ended_attempts()
        if self._ended_attempts == ended_before and self.stages.is_quiet():
            self._has_warned = True
            warn(
                f"the job is waiting for executors from {self._spark.master}: check in Spark's web "
                "UI that there are workers, and that they have enough free cores and memory"
            )

    def settle(self) -> None:
        """Cancel unfinished tasks, and wait up to `_SETTLE_S` until no attempt is running.

        An attempt that Spark has killed could otherwise still write to the output.
        """
        from py4j.protocol import Py4JError

        with contextlib.suppress(OSError, Py4JError):  # Java has ended
            while not self.future.done():
                self._spark.cancelJobGroup(self.stages.group)
                wait([self.future], POLL_S)
            deadline = time.monotonic() + _SETTLE_S
            while not self.stages.is_quiet() and time.monotonic() < deadline:
                time.sleep(POLL_S / 10)


def warn(text: str) -> None:
    print(f"warning: {safe_name(text)}", file=sys.stderr)


def explained(error: BaseException) -> str:
    """Extract a task's error message from a Spark exception, or else Spark's own message."""
    if isinstance(error, Refused):
        return str(error)
    text = str(error)
    if text.count(MARK) >= 2:
        return text.split(MARK)[1].rstrip()
    if missing := re.search(r"No module named '(\w+)", text):
        return (
            f"Spark's Python has no module {missing[1]}: install dynamo-mapreduce on all machines, "
            "and set PYSPARK_PYTHON to the Python that has it before Spark starts"
        )
    if traceback := _PYTHON_TRACEBACK.search(text):
        return traceback[0].rstrip()
    reasons = re.findall(r"(?:SparkException|Exception): (.*)", text)
    return reasons[0] if reasons else text
