"""Reads and writes the folder that holds a cluster's backups, on any fsspec file system."""

import errno
import os
import re
import secrets
from collections.abc import Callable, Iterable, Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import Any, Literal, TypeVar

from dynamo import foreign
from dynamo.backup import format
from dynamo.backup.format import BACKUPS, EXTENTS, SEGMENTS, Backup, SavedKey
from dynamo.errors import CorruptData, DynamoError, RequestError
from dynamo.system import atomic, lookup, private

LOCKS = "locks"
PARTIAL = ".partial"
"""The suffix of a file that is being written."""

_OWN_NAMES = (
    rf"{BACKUPS}/([0-9]{{6}}|[1-9][0-9]{{6,}})\.json",
    rf"({SEGMENTS}|{EXTENTS})/[0-9a-f]{{64}}",
    rf"{LOCKS}/[0-9a-f]{{32}}",
)
_OURS = re.compile(rf"({'|'.join(_OWN_NAMES)})(\.[0-9a-f]{{8}}\{PARTIAL})?")
"""Matches the names of the files that backups create. Other files are never read or deleted."""

Result = TypeVar("Result")


class Damaged(CorruptData):
    """A file of a backup is missing or has changed."""

    def __init__(self, url: str, name: str, problem: str) -> None:
        super().__init__(
            f"the backup is damaged: {name} {problem}; `dynamo backup {url} --verify` lists all "
            "damage, the affected files, and the backups that are intact"
        )
        self.name = name
        self.problem = problem


