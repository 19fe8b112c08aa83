"""The pool of idle processes that keep `per_process` results for the next local run.

The pool has no background thread, so the user's program can still fork safely. Each process
exits by itself after `IDLE_S`, or when the program has ended.
"""

import atexit
import functools
import os
import threading
from collections.abc import Callable
from typing import TYPE_CHECKING, Self

from dynamo.system.resources import usable_memory_bytes
from mapreduce.engine.plan.notes import Note
from mapreduce.engine.processes import process_tree
from mapreduce.engine.processes.machine import VISIBLE_DEVICES
from mapreduce.engine.usercode.shipping.loading import Program
from mapreduce.executor.launching import Origin
from mapreduce.executor.messages import ChildConfig, Rest
from mapreduce.executor.process import TaskProcess
from mapreduce.executor.templates.pool import end_templates

if TYPE_CHECKING:
    from mapreduce.engine.usercode.kept.uses import Uses

IDLE_S = 300.0
"""A process waits this long for the next run."""
MEMORY_SHARE = 0.5
"""The fraction of usable memory for kept results, including their copies in new processes."""
_GPU_FILES = ("/dev/nvidia", "/dev/kfd", "/dev/dri/", "/dev/dxg")


class _Stock:
    def __init__(self) -> None:
        self.lock = threading.RLock()
        self.processes: list[TaskProcess] = []
        """The idle processes, with the longest idle first."""
        self.endings = 0
        """A generation number that `end_processes` raises, so earlier runs add no processes."""

    def remove(self, wanted: Callable[[TaskProcess], bool]) -> list[TaskProcess]:
        with self.lock:
            removed = [*filter(wanted, self.processes)]
            self.processes = [process for process in self.processes if process not in removed]
            return removed

    def end(self, wanted: Callable[[TaskProcess], bool]) -> None:
        removed = self.remove(wanted)
        for process in removed:
            process.kill()  # kill all before waiting for any, so that they exit in parallel
        for process in removed:
            process.end()

    def disown(self) -> None:
        """Forget all processes after a fork, because they belong to the parent."""
        self.lock = threading.RLock()
        self.endings += 1
        for process in self.remove(lambda _: True):
            process.disown()


_stock = _Stock()
os.register_at_fork(after_in_child=_stock.disown)


@atexit.register
def end_processes() -> None:
    """End the idle processes that this program keeps for its next local run.

    This frees the results of `per_process(keep=True)`. If a run is in progress in another
    thread, its processes end with that run.

    >>> end_processes()
    """
    with _stock.lock:
        _stock.endings += 1
    _stock.end(lambda _: True)
    end_templates()


class Spares:
    """One run's access to the pool of idle processes with kept results.

    Slots `take` processes and `put_back` their own. Returned processes end with the `with`
    block, unless `keep` has moved them to the pool.
    """

    def __init__(self, program: Program) -> None:
        self.notes: list[Note] = []
        """The processes' advice about slow loads that later runs will repeat."""
        self._program = program
        self._started = 0
        self._has_ended = False
        self._endings = _stock.endings
        self._returned: list[TaskProcess] = []
        _stock.end(lambda idle: not idle.alive)

    @functools.cached_property
    def _uses(self) -> "Uses":
        from mapreduce.engine.usercode.kept.uses import Uses  # slow to import

        return Uses(self._program)

    def take(self, config: ChildConfig, origin: Origin) -> TaskProcess | None:
        """Resume an idle process with a result that this run uses, or return None if none has."""
        _stock.end(lambda idle: idle.origin.surroundings != origin.surroundings)
        while process := self._remove_fitting(origin):
            if process.resume(config):
                return process
            process.end()
        self._make_room()
        return None

    def _remove_fitting(self, origin: Origin) -> TaskProcess | None:
        with _stock.lock:
            for process in reversed(_stock.processes):
                is_alike = process.origin.variables == origin.variables
                if is_alike and any(function in self._uses for function in process.rested.kept):
                    _stock.processes.remove(process)
                    return process
        return None

    def _make_room(self) -> None:
        """End idle processes whose GPUs or memory a new process may need.

        If this run keeps results too, each of its new processes is assumed to grow as large
        as the largest idle process.
        """
        self._started += 1
        _stock.end(lambda idle: VISIBLE_DEVICES in idle.origin.variables or _has_gpu(idle.pid))
        with _stock.lock:
            sizes = [process.rested.memory_bytes for process in _stock.processes]
            copies = self._started if sizes and self._uses.names else 0
        if sizes and sum(sizes) + copies * max(sizes) > MEMORY_SHARE * usable_memory_bytes():
            _stock.end(lambda _: True)

    def put_back(self, process: TaskProcess) -> None:
        if self._has_ended:  # Ctrl-C ended the run before this slot had shut down
            process.end()
        else:
            self._returned.append(process)

    def keep(self, most: int) -> None:
        """Move the returned processes with kept results to the pool, and trim it to `most`."""
        for process in self._returned:
            process.rest(Rest(IDLE_S))
        rested = [process for process in self._returned if process.has_rested()]
        self.notes += (note for process in self._returned for note in process.rested.advice)
        with _stock.lock:
            for process in rested if self._endings == _stock.endings else ():
                self._returned.remove(process)
                _stock.processes.append(process)
            oldest = _stock.processes[:-most]
        _stock.end(oldest.__contains__)

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *error: object) -> None:
        self._has_ended = True
        while self._returned:
            self._returned.pop().end()


def _has_gpu(pid: int) -> bool:
    """Return True if a process has a GPU open, which a task can do without requesting one."""
    return any(path.startswith(_GPU_FILES) for path in process_tree.open_files(pid))
