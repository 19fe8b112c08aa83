"""Recording the files that user code opens during a task, through audit events (PEP 578).

Every run does this, because even a run without reuse caches its work if it fails. Python
can't remove an audit hook, so the hook stays installed and does nothing between tasks.
"""

import contextlib
import functools
import os
import sys
import weakref
from collections.abc import Callable, Collection, Iterator
from pathlib import Path
from types import FrameType
from typing import Any, Protocol

from mapreduce.api import Context
from mapreduce.engine.plan.specs import SubjobSpec, TaskSpec, slices_of
from mapreduce.engine.usercode import frames
from mapreduce.engine.usercode.isolation.working_folder import current_folder
from mapreduce.engine.usercode.shipping.ownership import installed_folders, is_own_file
from mapreduce.engine.usercode.task_context import RunningContext
from mapreduce.features.environments.masking import masked_ours
from mapreduce.features.outcomes import Reads
from mapreduce.features.reuse.code import files
from mapreduce.features.reuse.code.messages import COPIED, MAX_FILES_READ, TOO_MANY

SHARED = 100
"""How many of the first files that a process reads are also attributed to all its later tasks.

A task may use content that an earlier task cached in memory. Files read by `per_process`
functions are attributed to later tasks regardless of this limit.
"""
MAX_FILES_WRITTEN = 100

_EVENTS = frozenset({"open", "os.listdir", "os.scandir", "exec"})
_WRITES = os.O_WRONLY | os.O_TRUNC | os.O_EXCL


class Watch:
    """Records the files that one attempt reads and writes."""

    def __init__(
        self, subjob: SubjobSpec, task_spec: TaskSpec, scratch: Path, shared: Reads
    ) -> None:
        self._spec = subjob.spec
        self._is_map = task_spec.attempt.task.kind == "map"
        self._folder = current_folder()
        self._scratch = str(scratch)
        self._task_spec = task_spec
        self._shared = shared.files
        self._noticed = shared.context
        self._read: dict[str, str] = {}
        self._written: dict[str, None] = {}

    @functools.cached_property
    def _inputs(self) -> set[str]:
        return self._absolute([part.path for part in slices_of(self._task_spec)])

    @functools.cached_property
    def _side_files(self) -> set[str]:
        return self._absolute([side.path for side in self._spec.files])

    def _absolute(self, paths: Collection[str]) -> set[str]:
        return {os.path.normpath(Path(self._folder, path)) for path in paths}

    def reads(self, context: Context) -> Reads:
        """Return the attempt's reads so far, omitting temporary files that were deleted since."""
        read = {
            path: version
            for path, version in (self._shared | self._read).items()
            if version == files.MISSING or self._exists(path)
        }
        if len(self._read) > MAX_FILES_READ:
            return Reads(never=TOO_MANY)
        if unfit := [path for path in read if not self._can_tell(path)]:
            name = masked_ours(ascii(unfit[0]), self._spec.env)
            return Reads(never=f"a change of {name} would not be noticed")
        written = filter(self._exists, self._written)
        assert isinstance(context, RunningContext)
        self._noticed |= context.noticed | ({COPIED: ""} if context.is_copied else {})
        noticed = dict(self._noticed)
        if self._noticed.pop("task", None) and not self._is_map:
            del noticed["task"]  # A reduce task's fingerprint always includes its number.
        return Reads(read, tuple(filter(self._can_tell, written))[:MAX_FILES_WRITTEN], noticed)

    def _exists(self, path: str) -> bool:
        return files.stamp(str(Path(self._folder, path))) != files.MISSING

    def _can_tell(self, path: str) -> bool:
        return files.is_printable(path) and masked_ours(path, self._spec.env) == path

    def hear(self, path: str, flags: int | None, frame: FrameType) -> None:
        """Record that user code opened `path`. `flags` is None for a listing or an import."""
        whole = files.absolute(path)
        path = path if current_folder() == self._folder else whole
        if path in self._read or path in self._written or not self._counts(whole, frame):
            return
        if is_written(path, flags):
            self._written[path] = None
        elif flags is None or not Path(path).is_dir():
            self._add(path, frame)

    def _counts(self, path: str, frame: FrameType) -> bool:
        # Tasks with other inputs share the result of a `per_process` function.
        if path in self._inputs and not frames.is_in_per_process(frame):
            return False
        is_known = path in self._side_files or files.is_within(path, self._scratch)
        return not is_known and files.is_data(path)

    def _add(self, path: str, frame: FrameType) -> None:
        if len(self._read) > MAX_FILES_READ:
            return
        version = files.version(path) if self._spec.reuses else files.stamp(path)
        if self._shared.get(path, version) != version:
            version = ""  # The file has changed, and the task may use both versions.
        self._read[path] = version
        if len(self._shared) < SHARED or frames.is_in_per_process(frame):
            self._shared[path] = version


class Listener(Protocol):
    def hear(self, path: str, flags: int | None, frame: FrameType) -> None:
        """Record that user code opened `path`. `flags` is None for a listing or an import."""


def is_written(path: str, flags: int | None) -> bool:
    flags = flags or 0
    return bool(flags & _WRITES or (flags & os.O_CREAT and not Path(path).exists()))


_watches: list[Listener] = []
_listeners: dict[str, Callable[..., None]] = {}
_shared: "weakref.WeakKeyDictionary[object, Reads]" = weakref.WeakKeyDictionary()


@contextlib.contextmanager
def watched(
    subjob: SubjobSpec, task_spec: TaskSpec, scratch: Path, loaded: object
) -> Iterator[Watch]:
    """Record the files that any thread opens for an attempt during the block.

    `loaded` must live as long as the job's code is loaded. Attempts with the same `loaded`
    inherit earlier attempts' reads (see `SHARED`).
    """
    _add_hook()
    _watches.append(watch := Watch(subjob, task_spec, scratch, _shared.setdefault(loaded, Reads())))
    try:
        yield watch
    finally:
        _watches.remove(watch)


@contextlib.contextmanager
def noting(listener: Listener) -> Iterator[None]:
    """Tell `listener` what any thread opens during the block, also outside of a task."""
    _add_hook()
    _watches.append(listener)
    try:
        yield
    finally:
        _watches.remove(listener)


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
    sys.addaudithook(_hear)


def listen(event: str, listener: Callable[..., None]) -> None:
    """Register `listener` to receive the frame and arguments of each such audit event.

    Listeners share this module's hook, because a second hook would slow down all events.
    """
    _add_hook()
    _listeners[event] = listener


def _hear(event: str, arguments: tuple[Any, ...]) -> None:
    if event in _listeners:
        _listeners[event](sys._getframe().f_back, *arguments)
    if event in _EVENTS and _watches:
        # Ignore an invalid path here, so that the audited call raises its own usual error.
        with contextlib.suppress(OSError, TypeError, ValueError):
            frame = sys._getframe(1)
            if path := _users_path(event, arguments[0], frame):
                for watch in _watches:
                    watch.hear(path, arguments[2] if event == "open" else None, frame)


def _users_path(event: str, target: Any, frame: FrameType) -> str:
    """Return the path in an audit event, or "" if user code did not cause the event."""
    if event == "exec":  # A module is being imported, perhaps from a folder that the task chose.
        target = getattr(target, "co_filename", "")
        if not (target.endswith(".py") and is_own_file(target)):
            return ""
    elif isinstance(target, int) or not frames.is_for_user(frame):
        return ""
    return files.normalized(os.fsdecode("." if target is None else target))
