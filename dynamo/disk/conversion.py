"""Converts a node's folder from one storage engine to the other.

It writes a copy within that folder, which replaces the database once it is complete and synced. See
`dynamo.disk.folder` for what a crash leaves.
"""

from collections.abc import Callable
from pathlib import Path

from dynamo.disk import record
from dynamo.disk.contract import RECORD_KEYS, Disk, Write, is_large
from dynamo.disk.engines import disk_class, engine_of
from dynamo.disk.folder import (
    CONVERTING,
    adopt_copy,
    database_files,
    finish_conversion,
    prepare_conversion,
)
from dynamo.errors import CorruptData, NodeFailed, ReadOnly
from dynamo.system import lookup

BATCH_BYTES = 4 << 20
"""How much data is copied to the new database in one commit."""
ALL = (b"", b"\xff")
"""Start and stop of a scan over all keys of a node: see `dynamo.disk.contract`."""


def convert(folder: Path, engine: str, copied: Callable[[int], object]) -> bool:
    """Convert `folder` to `engine`; returns False if it has that engine already.

    Calls `copied` with the size of each batch. Raises `NodeFailed` if the node is running, or if
    its data is missing or damaged; the folder is then unchanged.
    """
    finish_conversion(folder)
    written_by = engine_of(folder)
    if written_by is None:
        raise NodeFailed(f"{folder} has no data: there is nothing to convert")
    if written_by == engine:
        return False
    _copy_folder(folder, written_by, folder / CONVERTING, engine, copied)
    adopt_copy(folder)
    return True


def stored_bytes(folder: Path) -> int:
    """Return the total size of the database in `folder`, or 0 if there is none."""
    paths = (below for path in database_files(folder) for below in (path, *lookup.tree(path)))
    return sum(path.stat().st_size for path in paths if lookup.is_file(path))


def _copy_folder(
    folder: Path, written_by: str, target: Path, engine: str, copied: Callable[[int], object]
) -> None:
    new_disk = disk_class(engine)  # fail early if the target engine is not installed
    old = disk_class(written_by)(folder, strict=True)
    try:
        prepare_conversion(folder)
        usage = old.usage()
        if usage.free_bytes is not None and usage.free_bytes < usage.used_bytes:
            raise ReadOnly(
                f"a copy of {folder} needs about {usage.used_bytes >> 20:,} MiB, but only "
                f"{usage.free_bytes >> 20:,} MiB are free there; free some disk space"
            )
        new = new_disk(target, fsync=True)
        try:
            _copy(old, new, copied)
        finally:
            new.close()
    except CorruptData as error:
        raise NodeFailed(
            f"{error}; start the node with engine = {written_by}, so that it repairs its data from "
            "the other nodes, then convert it"
        ) from error
    finally:
        old.close()


def _copy(old: Disk, new: Disk, copied: Callable[[int], object]) -> None:
    writes: list[Write] = []
    size_bytes = 0
    for key, value in old.scan(*ALL):
        if key.startswith(RECORD_KEYS) and _is_damaged_file(key, value):
            raise CorruptData(f"the file of a large value is missing or damaged (key {key!r})")
        writes.append(Write(key, value))
        size_bytes += len(key) + len(value)
        if size_bytes >= BATCH_BYTES:
            # Sync every batch, because a single final sync would not cover large ephemeral copies.
            new.commit(writes, sync=True)
            copied(size_bytes)
            writes = []
            size_bytes = 0
    new.commit(writes, sync=True)
    copied(size_bytes)


def _is_damaged_file(key: bytes, value: bytes) -> bool:
    """Return whether `value` was read from a missing or corrupt value file.

    The engines verify their own blocks, but only the record's checksum protects a value file.
    """
    return not value or (is_large(key, value) and record.siblings_in(value) is None)
