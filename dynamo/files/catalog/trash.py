"""The trash: records of deleted and replaced files, from which they can be restored.

A file's chunks are kept until the collector drops its record.
"""

import hashlib
import time
from collections.abc import Collection, Iterable, Iterator, Mapping
from functools import partial

import msgspec

from dynamo import foreign
from dynamo.errors import UNDECODABLE
from dynamo.files.catalog import calls, contents, keys, sharing
from dynamo.files.manifest import Manifest, manifests_among
from dynamo.files.paths import MARKER, is_below
from dynamo.store import Reading, Store


class Deleted(msgspec.Struct, frozen=True, array_like=True):
    """The trash record of a file that was at `path` until `deleted_at` (by the client's clock)."""

    path: str
    deleted_at: float
    manifest: Manifest
    is_settled: bool = False
    """Whether the file is known to be gone from its path. The record is written before it goes."""
    folder: str = ""
    """The folder whose recursive delete removed the file, with a trailing slash, or ""."""
    folder_checksum: int = 0
    """The `checksum` of all files that this delete found in `folder`, or 0 if that is unknown."""


Records = dict[str, Deleted]
"""Trash records, by their keys in the store."""
Checksums = Mapping[str, int]
"""The `checksum` of each folder that is deleted recursively, by its path with a trailing slash."""


def checksum(files: Iterable[tuple[str, Manifest]]) -> int:
    """Return a number that identifies a set of files with their paths, in any order."""
    total = 0
    for path, file in files:
        identity = msgspec.msgpack.encode((path, file.modified_at, file.size_bytes))
        total ^= int.from_bytes(hashlib.blake2b(identity, digest_size=8).digest())
    return total


def checksums_of(folders: Iterable[str], readings: Iterable[tuple[str, Reading]]) -> Checksums:
    """Return the checksums of the outermost `folders`, whose files are among `readings`."""
    checksums = dict.fromkeys((folder.rstrip("/") + "/" for folder in folders), 0)
    for path, reading in readings if checksums else ():
        if _is_recorded(path) and (folder := _outermost(checksums, path)):
            checksums[folder] ^= checksum((path, file) for file in manifests_among(reading.values))
    return checksums


def folders_around(path: str) -> list[str]:
    """Return the folders that contain `path`, outermost first.

    >>> folders_around("/a/b/c")
    ['/', '/a/', '/a/b/']
    """
    return [path[: end + 1] for end, character in enumerate(path) if character == "/"]


def _outermost(folders: Checksums, path: str) -> str:
    return next((folder for folder in folders_around(path) if folder in folders), "")


def _is_recorded(path: str) -> bool:
    """Return False for an S3 folder marker.

    Clients rewrite these markers, and each rewrite would look like a new state of the folder.
    """
    return not path.endswith(f"/{MARKER}")


def keep(
    store: Store,
    files: Mapping[str, Iterable[Manifest]],
    deleted_at: float = 0.0,
    checksums: Checksums | None = None,
) -> tuple[Records, calls.Errors]:
    """Write trash records for files that are about to be deleted or replaced.

    Returns the records by key and the errors by path. `deleted_at` defaults to now; repeating
    a call with the same time writes the same records.
    """
    deleted_at = deleted_at or time.time()
    checksums = checksums or {}
    made = []
    for path in filter(_is_recorded, files):
        folder = _outermost(checksums, path)
        deleted = partial(Deleted, folder=folder, folder_checksum=checksums.get(folder, 0))
        made += [deleted(path, deleted_at, file) for file in files[path]]
    records = {keys.deleted(record.path, msgspec.msgpack.encode(record)): record for record in made}
    values = {key: msgspec.msgpack.encode(record) for key, record in records.items()}
    _, failed = calls.attempt(partial(store.multi_put, values), values)
    return records, {records[key].path: error for key, error in failed.items()}


def settle(store: Store, records: Records, gone: Collection[str]) -> None:
    """Update the trash records of the paths `gone` to say that their files were really removed.

    This lets `drop` free their chunks directly. Errors are ignored, because the collector's
    scan frees the chunks otherwise.
    """
    values = {
        key: msgspec.msgpack.encode(msgspec.structs.replace(record, is_settled=True))
        for key, record in records.items()
        if record.path in gone and keys.uploads_in([record.manifest])
    }
    calls.attempt(partial(store.multi_put, values, durable=False), values)


def drop(store: Store, records: Records) -> None:
    """Delete trash records, and the chunks to which they were certainly the last reference."""
    r = calls.majority(store)
    for batch in calls.in_batches(records):
        gone = calls.on_majority(store, store.multi_delete(batch, w=r))
        settled = [records[key] for key in batch if key in gone and records[key].is_settled]
        # Keep the chunks of files that are still at their paths: the put of a writer with a
        # slow clock may have lost to the file that it meant to replace.
        now = calls.read_all(store, sorted({record.path for record in settled}), r)
        live = contents.uploads(
            store, (file for _, reading in now for file in manifests_among(reading.values))
        )
        sharing.free_files(store, (record.manifest for record in settled), kept=live)


def records_under(
    store: Store, path: str = "/", r: int | None = None
) -> Iterator[tuple[str, Deleted]]:
    """Yield (key, record) for each deleted file that was at or below `path`."""
    path = path.rstrip("/")
    for key, reading in calls.read_all(store, store.list(keys.deleted_prefix(path), r=r), r):
        record = _genuine_record(key, reading.values[0])
        if record is None:
            foreign.report("the trash", key)
        elif record.path == path or is_below(record.path, path):
            yield key, record


def _genuine_record(key: str, value: bytes) -> Deleted | None:
    try:
        record = msgspec.msgpack.decode(value, type=Deleted)
    except UNDECODABLE:
        return None
    # Nodes check write permission by the path in the key, so ignore a record that claims a
    # different path.
    return record if keys.path_in(key) == record.path[: keys.PATH_CHARACTERS] else None


def versions(store: Store, path: str) -> dict[str, list[tuple[str, Deleted]]]:
    """Return the trash records at or below `path`, grouped by path, latest deletion first."""
    by_path: dict[str, list[tuple[str, Deleted]]] = {}
    for key, record in sorted(records_under(store, path), key=_order):
        by_path.setdefault(record.path, []).append((key, record))
    return by_path


def _order(item: tuple[str, Deleted]) -> tuple[str, float, float]:
    _, record = item
    return record.path, -record.deleted_at, -record.manifest.modified_at
