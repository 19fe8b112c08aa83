"""Runs blocking calls in threads, so that the hub never blocks."""

from collections.abc import Callable
from typing import Any, ParamSpec, TypeVar

import gevent
from gevent.hub import get_hub
from gevent.threadpool import ThreadPool

P = ParamSpec("P")
T = TypeVar("T")

POLL_S = 0.05


class Threads:
    """A few threads for calls to the store, until `close`."""

    def __init__(self, count: int) -> None:
        self._pool = ThreadPool(count)
        self._calls = 0
        """How many have not ended."""
        self._is_closed = False

    def call(self, function: Callable[P, T], *args: P.args, **kwargs: P.kwargs) -> T:
        """Call `function` in a thread and return its result; other greenlets run meanwhile."""
        pool = get_hub().threadpool if self._is_closed else self._pool  # the hub's, for late calls
        self._calls += 1
        try:
            result, error = pool.apply(_caught, (function, *args), kwargs)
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
    """Like `Threads.call`, for a call that may take minutes: no other call has to wait for it."""
    threads = Threads(1)
    try:
        return threads.call(function, *args, **kwargs)
    finally:
        threads.close()


def _caught(call: Callable[..., Any], *args: Any, **kwargs: Any) -> tuple[Any, Exception | None]:
    """The result, or the error as a value: gevent prints exceptions that are raised in a thread."""
    try:
        return call(*args, **kwargs), None
    except Exception as error:
        return None, error
