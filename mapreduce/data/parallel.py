"""Independent blocking calls, made in parallel."""

import functools
import os
from collections.abc import Callable
from concurrent.futures import wait
from contextvars import copy_context

from dynamo.system.threads import ThreadPool, call_here


@functools.cache
def _threads(pid: int) -> ThreadPool:
    """Return this process's thread pool.

    The pool is cached because starting a thread takes longer than most calls. The cache key
    is `pid` because a pool inherited by a fork has no threads and may predate gevent's
    patches.
    """
    return ThreadPool(32, "in-parallel")


def in_parallel(*calls: Callable[[], object]) -> None:
    """Run all calls concurrently, with the caller's context variables, and wait for them.

    If several calls fail, the error of the earliest argument is raised.

    >>> results = []
    >>> in_parallel(lambda: results.append(1), lambda: results.append(2))
    >>> sorted(results)
    [1, 2]
    """
    *others, own = calls
    submitted = [_threads(os.getpid()).submit(copy_context().run, call) for call in others]
    last = call_here(own)
    # Run here any call that no pool thread has started, so that nested uses can't deadlock.
    futures = [
        call_here(call) if future.cancel() else future for call, future in zip(others, submitted)
    ]
    wait(futures)
    for future in (*futures, last):
        future.result()
