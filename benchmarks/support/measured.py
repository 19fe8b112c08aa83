"""Measures a program's run time and the peak memory of its largest process.

Peak memory is the maximum resident set size (VmHWM in /proc/PID/status, see proc(5)). It is read
twenty times a second for the program and all its descendants, and is 0 on systems other than Linux.
psutil is not used because it lacks this figure, and because it finds descendants by scanning all
processes, which would disturb the program.
"""

import resource
import subprocess
import threading
import time
from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import NamedTuple

ROOT = Path(__file__).parents[2]
SAMPLE_S = 0.05


class Measure(NamedTuple):
    """The time, peak memory and standard output of one run of a program."""

    seconds: float
    peak_bytes: int
    stdout: str
    cpu_s: float = 0.0
    """The total CPU time of the program's processes."""


def measure(command: Sequence[str]) -> Measure:
    """Run and measure a program in the repository's root. Exit if the program fails."""
    ended = threading.Event()
    peak = [0]
    began, cpu_before_s = time.perf_counter(), _children_cpu_s()
    with subprocess.Popen(
        command, stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True, cwd=ROOT
    ) as process:
        sampler = threading.Thread(target=_sample, args=(process.pid, peak, ended))
        sampler.start()
        stdout, stderr = process.communicate()
        seconds = time.perf_counter() - began
        ended.set()
        sampler.join()
    if process.returncode:
        raise SystemExit(f"{' '.join(command)} failed:\n{stderr[-4000:]}")
    return Measure(seconds, peak[0], stdout, _children_cpu_s() - cpu_before_s)


def _children_cpu_s() -> float:
    usage = resource.getrusage(resource.RUSAGE_CHILDREN)
    return usage.ru_utime + usage.ru_stime


def _sample(program: int, peak: list[int], ended: threading.Event) -> None:
    """Record the peak memory of the program's largest process in `peak[0]` until it ends."""
    while not ended.wait(SAMPLE_S):
        peak[0] = max(peak[0], *map(peak_bytes, process_tree(program)))


def process_tree(process: int) -> Iterator[int]:
    """Yield the IDs of a process and of all its descendants."""
    yield process
    for children in Path(f"/proc/{process}/task").glob("*/children"):
        for child in _text(children).split():
            yield from process_tree(int(child))


def peak_bytes(process: int) -> int:
    """Return a process's peak memory, or 0 if the process has ended."""
    for line in _text(Path(f"/proc/{process}/status")).splitlines():
        if line.startswith("VmHWM:"):
            return int(line.split()[1]) << 10
    return 0


def _text(path: Path) -> str:
    """Read a file in /proc, or return "" if its process has ended."""
    try:
        return path.read_text()
    except OSError:
        return ""
