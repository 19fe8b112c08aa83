"""The peak resident memory of this process and of its children, over a part of its life.

The kernel keeps one high-water mark for the whole life of a process, and one for all its children
that have ended. A process that runs many tasks needs the peak of each.
"""

import contextlib
import os
import resource
import subprocess
import sys
from collections.abc import Callable
from typing import TypeVar

A = TypeVar("A")
R = TypeVar("R")

_MAXRSS_BYTES = 1 if sys.platform == "darwin" else 1024
"""The unit of `ru_maxrss`."""

_children_bytes = 0
"""The highest peak memory of any child that `reap` saw since the last `PeakMemory` was made."""
_lowest_maxrss_bytes = 0
"""The lowest `ru_maxrss` read for this process so far, or 0 before the first reading."""


class PeakMemory:
    """Measures the peak memory of this process and its children since this object's creation.

    With `resets`, the kernel's high-water mark is reset, which only Linux supports
    (clear_refs in proc(5)). Otherwise a peak below an earlier peak is invisible, and the
    current size is reported instead.
    """

    def __init__(self, *, resets: bool) -> None:
        global _children_bytes
        _children_bytes = 0
        if not _lowest_maxrss_bytes:
            _read_maxrss()  # record a baseline before the process grows
        self._earlier_bytes = 0 if resets and reset("self") else _own_peak_bytes()
        self._earlier_children_bytes = _children_peak_bytes()

    def read_bytes(self) -> int:
        """Return the highest peak memory of this process or any finished child so far."""
        own = _own_peak_bytes()
        children = _children_peak_bytes()
        return max(
            own if own > self._earlier_bytes else _present_bytes(os.getpid()),
            children if children > self._earlier_children_bytes else 0,
            _children_bytes,
        )


def reap(process: "subprocess.Popen[bytes]", *, wait: bool) -> bool:
    """Wait for or poll a child, and return True if it has ended.

    Unlike `Popen.wait`, this records the child's peak memory for `PeakMemory`, even if an
    earlier child had a higher peak.
    """
    global _children_bytes
    try:
        pid, status, usage = os.wait4(process.pid, 0 if wait else os.WNOHANG)
    except ChildProcessError:  # user code may ignore SIGCHLD
        return (process.wait() if wait else process.poll()) is not None
    if pid:
        process.returncode = os.waitstatus_to_exitcode(status)
        _children_bytes = max(_children_bytes, maxrss_bytes(usage))
    return bool(pid)


def of_process(pid: int) -> int:
    """Return a process's peak memory since its last reset, or 0 if it has ended.

    Outside Linux, the current memory is returned instead.
    """
    return _high_water_bytes(pid) or _present_bytes(pid)


def maxrss_bytes(usage: resource.struct_rusage) -> int:
    return usage.ru_maxrss * _MAXRSS_BYTES


def reset(pid: int | str) -> bool:
    """Reset a process's peak memory to its current size. Return False if that is impossible."""
    try:
        return bool(_with_file(f"/proc/{pid}/clear_refs", os.O_WRONLY, os.write, b"5"))
    except OSError:
        return False


def _own_peak_bytes() -> int:
    """Return this process's memory high-water mark, avoiding a slow read of /proc if possible.

    On Linux, `ru_maxrss` is the larger of the high-water mark and the parent's size at
    launch. So a value above the lowest seen so far must be the high-water mark itself.
    """
    peak = _read_maxrss()
    return peak if peak > _lowest_maxrss_bytes else _high_water_bytes("self") or peak


def _read_maxrss() -> int:
    global _lowest_maxrss_bytes
    peak = maxrss_bytes(resource.getrusage(resource.RUSAGE_SELF))
    _lowest_maxrss_bytes = min(peak, _lowest_maxrss_bytes or peak)
    return peak


def _children_peak_bytes() -> int:
    return maxrss_bytes(resource.getrusage(resource.RUSAGE_CHILDREN))


def _present_bytes(pid: int) -> int:
    import psutil  # imported lazily, so that tasks on Linux start sooner

    with contextlib.suppress(psutil.Error):
        return int(psutil.Process(pid).memory_info().rss)
    return 0


def _high_water_bytes(pid: int | str) -> int:
    """Return VmHWM from /proc/PID/status, which psutil lacks, or 0 if it is unavailable."""
    try:
        status = _with_file(f"/proc/{pid}/status", os.O_RDONLY, os.read, 4096)
        return int(status.partition(b"VmHWM:")[2].partition(b"kB")[0]) << 10
    except (OSError, ValueError):
        return 0


def _with_file(path: str, flags: int, call: Callable[[int, A], R], argument: A) -> R:
    """Open a file, call `call(descriptor, argument)`, and close the file.

    Python file objects would take a twentieth of the run time of an empty task.
    """
    descriptor = os.open(path, flags)
    try:
        return call(descriptor, argument)
    finally:
        os.close(descriptor)
