"""Deleted and replaced files. Each keeps its chunks until the collector drops its record."""

import time
from collections.abc import Collection, Iterable, Iterator, Mapping
from contextlib import suppress
from functools import partial

import msgspec

from dynamo.errors import UNDECODABLE
from dynamo.files.catalog import calls, contents, keys, sharing
from dynamo.files.manifest import Manifest, among
from dynamo.files.paths import MARKER, is_below
from dynamo.store import Store


class Deleted(msgspec.Struct, frozen=True, array_like=True):
    """A file that was at `path` until `deleted_at`, by the clock of the one who deleted it."""

    path: str
    deleted_at: float
    manifest: Manifest
    is_settled: bool = False
    """True once the file is known to have left its path. The record is written before that."""
    folder: str = ""
    """The folder that was deleted as a whole with the file, if any; it ends with a slash."""


Records = dict[str, Deleted]
"""By key."""


def keep(
    store: Store, files: Mapping[str, Iterable[Manifest]], deleted_at: float = 0.0, folder: str = ""
) -> tuple[Records, calls.Errors]:
    """Record the files that are about to leave their paths. The errors are by path.

    `deleted_at` is now by default. A repeated call with the same time writes the same records.
    Markers of folders are not kept: clients renew them, which would look like new states.
    """
    deleted_at = deleted_at or time.time()
    kept = (path for path in files if not path.endswith(f"/{MARKER}"))
    made = (Deleted(path, deleted_at, one, folder=folder) for path in kept for one in files[path])
    records = {keys.deleted(one.path, msgspec.msgpack.encode(one)): one for one in made}
    values = {key: msgspec.msgpack.encode(record) for key, record in records.items()}
    _, failed = calls.attempt(partial(store.multi_put, values), values)
    return records, {records[key].path: error for key, error in failed.items()}


def settle(store: Store, records: Records, gone: Collection[str]) -> None:
    """Note that the files of the paths `gone` have left them, so that `drop` can free their chunks
    without a scan. If this fails, a scan does."""
    values = {
        key: msgspec.msgpack.encode(msgspec.structs.replace(record, is_settled=True))
        for key, record in records.items()
        if record.path in gone and keys.uploads_in([record.manifest])
    }
    calls.attempt(partial(store.multi_put, values, durable=False), values)


def drop(store: Store, records: Records) -> None:
    """Delete records, and the chunks of which they were certainly the last name."""
    r = calls.majority(store)
    for batch in calls.in_batches(records):
        gone = calls.on_majority(store, store.multi_delete(batch, w=r))
        settled = [records[key] for key in batch if key in gone and records[key].is_settled]
        # A writer with a slow clock may only believe that it has replaced the file.
        now = calls.read_all(store, sorted({record.path for record in settled}), r)
        live = contents.uploads(store, (file for _, one in now for file in among(one.values)))
        sharing.free_files(store, (record.manifest for record in settled), kept=live)


def under(store: Store, path: str = "/", r: int | None = None) -> Iterator[tuple[str, Deleted]]:
    """The deleted files of `path` and of the folder `path`, each with its key."""
    path = path.rstrip("/")
    for key, reading in calls.read_all(store, store.list(keys.deleted_prefix(path), r=r), r):
        with suppress(*UNDECODABLE):  # a value of somebody else
            record = msgspec.msgpack.decode(reading.values[0], type=Deleted)
            # Nodes decide by the key who may write a record, so it counts only for that path.
            is_genuine = keys.path_in(key) == record.path[: keys.PATH_CHARACTERS]
            if is_genuine and (record.path == path or is_below(record.path, path)):
                yield key, record


def versions(store: Store, path: str) -> dict[str, list[tuple[str, Deleted]]]:
    """What `under` finds by path, the latest first."""
    found: dict[str, list[tuple[str, Deleted]]] = {}
    for key, record in sorted(under(store, path), key=_order):
        found.setdefault(record.path, []).append((key, record))
    return found


def _order(item: tuple[str, Deleted]) -> tuple[str, float, float]:
    _, record = item
    return record.path, -record.deleted_at, -record.manifest.modified_at
