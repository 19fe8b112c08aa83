"""Kills a task's process and every process that user code has started from it.

Each task's process leads its own session, which one signal reaches. Processes that have left the
session (a daemon forks twice and calls setsid) are found by descent. The task's process is a
subreaper (prctl(2), PR_SET_CHILD_SUBREAPER), so Linux gives it the orphans instead of init, and
they stay its descendants. If it has died itself, they are found by their environment, which they
inherit from it (`MARK`). macOS has no subreapers.

psutil is imported late: each task's process imports this module, and would start 10 ms later.
"""

import contextlib
import ctypes
import fcntl
import os
import signal
import sys
from collections import defaultdict
from collections.abc import Callable, Container
from pathlib import Path

_PR_SET_PDEATHSIG = 1
_PR_SET_CHILD_SUBREAPER = 36
MARK = "MAPREDUCE_TASK_PROCESS"
"""An environment variable with a value that is unique to each spawned process of tasks, and to each
template with its forks."""

_LISTS_CHILDREN = Path(f"/proc/self/task/{os.getpid()}/children").exists()
SCANS = 3
"""The search ends after this many scans in a row without a new process."""


def adopt_orphans() -> None:
    """Let descendants whose parents have exited become children of this process."""
    with contextlib.suppress(OSError, AttributeError):
        ctypes.CDLL(None).prctl(_PR_SET_CHILD_SUBREAPER, 1, 0, 0, 0)


def resume_on_parent_death() -> None:
    """Send this process SIGCONT when the thread that started it ends. If it is stopped at that
    time, it can then clean up and exit."""
    with contextlib.suppress(OSError, AttributeError):
        ctypes.CDLL(None).prctl(_PR_SET_PDEATHSIG, signal.SIGCONT, 0, 0, 0)


def signal_when_closed(pipe: int) -> None:
    """Send this process SIGIO when the writing end of a pipe is closed."""
    with contextlib.suppress(OSError):
        fcntl.fcntl(pipe, fcntl.F_SETOWN, os.getpid())
        fcntl.fcntl(pipe, fcntl.F_SETFL, fcntl.fcntl(pipe, fcntl.F_GETFL) | os.O_ASYNC)


def kill_task(leader: int, mark: str) -> None:
    """Kill a session leader, its session, its descendants and all processes with its mark."""
    send(leader, signal.SIGSTOP)
    # A daemon may fork and exit every millisecond. While the leader lives, its descendants are
    # found faster than that; a search for the mark takes longer.
    _kill_all(lambda: descendants(leader))
    kill_leftovers(leader, mark)


def kill_leftovers(leader: int, mark: str) -> None:
    """Kill what is left of a task after its session leader has exited and was waited for."""
    kill_marked(mark)
    kill_group(leader)


def kill_group(leader: int) -> None:
    with contextlib.suppress(ProcessLookupError, PermissionError):
        os.killpg(leader, signal.SIGKILL)


def kill_marked(mark: str) -> None:
    _kill_all(lambda: marked(mark))


def kill_tree(process: int) -> None:
    """Kill a process that has not been waited for, and all its descendants."""
    send(process, signal.SIGSTOP)
    _kill_all(lambda: descendants(process))
    send(process, signal.SIGKILL)


def kill_descendants() -> bool:
    """Kill and wait for all descendants of this process. Returns False if there were none."""
    try:
        while os.waitpid(-1, os.WNOHANG)[0]:
            pass  # it had exited already
    except ChildProcessError:
        return False
    _kill_all(lambda: descendants(os.getpid()))
    with contextlib.suppress(ChildProcessError):
        while True:
            os.waitpid(-1, 0)
    return True


def kill_children(spared: Container[int]) -> None:
    """Kill the children of this process, except the `spared` ones, with their descendants."""

    def find() -> set[int]:
        others = [child for child in _lister()(os.getpid()) if child not in spared]
        return set(others).union(*map(descendants, others))

    _kill_all(find)


def _kill_all(find: Callable[[], set[int]]) -> None:
    """Kill the processes that `find` returns. They are stopped first, so that they can't fork."""
    for process in stop_all(find, SCANS):
        send(process, signal.SIGKILL)


def stop_all(find: Callable[[], set[int]], scans: int) -> set[int]:
    """Stop and return the processes that `find` returns, until so many scans in a row find no new
    one: a single scan can miss a process that keeps forking and exiting."""
    stopped: set[int] = set()
    scans_without_new = 0
    while scans_without_new < scans:
        new = find() - stopped
        scans_without_new = 0 if new else scans_without_new + 1
        for process in new:
            send(process, signal.SIGSTOP)
        stopped |= new
    return stopped


def descendants(ancestor: int) -> set[int]:
    """The ids of a process's children, their children, and so on."""
    result: set[int] = set()
    waiting = [ancestor]
    children = _lister()
    while waiting:
        new = children(waiting.pop())
        result.update(new)
        waiting += new
    return result


def _lister() -> Callable[[int], list[int]]:
    """A function that lists the children of a process."""
    return _children if _LISTS_CHILDREN else _all_children().__getitem__


def _children(process: int) -> list[int]:
    """The children of a process, zombies included. psutil would read all processes of the machine,
    which is too slow to catch one that keeps forking."""
    found: list[int] = []
    with contextlib.suppress(OSError):
        for thread in os.listdir(f"/proc/{process}/task"):  # noqa: PTH208  # fifty times a second
            with open(f"/proc/{process}/task/{thread}/children", "rb", buffering=0) as file:  # noqa: PTH123
                found += map(int, file.read().split())
    return found


def _all_children() -> dict[int, list[int]]:
    """The children of all processes, for macOS and a kernel without CONFIG_PROC_CHILDREN."""
    import psutil

    children: dict[int, list[int]] = defaultdict(list)
    for process in psutil.pids():
        with contextlib.suppress(psutil.Error):
            children[psutil.Process(process).ppid()].append(process)
    return children


def marked(mark: str) -> set[int]:
    """The ids of all processes that have this mark in their initial environment."""
    result = set()
    if sys.platform == "linux":  # psutil is slow to import, and parses every variable
        entry = f"\0{MARK}={mark}\0".encode()
        for name in filter(str.isdigit, os.listdir("/proc")):  # noqa: PTH208
            # It may have exited, or be another user's.
            with contextlib.suppress(OSError), open(f"/proc/{name}/environ", "rb", 0) as file:  # noqa: PTH123
                if entry in b"\0" + file.read():
                    result.add(int(name))
        return result
    import psutil

    for process in psutil.pids():
        # It may have exited, or be another user's. On macOS psutil can then raise SystemError.
        with contextlib.suppress(psutil.Error, OSError, SystemError):
            if psutil.Process(process).environ().get(MARK) == mark:
                result.add(process)
    return result


def send(process: int, number: signal.Signals) -> None:
    """Send a signal. Does nothing if the process has exited or belongs to another user."""
    with contextlib.suppress(ProcessLookupError, PermissionError):
        os.kill(process, number)


def signal_name(number: int) -> str:
    """
    >>> signal_name(9), signal_name(40)
    ('SIGKILL', '')
    """
    try:
        return signal.Signals(number).name
    except ValueError:  # most real-time signals have no name
        return ""
