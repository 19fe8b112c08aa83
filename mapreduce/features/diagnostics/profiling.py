"""Samples the thread of a task with pyinstrument, and adds up the time by line of the user's code.

pyinstrument takes a sample at the first call or return after its clock has advanced. With a real
clock, the time of a loop without calls would go to the next line that has one. So it gets a clock
that advances only where the time is spent: see `_Clock`.

Profilers that read the stack from a signal handler in C need no such help, but can crash the task.

Async functions run in another thread. The time that the task waits for them is divided among their
lines: see `_AsyncLines`.
"""

import contextlib
import functools
import gc
import inspect
import linecache
import signal
import sys
import threading
import time
from collections import defaultdict
from collections.abc import Callable, Iterator, Sequence
from pathlib import Path
from types import FrameType

from msgspec.structs import replace
from pyinstrument.frame_info import ATTRIBUTE_MARKER_LINE_NUMBER, parse_frame_info
from pyinstrument.stack_sampler import StackSampler

from mapreduce.engine.usercode import frames
from mapreduce.engine.usercode.awaiting import LoopThread
from mapreduce.engine.usercode.shipping.ownership import is_own_file
from mapreduce.features.diagnostics import profiles
from mapreduce.features.outcomes import HotLine
from mapreduce.terminal import safe_name

PERIOD_S = 0.0049
"""The sampling interval. A round number might stay in step with periodic work in the task."""
WAITS_PERIOD_S = 0.019
SOURCE_CHARACTERS = 120

_GENERATED = "<frozen ", "<string>", "<built-in>", "<thread>"
"""Prefixes of the pseudo file names of code that the user did not write."""
_OUTSIDE = HotLine()
_AWAITED = HotLine(function="awaited")
"""A placeholder for the time spent awaiting async functions, later divided among their lines."""
_MAX_QUEUE_S = 0.1
Stack = list[FrameType]
"""A call stack, with the innermost frame first."""


class Profiler:
    """A sampling profiler that keeps only a total for each line, so its memory is bounded."""

    def __init__(self) -> None:
        self._seconds: defaultdict[HotLine, float] = defaultdict(float)
        self._line_of = functools.cache(_line_of)
        self._async_lines = _AsyncLines()

    @contextlib.contextmanager
    def sampling(self) -> Iterator[None]:
        """Sample this thread inside the `with` block."""
        sampler = StackSampler()
        clock = _Clock()
        with contextlib.ExitStack() as stack:
            stack.enter_context(_in_a_thread(self._async_lines.watch))
            if _can_use_signal():
                stack.enter_context(clock.running())
                sampler.timer_func = functools.partial(getattr, clock, "now_s")  # no Python frame
            sampler.subscribe(self._add, desired_interval=PERIOD_S / 5, use_async_context=False)
            stack.callback(sampler.unsubscribe, self._add)
            yield

    def lines(self) -> tuple[HotLine, ...]:
        seconds = dict(self._seconds)
        divided = self._async_lines.divided(seconds.pop(_AWAITED)) if _AWAITED in seconds else {}
        parts = (*seconds.items(), *divided.items())
        return profiles.merged(replace(line, seconds=s) for line, s in parts)

    def _add(self, stack: Sequence[str], seconds: float, _: object) -> None:
        innermost_first = map(self._line_of, reversed(stack))
        self._seconds[next(filter(None, innermost_first), _OUTSIDE)] += seconds


def _line_of(frame: str) -> HotLine | None:
    """Return the line to charge for a pyinstrument frame's time, or None to charge the caller."""
    identifier, attributes = parse_frame_info(frame)
    function, file, first_line = identifier.split("\0")
    if frames.awaits_user(file, function):
        return _AWAITED
    numbers = (field[1:] for field in attributes if field[0] == ATTRIBUTE_MARKER_LINE_NUMBER)
    return _line_at(file, int(next(numbers, first_line)), function)


def _line_at(file: str, line: int, function: str) -> HotLine | None:
    if frames.moves_records(file):
        return _OUTSIDE
    if file.startswith(_GENERATED) or not is_own_file(file):
        return None
    source = linecache.getline(file, line).strip()[:SOURCE_CHARACTERS]
    return HotLine(file=safe_name(file), line=line, function=function, source=safe_name(source))


class _AsyncLines:
    """Estimates how the time in async functions is divided among their lines.

    Each sample is charged to the line that the event loop is executing. If there is none, the
    sample is divided equally among the lines at which coroutines are waiting.
    """

    def __init__(self) -> None:
        self._shares: defaultdict[HotLine, float] = defaultdict(float)
        self._line_at = functools.cache(_line_at)

    def watch(self, done: threading.Event) -> None:
        before_s = time.perf_counter()
        while not done.wait(WAITS_PERIOD_S):
            now_s = time.perf_counter()
            for thread in _loop_threads():
                running = self._lines([_running(thread)])
                lines = running or self._lines(_waiting(thread)) or [_OUTSIDE]
                for line in lines:
                    self._shares[line] += (now_s - before_s) / len(lines)
            before_s = now_s

    def divided(self, seconds: float) -> dict[HotLine, float]:
        shares = self._shares or {_OUTSIDE: 1.0}
        total = sum(shares.values())
        return {line: seconds * share / total for line, share in shares.items()}

    def _lines(self, stacks: Sequence[Stack]) -> list[HotLine]:
        """Return the innermost line of each stack that time can be charged to, if any."""
        innermost = (next(filter(None, map(self._line_of, stack)), None) for stack in stacks)
        return list(filter(None, innermost))

    def _line_of(self, frame: FrameType) -> HotLine | None:
        code = frame.f_code
        return self._line_at(code.co_filename, frame.f_lineno or code.co_firstlineno, code.co_name)