class Folder:
    """The backup folder at `root` in the file system `fs`. Thread-safe.

    `url` is used in messages. Files appear atomically: an object store (`kind` "bucket")
    guarantees that itself, and elsewhere a file is written under a temporary name and renamed.
    """

    def __init__(
        self, url: str, fs: Any, root: str, kind: Literal["local", "bucket", "other"]
    ) -> None:
        self.url = url
        self._fs = fs
        self._root = root.rstrip("/")
        self._kind = kind

    @property
    def is_local(self) -> bool:
        return self._kind == "local"

    def create(self) -> None:
        with self._explained("created"):
            if self.is_local:  # keep the folder private: it holds all the cluster's data
                Path(self._root).mkdir(mode=0o700, parents=True, exist_ok=True)
            for folder in (BACKUPS, SEGMENTS, EXTENTS, LOCKS) if self._kind != "bucket" else ():
                self._fs.makedirs(self._path(folder), exist_ok=True)
                if self.is_local:  # the root may be a mount point that others use too
                    private.restrict(Path(self._path(folder)))

    # Backups and their objects -------------------------------------------------------------------

    def numbers(self) -> list[int]:
        """Return the numbers of the finished backups, oldest first."""
        names = [name for name in self.names(BACKUPS) if name.endswith(".json")]
        return sorted(int(Path(name).stem) for name in names)

    def chosen(self, number: int | None = None) -> int:
        """Return `number`, or by default the latest backup's number.

        Raises `RequestError` if there is no such finished backup.
        """
        numbers = self.numbers()
        if not numbers and self.names(LOCKS):
            raise RequestError(
                f"the only backup at {self.url} is unfinished; `dynamo backup {self.url}` "
                "continues it if the cluster is still running"
            )
        if not numbers:
            raise RequestError(f"there is no backup at {self.url}")
        if number is not None and number not in numbers:
            raise RequestError(
                f"there is no finished backup {number} at {self.url}; `dynamo backup {self.url} "
                "--list` lists them"
            )
        return number or numbers[-1]

    def backup(self, number: int) -> Backup:
        name = format.backup_name(number)
        with self._as_damage(name):
            return format.decode_backup(name, self.read(name))

    def add_backup(self, backup: Backup, version: int) -> None:
        """Finish a backup by writing its record. Its segments and extents must already exist."""
        self.sync(SEGMENTS, EXTENTS)
        self.write(format.backup_name(backup.number), format.encode_backup(backup, version))
        self.sync(BACKUPS, "", "..")

    def segment(self, name: str) -> list[SavedKey]:
        return self._object(name, format.decode_segment)

    def extent(self, name: str) -> list[bytes]:
        return self._object(name, format.decode_extent)

    def add_object(self, name: str, contents: bytes) -> None:
        self.write(name, contents, format.checksum(name, contents))

    def _object(self, name: str, decode: Callable[[memoryview], Result]) -> Result:
        with self._as_damage(name):
            return decode(format.checked(name, self.read(name)))

    @contextmanager
    def _as_damage(self, name: str) -> Iterator[None]:
        try:
            yield
        except FileNotFoundError:
            raise Damaged(self.url, name, "is missing") from None
        except CorruptData as error:
            raise Damaged(self.url, name, str(error)) from None
        except DynamoError as error:
            if getattr(error.__cause__, "errno", None) == errno.EIO:  # as from a bad sector
                raise Damaged(self.url, name, "can't be read from its disk") from None
            raise

    # Files ---------------------------------------------------------------------------------------

    def names(self, folder: str) -> list[str]:
        """List the backup files in a subfolder such as "segments", as FOLDER/NAME."""
        return list(filter(_OURS.fullmatch, self._all_names(folder)))

    def deletable_names(self, folder: str) -> list[str]:
        """Return `names(folder)` for a cleanup, with a warning if there are other files."""
        return list(foreign.skip(self.url, self._all_names(folder), _OURS.fullmatch))

    def _all_names(self, folder: str) -> list[str]:
        self._fs.invalidate_cache()
        try:
            with self._explained("listed", FileNotFoundError):
                paths = self._fs.ls(self._path(folder), detail=False)
        except FileNotFoundError:
            return []
        names = (path.rpartition("/")[2] for path in paths)
        return [f"{folder}/{name}" for name in names if name]  # a bucket may list the folder itself

    def read(self, name: str) -> bytes:
        """Return the contents of a file. Raises `FileNotFoundError` if it is missing."""
        with self._explained("read", FileNotFoundError):
            return bytes(self._fs.cat_file(self._path(name)))

    def write(self, name: str, *parts: bytes) -> None:
        path = self._path(name)
        partial = f"{path}.{secrets.token_hex(4)}{PARTIAL}"
        with self._explained("written"):
            # Write lock files in place, because each renewal overwrites them and some file
            # systems refuse to rename onto an existing file.
            if self._kind == "bucket" or (self._kind == "other" and name.startswith(LOCKS)):
                self._fs.pipe_file(path, b"".join(parts))
            elif self._kind == "other":
                self._fs.pipe_file(partial, b"".join(parts))
                self._fs.mv(partial, path)
            else:
                _write_locally(Path(partial), Path(path), parts)

    def delete(self, names: Iterable[str]) -> None:
        for name in names:
            with suppress(FileNotFoundError), self._explained("deleted from", FileNotFoundError):
                self._fs.rm_file(self._path(name))

    def sync(self, *folders: str) -> None:
        """Sync these local folders to disk, so that their entries survive a power failure."""
        for folder in folders if self.is_local else ():
            # The parent folder need not be readable.
            with self._explained("synced"), suppress(PermissionError):
                atomic.sync_if_supported(Path(self._path(folder)))

    def written_at(self, name: str) -> float:
        """Return the Unix time of a local file's last write, or 0 if the file is missing."""
        with self._explained("read"):
            status = lookup.status(Path(self._path(name)))
        return status.st_mtime if status else 0.0

    @contextmanager
    def _explained(self, participle: str, *expected: type[Exception]) -> Iterator[None]:
        """Convert any file system library's errors to `DynamoError`, except those `expected`."""
        try:
            yield
        except expected:
            raise
        except Exception as error:
            reason = getattr(error, "strerror", "") or str(error) or type(error).__name__
            raise DynamoError(
                f"the folder of backups {self.url} can't be {participle}: {reason}; when that is "
                "solved, the same command continues"
            ) from error

    def _path(self, name: str) -> str:
        return f"{self._root}/{name}"


def _write_locally(partial: Path, path: Path, parts: Iterable[bytes]) -> None:
    with atomic.replacing(path, partial), partial.open("wb") as file:
        file.writelines(parts)
        file.flush()
        os.fsync(file.fileno())
