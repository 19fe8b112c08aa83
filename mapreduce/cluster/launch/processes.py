"""Background processes that outlive the command that started them, and how to end them.

A process is identified by its id *and* its start time, because the system reuses ids.
"""

import atexit
import contextlib
import os
import signal
import subprocess
import time
from collections.abc import Callable, Iterable
from pathlib import Path

import msgspec

from mapreduce.engine.processes import killing

POLL_S = 0.02


class Process(msgspec.Struct, frozen=True, order=True):
    """A process, running or ended. `started` is the system's text for its start time."""

    pid: int
    started: str

    @property
    def alive(self) -> bool:
        """True while this process runs; false for a zombie."""
        child = _children.get(self)
        if child is None:
            return start_time(self.pid) == self.started
        # Its first thread may have ended before the others: /proc then calls it a zombie too soon.
        if child.poll() is None:
            return True
        _children.pop(self, None)
        return False

    def signal(self, number: int) -> None:
        """Send a signal; nothing happens if the process has ended."""
        if self.alive:
            with contextlib.suppress(ProcessLookupError):
                os.kill(self.pid, number)


_children: dict[Process, subprocess.Popen[bytes]] = {}
"""What this process has started itself and must await, or it would stay as a zombie."""


@atexit.register
def _await_ended() -> None:
    """Await the children that have ended unnoticed: another command may have stopped them."""
    for process, child in list(_children.items()):
        if child.poll() is not None:
            _children.pop(process, None)


def start(command: list[str], log: Path, pass_fds: Iterable[int] = ()) -> Process:
    """Start a process in a session of its own, so that Ctrl-C and a closed terminal spare it."""
    _await_ended()
    with log.open("ab") as output:
        child = subprocess.Popen(
            command,
            stdin=subprocess.DEVNULL,
            stdout=output,
            stderr=subprocess.STDOUT,
            start_new_session=True,
            pass_fds=tuple(pass_fds),
        )
    process = Process(child.pid, start_time(child.pid) or "")
    _children[process] = child
    return process


def stop(processes: Iterable[Process], grace_s: float) -> list[Process]:
    """End processes with SIGTERM, and after `grace_s` seconds with SIGKILL.

    Their descendants are killed too. Returns the processes that needed SIGKILL.
    """
    processes = list(processes)
    children = descendants(processes)
    for process in processes:
        process.signal(signal.SIGTERM)
    wait_for(lambda: not any(process.alive for process in processes), grace_s)
    stubborn = [process for process in processes if process.alive]
    for process in [*stubborn, *descendants(stubborn), *children]:
        process.signal(signal.SIGKILL)
    wait_for(lambda: not any(process.alive for process in [*processes, *children]), 5.0)
    return stubborn


def descendants(processes: Iterable[Process]) -> list[Process]:
    """All descendants of the processes that are alive."""
    pids = (pid for one in processes if one.alive for pid in sorted(killing.descendants(one.pid)))
    return [Process(pid, started) for pid in pids if (started := start_time(pid))]


def wait_for(condition: Callable[[], bool], timeout_s: float, poll_s: float = POLL_S) -> bool:
    """Check every `poll_s` until `condition` holds; False if it does not within `timeout_s`."""
    deadline = time.monotonic() + timeout_s
    while not condition():
        if time.monotonic() > deadline:
            return False
        time.sleep(poll_s)
    return True


def start_time(pid: int) -> str | None:
    """The start time of the process `pid`, as a text that never changes; None if it has ended."""
    import psutil  # late, as most commands look at no process

    try:
        process = psutil.Process(pid)
        if process.status() in (psutil.STATUS_ZOMBIE, psutil.STATUS_DEAD):
            return None
        started_s = process.create_time()
    except psutil.Error:
        return None
    if psutil.LINUX:  # it counts ticks since the boot, whose time changes when the clock is set
        return str(round((started_s - psutil.boot_time()) * os.sysconf("SC_CLK_TCK")))
    return str(started_s)
