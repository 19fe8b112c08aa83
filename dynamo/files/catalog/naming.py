"""Gives files their paths, and takes them away; many at a time.

The new name of a file's chunks is always written before the old one is deleted.
"""

import time
from collections.abc import Mapping
from contextlib import suppress
from functools import partial

import msgspec

from dynamo.errors import DynamoError, QuorumFailed, ReadOnly, Unreachable
from dynamo.files.catalog import calls, conditional, contents, folders, keys, leases, sharing, trash
from dynamo.files.catalog.conditional import Condition, Unmet
from dynamo.files.manifest import Manifest, manifests_in
from dynamo.store import Reading, Store


class LeaseEnded(Unreachable):
    """An upload was silent for so long that the collector took it for a dead one. Its chunks may be
    gone, so the file must be uploaded again."""


class Changes:
    """When this process last wrote or removed a file, so that nobody uses an older listing. Times
    are those of `time.monotonic`."""

    latest_at = 0.0

    @classmethod
    def note(cls) -> None:
        cls.latest_at = time.monotonic()


def put(
    store: Store,
    manifests: Mapping[str, Manifest],
    before: Mapping[str, Reading],
    condition: Condition | None = None,
) -> calls.Errors:
    """Put each manifest at its path, and keep the files `before` as deleted ones. The caller
    has checked the rules of their folders.

    The puts have no context, so the later of two writers wins: a sibling that no reader sees would
    keep its chunks for ever. With a `condition` the first wins, and `before` is not needed.
    """
    if condition:
        return _put_if(store, manifests, condition)
    replaced = {
        path: [old for old in manifests_in(path, before[path]) if old != manifest]
        for path, manifest in manifests.items()
    }
    records, failed = trash.keep(store, replaced)
    values = {p: msgspec.msgpack.encode(m) for p, m in manifests.items() if p not in failed}
    written, errors = calls.attempt(partial(store.multi_put, values), values)
    Changes.note()
    if records:
        trash.settle(store, records, calls.on_majority(store, written))
    return failed | errors


def _put_if(store: Store, manifests: Mapping[str, Manifest], condition: Condition) -> calls.Errors:
    failed: calls.Errors = {}
    for path, manifest in manifests.items():
        try:
            conditional.put(store, path, manifest, condition)
        except DynamoError as error:
            failed[path] = error
    Changes.note()
    return failed


def publish(
    store: Store,
    manifests: Mapping[str, Manifest],
    before: Mapping[str, Reading],
    condition: Condition | None = None,
) -> calls.Errors:
    """Put uploads of this process at their paths, and end their leases."""
    every = set(map(keys.lease_of, keys.uploads_in(manifests.values())))
    why = "its upload was silent for longer than reap_after_s"
    try:
        held = {path: leases_of(store, manifest) for path, manifest in manifests.items()}
        every.update(*held.values())
        ended = leases.ended(store, every)
        failed: calls.Errors = {
            path: LeaseEnded(str(_lost(path, why))) for path in manifests if held[path] & ended
        }
        alive = {path: one for path, one in manifests.items() if path not in failed}
        folders.protect(store, alive)
        failed |= put(store, alive, before, condition)
        ended = leases.ended(store, every - ended)
        late = {p: m for p, m in manifests.items() if held[p] & ended and p not in failed}
        # `LeaseEnded` makes a writer upload again. With a condition it would lose to its own file.
        kind = Unreachable if condition else LeaseEnded
        failed |= {p: kind(str(error)) for p, error in unconfirmed(store, late, why).items()}
        # A put that has failed may still arrive, so its lease stays until the collector ends it.
        unknown = (path for path, error in failed.items() if not isinstance(error, Unmet))
        leases.release(store, every.difference(*(held[path] for path in unknown)))
    finally:
        leases.abandon(every)
    return failed


def adopt(
    store: Store,
    manifests: Mapping[str, Manifest],
    before: Mapping[str, Reading],
    condition: Condition | None = None,
) -> calls.Errors:
    """Put manifests of unknown origin: they may have other names, or have lost their chunks."""
    try:
        sharing.mark(store, manifests.values())
        if sharing.missing_chunks(store, manifests.values()):
            return {path: _lost(path, "its chunks have been deleted") for path in manifests}
        failed = put(store, manifests, before, condition)
        sharing.mark(store, manifests.values())
        return failed
    finally:
        leases.abandon(map(keys.lease_of, contents.uploads(store, manifests.values())))


def leases_of(store: Store, manifest: Manifest) -> set[str]:
    return set(map(keys.lease_of, contents.uploads(store, [manifest])))


def unconfirmed(store: Store, manifests: Mapping[str, Manifest], why: str) -> calls.Errors:
    """The errors of files whose chunks lost their old name before the new one was confirmed. Those
    that lack chunks are taken from their paths. The others stay: this may be their only name."""
    missing = sharing.missing_chunks(store, manifests.values())
    lost = {path for path, one in manifests.items() if contents.names_any(store, one, missing)}
    ours = {
        path: reading
        for path, reading in calls.read_all(store, sorted(lost))
        if reading.values == (msgspec.msgpack.encode(manifests[path]),)
    }
    calls.delete_read(store, ours)
    return {path: _lost(path, why) if path in lost else _in_doubt(path, why) for path in manifests}


def _lost(path: str, why: str) -> DynamoError:
    return Unreachable(
        f"{path!r} was not written: {why}; write it again. If an older file is gone from there, "
        "`dynamo undelete` restores it"
    )


def _in_doubt(path: str, why: str) -> DynamoError:
    return Unreachable(
        f"{path!r} was written, but may lose its contents: {why}; write it again, or see whether "
        "`dynamo check` reports it"
    )


def remove(
    store: Store,
    readings: Mapping[str, Reading],
    *,
    purge: bool = False,
    deleted_at: float = 0.0,
    folder: str = "",
) -> tuple[set[str], calls.Errors]:
    """Delete the files that were read. Returns the paths that were not kept as deleted files,
    because of `purge` or of full disks, and the errors of those that failed. `deleted_at` and
    `folder` are as in `trash.Deleted`."""
    refused = folders.refusals(store, readings, adding=False)
    files = {p: manifests_in(p, reading) for p, reading in readings.items() if p not in refused}
    records, unkept = ({}, {}) if purge else trash.keep(store, files, deleted_at, folder)
    failed = refused | {path: error for path, error in unkept.items() if not _is_full(error)}
    written, errors = calls.delete_read(
        store, {path: one for path, one in readings.items() if path not in failed}
    )
    Changes.note()
    purged = {path for path in written if purge or path in unkept}
    with suppress(DynamoError):  # the collector frees the rest
        gone = calls.on_majority(store, written)
        trash.settle(store, records, gone - purged)
        freed = (manifest for path in sorted(gone & purged) for manifest in files[path])
        sharing.free_files(store, freed)
    return purged, failed | errors


def _is_full(error: DynamoError) -> bool:
    reason = error.reason if isinstance(error, QuorumFailed) else ""
    return isinstance(error, ReadOnly) or "read-only" in reason or "is full" in reason
