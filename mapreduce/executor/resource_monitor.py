"""Enforces the limits that the kernel does not enforce for a whole process tree.

A worker thread measures the resources that tasks use. It stops and resumes tasks to limit
their CPU time, and kills tasks that exceed another limit. The CPU limit applies to all of the
worker's tasks together. The limits on memory, disk and processes apply to each task.
"""

import os
import signal
import time
from collections.abc import Iterable
from threading import Event, Lock, Thread

from mapreduce.engine.processes import process_tree, sandbox
from mapreduce.engine.processes.throttle import POLL_S, Throttle
from mapreduce.engine.processes.worker_limits import WorkerLimits
from mapreduce.executor.process import TaskProcess

DISK_POLL_S = 0.5
"""The minimum time between disk measurements, which have to read whole folders."""
_DISK_INTERVALS = 20
"""Disk measurements take at most 1/20 of the time."""


class ResourceMonitor:
    """A thread that enforces the worker limits on each process registered with `add`."""

    def __init__(self, allowance: WorkerLimits) -> None:
        self._allowance = allowance
        self._lock = Lock()
        """Held while sending signals, so that a process is never signalled after `remove`."""
        self._cpu_s: dict[TaskProcess, float] = {}
        """The total CPU time of each process tree at the last measurement."""
        self._throttle = self._new_throttle()
        self._measured_at = time.monotonic()
        self._next_sizes = self._next_disk = self._measured_at
        self._closing = Event()
        self._thread = Thread(target=self._run, name="resource-monitor", daemon=True)
        self._thread.start()

    def add(self, process: TaskProcess) -> None:
        with self._lock:
            self._cpu_s[process] = 0.0

    def remove(self, process: TaskProcess) -> None:
        with self._lock:
            self._cpu_s.pop(process, None)

    def close(self) -> None:
        self._closing.set()
        self._thread.join()

    def _new_throttle(self) -> Throttle:
        return Throttle(self._allowance.cpu_share or 1.0, os.cpu_count() or 1)

    def _run(self) -> None:
        pause_s = 0.0
        try:
            while not self._closing.wait(pause_s):
                with self._lock:
                    pause_s = self._check(time.monotonic())
        except BaseException:
            os.kill(os.getpid(), signal.SIGTERM)  # a worker must not run without its limits
            raise

    def _check(self, now: float) -> float:
        """Measure all processes and enforce the limits. Returns the time until the next check."""
        # Read each `pid` only once, because it becomes 0 when the slot's thread reaps the process.
        # A signal to process 0 would reach this worker's own process group.
        pids = {process: process.pid for process in self._cpu_s if process.alive}
        trees = {process: process_tree.processes_of(pid) for process, pid in pids.items() if pid}
        if self._allowance.cpu_share:
            self._check_cpu(trees, now)
        if now >= self._next_sizes:
            self._next_sizes = now + POLL_S
            self._check_sizes(trees)
        if self._allowance.disk_mb and now >= self._next_disk:
            self._check_disk(trees)
            took_s = time.monotonic() - now
            self._next_disk = now + max(DISK_POLL_S, took_s * _DISK_INTERVALS)
        return min(POLL_S, self._throttle.pause_s) if self._allowance.cpu_share else POLL_S

    # CPU time ------------------------------------------------------------------------------------

    def _check_cpu(self, trees: dict[TaskProcess, list[int]], now: float) -> None:
        used = {process: self._used_s(process, trees[process]) for process in trees}
        throttle = self._throttle
        was_stopped = self._throttle.stopped
        throttle.spend(sum(used.values()), now - self._measured_at)
        self._measured_at = now
        if throttle.stopped:
            for leader, *_ in trees.values():
                process_tree.stop(leader)
        elif was_stopped:
            self._resume(trees.values())
        if throttle.evaded and used:
            worst = max(used, key=used.__getitem__)
            worst.fail(self._allowance.exceeded("cpu_share", throttle.owed_s))
            # Don't pause the other tasks for the killed task's excess CPU time.
            self._throttle = self._new_throttle()
            self._resume(tree for process, tree in trees.items() if process is not worst)

    @staticmethod
    def _resume(trees: Iterable[list[int]]) -> None:
        for leader, *_ in trees:
            process_tree.resume(leader)

    def _used_s(self, process: TaskProcess, tree: list[int]) -> float:
        """Return the CPU time that a process tree has used since the last measurement.

        The total can shrink, because the time of a child that is never waited for is lost
        when it exits.
        """
        total_s = process_tree.cpu_s(tree)
        before_s = self._cpu_s[process]
        self._cpu_s[process] = total_s
        return max(0.0, total_s - before_s)

    # Sizes ---------------------------------------------------------------------------------------

    def _check_sizes(self, trees: dict[TaskProcess, list[int]]) -> None:
        overhead = sandbox.OWN_PROCESSES if self._allowance.is_sandboxed else 0
        for process, tree in trees.items():
            allowance = process.allowance
            if allowance.processes and len(tree) - overhead > allowance.processes:
                process.fail(allowance.exceeded("processes", len(tree) - overhead))
            elif limit := allowance.task_memory_bytes:
                size = process_tree.memory_bytes(tree, enough=limit)
                if size > limit:
                    process.fail(allowance.exceeded("memory_mb", size))

    def _check_disk(self, trees: dict[TaskProcess, list[int]]) -> None:
        for process, tree in trees.items():
            size = process_tree.disk_bytes(process.scratch, tree)
            if size > process.allowance.task_disk_bytes:
                process.fail(process.allowance.exceeded("disk_mb", size))
