"""Measures an attempt from outside its process.

An attempt that ends reports its own usage (`mapreduce.features.diagnostics.metering`). One that is
killed can't, and neither can a thread beside C code that has the GIL. So the parent measures too:
at intervals, and just before it kills the process.
"""

import time

from mapreduce.engine.processes import peak_memory, process_tree
from mapreduce.engine.processes.launched import Launched
from mapreduce.engine.scheduling.usage import Usage
from mapreduce.features.outcomes import Outcome

FIRST_S = 0.1
"""Shorter attempts are not measured, so that they stay cheap."""
EVERY_S = 0.5
"""The intervals double up to this."""
_MOST_PROCESSES = 100
"""More are not measured: a fork bomb must not delay its own end."""


class UsageWatch:
    """The usage of the current attempt of one process. Any thread may call `measure`."""

    def __init__(self, process: Launched) -> None:
        self._process = process
        self._cpu_before_s = 0.0
        self._earlier_peak_bytes = 0
        self.begin()

    def begin(self) -> None:
        """An attempt begins."""
        self.records = 0
        """As the process has last reported."""
        self._cpu_s = 0.0
        self._peak_bytes = 0
        self._began_at = time.monotonic()
        self.due_at = self._began_at + FIRST_S

    def end(self, outcome: Outcome) -> None:
        """The attempt has ended by itself."""
        self._cpu_before_s = outcome.process_cpu_seconds
        own_bytes = outcome.usage.peak_memory_bytes if outcome.usage else 0
        self._earlier_peak_bytes = max(self._earlier_peak_bytes, self._peak_bytes, own_bytes)

    def reset_peaks(self) -> None:
        """For a sandboxed process, which can't do it itself: its /proc is read-only."""
        for pid in self._tree():
            peak_memory.reset(pid)

    @property
    def usage(self) -> Usage | None:
        """None if the process has gone before anything was measured."""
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
        """Wait for the process, which was killed or has crashed. Returns its exit code."""
        ending = self._process.wait()
        is_new = ending.peak_bytes > self._earlier_peak_bytes  # it covers earlier attempts too
        self._add(ending.cpu_s, ending.peak_bytes if is_new else 0)
        return ending.code

    def _tree(self) -> list[int]:
        pid = self._process.pid
        return process_tree.processes_of(pid)[:_MOST_PROCESSES] if pid else []

    def _add(self, process_cpu_s: float, peak_bytes: int) -> None:
        self._cpu_s = max(self._cpu_s, process_cpu_s - self._cpu_before_s)
        self._peak_bytes = max(self._peak_bytes, peak_bytes)
