"""Runs the user's async functions for tasks, which are not async themselves.

All tasks of a run in a process share one event loop, so a client from `per_process` keeps its
connections. The loop has its own thread: calls go on, and don't time out, while the task reads and
writes. asyncio is imported late, as that takes longer than a small task.
"""

import contextlib
import functools
import inspect
import threading
from collections import deque
from collections.abc import Awaitable, Callable, Iterable, Iterator
from contextvars import ContextVar
from dataclasses import dataclass
from types import FunctionType, MethodType
from typing import TYPE_CHECKING, Any, Generic, TypeVar, cast

from mapreduce.data.batching import size_of
from mapreduce.engine.usercode.isolation.per_process import current_scope, per_process

if TYPE_CHECKING:
    import asyncio
    import concurrent.futures

Item = TypeVar("Item")
T = TypeVar("T")

AHEAD = 8
"""How many items and results a task buffers per unit of concurrency.

Results are returned in order, so a call stalls the others once it is about this many times
slower than they are.
"""
RETRY_BUFFER_BYTES = 32 << 20
"""While the oldest call is being retried, a task reads further ahead until its results take this
much memory."""
CALL_BYTES = 2 << 10
"""The estimated memory of a finished call, without its result."""
GRACE_S = 60.0
"""How long a block of `finishing` may go on after the other calls were cancelled."""

_current_call: ContextVar["_CallState | None"] = ContextVar("current_call", default=None)
_announce_retry: ContextVar[Callable[[], None]] = ContextVar("announce_retry")


def is_async(function: object) -> bool:
    """Return whether a callable is defined with `async def`, with or without `yield`."""
    # Fast path: each task calls this several times, and `inspect` would take a fifth of the
    # time of an empty task. A function with attributes may be marked as async, so it is excluded.
    plain = function.__func__ if type(function) is MethodType else function
    if type(plain) is FunctionType and not plain.__dict__:
        return bool(plain.__code__.co_flags & (inspect.CO_COROUTINE | inspect.CO_ASYNC_GENERATOR))
    if type(function) is type:
        return False
    return any(
        inspect.iscoroutinefunction(candidate) or inspect.isasyncgenfunction(candidate)
        for candidate in (function, type(function).__call__)
    )


def mapped(
    function: Callable[[Item], Awaitable[T]],
    items: Iterable[Item],
    concurrency: int,
    ending: contextlib.ExitStack,
) -> Iterator[T]:
    """Yield `function`'s result for each item in order, with up to `concurrency` calls at once.

    The first call that fails cancels the others, and its error is raised unchanged. If not all
    results are read, the calls are cancelled when `ending` is closed.

    >>> import asyncio
    >>> async def slept(seconds):
    ...     return await asyncio.sleep(seconds, seconds)
    >>> from mapreduce.engine.usercode.isolation.per_process import new_scope
    >>> with new_scope() as scope:
    ...     list(mapped(slept, [0.02, 0.01, 0], 2, scope.ending))
    [0.02, 0.01, 0]
    """
    calls = _Calls(function, concurrency)
    ending.callback(calls.cancel)
    for item in items:
        calls.start(item)
        yield from calls.take(until_empty=False)
    yield from calls.take(until_empty=True)


async def wait_to_retry(seconds: float) -> None:
    """Sleep inside a call of `mapped`, which keeps its slot, and let later calls go on."""
    import asyncio

    _announce_retry.get()()
    await asyncio.sleep(seconds)


@contextlib.contextmanager
def finishing() -> Iterator[None]:
    """Let a block in a call of `mapped` finish if another call fails, because it is paid for."""
    import asyncio

    state = _current_call.get() or _CallState()
    state.open_blocks += 1
    try:
        yield
    finally:
        state.open_blocks -= 1
    if state.is_stopped and not state.open_blocks:
        raise asyncio.CancelledError


@dataclass(slots=True)
class _CallState:
    open_blocks: int = 0
    """The number of running `finishing` blocks."""
    is_stopped: bool = False
    """True if the call is to be cancelled when those blocks have ended."""
    is_retried: bool = False
    size_bytes: int = 0
    """The size of the result. It is measured only if another call is being retried."""


