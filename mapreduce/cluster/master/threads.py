"""Runs blocking calls in threads, so that gevent's event loop never blocks."""

from collections.abc import Callable
from contextvars import copy_context
from typing import Any, ParamSpec, TypeVar

import gevent
from gevent.hub import get_hub
from gevent.threadpool import ThreadPool

P = ParamSpec("P")
T = TypeVar("T")

POLL_S = 0.05


class Threads:
    """A thread pool through which greenlets make blocking calls, such as calls to the store."""

    def __init__(self, count: int) -> None:
        self._pool = ThreadPool(count)
        self._calls = 0
        """The number of calls in progress."""
        self._is_closed = False

    def call(self, function: Callable[P, T], *args: P.args, **kwargs: P.kwargs) -> T:
        """Call `function` in a thread and return its result; other greenlets run meanwhile."""
        # Calls that arrive after `close` use gevent's default pool.
        pool = get_hub().threadpool if self._is_closed else self._pool
        self._calls += 1
        try:
            result, error = pool.apply(_caught, (copy_context().run, function, *args), kwargs)
        finally:
            self._calls -= 1
        if error is not None:
            raise error
        return result  # type: ignore[no-any-return]

    def close(self) -> None:
        """End the threads once all calls have ended; returns immediately."""
        self._is_closed = True
        gevent.spawn(self._end)

    def _end(self) -> None:
        while self._calls:
            gevent.sleep(POLL_S)
        self._pool.kill()


def in_own_thread(function: Callable[P, T], *args: P.args, **kwargs: P.kwargs) -> T:
    """Run a call that may take minutes in a new thread, so that it occupies no shared pool."""
    threads = Threads(1)
    try:
        return threads.call(function, *args, **kwargs)
    finally:
        threads.close()


def _caught(call: Callable[..., Any], *args: Any, **kwargs: Any) -> tuple[Any, Exception | None]:
    """Return (result, error) instead of raising, because gevent prints exceptions in threads."""
    try:
        return call(*args, **kwargs), None
    except Exception as error:
        return None, error
