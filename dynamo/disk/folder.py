"""The layout of a node's data folder.

The folder may be a mount point, so it is never renamed, and nothing is created next to it.

    CURRENT, 000012.ldb, ...   the database
    values/                    its large records: see `dynamo.disk.value_files`
    LOCK                       locked by the process that has the database open
    damaged-TIME/              a database that could not be opened
    RECORDS-LOST, TORN-LOG,
    TWO-LOGS                   markers: see `dynamo.disk.losses`
    OUTDATED                   a marker: see `dynamo.disk.outdated`
    CORRUPT-BLOCK              a marker: the database has a block that can't be read
    orphaned-TIME/             value files whose records were lost
    .outdated-XXXX/            an outdated database that an operator has moved aside

A conversion (`dynamo.disk.conversion`) writes a second database into a subfolder, whose name
records the progress:

    converting/   incomplete; the old database is still the valid one
    converted/    complete; the old database is being deleted
    arriving/     its files are being moved up into the data folder

Other files, such as `lost+found`, are left alone.
"""

import contextlib
import fcntl
import logging
import os
import re
import time
from collections.abc import Iterator
from pathlib import Path

from dynamo.disk import value_files
from dynamo.disk.markers import Marker
from dynamo.disk.value_files import ValueFiles
from dynamo.errors import NodeFailed
from dynamo.system import lookup
from dynamo.system.atomic import sync_folder

log = logging.getLogger("dynamo.disk")

CURRENT = "CURRENT"
LOCK = "LOCK"
CORRUPT_BLOCK = Marker("CORRUPT-BLOCK")
CONVERTING = "converting"
CONVERTED = "converted"
ARRIVING = "arriving"
DATA_SUFFIXES = (".ldb", ".sst", ".log")
"""Suffixes of an engine's sorted files and logs."""
_DATABASE_NAMES = re.compile(
    rf"{value_files.FOLDER}|CURRENT|IDENTITY|LOG(\.old.*)?|(MANIFEST|OPTIONS)-\d+(\.dbtmp)?"
    rf"|\d+\.(ldb|sst|log|dbtmp)|rocksdict-config\.json|{CORRUPT_BLOCK.name}"
)


def database_files(folder: Path) -> list[Path]:
    """Return the database's paths in `folder`, in a safe order for moving or deleting them.

    The folder of large records comes first, and the engine's data files last. After a crash
    midway, the remainder is then recognized as a damaged database.
    """
    own = [path for path in lookup.entries(folder) if _DATABASE_NAMES.fullmatch(path.name)]
    return sorted(own, key=lambda p: (p.name != value_files.FOLDER, p.suffix in DATA_SUFFIXES))


def new_subfolder(folder: Path, kind: str) -> Path:
    """Create and return a subfolder named `KIND-TIME`, with a suffix if that name is taken."""
    name = time.strftime(f"{kind}-%Y%m%dT%H%M%S")
    while lookup.exists(folder / name):
        name += "+"
    (folder / name).mkdir()
    return folder / name


def move_aside(folder: Path) -> Path:
    """Move the database into a new `damaged-TIME` subfolder and return it. Raises `OSError`."""
    aside = new_subfolder(folder, "damaged")
    for path in database_files(folder):
        path.rename(aside / path.name)
    sync_folder(aside)
    sync_folder(folder)
    return aside


def set_aside_folders(folder: Path) -> list[Path]:
    prefixes = ".outdated-", "damaged-", "orphaned-"
    return sorted(path for path in lookup.entries(folder) if path.name.startswith(prefixes))


def prepare_conversion(folder: Path) -> None:
    """Delete the incomplete copy that an interrupted conversion has left.

    Raises `NodeFailed` if other files occupy a subfolder that a conversion needs.
    """
    copy = folder / CONVERTING
    own = {copy / LOCK, *database_files(copy)}
    for subfolder in (copy, folder / CONVERTED, folder / ARRIVING):
        if lookup.is_file(subfolder) or not own.issuperset(lookup.entries(subfolder)):
            raise NodeFailed(
                f"a conversion needs the path {subfolder}, which contains other data: move it away"
            )
    _delete_database(copy)


