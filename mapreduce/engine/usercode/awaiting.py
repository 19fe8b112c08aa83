"""Runs the user's async functions for tasks, which are not async themselves.

All tasks of a run in a process share one event loop, so a client from `per_process` keeps its
connections. The loop has its own thread: calls go on, and don't time out, while the task reads and
writes. asyncio is imported late, as that takes longer than a small task.
"""

import contextlib
import inspect
import threading
from collections import deque
from collections.abc import Awaitable, Callable, Iterable, Iterator
from types import FunctionType, MethodType
from typing import TYPE_CHECKING, Any, Generic, TypeVar, cast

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
        while len(calls) >= AHEAD * concurrency or calls.has_result:
            yield calls.take()
    while calls:
        yield calls.take()


class _Calls(Generic[Item, T]):
    """A queue of async calls whose results have not been taken yet.

    The public methods run in the task's thread, and the private methods in the event loop's.
    """

    def __init__(self, function: Callable[[Item], Awaitable[T]], concurrency: int) -> None:
        import asyncio

        self._function = function
        self._loop = _event_loop()
        self._results: deque[concurrent.futures.Future[T | None]] = deque()
        self._slots = asyncio.Semaphore(concurrency)
        self._tasks: set[asyncio.Task[Any]] = set()
        self._is_stopped = False
        self._error: BaseException | None = None

    def __len__(self) -> int:
        return len(self._results)

    @property
    def has_result(self) -> bool:
        return bool(self._results) and self._results[0].done()

    def start(self, item: Item) -> None:
        import asyncio

        self._results.append(asyncio.run_coroutine_threadsafe(self._call(item), self._loop))

    def take(self) -> T:
        """Wait for the oldest call and return its result. If any call failed, raise its error."""
        result = self._results[0].result()
        if self._error is not None:
            self.cancel()
            raise self._error
        self._results.popleft()
        return cast(T, result)

    def cancel(self) -> None:
        """Cancel all calls, and wait until they have cleaned up."""
        if self._results:
            self._loop.call_soon_threadsafe(self._stop)
        while self._results:
            self._results.popleft().result()

    async def _call(self, item: Item) -> T | None:
        import asyncio

        task = asyncio.current_task()
        assert task is not None
        self._tasks.add(task)
        try:
            async with self._slots:
                if not self._is_stopped:
                    return await self._function(item)
        except BaseException as error:  # An uncaught SystemExit would stop the event loop.
            self._tasks.remove(task)
            self._stop(error)
        finally:
            self._tasks.discard(task)
        return None

    def _stop(self, error: BaseException | None = None) -> None:
        if not self._is_stopped:
            self._is_stopped = True
            self._error = error
            for task in self._tasks:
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
