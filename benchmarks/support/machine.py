"""The state of the machine during a benchmark: its CPU use, and the latency of a bare fsync.

These figures help to tell whether slow requests waited for a core or for the disk. They cover the
whole machine, so no other programs should be running.
"""

import os
import tempfile
import threading
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import NamedTuple

import psutil

FSYNCS_PER_S = 20
APPENDED_BYTES = 1024


class MachineLoad(NamedTuple):
    """The mean number of busy cores, and the 99th percentile of a small append with fsync."""

    busy_cores: float
    fsync_p99_ms: float


def load_during(work: Callable[[], object], folder: Path) -> MachineLoad:
    """Run `work`, and meanwhile measure the CPUs and the file system that contains `folder`."""
    stop = threading.Event()
    with ThreadPoolExecutor(1) as thread:
        probe = thread.submit(_fsync_latencies, folder, stop)
        psutil.cpu_percent(percpu=True)  # The next call reports the use since this call.
        try:
            work()
            busy_cores = sum(psutil.cpu_percent(percpu=True)) / 100
        finally:
            stop.set()
    latencies = sorted(probe.result())
    return MachineLoad(busy_cores, 1000 * latencies[int(len(latencies) * 0.99)])


def _fsync_latencies(folder: Path, stop: threading.Event) -> list[float]:
    """Append to a file with fsync at a fixed rate until `stop` is set, and return the latencies.

    Each append is timed from when it was due. Otherwise a long stall would be a single sample,
    which the 99th percentile could miss.
    """
    latencies = []
    with tempfile.TemporaryFile(dir=folder, buffering=0) as file:
        due = time.monotonic()
        while True:
            file.write(os.urandom(APPENDED_BYTES))
            os.fsync(file.fileno())
            latencies.append(time.monotonic() - due)
            due += 1 / FSYNCS_PER_S
            if stop.wait(max(due - time.monotonic(), 0.0)):
                return latencies
