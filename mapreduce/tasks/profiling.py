"""Samples a task, and adds up the time by line of the user's code.

vmprof samples the processor time of all threads from a signal handler in C, so it finds the exact
line, also in a loop without calls. It could sample the wall clock too, but only with SIGALRM, which
user code needs for timeouts. So a thread notes where the task waits.
"""

import contextlib
import gc
import linecache
import os
import sys
import tempfile
import threading
import time
import traceback
from collections import defaultdict
from collections.abc import Iterable, Iterator, Sequence
from pathlib import Path
from typing import IO, NamedTuple

import vmprof
from vmprof.reader import LogReader, LogReaderState

from mapreduce.jobs import profiles
from mapreduce.jobs.profiles import HotLine
from mapreduce.terminal import safe_name
from mapreduce.usercode.shipping.ownership import is_own_file

PERIOD_S = 0.0049
"""Not a round number, or it might keep pace with something periodic."""
WAITS_PERIOD_S = 0.019
SOURCE_CHARACTERS = 120

_ENGINE = tuple(f"{Path(__file__).parents[1] / name}{os.sep}" for name in ("data", "tasks"))
"""Time in these folders is the engine's, even if a loop of the user reads records from there."""
_GENERATED = "<frozen ", "<string>"
"""Names in the place of a file, for code that the user has not written."""
_LONGEST_QUEUE_S = 0.1
_ONE_AT_A_TIME = threading.Lock()
"""vmprof has one timer for the process, and threads may run inline jobs."""


class Frame(NamedTuple):
    file: str
    line: int
    function: str


class Profiler:
    """Keeps sums instead of samples, so its memory does not grow with the time."""

    def __init__(self, scratch: Path) -> None:
        self._scratch = scratch
        self._seconds: defaultdict[Frame | None, float] = defaultdict(float)
        """None stands for the engine."""

    @contextlib.contextmanager
    def sampling(self) -> Iterator[None]:
        """Sample inside the `with` block."""
        with _ONE_AT_A_TIME, tempfile.TemporaryFile(dir=self._scratch) as samples:
            vmprof.enable(samples.fileno(), PERIOD_S, lines=True, native=False)
            try:
                with self._noting_waits():
                    yield
            finally:
                gc.unfreeze()  # vmprof finds the names of functions through the collector
                vmprof.disable()
            for stack, seconds in _Samples(samples).stacks():
                self._add(stack, seconds)

    def lines(self) -> tuple[HotLine, ...]:
        return profiles.merged(_hot_line(*entry) for entry in self._seconds.items())

    def _add(self, innermost_first: Iterable[Frame], seconds: float) -> None:
        """Time in libraries belongs to the line that has called them."""
        owners = (
            frame
            for frame in innermost_first
            if _is_users(frame.file) or frame.file.startswith(_ENGINE)
        )
        owner = next(owners, None)
        self._seconds[owner if owner and _is_users(owner.file) else None] += seconds

    @contextlib.contextmanager
    def _noting_waits(self) -> Iterator[None]:
        done = threading.Event()
        thread = threading.Thread(target=self._note_waits, args=(threading.current_thread(), done))
        thread.start()
        try:
            yield
        finally:
            done.set()
            thread.join()

    def _note_waits(self, task: threading.Thread, done: threading.Event) -> None:
        """Give the time in which the task has waited to its current line."""
        noted_s = _blocked_s(task)
        while not done.wait(WAITS_PERIOD_S):
            now_s = _blocked_s(task)
            stack = traceback.walk_stack(sys._current_frames()[task.ident or 0])
            frames = (Frame(f.f_code.co_filename, n or 0, f.f_code.co_name) for f, n in stack)
            self._add(frames, max(0.0, now_s - noted_s))
            # The clock steps back when the kernel books a wait for a processor, which cancels what
            # was noted. It also runs backwards while several threads compute, which must not.
            noted_s = min(max(noted_s, now_s), now_s + _LONGEST_QUEUE_S)


class _Samples(LogReader):  # type: ignore[misc]  # vmprof has no types
    """Reads vmprof's file, and sums equal stacks meanwhile."""

    def __init__(self, file: IO[bytes]) -> None:
        super().__init__(file, LogReaderState())
        self._periods: defaultdict[tuple[int, ...], float] = defaultdict(float)

    def add_trace(self, trace: Sequence[int], periods: float, *_: object) -> None:
        """`trace` has an address and a negative line number for each frame, outermost first."""
        self._periods[tuple(trace)] += periods

    def stacks(self) -> Iterator[tuple[list[Frame], float]]:
        """Each stack, innermost first, and its seconds."""
        self.read_all()
        # A name is "py:FUNCTION:FIRST LINE:FILE".
        names = {address: name.split(":", 3) for address, name in self.state.virtual_ips}
        for trace, periods in self._periods.items():
            known = ((names.get(code), line) for code, line in zip(trace[::2], trace[1::2]))
            stack = [Frame(name[3], abs(line), name[1]) for name, line in known if name]
            yield stack[::-1], periods * PERIOD_S


def _blocked_s(thread: threading.Thread) -> float:
    """A clock that runs while this process does not compute. On Linux it also stands still while
    `thread` waits for a processor: that time would go to whatever line releases the GIL."""
    queued_s = 0.0
    with contextlib.suppress(OSError):
        queued_s = (
            int(Path(f"/proc/self/task/{thread.native_id}/schedstat").read_text().split()[1]) / 1e9
        )
    return time.perf_counter() - time.process_time() - queued_s


def _is_users(file: str) -> bool:
    return not file.startswith(_GENERATED) and is_own_file(file)


def _hot_line(frame: Frame | None, seconds: float) -> HotLine:
    if frame is None:
        return HotLine(seconds=seconds)
    source = linecache.getline(frame.file, frame.line).strip()[:SOURCE_CHARACTERS]
    return HotLine(
        file=safe_name(frame.file),
        line=frame.line,
        function=frame.function,
        source=safe_name(source),
        seconds=seconds,
    )
