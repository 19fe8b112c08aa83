"""Input from local files."""

import io
import os
from collections.abc import Iterable, Iterator, Sequence
from pathlib import Path
from typing import Any

from dynamo.system import lookup
from mapreduce.data.inputs.local_walk import (
    WalkedFile,
    files_below,
    job_errors,
    real_path,
    unreadable,
)
from mapreduce.data.inputs.naming import split_glob
from mapreduce.data.inputs.sources import BLOCK_BYTES, Extent, InputFile, changed, check_version
from mapreduce.data.slices import Slice


class LocalSource:
    """Local files. An input is a file, a folder or a glob. Paths are relative to `folder`."""

    def __init__(self, folder: str = "") -> None:
        self._folder = folder

    def find(self, path: str, split_bytes: int) -> Iterable[InputFile]:
        with job_errors():
            literal, pattern = split_glob(path, lambda name: lookup.lexists(self.joined(name)))
            named = Path(literal or ("/" if path.startswith("/") else "."))
            root = self._folder / named
            if not pattern and lookup.is_file(root):
                return [_input_file(root, named, "", real_path(root))]

        def look_up(file: WalkedFile) -> InputFile:
            described = _input_file(root / file.name, named, file.name, file.real_path)
            return described._replace(aliases=file.aliases) if file.aliases else described

        return files_below(path, root, pattern, look_up)

    def names_in(self, folder: str) -> list[str] | None:
        path = self.joined(folder)
        with job_errors():
            if not lookup.is_dir(path):
                return None
        try:
            return os.listdir(path)  # noqa: PTH208 - faster
        except OSError as error:
            # The folder is known to exist, so a probe must not find a refusal among the causes.
            raise unreadable(error) from None

    def joined(self, path: str) -> str:
        """Return an input's path in the form that this process can open."""
        return str(Path(self._folder, path))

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


def _input_file(path: Path, named: Path, name: str, real: str) -> InputFile:
    """Describe the file at `path`, whose `name` is relative to the user's input path `named`."""
    status = path.stat()
    extents = (Extent(0, status.st_size),) if status.st_size else ()
    return InputFile(str(named / name), name, _version(status), extents, real_path=real)


def _version(status: os.stat_result) -> str:
    """Return a version string made of the file's size and modification time."""
    return f"{status.st_size}:{status.st_mtime_ns}"
