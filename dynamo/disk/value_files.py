"""Large records, each in a file of its own beside the database.

An engine writes each value to its log, then to a sorted file, and again with every compaction. A
file is written once, and its space is free as soon as it is deleted.

    values/3/3075        file number 3075: the record, unchanged; 1,024 files share a folder

    reference := MARK | number, 8 bytes | size, 8 bytes | first 4 bytes of the record | outline

The database has the reference in place of the record. The first bytes of a record are its checksum,
so a reference does not match another record's file. For outlines see `dynamo.disk.record`.

Source: Lu and others, "WiscKey: Separating Keys from Values in SSD-conscious Storage" (2016). One
file for each value, as in Garage, needs no garbage collection within files.
"""

import errno
import os
import re
import struct
import sys
from collections.abc import Collection, Iterator, Mapping
from contextlib import ExitStack, suppress
from pathlib import Path
from typing import NamedTuple

from dynamo import foreign
from dynamo.disk.contract import LARGE_BYTES
from dynamo.disk.unreadable import raise_if_transient
from dynamo.system import lookup
from dynamo.system.atomic import sync_folder

FOLDER = "values"
FILES_PER_FOLDER = 1024
OPEN_FILES = 64
"""How many value files are written as a group before they are synced and closed."""
MARK = b"\x00value file\x00"
"""The prefix of a file reference. A record's fifth byte differs: it starts a msgpack array."""

_NUMBER = re.compile("0|[1-9][0-9]*")
_HEAD = struct.Struct(f">{len(MARK)}sQQ4s")


class Reference(NamedTuple):
    """The database's pointer to a record that is stored in a value file."""

    number: int
    size_bytes: int
    checksum: bytes
    outline: bytes

    def encode(self) -> bytes:
        return _HEAD.pack(MARK, self.number, self.size_bytes, self.checksum) + self.outline


def reference_in(stored: bytes) -> Reference | None:
    """Decode a database value as a file reference, or return None if it is the record itself.

    >>> reference_in(Reference(7, 1 << 20, b"1234", b"").encode()).number, reference_in(b"small")
    (7, None)
    """
    if not stored.startswith(MARK) or len(stored) < _HEAD.size:
        return None
    _, number, size_bytes, checksum = _HEAD.unpack_from(stored)
    return Reference(number, size_bytes, checksum, stored[_HEAD.size :])


class ValueFiles:
    """The value files of the database in `folder`. With `fsync=False`, nothing is ever synced."""

    def __init__(self, folder: Path, *, fsync: bool) -> None:
        self._root = folder / FOLDER
        self._fsync = fsync

    def read(self, reference: Reference) -> bytes:
        """Return the referenced record, or b"" if its file is lost or does not match.

        b"" reads as a corrupt record. Raising instead would end a scan, although the later records
        are readable. Raises `Unreadable` if the error is transient.
        """
        try:
            with self._path(reference.number).open("rb", buffering=0) as file:
                data = file.readall()
        except OSError as error:
            raise_if_transient(self._root, error.strerror or "")
            return b""
        matches = len(data) == reference.size_bytes and data.startswith(reference.checksum)
        return data if matches else b""

    def write(self, records: Mapping[int, bytes], *, sync: bool) -> None:
        """Write each record to the file with its number, durably if `sync` is set.

        If `OSError` is raised, some files may be left behind.
        """
        numbers = list(records)
        folders = self._folders_of(numbers)
        for folder in (self._root, *folders):
            if not lookup.is_dir(folder):
                folder.mkdir()
                # Sync even without `sync`, because later files in this folder may be durable.
                self._sync(folder.parent)
        for start in range(0, len(numbers), OPEN_FILES):
            self._write_together({n: records[n] for n in numbers[start : start + OPEN_FILES]}, sync)
        if sync:
            for folder in folders:
                self._sync(folder)

    def _write_together(self, records: Mapping[int, bytes], sync: bool) -> None:
        with ExitStack() as stack:
            files = [stack.enter_context(self._path(number).open("wb")) for number in records]
            for file, record in zip(files, records.values()):
                file.write(record)
                file.flush()
            if self._fsync and sync:
                for file in files:
                    if sys.platform == "linux" and file.tell() < LARGE_BYTES:
                        # Linux then writes the small files together, instead of one per fsync.
                        os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)
                for file in files:
                    os.fsync(file.fileno())

    def delete(self, numbers: Collection[int]) -> None:
        """Delete files durably, along with folders that become empty. Missing files are ignored."""
        for number in numbers:
            self._path(number).unlink(missing_ok=True)
        for folder in self._folders_of(numbers):
            try:
                folder.rmdir()
            except OSError as error:
                if error.errno != errno.ENOENT:
                    self._sync(folder)
            else:
                self._sync(self._root)

    def move(self, numbers: Collection[int], target: Path) -> None:
        """Move files durably into the existing folder `target`."""
        for number in numbers:
            self._path(number).rename(target / str(number))
        for folder in (target, target.parent, *self._folders_of(numbers)):
            self._sync(folder)

    def numbers(self, first: int = 0) -> Iterator[int]:
        """Yield the numbers of the existing files from `first` on, skipping earlier subfolders."""
        for folder in _numbered(self._root):
            if folder >= first // FILES_PER_FOLDER:
                numbers = _numbered(self._root / str(folder))
                yield from (n for n in numbers if n >= first and n // FILES_PER_FOLDER == folder)

    def folder_bytes(self, stop: int) -> Iterator[int]:
        """Yield, for each subfolder, the total size of its files numbered below `stop`."""
        for folder in _numbered(self._root):
            yield sum(self.size(n) for n in _numbered(self._root / str(folder)) if n < stop)

    def size(self, number: int) -> int:
        """Return a file's size in bytes, or 0 if it is missing."""
        try:
            return self._path(number).stat().st_size
        except FileNotFoundError:
            return 0

    def _path(self, number: int) -> Path:
        return self._root / f"{number // FILES_PER_FOLDER}/{number}"

    def _folders_of(self, numbers: Collection[int]) -> list[Path]:
        return [self._root / str(n) for n in sorted({n // FILES_PER_FOLDER for n in numbers})]

    def _sync(self, folder: Path) -> None:
        if self._fsync:
            sync_folder(folder)


def _numbered(folder: Path) -> list[int]:
    """Return the numeric names in `folder` as integers, or [] if the folder is missing."""
    with suppress(FileNotFoundError, NotADirectoryError):
        names = (path.name for path in folder.iterdir())
        return [int(name) for name in foreign.skip(str(folder), names, _NUMBER.fullmatch)]
    return []
