"""Input from local files."""

import io
import os
from collections.abc import Iterable, Iterator, Sequence
from pathlib import Path
from typing import Any

from mapreduce.data.inputs.local_walk import files_below, real_path
from mapreduce.data.inputs.naming import split_glob
from mapreduce.data.inputs.publishing import between_commits
from mapreduce.data.inputs.sources import BLOCK_BYTES, Extent, InputFile, changed, check_version
from mapreduce.data.slices import Slice


class LocalSource:
    """Local files. An input is a file, a folder or a glob. Paths are relative to `folder`."""

    def __init__(self, folder: str = "") -> None:
        self._folder = folder

    def find(self, path: str, split_bytes: int) -> Iterable[InputFile]:
        literal, pattern = split_glob(path, lambda name: os.path.lexists(Path(self._folder, name)))
        named = Path(literal or ("/" if path.startswith("/") else "."))
        root = self._folder / named
        if not pattern and root.is_file():
            return [_input_file(root, named, "")]

        def look_up(file: Path) -> InputFile:
            return _input_file(file, named, "/".join(file.parts[len(root.parts) :]))

        return between_commits(lambda: files_below(path, root, pattern, look_up))

    def absolute(self, path: str) -> str:
        return os.path.abspath(Path(self._folder, path))  # noqa: PTH100 - keeps links

    def prepare(self, slices: Sequence[Slice]) -> None:
        for part in slices:
            try:
                check_version(part, _version(Path(self._folder, part.path).stat()))
            except FileNotFoundError as error:
                raise changed(part) from error

    def read(self, part: Slice, start: int, stop: int) -> Iterator[bytes]:
        with open_unchanged(part, self._folder) as file:
            file.seek(start)
            while start < stop and (block := file.read1(min(BLOCK_BYTES, stop - start))):
                start += len(block)
                yield block


def open_unchanged(part: Slice, folder: str) -> io.BufferedReader:
    """Open the file of a slice. Reading raises `JobError` if it was changed after planning."""
    try:
        return io.BufferedReader(_PlannedFile(part, folder))
    except FileNotFoundError as error:
        raise changed(part) from error


class _PlannedFile(io.FileIO):
    """A file that checks after each read that it has not changed since the job was planned."""

    def __init__(self, part: Slice, folder: str) -> None:
        super().__init__(Path(folder, part.path))
        self._part = part

    def seek(self, offset: int, whence: int = os.SEEK_SET) -> int:
        self._check()  # a zip archive's size is found by seeking, before anything is read
        return super().seek(offset, whence)

    def readinto(self, buffer: Any) -> int:
        count = super().readinto(buffer)
        self._check()
        return count

    def _check(self) -> None:
        check_version(self._part, _version(os.fstat(self.fileno())))


def _input_file(path: Path, named: Path, name: str) -> InputFile:
    """Describe the file at `path`, whose `name` is relative to the user's input path `named`."""
    status = path.stat()
    extents = (Extent(0, status.st_size),) if status.st_size else ()
    return InputFile(str(named / name), name, _version(status), extents, real_path=real_path(path))


def _version(status: os.stat_result) -> str:
    """Return a version string made of the file's size and modification time."""
    return f"{status.st_size}:{status.st_mtime_ns}"
