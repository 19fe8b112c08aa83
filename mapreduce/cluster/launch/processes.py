"""Starts and stops background processes, which outlive the command that started them.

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

from mapreduce.cluster.launch import log_files
from mapreduce.engine.processes import killing

POLL_S = 0.02


class Process(msgspec.Struct, frozen=True, order=True):
    """The identity of a process, which may have exited. `started` comes from `start_time`."""

    pid: int
    started: str

    @property
    def alive(self) -> bool:
        """True while this process runs; false for a zombie."""
        child = _children.get(self)
        if child is None:
            return start_time(self.pid) == self.started
        # Poll our own children, because /proc shows a zombie as soon as the main thread has
        # exited, even if other threads still run.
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
"""The children that this process has started and must reap, or they would remain as zombies."""


@atexit.register
def _reap_children() -> None:
    """Reap the children that have exited, for example because another command stopped them."""
    for process, child in list(_children.items()):
        if child.poll() is not None:
            _children.pop(process, None)


def start(command: list[str], log: Path, pass_fds: Iterable[int] = ()) -> Process:
    """Start a process in its own session, so that it survives Ctrl-C and a closed terminal."""
    _reap_children()
    with log_files.open_private(log) as output:
        child = subprocess.Popen(
            command,
            env={**os.environ, log_files.ENVIRONMENT: str(log.absolute())},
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
    survivors = [process for process in processes if process.alive]
    for process in [*survivors, *descendants(survivors), *children]:
        process.signal(signal.SIGKILL)
    wait_for(lambda: not any(process.alive for process in [*processes, *children]), 5.0)
    return survivors


def descendants(processes: Iterable[Process]) -> list[Process]:
    """Return all running descendants of `processes`."""
    parents = (process for process in processes if process.alive)
    pids = (pid for parent in parents for pid in sorted(killing.descendants(parent.pid)))
    return [Process(pid, started) for pid in pids if (started := start_time(pid))]


def wait_for(condition: Callable[[], bool], timeout_s: float, poll_s: float = POLL_S) -> bool:
    """Poll `condition` every `poll_s`, and return whether it became true within `timeout_s`."""
    deadline = time.monotonic() + timeout_s
    while not condition():
        if time.monotonic() > deadline:
            return False
        time.sleep(poll_s)
    return True


def start_time(pid: int) -> str | None:
    """Return a stable string for the start time of process `pid`, or None if it has exited."""
    import psutil  # imported lazily, because most commands don't need it

    try:
        process = psutil.Process(pid)
        if process.status() in (psutil.STATUS_ZOMBIE, psutil.STATUS_DEAD):
            return None
        started_s = process.create_time()
    except psutil.Error:
        return None
    # On Linux, use the ticks since boot, because the absolute time shifts when the clock is set.
    if psutil.LINUX:
        return str(round((started_s - psutil.boot_time()) * os.sysconf("SC_CLK_TCK")))
    return str(started_s)
