"""Where a call of a `RateLimit` gets its turns, and how long the calls of this process wait."""

import atexit
import contextlib
import functools
import hashlib
import multiprocessing
import os
import pickle
import shutil
import tempfile
import threading
import time
import uuid
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import NamedTuple

from msgspec.structs import replace

from dynamo.errors import DynamoError, Unreachable
from dynamo.system import atomic
from mapreduce.engine.plan.specs import JobSpec, SubjobSpec
from mapreduce.engine.plan.task_errors import FinalError, TaskError
from mapreduce.engine.processes import killing
from mapreduce.features.rate_limits.schedule import Reserve, reserve_in_folder

_RETRY_S = 0.5
_MASTERS_SUFFIX = ".masters"


class Site(NamedTuple):
    """`program` is the folder of a program's turns, or its name in a schedule that others use."""

    program: str
    shared: Reserve | None = None
    shares: int = 1
    """The number of schedules among which each rate is divided."""

    def reserve(self, name: str, interval_s: float, count: int) -> float:
        """Reserve turns. Like the rest of a cluster's job, a call waits while no master leads."""
        while True:
            try:
                if self.shared:
                    return self.shared(f"{self.program}/{name}", interval_s, count)
                if masters := self._awaited_masters():
                    return masters(f"{self.name_on_cluster}/{name}", interval_s, count)
                return reserve_in_folder(self.program, name, interval_s, count)
            except Unreachable:
                time.sleep(_RETRY_S)
            except (OSError, DynamoError) as error:  # No item may be rejected for this.
                raise TaskError(f"a RateLimit can't reserve a turn: {error}") from error

    @property
    def name_on_cluster(self) -> str:
        """A name that doesn't reveal the folder, because other users may read a job's spec."""
        return self.program if self.shared else _digest(os.fsencode(self.program))

    def _awaited_masters(self) -> Reserve | None:
        for path in sorted(Path(self.program).glob(f"*{_MASTERS_SUFFIX}")):
            with contextlib.suppress(FileNotFoundError):  # That job has just ended.
                masters: Reserve = pickle.loads(path.read_bytes())
                return masters
        return None


_of_task: Site | None = None


def of_call() -> Site:
    if not _of_task and killing.MARK in os.environ:
        raise FinalError("a process that a task starts can't share a RateLimit: use threads")
    return _of_task or _of_program()


@functools.cache
def _of_program() -> Site:
    """Return this program's site, which the processes of its own pools share."""
    token = _digest(multiprocessing.current_process().authkey)
    folder = f"{tempfile.gettempdir()}/mapreduce-limits-{token}"
    if multiprocessing.parent_process() is None:
        atexit.register(_remove, folder, os.getpid())
    return Site(folder)


def _remove(folder: str, owner: int) -> None:
    if os.getpid() == owner:  # A forked process runs exit handlers too.
        shutil.rmtree(folder, ignore_errors=True)


def _digest(secret: bytes) -> str:
    return hashlib.sha256(secret).hexdigest()[:24]


def with_program(spec: JobSpec, *, is_local: bool) -> JobSpec:
    """Tell a job's tasks whose limits they use."""
    site = _of_task or _of_program()
    local_name = "" if site.shared else site.program  # A task's local tasks reach no master.
    name = local_name if is_local else site.name_on_cluster
    return replace(spec, code=replace(spec.code, program=name))


@contextlib.contextmanager
def awaiting_cluster(masters: Reserve) -> Iterator[None]:
    """Let a cluster hand out the turns of this machine's calls too, during the block."""
    site = _of_task or _of_program()
    with contextlib.ExitStack() as stack:
        if not site.shared:
            path = Path(site.program, uuid.uuid4().hex + _MASTERS_SUFFIX)
            with contextlib.suppress(OSError):  # Then no call can reserve a turn in the folder.
                path.parent.mkdir(0o700, exist_ok=True)
                atomic.write(path, pickle.dumps(masters))
                stack.callback(path.unlink, missing_ok=True)
        yield


@contextlib.contextmanager
def in_task(subjob: SubjobSpec, shared: Reserve | None, shares: int) -> Iterator[None]:
    """Use a job's site during the block. A job that a task runs inline keeps that task's site."""
    global _of_task
    outer, program = _of_task, subjob.spec.code.program
    if not outer and (program or shared):
        _of_task = Site(program or subjob.run, shared, shares)
    try:
        yield
    finally:
        _of_task = outer


class Waits:
    """Measures the time in which calls wait for a turn while no limited call is running."""

    def __init__(self) -> None:
        self._lock = threading.Lock()
        self._waiting = self._running = 0
        self._total_s = self._changed_at = 0.0

    def add(self, waiting: int = 0, running: int = 0) -> float:
        """Change the numbers of calls, and return the seconds so far."""
        with self._lock:
            now = time.monotonic()
            if self._waiting and self._running <= 0:
                self._total_s += now - self._changed_at
            self._changed_at = now
            self._waiting += waiting
            self._running += running
            return self._total_s

    def stopwatch(self) -> Callable[[], float]:
        """Return a function that returns the seconds from now on."""
        before_s = self.add()
        return lambda: self.add() - before_s


waits = Waits()
os.register_at_fork(after_in_child=functools.partial(Waits.__init__, waits))
