"""Telling listeners what user code opens and unpickles, through audit events (PEP 578).

Python can't remove an audit hook, so the hook stays installed and does nothing between tasks.
"""

import contextlib
import functools
import os
import sys
from collections.abc import Callable, Collection, Iterator
from types import FrameType
from typing import Any, Protocol

from mapreduce.data import row_loops
from mapreduce.engine.usercode import frames
from mapreduce.engine.usercode.file_use import files
from mapreduce.engine.usercode.shipping.ownership import installed_folders, is_own_file

_FIND_CLASS = "pickle.find_class"
_EVENTS = frozenset({"open", "os.listdir", "os.scandir", "exec", "os.fork", _FIND_CLASS})
_WRITES = os.O_WRONLY | os.O_TRUNC | os.O_EXCL


class Listener(Protocol):
    def hear(self, path: str, flags: int | None, frame: FrameType) -> None:
        """Record that user code opened `path`. `flags` is None for a listing or an import."""


def is_written(path: str, flags: int | None) -> bool:
    flags = flags or 0
    return bool(flags & _WRITES or (flags & os.O_CREAT and files.stamp(path) == files.MISSING))


_watches: list[Listener] = []
_listeners: dict[str, set[Callable[..., None]]] = {}
_unpickled: list[dict[tuple[str, str], bool]] = []
_children_started = 0


@contextlib.contextmanager
def noting_unpickled() -> Iterator[dict[tuple[str, str], bool]]:
    """Collect the module and name of each global that any thread unpickles during the block.

    Each is mapped to whether user code, rather than the engine, unpickled it first.
    """
    _add_hook()
    names: dict[tuple[str, str], bool] = {}
    _unpickled.append(names)
    try:
        yield names
    finally:
        _unpickled[:] = [other for other in _unpickled if other is not names]


@contextlib.contextmanager
def noting(listener: Listener) -> Iterator[None]:
    """Tell `listener` what any thread opens during the block, also outside of a task."""
    _add_hook()
    _watches.append(listener)
    try:
        yield
    finally:
        _watches.remove(listener)


def children_started() -> int:
    """Return a number that grows when this process forks, or `multiprocessing` starts a process."""
    return _children_started


def open_again(paths: Collection[str]) -> None:
    """Record `paths` as read by the current task, which uses a result computed from them."""
    for watch in _watches:
        for path in paths:
            watch.hear(path, None, sys._getframe())


@functools.cache
def _add_hook() -> None:
    # Cache these folders before installing the hook, which needs them. On Python 3.14 the hook
    # can fire while `sysconfig` is still initialising, such as when a task imports `zoneinfo`.
    installed_folders()
    for event in _EVENTS:
        row_loops.audit(_hear, event)


def listen(event: str, listener: Callable[..., None]) -> None:
    """Register `listener` to receive the frame and arguments of each such audit event.

    Listeners share this module's hook, because a second hook would slow down all events.
    """
    _add_hook()
    if event not in _listeners:
        row_loops.audit(_hear, event)
    _listeners[event] = _listeners.get(event, set()) | {listener}


def _hear(event: str, arguments: tuple[Any, ...], is_ending: Any = sys.is_finalizing) -> None:
    global _children_started
    if is_ending():  # It is an argument, because Python then clears this module's globals.
        return
    if event in _listeners:
        for listener in _listeners[event]:
            listener(sys._getframe().f_back, *arguments)
    if event not in _EVENTS:
        return
    if event == _FIND_CLASS:
        for names in _unpickled:
            if arguments not in names:  # A shuffle may cause this event for each record.
                names[arguments] = frames.is_for_user(sys._getframe(1))
    elif event == "os.fork" or _is_spawning(event, arguments[0]):
        _children_started += 1
    elif _watches:
        # Ignore an invalid path here, so that the audited call raises its own usual error.
        with contextlib.suppress(OSError, TypeError, ValueError):
            frame = sys._getframe(1)
            if path := _users_path(event, arguments[0], frame):
                for watch in _watches:
                    watch.hear(path, arguments[2] if event == "open" else None, frame)


def _is_spawning(event: str, target: Any) -> bool:
    """Return whether an event of `_hear` comes from the start method "spawn" or "forkserver".

    These methods have no audit event of their own, but they open a pipe to the new process.
    """
    caller = sys._getframe(1).f_back if event == "open" and isinstance(target, int) else None
    return caller is not None and "multiprocessing.popen_" in str(caller.f_globals.get("__name__"))


def _users_path(event: str, target: Any, frame: FrameType) -> str:
    """Return the path in an audit event, or "" if user code did not cause the event."""
    if event == "exec":  # A module is being imported, perhaps from a folder that the task chose.
        target = getattr(target, "co_filename", "")
        if not (target.endswith(".py") and is_own_file(target)):
            return ""
    elif isinstance(target, int) or not frames.is_for_user(frame):
        return ""
    return files.normalized(os.fsdecode("." if target is None else target))
