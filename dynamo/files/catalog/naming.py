"""Stores manifests at their paths and removes them, in batches.

A new reference to a file's chunks is always written before the old reference is deleted, so
that the collector never finds them unreferenced.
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
    """An upload sent no heartbeat for so long that its lease expired.

    The collector may have deleted its chunks, so the file must be uploaded again.
    """


class Changes:
    """Records when this process last wrote or removed a file, to invalidate cached listings.

    `latest_at` is a value of `time.monotonic`.
    """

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
    """Store each manifest at its path, and return the errors by path.

    The replaced files, whose readings are in `before`, go to the trash. The caller must have
    checked the folder rules.

    The puts have no context, so the later of two writers wins. Otherwise a sibling that no
    reader sees would keep its chunks forever. With a `condition`, the first writer wins and
    `before` is not used.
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
    """Store this process's new uploads at their paths, and release their leases.

    The leases are checked both before and after the puts. Returns the errors by path.
    """
    all_leases = set(map(keys.lease_of, keys.uploads_in(manifests.values())))
    reason = "its upload was interrupted for longer than `reap_after_s`"
    try:
        held = {path: leases_of(store, manifest) for path, manifest in manifests.items()}
        all_leases.update(*held.values())
        ended = leases.ended(store, all_leases)
        failed: calls.Errors = {
            path: LeaseEnded(str(_lost(path, reason))) for path in manifests if held[path] & ended
        }
        alive = {path: file for path, file in manifests.items() if path not in failed}
        folders.protect(store, alive)
        failed |= put(store, alive, before, condition)
        ended = leases.ended(store, all_leases - ended)
        late = {p: m for p, m in manifests.items() if held[p] & ended and p not in failed}
        # `LeaseEnded` makes the writer upload again. A conditional write must not be repeated,
        # because the file that it has just stored would make the condition fail.
        kind = Unreachable if condition else LeaseEnded
        failed |= {p: kind(str(error)) for p, error in unconfirmed(store, late, reason).items()}
        # A failed put may still take effect, so its lease is left to expire.
        unknown = (path for path, error in failed.items() if not isinstance(error, Unmet))
        leases.release(store, all_leases.difference(*(held[path] for path in unknown)))
    finally:
        leases.abandon(all_leases)
    return failed


def adopt(
    store: Store,
    manifests: Mapping[str, Manifest],
    before: Mapping[str, Reading],
    condition: Condition | None = None,
) -> calls.Errors:
    """Store manifests whose leases this process does not hold, and return the errors by path.

    Their chunks may be shared with other files or already deleted, so they are marked as
    shared and checked for existence first.
    """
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
    """Return errors for newly written files whose chunks may have been briefly unreferenced.

    The collector may delete such chunks. A file that already lacks chunks is removed from its
    path. The other files are kept, because the path may be their only reference.
    """
    missing = sharing.missing_chunks(store, manifests.values())
    lost = {path for path, file in manifests.items() if contents.names_any(store, file, missing)}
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
    checksums: trash.Checksums | None = None,
) -> tuple[set[str], calls.Errors]:
    """Delete the files in `readings`, moving them to the trash unless `purge` is true.

    Returns the paths that were deleted permanently, because of `purge` or full disks, and the
    errors by path. `deleted_at` and `checksums` are stored in the `trash.Deleted` records.
    """
    refused = folders.refusals(store, readings, adding=False)
    files = {p: manifests_in(p, reading) for p, reading in readings.items() if p not in refused}
    records, unkept = ({}, {}) if purge else trash.keep(store, files, deleted_at, checksums)
    failed = refused | {path: error for path, error in unkept.items() if not is_full(error)}
    written, errors = calls.delete_read(
        store, {path: reading for path, reading in readings.items() if path not in failed}
    )
    Changes.note()
    purged = {path for path in written if purge or path in unkept}
    with suppress(DynamoError):  # the collector deletes any chunks that are left behind
        gone = calls.on_majority(store, written)
        trash.settle(store, records, gone - purged)
        freed = (manifest for path in sorted(gone & purged) for manifest in files[path])
        sharing.free_files(store, freed)
    return purged, failed | errors


def is_full(error: DynamoError) -> bool:
    """Return whether the put of one key was refused for lack of space."""
    reason = error.reason if isinstance(error, QuorumFailed) else ""
    return isinstance(error, ReadOnly) or "read-only" in reason or "is full" in reason
