"""Output to a local folder."""

import contextlib
import filecmp
import itertools
import os
import posixpath
import shutil
import stat
import tempfile
import unicodedata
from collections.abc import Iterable, Iterator
from pathlib import Path
from typing import BinaryIO

import mapreduce.data.outputs.claims as claims
import mapreduce.data.outputs.folder_lock as folder_lock
from dynamo.system import atomic, lookup
from dynamo.system.threads import ThreadPool
from mapreduce.data.locations import TEMPORARY
from mapreduce.data.outputs.file_list import folders_around, is_reserved
from mapreduce.data.outputs.parallel_changes import MOVES_AT_ONCE
from mapreduce.data.outputs.parts import Part
from mapreduce.data.outputs.tree import TreeOutput, partitions_around
from mapreduce.errors import JobError

_BLOCK_BYTES = 1 << 20


class FolderOutput(TreeOutput):
    """A local output folder. The first write creates it."""

    def __init__(self, folder: Path) -> None:
        self._folder = folder
        self._is_exclusive: bool | None = None
        """Whether the current `locked` block holds a real lock; None outside such a block."""

    def __str__(self) -> str:
        return str(self._folder)

    def occupied(self) -> bool:
        if lookup.is_dir(self._folder):
            return not all(map(self._is_harmless, self.names_in("")))
        return lookup.exists(self._folder)

    def _is_harmless(self, name: str) -> bool:
        """Return whether `name` is a temporary folder of only this run and unlocked runs."""
        inside = self.names_in(name) if name.startswith(TEMPORARY) else []
        return bool(inside) and all(
            claims.tag_of(entry) == self.tag or claims.is_free(self._folder / name / entry)
            for entry in inside
        )

    @contextlib.contextmanager
    def claimed(self) -> Iterator[None]:
        try:
            with claims.held(self._folder / self.temporary, self.tag):
                self.remove_dead_runs()
                yield
        finally:
            self.remove_if_empty(self.temporary)

    def leftover_warnings(self) -> list[str]:
        folders = set[Path]()
        with contextlib.suppress(OSError):  # a folder may be deleted while it is listed
            entries = self._folder.glob(f"{TEMPORARY}*/*")
            folders.update(entry.parent for entry in entries if claims.is_foreign(entry))
        return [
            f"{folder} contains unfinished files of a run on another host or in another "
            "container: delete that folder when no job is writing to the output"
            for folder in sorted(folders)
        ]

    def remove_dead_runs(self) -> None:
        """Delete the temporary files of the programs that have died on this host."""
        with contextlib.suppress(OSError):  # a folder may be deleted while it is listed
            # Sorting puts TAG before TAG.lock, so a run's lock file is deleted last.
            entries = sorted(self._folder.glob(f"{TEMPORARY}*/*"))
            for entry in filter(claims.is_dead, entries):
                self.remove_folder(f"{entry.parent.name}/{entry.name}")
                self.remove_if_empty(entry.parent.name)

    def names_in(self, folder: str) -> list[str]:
        try:
            return [path.name for path in (self._folder / folder).iterdir()]
        except (FileNotFoundError, NotADirectoryError):
            return []

    def entries(self) -> list[str]:
        if not lookup.is_dir(self._folder):
            return [str(self._folder.absolute())] if lookup.exists(self._folder) else []
        others = (entry.name for entry in self._folder.iterdir() if not lookup.is_file(entry))
        return [*self.names(), *(name for name in others if "=" not in name)]

    def all_entries(self) -> list[str]:
        return sorted(self._entries_in("")) if lookup.is_dir(self._folder) else []

    def _entries_in(self, folder: str) -> Iterator[str]:
        for entry in list(os.scandir(self._folder / folder)):
            if entry.is_dir(follow_symlinks=False) and not is_reserved(entry.name):
                yield from self._entries_in(f"{folder}{entry.name}/")
            else:
                yield folder + entry.name

    def keep_times(self, parts: Iterable[Part]) -> None:
        for part in parts:
            old = self._folder / part.name
            new = self._folder / self.written(part)
            with contextlib.suppress(OSError):
                status = old.stat()
                if filecmp.cmp(old, new, shallow=False):
                    os.utime(new, ns=(status.st_atime_ns, status.st_mtime_ns))

    def check_writable(self) -> None:
        above = self._folder.absolute()
        while not lookup.exists(above):
            above = above.parent
        if not lookup.is_dir(above) or not os.access(above, os.W_OK | os.X_OK):
            raise JobError(f"the output {self} can't be written: {above} is not a writable folder")

    @contextlib.contextmanager
    def locked(self) -> Iterator[bool]:
        if self._is_exclusive is not None:
            yield self._is_exclusive
            return
        try:
            with folder_lock.held(self._folder, self.on_wait) as self._is_exclusive:
                yield self._is_exclusive
        finally:
            self._is_exclusive = None

    def check_distinct(self, new: Iterable[str], old: Iterable[str] = ()) -> None:
        # File systems on macOS and Windows ignore case, and some ignore Unicode normalization.
        present = _with_folders(old)
        first = {_folded(name): name for name in present}
        for name in sorted(_with_folders(new) - present):
            other = first.setdefault(_folded(name), name)
            if other != name and self._confuses(name, other):
                raise JobError(
                    f"the disk of {self} treats {name!r} and {other!r} as the same name: give them "
                    "one spelling, as with lower(), or write to another disk"
                )

    def _confuses(self, name: str, other: str) -> bool:
        """Return whether this file system treats two names as the same, by trying them."""
        (self._folder / self.own_folder).mkdir(parents=True, exist_ok=True)
        with tempfile.TemporaryDirectory(dir=self._folder / self.own_folder) as trial:
            Path(trial, name).mkdir(parents=True)
            return lookup.exists(Path(trial, other))

    def create(self, name: str) -> BinaryIO:
        path = self._folder / name
        path.parent.mkdir(parents=True, exist_ok=True)
        return path.open("wb")

    def sync(self, names: Iterable[str]) -> None:
        sync_all(self._folder / name for name in names)

    def read(self, name: str) -> Iterator[bytes]:
        with (self._folder / name).open("rb", buffering=0) as file:
            while block := file.read(_BLOCK_BYTES):
                yield block

    def exists(self, name: str) -> bool:
        return lookup.exists(self._folder / name)

    def move(self, name: str, to: str) -> None:
        (self._folder / to).parent.mkdir(parents=True, exist_ok=True)
        (self._folder / name).replace(self._folder / to)
        self._remove_empty_folders(name)

    def remove(self, name: str) -> None:
        (self._folder / name).unlink(missing_ok=True)
        self._remove_empty_folders(name)

    def _remove_empty_folders(self, name: str) -> None:
        with contextlib.suppress(OSError):
            for folder in partitions_around(name) if is_reserved(name) else folders_around(name):
                (self._folder / folder).rmdir()

    def remove_folder(self, name: str) -> None:
        shutil.rmtree(self._folder / name, ignore_errors=True)
        with contextlib.suppress(OSError):
            (self._folder / name).unlink()
        self.remove_if_empty(name)

    def remove_if_empty(self, folder: str) -> None:
        for path in (self._folder / folder, self._folder):
            with contextlib.suppress(OSError):
                path.rmdir()

    def files(self) -> dict[str, int]:
        if not lookup.is_dir(self._folder):
            return {}
        return dict(sorted(self._files_in("")))

    def _files_in(self, folder: str) -> Iterator[tuple[str, int]]:
        for path in (self._folder / folder).iterdir():
            with contextlib.suppress(FileNotFoundError):  # another job has just moved it
                status = lookup.status(path)
                if status and stat.S_ISREG(status.st_mode):
                    yield folder + path.name, status.st_size
                elif status and stat.S_ISDIR(status.st_mode) and "=" in path.name:
                    yield from self._files_in(f"{folder}{path.name}/")


def _with_folders(names: Iterable[str]) -> set[str]:
    return {p for name in names for p in itertools.accumulate(name.split("/"), posixpath.join)}


def _folded(name: str) -> str:
    return unicodedata.normalize("NFD", name).casefold()


def sync_all(paths: Iterable[Path]) -> None:
    """Sync local files and folders to disk, skipping missing ones."""
    # Concurrent syncs share the writes to the file system's journal.
    with ThreadPool(MOVES_AT_ONCE, "sync") as threads:
        list(threads.map(_sync, paths))


def _sync(path: Path) -> None:
    with contextlib.suppress(FileNotFoundError):
        atomic.sync_if_supported(path)
