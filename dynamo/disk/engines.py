"""Chooses the storage engine of a node, and detects the one that wrote its folder."""

import importlib.util
from pathlib import Path

from dynamo.disk.folder import database_files, finish_conversion
from dynamo.disk.local import LocalDisk
from dynamo.errors import NodeFailed

LIBRARIES = {"leveldb": "plyvel", "rocksdb": "rocksdict"}
"""Engine in cluster.ini -> its Python package; the first installed one is the default."""


def default_engine() -> str:
    """Return the storage engine to use if cluster.ini names none."""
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
        library = LIBRARIES[engine]
        raise NodeFailed(
            f"the storage engine {engine} needs the Python package {library}, which can't be "
            f"imported here ({error}); install it with: pip install {library}"
        ) from error


def engine_of(folder: Path) -> str | None:
    """Return the engine that wrote `folder`, or None if the folder contains no database."""
    names = [path.name for path in database_files(folder)]
    if any(name == "IDENTITY" or name.startswith("OPTIONS-") for name in names):
        return "rocksdb"
    if any(name == "CURRENT" or name.endswith((".ldb", ".log")) for name in names):
        return "leveldb"
    return None


def open_disk(
    folder: Path, engine: str, *, node: str, fsync: bool, reserve_bytes: int
) -> LocalDisk:
    """Open the disk of `node`. Raises `NodeFailed` if a different engine wrote its folder."""
    finish_conversion(folder)
    written_by = engine_of(folder)
    if written_by not in (None, engine):
        raise NodeFailed(
            f"{folder} was written by the storage engine {written_by}, but node {node} is "
            f"configured for {engine}: convert it with `dynamo convert {node}`, or write "
            f"engine = {written_by} into [node {node}] of cluster.ini"
        )
    return disk_class(engine)(folder, fsync=fsync, reserve_bytes=reserve_bytes)
