"""Ends a task only after the threads that still run the user's code, a timer or a pool's call.

Python waits for such threads before it exits, unless they are daemons. A task's process may be
killed as soon as the task has ended, which would lose their work.
"""

import contextlib
import sys
import threading
import time
from collections.abc import Callable, Iterator
from queue import SimpleQueue
from types import FrameType
from typing import Any

from dynamo.system.threads import pool_threads
from mapreduce.api import Context
from mapreduce.engine.usercode.shipping.ownership import is_own_code, runs_own_code
from mapreduce.engine.usercode.turns import current_turn, turn_of
from mapreduce.errors import JobError

MAX_WAIT_S = 10.0
_POLL_S = 0.01
_REMEDY = "join the thread, or shut down its pool, before your function or cleanup() returns"


def wait_for_threads(context: Context) -> None:
    """Wait for the task's busy threads. Raise `JobError` if their work would be lost.

    Closing `context.ending` may be what stops a thread, but may also take a resource from a thread
    that still needs it. That thread's error fails the task. A pool hides the errors of its calls,
    so they receive some time to finish first.
    """
    _wait_while(lambda thread: _is_busy(thread) and _has_pool_calls(thread))
    if busy := [*filter(_is_busy, threading.enumerate())]:
        with _reporting_errors(busy):
            context.ending.close()
            if thread := _wait_while(_is_busy):
                raise JobError(
                    f"the thread {thread.name!r} is still busy {MAX_WAIT_S:g} s after its task "
                    f"has ended, so its work would be lost: {_REMEDY}. If its work is not needed, "
                    "as after a timeout, do it in a threading.Thread(..., daemon=True) instead"
                )
    if context._engine.emitted:
        raise JobError(f"a thread has emitted a pair after its task had ended: {_REMEDY}")


def _wait_while(is_awaited: Callable[[threading.Thread], bool]) -> threading.Thread | None:
    """Wait for the matching threads. Return one that still matches after `MAX_WAIT_S`, or None."""
    deadline = time.monotonic() + MAX_WAIT_S
    while thread := next(filter(is_awaited, threading.enumerate()), None):
        if time.monotonic() >= deadline:
            break
        thread.join(_POLL_S)  # a pool's thread becomes idle instead of ending
    return thread


@contextlib.contextmanager
def _reporting_errors(threads: list[threading.Thread]) -> Iterator[None]:
    """Raise `JobError` after the block if one of the threads has died of an exception in it."""
    errors = []
    previous = threading.excepthook

    def record(failure: threading.ExceptHookArgs) -> None:
        if failure.thread in threads and failure.exc_type is not SystemExit:
            errors.append(failure.exc_value)
        else:
            previous(failure)

    threading.excepthook = record
    try:
        yield
    finally:
        threading.excepthook = previous
    if errors:
        message = f"a thread has raised {errors[0]!r} after its task had ended: {_REMEDY}"
        raise JobError(message) from errors[0]


def _is_busy(thread: threading.Thread) -> bool:
    """Return whether a thread of this task has unfinished work that the user may have started."""
    if thread.daemon or thread in (threading.current_thread(), threading.main_thread()):
        return False
    # A call that is left in asyncio's own pool was cancelled, as after a timeout.
    if turn_of(thread) is not current_turn() or thread.name.startswith("asyncio_"):
        return False
    if isinstance(thread, threading.Timer) or _has_pool_calls(thread):
        return True
    functions = vars(thread).get("_target"), type(thread).run
    codes = (getattr(function, "__code__", None) for function in functions)
    return any(code and is_own_code(code) for code in codes) or runs_own_code(_top_frame(thread))


def _has_pool_calls(thread: threading.Thread) -> bool:
    """Return whether a thread of a `concurrent.futures` pool has a running or queued call."""
    if vars(thread).get("pending_work_items"):  # the thread that manages a process pool
        return True
    worker: Any = vars(thread).get("_target")
    if getattr(worker, "__module__", "") != "concurrent.futures.thread" or thread in pool_threads:
        return False
    queues = (queue for queue in vars(thread).get("_args", ()) if isinstance(queue, SimpleQueue))
    top = _top_frame(thread)
    is_waiting = top is not None and top.f_code is worker.__code__
    return not (is_waiting and all(queue.empty() for queue in queues))


def _top_frame(thread: threading.Thread) -> FrameType | None:
    return sys._current_frames().get(thread.ident or 0)
