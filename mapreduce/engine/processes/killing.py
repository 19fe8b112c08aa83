"""Kills a task's process and every process that user code has started from it.

Each task process leads its own session and process group, which one signal reaches. Processes
that have left the session (a daemon forks twice and calls setsid) are found by walking the
process tree. The task process is a subreaper (prctl(2), PR_SET_CHILD_SUBREAPER), so Linux
reparents orphans to it instead of to init. macOS has no subreapers. If the task process
itself has died, its descendants are found by the environment variable `MARK`, which they
inherit.

psutil is imported lazily, because it would add 10 ms to the start of each task process.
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
"""The environment variable that identifies a task process and its descendants.

Each spawned process has a unique value. A template process shares its value with its forks.
"""

_LISTS_CHILDREN = Path(f"/proc/self/task/{os.getpid()}/children").exists()
SCANS = 3
"""The search for processes to kill ends after this many consecutive scans find no new one."""


def adopt_orphans() -> None:
    """Let descendants whose parents have exited become children of this process."""
    with contextlib.suppress(OSError, AttributeError):
        ctypes.CDLL(None).prctl(_PR_SET_CHILD_SUBREAPER, 1, 0, 0, 0)


def resume_on_parent_death() -> None:
    """Arrange for this process to receive SIGCONT when the thread that started it ends.

    This lets a stopped process clean up and exit after its parent dies.
    """
    with contextlib.suppress(OSError, AttributeError):
        ctypes.CDLL(None).prctl(_PR_SET_PDEATHSIG, signal.SIGCONT, 0, 0, 0)


def signal_when_closed(pipe: int) -> None:
    """Send this process SIGIO when the writing end of a pipe is closed."""
    with contextlib.suppress(OSError):
        fcntl.fcntl(pipe, fcntl.F_SETOWN, os.getpid())
        fcntl.fcntl(pipe, fcntl.F_SETFL, fcntl.fcntl(pipe, fcntl.F_GETFL) | os.O_ASYNC)


def kill_task(leader: int, mark: str) -> None:
    """Kill a session leader, its group, its descendants and all processes with its `MARK`."""
    send(leader, signal.SIGSTOP)
    # Search the process tree first, because it is fast enough to catch a daemon that forks
    # and exits every millisecond. Searching all environments for the marker is slower.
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
            pass  # reap the children that have already exited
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
    """Send SIGSTOP to the processes that `find` returns, and return their IDs.

    Repeats until `scans` consecutive calls find no new process, because a single scan can
    miss a process that keeps forking and exiting.
    """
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
    """Return the ids of a process's children, their children, and so on."""
    result: set[int] = set()
    waiting = [ancestor]
    children = _lister()
    while waiting:
        new = children(waiting.pop())
        result.update(new)
        waiting += new
    return result


def _lister() -> Callable[[int], list[int]]:
    """Return a function that lists the children of a process."""
    return _children if _LISTS_CHILDREN else _all_children().__getitem__


def _children(process: int) -> list[int]:
    """Return the children of a process, including zombies.

    psutil would read all processes of the machine, which is too slow to catch one that keeps
    forking.
    """
    children: list[int] = []
    with contextlib.suppress(OSError):
        # Avoid the overhead of pathlib, because this may run fifty times a second.
        for thread in os.listdir(f"/proc/{process}/task"):  # noqa: PTH208
            with open(f"/proc/{process}/task/{thread}/children", "rb", buffering=0) as file:  # noqa: PTH123
                children += map(int, file.read().split())
    return children


def _all_children() -> dict[int, list[int]]:
    """Map each process to its children, on macOS or a kernel without CONFIG_PROC_CHILDREN."""
    import psutil

    children: dict[int, list[int]] = defaultdict(list)
    for process in psutil.pids():
        with contextlib.suppress(psutil.Error):
            children[psutil.Process(process).ppid()].append(process)
    return children


def marked(mark: str) -> set[int]:
    """Return the IDs of all processes that started with the variable `MARK` set to `mark`."""
    result = set()
    if sys.platform == "linux":  # psutil is slow to import, and parses every variable
        entry = f"\0{MARK}={mark}\0".encode()
        for name in filter(str.isdigit, os.listdir("/proc")):  # noqa: PTH208
            # The process may have exited, or belong to another user.
            with contextlib.suppress(OSError), open(f"/proc/{name}/environ", "rb", 0) as file:  # noqa: PTH123
                if entry in b"\0" + file.read():
                    result.add(int(name))
        return result
    import psutil

    for process in psutil.pids():
        # The process may have exited, or belong to another user. On macOS, psutil can then
        # raise SystemError.
        with contextlib.suppress(psutil.Error, OSError, SystemError):
            if psutil.Process(process).environ().get(MARK) == mark:
                result.add(process)
    return result


def send(process: int, number: signal.Signals) -> None:
    """Send a signal. Does nothing if the process has exited or belongs to another user."""
    with contextlib.suppress(ProcessLookupError, PermissionError):
        os.kill(process, number)


def signal_name(number: int) -> str:
    """Return the name of a signal, or "" if it has none.

    >>> signal_name(9), signal_name(40)
    ('SIGKILL', '')
    """
    try:
        return signal.Signals(number).name
    except ValueError:  # most real-time signals have no name
        return ""
