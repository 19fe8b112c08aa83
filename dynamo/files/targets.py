"""Gives an upload its path, and takes paths away. A path is checked once, by `check_target`."""

from collections.abc import Mapping
from contextlib import suppress

import msgspec

from dynamo.errors import DynamoError, FileMissing
from dynamo.files.catalog import calls, contents, folders, keys, leases, naming, sharing
from dynamo.files.catalog.conditional import Condition, Unmet
from dynamo.files.catalog.naming import Changes
from dynamo.files.manifest import Manifest, manifests_in
from dynamo.files.paths import check_free, check_path
from dynamo.store import Reading, Store


def check_target(store: Store, path: str) -> None:
    """Raise unless `path` is valid, and the rule of its folder permits a new file."""
    check_path(path)
    folders.check(store, [path])


def read_target(store: Store, path: str) -> Reading:
    """What a new file at `path` would replace. Raises if no file can be written there."""
    check_target(store, path)
    return _replaced(store, path)


def _replaced(store: Store, path: str) -> Reading:
    before = store.get(path)
    if not manifests_in(path, before):
        check_free(store, [path])
    return before


def publish_upload(
    store: Store,
    path: str,
    manifest: Manifest,
    expected: Reading | None = None,
    *,
    checked: bool = False,
    condition: Condition | None = None,
) -> None:
    """Publish a new upload, or delete its chunks if `path` can't take it. Raises `FileExistsError`
    if `path` no longer holds what is `expected`, which is best effort, or if the `condition` does
    not hold, which is certain. `checked` says that `check_target` was called."""
    try:
        before = _replaced(store, path) if checked else read_target(store, path)
        if expected is not None and before.values != expected.values:
            raise FileExistsError(
                f"{path!r} was not written: another writer changed it while it was open; "
                "open it again"
            )
    except BaseException:
        with suppress(DynamoError):  # it would hide the first error
            discard(store, manifest)
        raise
    try:
        publish(store, path, manifest, before, condition=condition)
    except Unmet:
        with suppress(DynamoError):
            discard(store, manifest)
        raise


def publish(
    store: Store,
    path: str,
    manifest: Manifest,
    before: Reading | None = None,
    *,
    condition: Condition | None = None,
) -> None:
    """Make `manifest` the file at `path`; the file that it replaces is kept as a deleted one.
    `before` is the result of `read_target`, if the caller has it already."""
    readings = {path: read_target(store, path) if before is None else before}
    try:
        is_new = all(map(leases.is_held, naming.leases_of(store, manifest)))
    except DynamoError:
        leases.abandon(map(keys.lease_of, keys.uploads_in([manifest])))
        raise
    put = naming.publish if is_new else naming.adopt
    calls.raise_failed("put", [path], put(store, {path: manifest}, readings, condition))


def publish_new(store: Store, manifests: Mapping[str, Manifest]) -> None:
    """Make each manifest the file at its path, without a look at what is there. No path may have a
    file yet, unless an earlier call put the same one there: a file of somebody else would be
    replaced, and not be kept. The chunks must belong to a run that has not ended.

    Not all at once: others may see some of the files before the rest are there.
    """
    for path in manifests:
        check_path(path)
    folders.protect(store, manifests)
    store.multi_put({path: msgspec.msgpack.encode(manifests[path]) for path in manifests})
    Changes.note()
    # The lease of a new index is left to `concatenated`, which has yet to confirm it.
    leaves = (one for one in contents.with_sections(store, manifests.values()) if not one.depth)
    leases.release(store, map(keys.lease_of, keys.uploads_in(leaves)))


def discard(store: Store, manifest: Manifest) -> None:
    """Delete the chunks of a manifest that no path names, unless the file was copied or moved."""
    uploads = keys.uploads_in([manifest])
    try:
        uploads |= contents.uploads(store, [manifest])
        sharing.free_files(store, [manifest])
    finally:
        leases.release(store, map(keys.lease_of, uploads))


def remove(store: Store, path: str, before: Reading | None = None, *, purge: bool = False) -> None:
    """Delete the file at `path`. Raises `FileMissing` if there is none.

    `dynamo undelete` can restore the file, unless the disks are full, or `purge` has freed its
    space at once. `before` is the result of `store.get(path)`, if you have it already; a file that
    was written since then stays.
    """
    before = store.get(path) if before is None else before
    if not before.values:
        raise FileMissing(path)
    calls.raise_failed("delete", [path], naming.remove(store, {path: before}, purge=purge)[1])