@contextlib.contextmanager
def _in_a_thread(watch: Callable[[threading.Event], None]) -> Iterator[None]:
    """Run `watch` during the `with` block. It must return when its event is set."""
    done = threading.Event()
    thread = threading.Thread(target=watch, args=(done,))
    thread.start()
    try:
        yield
    finally:
        done.set()
        thread.join()


class _Clock:
    """A clock for pyinstrument that advances only in the line where a task spends its time.

    The SIGPROF handler adds CPU time. The handler runs as a call inside the line that is
    computing, so pyinstrument takes a sample at once. A thread adds waiting time, which is
    sampled when the blocking call returns. SIGALRM could do both, but user code needs that
    signal for timeouts.
    """

    def __init__(self) -> None:
        self._cpu_s = self.now_s = time.process_time()
        self._waited_s = 0.0

    @contextlib.contextmanager
    def running(self) -> Iterator[None]:
        signal.signal(signal.SIGPROF, self._add_cpu)
        signal.siginterrupt(signal.SIGPROF, False)
        signal.setitimer(signal.ITIMER_PROF, PERIOD_S, PERIOD_S)
        try:
            with _in_a_thread(functools.partial(self._add_waits, threading.get_native_id())):
                yield
        finally:
            signal.setitimer(signal.ITIMER_PROF, 0)
            signal.signal(signal.SIGPROF, signal.SIG_IGN)  # discards a pending signal
            signal.signal(signal.SIGPROF, signal.SIG_DFL)

    def _add_cpu(self, *_: object) -> None:
        self._cpu_s = time.process_time()
        self.now_s = self._cpu_s + self._waited_s

    def _add_waits(self, thread_id: int, done: threading.Event) -> None:
        added_s = _blocked_s(thread_id)
        while not done.wait(WAITS_PERIOD_S):
            blocked_s = _blocked_s(thread_id)
            self._waited_s += max(0.0, blocked_s - added_s)
            self.now_s = self._cpu_s + self._waited_s
            # `blocked_s` steps back when the kernel accounts for a wait in the run queue, and
            # that should offset the time already added. It also runs backwards while several
            # threads compute, which must not offset later waits. So the offset is capped.
            added_s = min(max(added_s, blocked_s), blocked_s + _MAX_QUEUE_S)


def _can_use_signal() -> bool:
    is_main = threading.current_thread() is threading.main_thread()
    return is_main and signal.getsignal(signal.SIGPROF) == signal.SIG_DFL


def _blocked_s(thread_id: int) -> float:
    """Read a clock that advances only while this process is not computing.

    On Linux, time that the thread spends waiting for a CPU is excluded too, because it would
    be charged to whichever line releases the GIL.
    """
    queued_ns = 0
    with contextlib.suppress(OSError):
        queued_ns = int(Path(f"/proc/self/task/{thread_id}/schedstat").read_text().split()[1])
    return time.perf_counter() - time.process_time() - queued_ns / 1e9


# Where async calls are at the moment, as seen from another thread --------------------------------


def _loop_threads() -> list[LoopThread]:
    return [thread for thread in threading.enumerate() if isinstance(thread, LoopThread)]


def _running(thread: LoopThread) -> Stack:
    """Return the current call stack of an event loop's thread."""
    stack = []
    frame = sys._current_frames().get(thread.ident or 0)
    while frame is not None:
        stack.append(frame)
        frame = frame.f_back
    return stack


def _waiting(thread: LoopThread) -> list[Stack]:
    """Return the stack of awaiting coroutines for each of the loop's asyncio tasks."""
    import asyncio

    return [list(_frames(task.get_coro()))[::-1] for task in asyncio.all_tasks(thread.loop)]


def _frames(awaited: object) -> Iterator[FrameType]:
    """Yield the frames of a coroutine and of the coroutines it awaits, outermost first."""
    while awaited is not None:
        if inspect.iscoroutine(awaited):
            frame = awaited.cr_frame
            awaited = awaited.cr_await
        elif inspect.isasyncgen(awaited):
            frame = awaited.ag_frame
            awaited = awaited.ag_await
        else:  # The awaitable of an `async for` has no attribute that leads to its generator.
            frame = None
            awaited = next(filter(inspect.isasyncgen, gc.get_referents(awaited)), None)
        if frame is not None:
            yield frame
