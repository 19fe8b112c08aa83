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
"""A task holds this many items and results for each call that may run. So the calls after a slow
one go on, until it has taken about this many times as long as they do."""


def is_async(function: object) -> bool:
    """True for an `async def` function or method, with or without `yield`, and for an object with
    such a `__call__`."""
    # Each task asks several times, and `inspect` would take a fifth of an empty one.
    plain = function.__func__ if type(function) is MethodType else function
    if type(plain) is FunctionType and not plain.__dict__:  # a mark there can make it async
        return bool(plain.__code__.co_flags & (inspect.CO_COROUTINE | inspect.CO_ASYNC_GENERATOR))
    if type(function) is type:
        return False
    return any(
        inspect.iscoroutinefunction(one) or inspect.isasyncgenfunction(one)
        for one in (function, type(function).__call__)
    )


def mapped(
    function: Callable[[Item], Awaitable[T]],
    items: Iterable[Item],
    concurrency: int,
    ending: contextlib.ExitStack,
) -> Iterator[T]:
    """The result of `function` for each item, in order, with up to `concurrency` calls at a time.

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
    """Calls whose results have not been taken. The public methods are for the task's thread, the
    others run in the loop's."""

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
        """Wait for the oldest call. Raises the error of any call."""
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
        except BaseException as error:  # SystemExit too, which would end the loop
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
    """The thread of an event loop. The profiler finds the loop by it."""

    loop: "asyncio.AbstractEventLoop"


@per_process
def _event_loop() -> "asyncio.AbstractEventLoop":
    """A loop that runs in a new thread until the run ends."""
    import asyncio

    loop = asyncio.new_event_loop()
    has_ended = asyncio.Event()

    def serve() -> None:
        with asyncio.Runner(loop_factory=lambda: loop) as runner:
            while not has_ended.is_set():
                # From a task that user code has created; whoever awaits that gets it too.
                with contextlib.suppress(SystemExit, KeyboardInterrupt):
                    runner.run(has_ended.wait())
        # Clients from `per_process` are dropped, not closed, and would complain of that.
        loop.set_exception_handler(lambda loop, context: None)

    thread = LoopThread(target=serve, name="event-loop", daemon=True)
    thread.loop = loop
    thread.start()
    current_scope().ending.callback(thread.join)
    current_scope().ending.callback(loop.call_soon_threadsafe, has_ended.set)
    return loop