def adopt_copy(folder: Path) -> None:
    """Replace the database by the complete one in `CONVERTING`."""
    with locked(folder):
        (folder / CONVERTING).rename(folder / CONVERTED)
        sync_folder(folder)
    finish_conversion(folder)


def finish_conversion(folder: Path) -> None:
    """Finish replacing the database with its converted copy, even after a crash.

    Raises `NodeFailed` if the folder is in use.
    """
    _finish_renames(folder)
    if not is_being_replaced(folder):
        return
    converted = folder / CONVERTED
    arriving = folder / ARRIVING
    with locked(folder):
        if _has_database(converted):
            _delete_database(folder)
            sync_folder(folder)
            converted.rename(arriving)
            sync_folder(folder)
        if lookup.exists(arriving / LOCK):
            for path in database_files(arriving):
                _move_into(folder, path)
            sync_folder(folder)
            _remove_emptied(arriving)


def is_being_replaced(folder: Path) -> bool:
    """Return whether a complete converted copy has yet to take the place of the database."""
    # The lock file is the last to leave `arriving`, so it identifies that folder until the end.
    return _has_database(folder / CONVERTED) or lookup.exists(folder / ARRIVING / LOCK)


def _has_database(folder: Path) -> bool:
    return lookup.exists(folder / CURRENT) and lookup.exists(folder / LOCK)


def _delete_database(folder: Path) -> None:
    """Delete the value files and the engine's files in `folder`, except for the lock file."""
    files = ValueFiles(folder, fsync=True)
    files.delete(list(files.numbers()))
    for path in database_files(folder):
        if path.name == value_files.FOLDER:
            with contextlib.suppress(OSError):  # the folder contains other files
                path.rmdir()
        else:
            path.unlink()


def _move_into(folder: Path, path: Path) -> None:
    """Move `path` into `folder`, merging it with any subfolder of the same name."""
    target = folder / path.name
    if lookup.is_dir(target):
        for child in list(path.iterdir()):
            _move_into(target, child)
        sync_folder(target)
        path.rmdir()
    else:
        path.rename(target)


def _remove_emptied(folder: Path) -> None:
    """Remove a folder whose database is gone, unless the folder contains other files."""
    (folder / LOCK).unlink(missing_ok=True)
    if any(folder.iterdir()):
        log.warning("%s is not deleted, because it contains files that no node wrote", folder)
    else:
        folder.rmdir()
    sync_folder(folder.parent)


def _finish_renames(folder: Path) -> None:
    """Finish a conversion that an earlier release left incomplete.

    Those releases wrote the copy next to the folder, and could crash between their two renames.
    """
    copy, replaced = (folder.parent / f"{folder.name}.{end}" for end in (CONVERTING, "replaced"))
    if not lookup.exists(folder) and _has_database(replaced) and _has_database(copy):
        copy.rename(folder)
        sync_folder(folder.parent)
        _delete_database(replaced)
        _remove_emptied(replaced)


@contextlib.contextmanager
def locked(folder: Path) -> Iterator[None]:
    """Keep nodes from opening `folder`, by taking the lock file that both engines use."""
    with (folder / LOCK).open("w") as file:
        try:
            fcntl.lockf(file, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except OSError as error:
            raise NodeFailed(
                f"{folder} is in use by a node or a conversion: stop that process first"
            ) from error
        yield


class Anchor:
    """Detects that an open database is no longer at its path.

    This happens if its folder is deleted, emptied or moved, or a disk is mounted or unmounted
    there. The engine would keep writing to its open files, which the next start would not find.
    """

    def __init__(self, folder: Path) -> None:
        self._folder = folder
        self._lock = folder / LOCK
        self._opened = self._lock.stat()
        """The lock file's identity. The engine keeps the file open, so its inode is not reused."""

    def check(self) -> None:
        """Raise `NodeFailed` unless the path still leads to the database. Takes a microsecond."""
        try:
            is_in_place = os.path.samestat(self._opened, self._lock.stat())
        except OSError as error:  # other I/O errors are left for reads and writes to report
            is_in_place = not isinstance(error, FileNotFoundError | NotADirectoryError)
        if not is_in_place:
            raise NodeFailed(
                f"the folder {self._folder} has gone away while its node was running: it was "
                "deleted or moved, or a disk was mounted or unmounted there; put the disk with "
                "the node's data in place, and start the node again"
            )
