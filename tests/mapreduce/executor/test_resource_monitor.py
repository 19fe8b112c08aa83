"""Tests that worker limits affect only the task that exceeds them."""

import itertools
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest

from mapreduce.engine.processes import process_tree
from mapreduce.engine.processes.worker_limits import WorkerLimits
from mapreduce.executor.resource_monitor import ResourceMonitor
from tests.support.waiting import wait_until

pytestmark = pytest.mark.slow


class Task:
    """A stand-in for a task process, backed by a real process that sleeps."""

    scratch = ""
    allowance = WorkerLimits()

    def __init__(self) -> None:
        self._process = subprocess.Popen([sys.executable, "-c", "import time; time.sleep(600)"])
        self.pid = self._process.pid
        self.failed = ""

    @property
    def alive(self) -> bool:
        return self._process.poll() is None

    @property
    def is_stopped(self) -> bool:
        """True while signals keep the process from running: state T in /proc/PID/stat."""
        return Path(f"/proc/{self.pid}/stat").read_text().rpartition(")")[2].split()[0] == "T"

    def fail(self, reason: str) -> None:
        self.failed = reason
        self.end()

    def end(self) -> None:
        self._process.kill()
        self._process.wait()
        self.pid = 0


@pytest.fixture
def tasks() -> Iterator[tuple[Task, Task]]:
    pair = Task(), Task()
    yield pair
    for task in pair:
        task.end()


def test_other_tasks_resume_after_a_task_is_killed_for_evading_the_throttle(
    tasks: tuple[Task, Task], monkeypatch: pytest.MonkeyPatch
) -> None:
    evader, other = tasks
    used_s = itertools.count(0.0, 100.0)
    monkeypatch.setattr(
        process_tree, "cpu_s", lambda tree: next(used_s) if evader.pid in tree else 0.0
    )
    monitor = ResourceMonitor(WorkerLimits(worker="w1", cpu_share=0.5))
    try:
        monitor.add(evader)
        monitor.add(other)
        wait_until(lambda: evader.failed, "the end of the evader")
        wait_until(lambda: not other.is_stopped, "the other task to run again")
        assert "cpu_share" in evader.failed
        assert not other.failed
    finally:
        monitor.close()


def test_task_that_ends_during_a_measurement_does_not_stop_the_worker(
    tasks: tuple[Task, Task], monkeypatch: pytest.MonkeyPatch
) -> None:
    task, _ = tasks
    stopped: list[int] = []

    def measure_while_task_ends(tree: list[int]) -> float:
        task.end()
        return 100.0

    monkeypatch.setattr(process_tree, "cpu_s", measure_while_task_ends)
    monkeypatch.setattr(process_tree, "stop", stopped.append)
    monitor = ResourceMonitor(WorkerLimits(worker="w1", cpu_share=0.5))
    try:
        monitor.add(task)
        wait_until(lambda: not task.alive, "the measurement")
    finally:
        monitor.close()
    assert 0 not in stopped  # Process ID 0 means the caller's own process group.
