"""Publishes uploaded files at their target paths, and removes files."""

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
    """Read what a new file at `path` would replace. Raises if no file can be written there."""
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
    *,
    checked: bool = False,
    condition: Condition | None = None,
) -> None:
    """Publish a new upload at `path`, or delete its chunks if it is refused.

    Raises `FileExistsError` if `condition` fails. Pass `checked` after a call of `check_target`.
    """
    try:
        before = _replaced(store, path) if checked else read_target(store, path)
    except BaseException:
        with suppress(DynamoError):  # a cleanup error must not hide the original error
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
    """Store `manifest` at `path`, moving the file that it replaces to the trash.

    `before` is the result of `read_target`, if the caller already has it.
    """
    readings = {path: read_target(store, path) if before is None else before}
    try:
        is_new = all(map(leases.is_held, naming.leases_of(store, manifest)))
    except DynamoError:
        leases.abandon(map(keys.lease_of, keys.uploads_in([manifest])))
        raise
    put = naming.publish if is_new else naming.adopt
    calls.raise_failed("put", [path], put(store, {path: manifest}, readings, condition))


def publish_new(store: Store, manifests: Mapping[str, Manifest]) -> None:
    """Store manifests, such as a job's output, at their paths without reading what is there.

    Each path must be unused or already hold the same manifest, because any other file would be
    overwritten without going to the trash. Any chunks must belong to a run that has not ended.

    The call is not atomic: readers may see some of the files before the rest.
    """
    for path in manifests:
        check_path(path)
    folders.protect(store, manifests)
    store.multi_put({path: msgspec.msgpack.encode(manifests[path]) for path in manifests})
    Changes.note()
    # Release only the leases of data chunks. `concatenated` still has to check the lease of
    # an index that it has built.
    sections = contents.with_sections(store, manifests.values())
    leaves = (section for section in sections if not section.depth)
    leases.release(store, map(keys.lease_of, keys.uploads_in(leaves)))


def discard(store: Store, manifest: Manifest) -> None:
    """Delete the chunks of an unpublished file, unless they are marked as shared."""
    uploads = keys.uploads_in([manifest])
    try:
        uploads |= contents.uploads(store, [manifest])
        sharing.free_files(store, [manifest])
    finally:
        leases.release(store, map(keys.lease_of, uploads))


def remove(store: Store, path: str, before: Reading | None = None, *, purge: bool = False) -> None:
    """Delete the file at `path`.

    `dynamo undelete` can restore the file, unless it was purged or the disks were full.

    Args:
        store: The store that contains the file.
        path: The path of the file.
        before: The result of `store.get(path)`, if you already have it. A file that was
            written after that read is not deleted.
        purge: Delete the file permanently, to free its space at once.

    Raises:
        FileMissing: There is no such file.
    """
    before = store.get(path) if before is None else before
    if not before.values:
        raise FileMissing(path)
    calls.raise_failed("delete", [path], naming.remove(store, {path: before}, purge=purge)[1])
