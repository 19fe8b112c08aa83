"""Ends a task only after the threads that still run the user's code, a timer or a pool's call.

Python waits for such threads before it exits, unless they are daemons. A task's process may be
killed as soon as the task has ended, which would lose their work.
"""

import sys
import threading
import time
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

    `context.ending` stays open, even if closing it would stop the threads. They may still need its
    resources, and a pool would hide the errors of the calls that find them closed.
    """
    deadline = time.monotonic() + MAX_WAIT_S
    while thread := next(filter(_is_busy, threading.enumerate()), None):
        if time.monotonic() >= deadline:
            raise JobError(
                f"the thread {thread.name!r} is still busy {MAX_WAIT_S:g} s after its task "
                f"has ended, so its work would be lost: {_REMEDY}. If its work is not needed, "
                "as after a timeout, do it in a threading.Thread(..., daemon=True) instead"
            )
        thread.join(_POLL_S)  # a pool's thread becomes idle instead of ending
    if context._engine.emitted:
        raise JobError(f"a thread has emitted a pair after its task had ended: {_REMEDY}")


def _is_busy(thread: threading.Thread) -> bool:
    """Return whether a thread of this task has unfinished work that the user may have started."""
    if thread.daemon or thread in (threading.current_thread(), threading.main_thread()):
        return False
    # A call that is left in asyncio's own pool was cancelled, as after a timeout.
    if turn_of(thread) is not current_turn() or thread.name.startswith("asyncio_"):
        return False
    top = sys._current_frames().get(thread.ident or 0)
    if isinstance(thread, threading.Timer) or _has_pool_calls(thread, top):
        return True
    functions = vars(thread).get("_target"), type(thread).run
    codes = (getattr(function, "__code__", None) for function in functions)
    return any(code and is_own_code(code) for code in codes) or runs_own_code(top)


def _has_pool_calls(thread: threading.Thread, top: FrameType | None) -> bool:
    """Return whether a thread of a `concurrent.futures` pool has a running or queued call."""
    if vars(thread).get("pending_work_items"):  # the thread that manages a process pool
        return True
    worker: Any = vars(thread).get("_target")
    if getattr(worker, "__module__", "") != "concurrent.futures.thread" or thread in pool_threads:
        return False
    queues = (queue for queue in vars(thread).get("_args", ()) if isinstance(queue, SimpleQueue))
    is_waiting = top is not None and top.f_code is worker.__code__
    return not (is_waiting and all(queue.empty() for queue in queues))
