"""Records the files that `per_process` results depend on, and detects changes to them."""

import contextlib
import glob
import itertools
import os
from collections.abc import Iterator
from pathlib import Path
from types import FrameType
from typing import Any
from urllib.parse import unquote, urlsplit

from mapreduce.engine.usercode import frames
from mapreduce.engine.usercode.file_use import files, path_calls, watching
from mapreduce.engine.usercode.file_use.path_calls import Use
from mapreduce.engine.usercode.file_use.recorder import FileRecorder

MAX_PATHS = 20_000
"""The maximum number of tracked paths. A result that depends on more is not kept."""


class Sources(FileRecorder):
    """Also records the paths that code tests or builds, which a library may open in C."""

    def __init__(self) -> None:
        super().__init__()
        self.used: dict[tuple[str, Use], object] = {}
        """The state of each path that `path_calls` reported, by absolute path and kind of use."""
        self.has_too_many = False

    @contextlib.contextmanager
    def noted(self) -> Iterator[None]:
        """Record the files and paths that any thread uses during the block."""
        watching.listen("sqlite3.connect", _hear_of_database)
        _noting.append(self)
        try:
            with watching.noting(self), path_calls.heard_by(self._hear_of_path):
                yield
        finally:
            _noting.remove(self)

    def _hear_of_path(self, caller: FrameType, path: str, use: Use) -> None:
        if frames.is_for_user(caller):
            self.use(path, use)

    def use(self, path: str, use: Use) -> None:
        path = path.removeprefix("file://")
        if "://" in path:
            return
        if len(self.used) >= MAX_PATHS:
            self.has_too_many = True
        elif (whole := files.absolute(path), use) not in self.used and files.is_data(whole):
            self.used[whole, use] = _state(whole, use)

    def is_current(self) -> bool:
        """Return True if none of the recorded files and paths has changed.

        Paths that were only built in order to write to them, such as a log's, are ignored.
        """
        if self.has_too_many or self.error:
            return False
        written = set(self.written.values())
        return all(files.version(path) == read.version for path, read in self.read.items()) and all(
            (use != "tested" and path in written) or _state(path, use) == state
            for (path, use), state in self.used.items()
        )

    def update(self, other: "Sources") -> None:
        self.read |= other.read
        self.written |= other.written
        self.used |= other.used
        self.has_too_many |= other.has_too_many
        self.error = self.error or other.error

    def copy(self) -> "Sources":
        (copy := Sources()).update(self)
        return copy


_noting: list[Sources] = []


def _hear_of_database(_caller: object, database: Any) -> None:
    for sources in _noting:
        name = os.fsdecode(database)
        path = unquote(urlsplit(name).path) if name.startswith("file:") else name
        for file in (path, f"{path}-wal"):
            sources.use(file, "built")


def _state(path: str, use: Use) -> object:
    """Return a value that changes when the path changes in a way that matters for this use.

    A folder's content matters only if the folder is "loaded". Other folders, and the home
    folder, are just prefixes of other paths.
    """
    try:
        is_folder = files.is_visible_folder(path)
    except OSError:
        return files.unknown_version()
    if use == "loaded" and path != os.path.expanduser("~"):  # noqa: PTH111
        pattern = f"{glob.escape(path)}/**" if is_folder else path
        paths = list(itertools.islice(glob.iglob(pattern, recursive=True), MAX_PATHS))  # noqa: PTH207
        if len(paths) == MAX_PATHS:
            return object()  # too many files to track, so the state always appears changed
        return {entry: files.stamp(entry) for entry in (path, *paths)}
    if is_folder:
        return os.path.realpath(path)
    return _log_state(path) if path.endswith("-wal") else files.stamp(path)


def _log_state(path: str) -> object:
    """Return the size and mtime of an SQLite write-ahead log, treating an empty log as missing.

    Other metadata is ignored, because even a reader creates the log or changes its owner.
    """
    with contextlib.suppress(OSError):
        if (status := Path(path).stat()).st_size:
            return status.st_size, status.st_mtime_ns
    return files.MISSING
