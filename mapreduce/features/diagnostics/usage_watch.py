"""Measures an attempt from outside its process.

An attempt that finishes reports its own usage (`mapreduce.features.diagnostics.metering`). A
killed attempt can't, and a measuring thread would be blocked while C code holds the GIL. So the
parent process measures too: at intervals, and just before it kills the process.
"""

import time

from mapreduce.engine.processes import peak_memory, process_tree
from mapreduce.engine.processes.launched import Launched
from mapreduce.engine.scheduling.usage import Usage
from mapreduce.features.outcomes import Outcome

FIRST_S = 0.1
"""The delay before the first measurement, which spares short attempts its cost."""
EVERY_S = 0.5
"""The interval between measurements doubles until it reaches this value."""
_MAX_PROCESSES = 100
"""At most this many processes are measured, so that a fork bomb can't delay being killed."""


class UsageWatch:
    """The usage of the current attempt of one process. Any thread may call `measure`."""

    def __init__(self, process: Launched) -> None:
        self._process = process
        self._cpu_before_s = 0.0
        self._earlier_peak_bytes = 0
        self.begin()

    def begin(self) -> None:
        """Reset the measurements for a new attempt."""
        self.records = 0
        """The number of input records that the process last reported."""
        self._cpu_s = 0.0
        self._peak_bytes = 0
        self._began_at = time.monotonic()
        self.due_at = self._began_at + FIRST_S

    def end(self, outcome: Outcome) -> None:
        """Record the usage at an attempt's normal end, as the baseline for the next attempt."""
        self._cpu_before_s = outcome.process_cpu_seconds
        own_bytes = outcome.usage.peak_memory_bytes if outcome.usage else 0
        self._earlier_peak_bytes = max(self._earlier_peak_bytes, self._peak_bytes, own_bytes)

    def reset_peaks(self) -> None:
        """Reset the peak memory on behalf of a sandboxed process, whose /proc is read-only."""
        for pid in self._tree():
            peak_memory.reset(pid)

    @property
    def usage(self) -> Usage | None:
        """The attempt's usage so far, or None if nothing has been measured."""
        if not self._peak_bytes:
            return None
        cpu_s = round(self._cpu_s, 3)
        return Usage(cpu_seconds=cpu_s, peak_memory_bytes=self._peak_bytes, records=self.records)

    def measure(self) -> None:
        """Measure the process and its descendants, and set the time of the next measurement."""
        if tree := self._tree():
            self._add(process_tree.cpu_s(tree), max(map(peak_memory.of_process, tree)))
        # The interval begins now, because listing processes can take longer than the interval.
        now = time.monotonic()
        self.due_at = now + min(EVERY_S, now - self._began_at)

    def wait(self) -> int:
        """Wait for a killed or crashed process, record its usage, and return its exit code."""
        ending = self._process.wait()
        # The process's peak covers its earlier attempts too.
        is_new = ending.peak_bytes > self._earlier_peak_bytes
        self._add(ending.cpu_s, ending.peak_bytes if is_new else 0)
        return ending.code

    def _tree(self) -> list[int]:
        pid = self._process.pid
        return process_tree.processes_of(pid)[:_MAX_PROCESSES] if pid else []

    def _add(self, process_cpu_s: float, peak_bytes: int) -> None:
        self._cpu_s = max(self._cpu_s, process_cpu_s - self._cpu_before_s)
        self._peak_bytes = max(self._peak_bytes, peak_bytes)
