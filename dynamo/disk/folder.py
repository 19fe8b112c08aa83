"""A node's folder. It may be a mount point, so it is never renamed, and nothing is made beside it.

    CURRENT, 000012.ldb, ...   the database
    values/                    its large records: see `dynamo.disk.value_files`
    LOCK                       locked by the process that has the database open
    damaged-TIME/              a database that could not be opened

A conversion (`dynamo.disk.conversion`) writes a second database, whose folder has three names:

    converting/   incomplete; the old database counts
    converted/    complete; the old database is being deleted
    arriving/     its files are being moved up

Other files, such as `lost+found`, are left alone.
"""

import contextlib
import fcntl
import os
import re
import shutil
import time
from collections.abc import Iterator
from pathlib import Path

from dynamo.disk import value_files
from dynamo.disk.value_files import sync_folder
from dynamo.errors import NodeFailed

LOCK = "LOCK"
CONVERTING = "converting"
CONVERTED = "converted"
ARRIVING = "arriving"
DATA_SUFFIXES = (".ldb", ".sst", ".log")
"""Suffixes of an engine's sorted files and logs."""
_OF_DATABASE = re.compile(
    rf"{value_files.FOLDER}|CURRENT|IDENTITY|LOG(\.old.*)?|(MANIFEST|OPTIONS)-\d+(\.dbtmp)?"
    r"|\d+\.(ldb|sst|log|dbtmp)|rocksdict-config\.json"
)


def database_files(folder: Path) -> list[Path]:
    """The files of the database in `folder`, and its folder of large records.

    That folder comes first, and the engine's data last. So after a crash, what is left of them is
    recognized as a damaged database, and no new one deletes large records that it doesn't know.
    """
    paths = folder.iterdir() if folder.is_dir() else ()
    own = [path for path in paths if _OF_DATABASE.fullmatch(path.name)]
    return sorted(own, key=lambda p: (p.name != value_files.FOLDER, p.suffix in DATA_SUFFIXES))


def move_aside(folder: Path) -> Path:
    """Move the database into a new folder within `folder`, and return that. Raises `OSError`."""
    aside = folder / time.strftime("damaged-%Y%m%dT%H%M%S")
    aside.mkdir()
    for path in database_files(folder):
        path.rename(aside / path.name)
    sync_folder(aside)
    sync_folder(folder)
    return aside


def adopt_copy(folder: Path) -> None:
    """Replace the database by the complete one in `CONVERTING`."""
    with _locked(folder):
        (folder / CONVERTING).rename(folder / CONVERTED)
        sync_folder(folder)
    finish_conversion(folder)


def finish_conversion(folder: Path) -> None:
    """Do what is left of `adopt_copy`, also after a crash. Raises `NodeFailed` if it is in use."""
    _finish_renames(folder)
    converted = folder / CONVERTED
    arriving = folder / ARRIVING
    if not (converted.exists() or arriving.exists()):
        return
    with _locked(folder):
        if converted.exists():
            for path in database_files(folder):
                (shutil.rmtree if path.is_dir() else os.unlink)(path)
            sync_folder(folder)
            converted.rename(arriving)
            sync_folder(folder)
        if arriving.exists():
            for path in database_files(arriving):
                path.rename(folder / path.name)
            sync_folder(folder)
            shutil.rmtree(arriving)
            sync_folder(folder)


def _finish_renames(folder: Path) -> None:
    """Earlier releases converted beside the folder, and could crash between their two renames."""
    copy, replaced = (folder.parent / f"{folder.name}.{end}" for end in (CONVERTING, "replaced"))
    if not folder.exists() and replaced.exists():
        copy.rename(folder)
        sync_folder(folder.parent)
        shutil.rmtree(replaced)


@contextlib.contextmanager
def _locked(folder: Path) -> Iterator[None]:
    """Lock `folder` against nodes, with the lock file of both engines."""
    with (folder / LOCK).open("w") as file:
        try:
            fcntl.lockf(file, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except OSError as error:
            raise NodeFailed(f"{folder} is in use by a node or a conversion: stop that") from error
        yield


class Anchor:
    """Notices when the path of an open database leads elsewhere: its folder was deleted, emptied or
    moved, or a disk was mounted or unmounted there. An engine would go on writing to its open
    files, which no later start finds."""

    def __init__(self, folder: Path) -> None:
        self._folder = folder
        self._lock = folder / LOCK
        self._opened = self._lock.stat()
        """The engine keeps this file open, so no other file can get its number."""

    def check(self) -> None:
        """Raise `NodeFailed` unless the path still leads to the database. Takes a microsecond."""
        try:
            holds = os.path.samestat(self._opened, self._lock.stat())
        except OSError as error:  # the disk's other errors show in its reads and writes
            holds = not isinstance(error, FileNotFoundError | NotADirectoryError)
        if not holds:
            raise NodeFailed(
                f"the folder {self._folder} has gone away under its node: it was deleted or moved, "
                "or a disk was mounted or unmounted there; put the disk with the node's data in "
                "place, and start the node again"
            )
