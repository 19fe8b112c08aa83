"""Where the async calls of this process are at the moment, as seen from another thread."""

import gc
import inspect
import sys
import threading
from collections.abc import Iterator
from types import FrameType

from mapreduce.usercode.awaiting import LoopThread

Stack = list[FrameType]
"""The innermost frame is first."""


def loop_threads() -> list[LoopThread]:
    return [thread for thread in threading.enumerate() if isinstance(thread, LoopThread)]


def running(thread: LoopThread) -> Stack:
    """What the thread executes."""
    stack, frame = [], sys._current_frames().get(thread.ident or 0)
    while frame is not None:
        stack.append(frame)
        frame = frame.f_back
    return stack


def waiting(thread: LoopThread) -> list[Stack]:
    """What each of the loop's asyncio tasks awaits."""
    import asyncio

    return [list(_frames(task.get_coro()))[::-1] for task in asyncio.all_tasks(thread.loop)]


def _frames(awaited: object) -> Iterator[FrameType]:
    """The frames of a coroutine and of those that it awaits, from the outside in."""
    while awaited is not None:
        if inspect.iscoroutine(awaited):
            frame, awaited = awaited.cr_frame, awaited.cr_await
        elif inspect.isasyncgen(awaited):
            frame, awaited = awaited.ag_frame, awaited.ag_await
        else:  # what `async for` awaits has no attribute for its generator
            frame, awaited = None, next(filter(inspect.isasyncgen, gc.get_referents(awaited)), None)
        if frame is not None:
            yield frame
