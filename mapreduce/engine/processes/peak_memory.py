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
"""The highest peak of the children that `reap` has seen since the last `PeakMemory` began."""
_lowest_maxrss_bytes = 0
"""The lowest `ru_maxrss` of this process that was read; 0 before the first."""


class PeakMemory:
    """Measures from its creation on.

    With `resets`, the mark of the process is set back, which only Linux can do (clear_refs in
    proc(5)). Otherwise a peak below an earlier one is missed, and the present size counts instead.
    """

    def __init__(self, *, resets: bool) -> None:
        global _children_bytes
        _children_bytes = 0
        if not _lowest_maxrss_bytes:
            _read_maxrss()  # before the process grows
        self._earlier_bytes = 0 if resets and reset("self") else _own_peak_bytes()
        self._earlier_children_bytes = _children_peak_bytes()

    def read_bytes(self) -> int:
        """The peak of the largest process so far."""
        own = _own_peak_bytes()
        children = _children_peak_bytes()
        return max(
            own if own > self._earlier_bytes else _present_bytes(os.getpid()),
            children if children > self._earlier_children_bytes else 0,
            _children_bytes,
        )


def reap(process: "subprocess.Popen[bytes]", *, wait: bool) -> bool:
    """Like `process.wait` or `process.poll`, but its peak counts even if an earlier child had a
    higher one. Returns True if it has ended."""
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
    """The peak of another process since its last reset, or outside Linux its present size; 0 if it
    has ended."""
    return _high_water_bytes(pid) or _present_bytes(pid)


def maxrss_bytes(usage: resource.struct_rusage) -> int:
    return usage.ru_maxrss * _MAXRSS_BYTES


def reset(pid: int | str) -> bool:
    """Set the peak of a process back to its present size. Returns False if that is not possible."""
    try:
        return bool(_with_file(f"/proc/{pid}/clear_refs", os.O_WRONLY, os.write, b"5"))
    except OSError:
        return False


def _own_peak_bytes() -> int:
    """On Linux `ru_maxrss` is the larger of the mark and the size of the parent that has started
    this process. So above its lowest value it is the mark, which is much dearer to get from /proc.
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
    import psutil  # late, so that tasks on Linux start sooner

    with contextlib.suppress(psutil.Error):
        return int(psutil.Process(pid).memory_info().rss)
    return 0


def _high_water_bytes(pid: int | str) -> int:
    """The mark in /proc/PID/status, which psutil lacks; 0 if there is none."""
    try:
        status = _with_file(f"/proc/{pid}/status", os.O_RDONLY, os.read, 4096)
        return int(status.partition(b"VmHWM:")[2].partition(b"kB")[0]) << 10
    except (OSError, ValueError):
        return 0


def _with_file(path: str, flags: int, call: Callable[[int, A], R], argument: A) -> R:
    """One read or write. File objects would take a twentieth of an empty task."""
    descriptor = os.open(path, flags)
    try:
        return call(descriptor, argument)
    finally:
        os.close(descriptor)
