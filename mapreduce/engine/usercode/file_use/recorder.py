"""Records the files that the user's code reads and writes."""

import math
from collections.abc import Callable
from types import FrameType
from typing import NamedTuple

from mapreduce.engine.usercode.file_use import files, watching


class Read(NamedTuple):
    """The state of a file when it was first opened."""

    version: str
    stamp: str


class FileRecorder:
    """A `watching.Listener`. Any thread may record a file at any time, so iterate over copies.

    It stops recording reads beyond `max_read` files.
    """

    def __init__(
        self, version_of: Callable[[str], str] = files.version, max_read: float = math.inf
    ) -> None:
        self._version_of = version_of
        self._max_read = max_read
        self.read: dict[str, Read] = {}
        """The files that were read, by their paths as the code spelled them."""
        self.written: dict[str, str] = {}
        """The absolute path of each file that was written."""
        self.error: OSError | None = None
        """An error that prevented the recording of a file."""

    def hear(self, path: str, flags: int | None, frame: FrameType) -> None:
        """Record that user code opened `path`. `flags` is None for a listing or an import."""
        try:
            self._record(path, flags, frame)
        except OSError as error:
            self.error = error.with_traceback(None)

    def _record(self, path: str, flags: int | None, frame: FrameType) -> None:
        if path in self.read or not files.is_data(absolute := files.absolute(path)):
            return
        if watching.is_written(path, flags):
            self.written[path] = absolute
        elif (flags is None or not files.is_visible_folder(path)) and len(
            self.read
        ) <= self._max_read:
            stamp = files.stamp(path)
            self.read[path] = Read(self._version_of(path), stamp)
