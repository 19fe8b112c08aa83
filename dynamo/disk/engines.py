"""Chooses the storage engine of a node, and detects the one that wrote its folder."""

import importlib.util
import sys
from contextlib import suppress
from pathlib import Path

from dynamo.disk.folder import database_files, finish_conversion, is_being_replaced
from dynamo.disk.local import LocalDisk
from dynamo.errors import NodeFailed

LIBRARIES = {"leveldb": "plyvel", "rocksdb": "rocksdict"}
"""Engine in cluster.ini -> its Python package; the first installed one is the default."""
NEWEST_WITH_WHEELS = (3, 14)
"""The newest Python version on which pip installs an engine by default: see pyproject.toml."""


def default_engine() -> str:
    """Return the storage engine for an empty folder, if cluster.ini names none."""
    installed = (name for name, library in LIBRARIES.items() if importlib.util.find_spec(library))
    return next(installed, "leveldb")


def disk_class(engine: str) -> type[LocalDisk]:
    """Return an engine's disk class. Raises `NodeFailed` if its library is not installed."""
    try:
        if engine == "leveldb":
            from dynamo.disk.leveldb import LevelDisk

            return LevelDisk
        from dynamo.disk.rocksdb import RocksDisk

        return RocksDisk
    except ImportError as error:
        raise NodeFailed(
            f"the storage engine {engine} needs the Python package {LIBRARIES[engine]}, which "
            f"can't be imported here ({error}); {remedy(engine)}"
        ) from error


def remedy(engine: str) -> str:
    """Return what to do if the library of a storage engine is not installed."""
    if engine == "leveldb":
        return (
            'install it with: pip install plyvel (the extra "leveldb"). Where plyvel has no wheel, '
            "pip needs a C++ compiler and LevelDB's headers; on Debian, first run: "
            "sudo apt-get install g++ libleveldb-dev"
        )
    if sys.version_info[:2] <= NEWEST_WITH_WHEELS:
        return "install it with: pip install rocksdict"
    return (
        "rocksdict is not supported after Python {}.{}, so write engine = leveldb into "
        "cluster.ini. If the node has data, convert it under the older Python first: "
        "pip install plyvel, then `dynamo convert NODE`"
    ).format(*NEWEST_WITH_WHEELS)


def check_installed(folder: Path, engine: str) -> None:
    """Raise `NodeFailed` if a node can't open `folder`, because an engine is not installed.

    `engine` is the one that cluster.ini names, or "". Other problems are left for `open_disk`.
    """
    with suppress(OSError):
        if not is_being_replaced(folder):
            disk_class(engine_of(folder) or engine or default_engine())


def engine_of(folder: Path) -> str | None:
    """Return the engine that wrote `folder`, or None if the folder contains no database."""
    names = [path.name for path in database_files(folder)]
    if any(name.startswith(("IDENTITY", "OPTIONS-")) or name.endswith(".sst") for name in names):
        return "rocksdb"
    if any(name == "CURRENT" or name.endswith((".ldb", ".log")) for name in names):
        return "leveldb"
    return None


def open_disk(
    folder: Path, engine: str, *, node: str, fsync: bool, reserve_bytes: int
) -> LocalDisk:
    """Open the disk of `node`. Raises `NodeFailed` if a different engine wrote its folder.

    If `engine` is "", the engine that wrote the folder is used.
    """
    finish_conversion(folder)
    written_by = engine_of(folder)
    engine = engine or written_by or default_engine()
    if written_by not in (None, engine):
        raise NodeFailed(
            f"{folder} was written by the storage engine {written_by}, but node {node} is "
            f"configured for {engine}: convert it with `dynamo convert {node}`, or write "
            f"engine = {written_by} into [node {node}] of cluster.ini"
        )
    return disk_class(engine)(folder, fsync=fsync, reserve_bytes=reserve_bytes)
