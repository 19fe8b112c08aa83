"""Independent blocking calls, made in parallel."""

import functools
import os
from collections.abc import Callable
from concurrent.futures import Future, ThreadPoolExecutor, wait


@functools.cache
def _threads(pid: int) -> ThreadPoolExecutor:
    """They are kept, because to start a thread takes longer than most of the calls. The pool of a
    parent process has no threads here, and may predate gevent's patches."""
    return ThreadPoolExecutor(32, thread_name_prefix="in-parallel")


def in_parallel(*calls: Callable[[], object]) -> None:
    """Make all calls at the same time and wait for them. If some fail, raise the error of the first
    one among the arguments.

    >>> results = []
    >>> in_parallel(lambda: results.append(1), lambda: results.append(2))
    >>> sorted(results)
    [1, 2]
    """
    *others, own = calls
    begun = [_threads(os.getpid()).submit(call) for call in others]
    last = _made(own)
    # What no thread has begun by now is done here. So a call may itself make calls in parallel.
    made = [_made(call) if future.cancel() else future for call, future in zip(others, begun)]
    wait(made)
    for future in (*made, last):
        future.result()


def _made(call: Callable[[], object]) -> "Future[object]":
    """The result or the error of a call in this thread."""
    future: Future[object] = Future()
    try:
        future.set_result(call())
    except Exception as error:
        future.set_exception(error)
    return future
