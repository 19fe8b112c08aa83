"""Measures an attempt from inside its process: resource usage, largest keys and profile."""

import contextlib
import itertools
import reprlib
import resource
import socket
import time
from collections.abc import Iterator

from msgspec.structs import replace

from mapreduce.engine.plan.notes import Note
from mapreduce.engine.processes.peak_memory import PeakMemory
from mapreduce.engine.scheduling.usage import Usage
from mapreduce.engine.shuffle.pairs.core import CORE
from mapreduce.engine.shuffle.progress import ReduceProgress
from mapreduce.engine.tasks.attempt_context import AttemptContext
from mapreduce.features.diagnostics import profiles
from mapreduce.features.outcomes import FullResult, HeavyKey, HotLine, LargestKey
from mapreduce.terminal import safe_name

HEAVY_KEYS_LISTED = 5

_short = reprlib.Repr()
_short.maxstring = _short.maxother = 60


class Meter:
    """Collects the measurements of one attempt.

    Measuring starts when the meter is created, so loading and checking the job's code are
    included. Pass `owns_process=False` in the user's own process, whose peak memory
    statistic must not be reset.
    """

    def __init__(self, *, owns_process: bool) -> None:
        self.usage: Usage | None = None
        """The resources that the attempt used, or None until `measuring` has ended."""
        self._profile: tuple[HotLine, ...] = ()
        self._notes: list[Note] = []
        self._memory = PeakMemory(resets=owns_process)
        self._cpu_before_s = process_cpu_s()

    @contextlib.contextmanager
    def measuring(self, task: AttemptContext) -> Iterator[None]:
        """Profile the `with` block if the job asks for it, and set `usage` at its end."""
        try:
            with self._profiling() if task.subjob.spec.profile else contextlib.nullcontext():
                yield
        finally:
            self.usage = Usage(
                cpu_seconds=round(process_cpu_s() - self._cpu_before_s, 4),
                peak_memory_bytes=self._memory.read_bytes(),
                records=task.input_records(),
            )

    def completed(self, result: FullResult, task: AttemptContext) -> FullResult:
        """Return the attempt's result with the measurements added."""
        heavy = itertools.islice(task.heavy_keys, HEAVY_KEYS_LISTED)
        return replace(
            result,
            usage=self.usage or Usage(),
            largest_key=_largest_key(task.progress),
            heavy_keys=tuple(
                HeavyKey(key=reprlib.repr(key), share=round(share, 3)) for key, share in heavy
            ),
            profile=self._profile,
            notes=(*self._notes, *result.notes),
            shuffle_core=CORE,
        )

    @contextlib.contextmanager
    def _profiling(self) -> Iterator[None]:
        if not profiles.is_installed():
            text = (
                f"the profile lacks the tasks on {socket.gethostname()}; {profiles.NOT_INSTALLED}"
            )
            self._notes.append(Note(topic="warning", text=text))
            yield
            return
        from mapreduce.features.diagnostics.profiling import Profiler

        profiler = Profiler()
        with profiler.sampling():
            yield
        self._profile = profiler.lines()


def _largest_key(progress: ReduceProgress) -> LargestKey | None:
    """Return a reduce task's key with the most values, or None if no key had several."""
    if progress.largest_size < 2:
        return None
    return LargestKey(safe_name(_short.repr(progress.largest_key)), progress.largest_size)


def process_cpu_s() -> float:
    """Return the CPU time of all threads of this process and of its terminated children."""
    children = resource.getrusage(resource.RUSAGE_CHILDREN)
    return time.process_time() + children.ru_utime + children.ru_stime