class _Calls(Generic[Item, T]):
    """A queue of async calls whose results have not been taken yet.

    `_call`, `_on_retry` and `_stop` run in the event loop's thread, and the other methods in the
    task's. Each count is changed by only one of the threads, so the counts need no lock.
    """

    def __init__(self, function: Callable[[Item], Awaitable[T]], concurrency: int) -> None:
        import asyncio

        self._function = function
        self._loop = _event_loop()
        self._queue: deque[tuple[concurrent.futures.Future[T | None], _CallState]] = deque()
        self._window = AHEAD * concurrency
        self._started = self._finished = self._retrying = 0
        self._finished_bytes = self._taken_bytes = 0
        self._changed = threading.Event()
        """Set when the oldest call ends, or when `_can_start` may have become true."""
        self._slots = asyncio.Semaphore(concurrency)
        self._tasks: dict[asyncio.Task[Any], _CallState] = {}
        self._is_stopped = False
        self._error: BaseException | None = None

    def start(self, item: Item) -> None:
        import asyncio

        state = _CallState()
        future = asyncio.run_coroutine_threadsafe(self._call(item, state), self._loop)
        self._queue.append((future, state))
        self._started += 1

    def take(self, *, until_empty: bool) -> Iterator[T]:
        """Yield results in order, until another call can start or else until none is left.

        If any call failed, raise its error.
        """
        while self._queue and (until_empty or self._wait_for_oldest()):
            future, state = self._queue[0]
            result = future.result()
            if self._error is not None:
                self.cancel()
                raise self._error
            self._queue.popleft()
            self._taken_bytes += state.size_bytes
            yield cast(T, result)

    def cancel(self) -> None:
        """Cancel all calls, and wait until they have cleaned up."""
        if self._queue:
            self._loop.call_soon_threadsafe(self._stop)
        while self._queue:
            future, _ = self._queue.popleft()
            future.result()

    def _wait_for_oldest(self) -> bool:
        """Return True when the oldest call has ended, or False when another call can start."""
        future, state = self._queue[0]
        while not future.done():
            if self._can_start(state):
                return False
            future.add_done_callback(lambda _: self._changed.set())
            self._changed.wait()
            self._changed.clear()
        return True

    def _can_start(self, oldest: _CallState) -> bool:
        return len(self._queue) < self._window or (
            oldest.is_retried
            and self._started - self._finished < self._window
            and self._finished_bytes - self._taken_bytes < RETRY_BUFFER_BYTES
        )

    async def _call(self, item: Item, state: _CallState) -> T | None:
        import asyncio

        task = asyncio.current_task()
        assert task is not None
        self._tasks[task] = state
        _current_call.set(state)
        _announce_retry.set(functools.partial(self._on_retry, state))
        result = None
        try:
            async with self._slots:
                if not self._is_stopped:
                    result = await self._function(item)
        except BaseException as error:  # An uncaught SystemExit would stop the event loop.
            del self._tasks[task]
            self._stop(error)
        self._tasks.pop(task, None)
        self._retrying -= state.is_retried
        self._finished += 1
        if self._retrying:
            state.size_bytes = CALL_BYTES + size_of(result)
            self._finished_bytes += state.size_bytes
            self._changed.set()
        return result

    def _on_retry(self, state: _CallState) -> None:
        if not state.is_retried:
            state.is_retried = True
            self._retrying += 1
            self._changed.set()

    def _stop(self, error: BaseException | None = None) -> None:
        if not self._is_stopped:
            self._is_stopped = True
            self._error = error
            for task, state in self._tasks.items():
                if state.open_blocks:
                    state.is_stopped = True
                    self._loop.call_later(GRACE_S, task.cancel)
                else:
                    task.cancel()


class LoopThread(threading.Thread):
    """A thread that runs an event loop, and exposes the loop so that the profiler can find it."""

    loop: "asyncio.AbstractEventLoop"


@per_process
def _event_loop() -> "asyncio.AbstractEventLoop":
    """Start an event loop in a new thread. It stops when the job's run ends."""
    import asyncio

    loop = asyncio.new_event_loop()
    has_ended = asyncio.Event()

    def serve() -> None:
        with asyncio.Runner(loop_factory=lambda: loop) as runner:
            while not has_ended.is_set():
                # An asyncio task created by user code may raise these through the loop. Keep
                # running, because the code that awaits that task receives the error too.
                with contextlib.suppress(SystemExit, KeyboardInterrupt):
                    runner.run(has_ended.wait())
        # Silence the "unclosed" errors of `per_process` clients, which are dropped without closing.
        loop.set_exception_handler(lambda loop, context: None)

    thread = LoopThread(target=serve, name="event-loop", daemon=True)
    thread.loop = loop
    thread.start()
    current_scope().ending.callback(thread.join)
    current_scope().ending.callback(loop.call_soon_threadsafe, has_ended.set)
    return loop
