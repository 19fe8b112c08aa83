"""The processes that wait for this program's next local run.

No thread of the program looks after them, so it can fork as before. Each ends by itself when it has
waited too long, or when the program has ended.
"""

import atexit
import os
import tempfile
import threading
from collections.abc import Callable, Mapping
from typing import Self

from dynamo.cpus import usable_memory_bytes
from mapreduce.executor.messages import ChildConfig, Rest
from mapreduce.executor.process import TaskProcess
from mapreduce.executor.warm.open_files import open_files
from mapreduce.processes.machine import VISIBLE_DEVICES
from mapreduce.processes.surroundings import surroundings

IDLE_S = 60.0
"""A process waits this long for the next run."""
KEEPING_IDLE_S = 300.0
"""The same for one with kept results, which took longer to make."""
MEMORY_SHARE = 0.5
"""Kept results may fill this share of the machine's memory, with the copies in new processes."""
_GPU_FILES = ("/dev/nvidia", "/dev/kfd", "/dev/dri/", "/dev/dxg")

_Origin = tuple[object, Mapping[str, str]]
"""The surroundings in which a process was started, and its own variables."""


class _Stock:
    def __init__(self) -> None:
        self.lock = threading.RLock()
        self.processes: dict[TaskProcess, _Origin] = {}
        """The one that has waited longest comes first."""
        self.endings = 0
        """How often `end_processes` was called."""

    def remove(self, wanted: Callable[[TaskProcess], bool]) -> list[TaskProcess]:
        with self.lock:
            removed = [*filter(wanted, self.processes)]
            for process in removed:
                del self.processes[process]
            return removed

    def end(self, wanted: Callable[[TaskProcess], bool]) -> None:
        removed = self.remove(wanted)
        for process in removed:
            process.kill()  # all exit at the same time
        for process in removed:
            process.end()

    def disown(self) -> None:
        """After a fork they are the parent's."""
        self.lock = threading.RLock()
        self.endings += 1
        for process in self.remove(lambda _: True):
            process.disown()


_stock = _Stock()
os.register_at_fork(after_in_child=_stock.disown)


@atexit.register
def end_processes() -> None:
    """End the processes that wait for this program's next local run, and so free the results of
    `per_process` in them. Those of a run in another thread end with that run.

    >>> end_processes()
    """
    with _stock.lock:
        _stock.endings += 1
    _stock.end(lambda _: True)


class Spares:
    """Where the slots of one run get their processes, and leave them. They wait for the next run if
    the `with` block ends without an error. At most `most` wait."""

    def __init__(self, most: int) -> None:
        self._most = most
        self._started = 0
        self._has_ended = False
        self._endings = _stock.endings
        self._origins: dict[TaskProcess, _Origin] = {}
        self._returned: list[TaskProcess] = []
        here = _here()
        _stock.end(lambda one: not one.alive or _stock.processes[one][0] != here)
        self.has_any = bool(_stock.processes)
        """True if processes were waiting when the run began."""

    def take(self, config: ChildConfig, variables: Mapping[str, str]) -> TaskProcess:
        """A process that has waited, or else a new one. Raises OSError."""
        origin = _here(), variables
        while process := _best(origin):
            if process.resume(config):
                break
            process.end()
        else:
            self._started += 1
            _make_room(self._started)
            process = TaskProcess(config, None, variables, may_rest=True)
        self._origins[process] = origin
        return process

    def put_back(self, process: TaskProcess) -> None:
        if self._has_ended:  # Ctrl-C has cut short the wait for its slot
            process.end()
        else:
            self._returned.append(process)

    def __enter__(self) -> Self:
        return self

    def __exit__(self, kind: type[BaseException] | None, *error: object) -> None:
        self._has_ended = True
        try:
            if kind is None:
                self._keep()
        finally:
            while self._returned:
                self._returned.pop().end()

    def _keep(self) -> None:
        for process in self._returned:
            process.rest(Rest(IDLE_S, KEEPING_IDLE_S))
        rested = [process for process in self._returned if process.has_rested()]
        with _stock.lock:
            for process in rested if self._endings == _stock.endings else ():
                self._returned.remove(process)
                _stock.processes[process] = self._origins[process]
            spare = sorted(_stock.processes, key=lambda one: one.kept_bytes > 0)[: -self._most]
        _stock.end(spare.__contains__)


def _make_room(started: int) -> None:
    """End the waiting processes whose GPUs or memory a run may need, perhaps for the same model.
    `started` is the number of its new processes."""
    _stock.end(lambda one: VISIBLE_DEVICES in _stock.processes[one][1] or _has_gpu(one.pid))
    with _stock.lock:
        sizes = [one.kept_bytes for one in _stock.processes]
    if sum(sizes) + started * max(sizes, default=0) > MEMORY_SHARE * usable_memory_bytes():
        _stock.end(lambda one: one.kept_bytes > 0)


def _has_gpu(pid: int) -> bool:
    """A task may use one that it has not asked for."""
    return any(path.startswith(_GPU_FILES) for path in open_files(pid))


def _here() -> object:
    return surroundings(), tempfile.gettempdir()


def _best(origin: _Origin) -> TaskProcess | None:
    """Remove and return the latest process of this origin; if possible one that has a model."""
    with _stock.lock:
        fitting = [one for one, its in reversed(_stock.processes.items()) if its == origin]
        if best := max(fitting, key=lambda one: one.kept_bytes > 0, default=None):
            del _stock.processes[best]
        return best
