"""Measures an attempt: what it uses, how long it waits, its largest key, its profile."""

import contextlib
import reprlib
import resource
import socket
import time
from collections.abc import Callable, Iterator
from typing import TypeVar

from mapreduce.data.shuffle import ReduceProgress
from mapreduce.jobs import profiles
from mapreduce.jobs.notes import Note
from mapreduce.jobs.profiles import HotLine
from mapreduce.jobs.specs import LargestKey
from mapreduce.processes.peak_memory import PeakMemory
from mapreduce.scheduling.usage import Usage
from mapreduce.tasks.attempt_context import AttemptContext
from mapreduce.terminal import safe_name

T = TypeVar("T")

_short = reprlib.Repr()
_short.maxstring = _short.maxother = 60


class Meter:
    """The measurements of one attempt, from their creation on: loading and checking the job's code
    count. `owns_process` is False if the process is the user's, whose own peak of memory must stay
    as it is."""

    def __init__(self, *, owns_process: bool) -> None:
        self.usage: Usage | None = None
        """None if the attempt has not begun."""
        self.waited_s = 0.0
        """How long an early reduce has waited for maps."""
        self.profile: tuple[HotLine, ...] = ()
        self.notes: list[Note] = []
        self._memory = PeakMemory(resets=owns_process)
        self._cpu_before_s = process_cpu_s()
        self._records: Callable[[], int] = lambda: 0

    @contextlib.contextmanager
    def measuring(self, task: AttemptContext) -> Iterator[None]:
        """Profile the `with` block if the job asks for it, and set `usage` at its end."""
        self._records = task.input_records
        try:
            with self._profiling() if task.subjob.spec.profile else contextlib.nullcontext():
                yield
        finally:
            records = task.input_records()
            self._records = lambda: records  # so that the task's memory is freed
            self.usage = self.so_far()

    def so_far(self) -> Usage:
        """What the attempt has used until now. Any thread may ask."""
        return Usage(
            cpu_seconds=round(process_cpu_s() - self._cpu_before_s, 4),
            peak_memory_bytes=self._memory.read_bytes(),
            records=self._records(),
        )

    def waiting(self, wait: Callable[[], T]) -> T:
        """Call `wait`, and add its time to `waited_s`."""
        began = time.perf_counter()
        result = wait()
        self.waited_s += time.perf_counter() - began
        return result

    @contextlib.contextmanager
    def _profiling(self) -> Iterator[None]:
        if not profiles.is_installed():
            text = (
                f"the profile lacks the tasks on {socket.gethostname()}; {profiles.NOT_INSTALLED}"
            )
            self.notes.append(Note(topic="warning", text=text))
            yield
            return
        from mapreduce.tasks.profiling import Profiler

        profiler = Profiler()
        with profiler.sampling():
            yield
        self.profile = profiler.lines()


def largest_key(progress: ReduceProgress) -> LargestKey | None:
    """The key with the most values in a reduce task, if one had several."""
    if progress.largest_size < 2:
        return None
    return LargestKey(safe_name(_short.repr(progress.largest_key)), progress.largest_size)


def process_cpu_s() -> float:
    """The processor time of all threads of this process, and of its children that have ended."""
    children = resource.getrusage(resource.RUSAGE_CHILDREN)
    return time.process_time() + children.ru_utime + children.ru_stime
