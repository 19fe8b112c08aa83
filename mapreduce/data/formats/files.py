"""The format "files": each file is one record, with its bytes as they are stored.

    read:     key: the file's name below the input's folder; value: the path of a private copy.
    written:  key: the file's name below the output; value: bytes, or the `Path` of a file.

Local files are copied too: through a link, `image.save(path)` would destroy the original.
"""

import contextlib
import tempfile
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path, PosixPath
from typing import ClassVar, NoReturn, Self

from mapreduce.data.formats.contract import Batch, ReadFormat, WriteFormat
from mapreduce.data.slices import Reader, Slice
from mapreduce.errors import JobError


class TaskPath(PosixPath):
    """A path that is valid until its task ends, so it can't be pickled."""

    def __reduce__(self) -> NoReturn:
        raise JobError(
            f"the file {self.name!r} exists only in the task that reads it: pass on its name or "
            "path.read_bytes(), or str(path) to a process of the same task. For more tasks, give "
            "the action task_per_file=True"
        )

    def __copy__(self) -> Self:
        return self

    def __deepcopy__(self, memo: object) -> Self:
        return self


@dataclass(frozen=True, kw_only=True)
class ReadFiles(ReadFormat):
    """Reads each file as (name, bytes). Tasks use `ReadCopies` instead."""

    splittable: ClassVar[bool] = False
    keeps_archives: ClassVar[bool] = True

    def read(self, part: Slice, reader: Reader) -> Iterator[Batch]:
        yield Batch([(part.name or part.path, b"".join(reader.read(part, 0, part.stop)))])


class ReadCopies(ReadFormat):
    """Reads each file as (name, path of a temporary copy).

    Each copy has its own folder under `scratch`, which is deleted when the stack `ending` exits.
    """

    keeps_archives = True

    def __init__(self, scratch: Path, ending: contextlib.ExitStack) -> None:
        self._scratch = scratch
        self._ending = ending

    def read(self, part: Slice, reader: Reader) -> Iterator[Batch]:
        folder = tempfile.TemporaryDirectory(dir=self._scratch, ignore_cleanup_errors=True)
        path = TaskPath(self._ending.enter_context(folder), part.name.rpartition("/")[2])
        with path.open("wb") as copy:
            copy.writelines(reader.read(part, 0, part.stop))
        yield Batch([(part.name, path)])


@dataclass(frozen=True, kw_only=True)
class WriteFiles(WriteFormat):
    """The output format "files". It has no encoder, because each pair becomes its own file."""

    mergeable: ClassVar[bool] = False
    extension: ClassVar[str] = ""

    def encoder(self, first_part: bool = True) -> NoReturn:
        raise JobError("the format files writes a file for each pair, not several pairs into one")

    def reads_back(self) -> ReadFormat:
        return ReadFiles()
