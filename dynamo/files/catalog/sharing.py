"""Sharing markers, which flag uploads that were copied or moved, or are in a guarded folder.

An upload without a marker has one reference, so its chunks can be deleted together with that
reference. A process that adds a reference writes the marker and then reads the old reference.
A process that frees chunks deletes the reference and then reads the marker. All four
operations use majority quorums, so at least one process sees the other's write.
"""

import secrets
from collections.abc import Collection, Iterable

from dynamo.errors import Unreachable
from dynamo.files.catalog import calls, contents, keys
from dynamo.files.manifest import Manifest
from dynamo.store import Store

LISTED_SINGLY = 50
"""The maximum number of uploads to list separately. Above it, all chunks are listed at once."""


def mark(store: Store, manifests: Iterable[Manifest]) -> None:
    """Mark the files' uploads as shared, with a new random value that a running scan notices."""
    markers = dict.fromkeys(sorted(contents.uploads(store, manifests)), secrets.token_bytes(8))
    if not markers:
        return
    needed = calls.majority(store)
    items = {keys.SHARED + upload: value for upload, value in markers.items()}
    written = store.multi_put(items, w=needed)
    if len(calls.on_majority(store, written)) < len(markers):
        raise Unreachable(
            f"moving or copying a file needs {needed} of its replicas, and fewer are up; see "
            "`dynamo status`, then try again"
        )


def protect(store: Store, uploads: Collection[str]) -> None:
    """Write sharing markers for `uploads`, so that nodes refuse users' writes to their chunks.

    Unlike `mark`, this needs no majority, because no new reference to the chunks is created.
    """
    if uploads:
        store.multi_put({keys.SHARED + name: secrets.token_bytes(8) for name in sorted(uploads)})


def free(store: Store, chunk_keys: Iterable[str]) -> None:
    """Delete the chunks of a removed file. Chunks marked as shared are left to the collector."""
    if uploads := {key: keys.upload_of(key) for key in chunk_keys}:
        marked = _marked(store, set(uploads.values()))
        store.multi_delete(key for key, upload in uploads.items() if upload not in marked)


def free_files(store: Store, manifests: Iterable[Manifest], kept: Collection[str] = ()) -> None:
    """Delete the chunks of files, except for uploads that are marked as shared or are in `kept`.

    Memory use is bounded.
    """
    sections = contents.with_sections(store, manifests)
    extents = (extent for section in sections for extent in section.extents)
    keyed = (extent for extent in extents if extent.has_keys and extent.upload not in kept)
    for batch in calls.in_batches(keyed):
        marked = _marked(store, {extent.upload for extent in batch})
        unmarked = (extent for extent in batch if extent.upload not in marked)
        store.multi_delete(key for extent in unmarked for key in extent.chunk_keys)


def _marked(store: Store, uploads: Iterable[str]) -> set[str]:
    marker_keys = (keys.SHARED + upload for upload in sorted(uploads))
    readings = calls.read_all(store, marker_keys, calls.majority(store))
    return {key.removeprefix(keys.SHARED) for key, _ in readings}


def missing_chunks(store: Store, manifests: Iterable[Manifest], r: int | None = None) -> set[str]:
    """Return the chunk keys of these files that are missing from the store's listing."""
    missing = set[str]()
    uploads = set[str]()
    for manifest in contents.with_sections(store, manifests):
        missing.update(manifest.chunk_keys)
        uploads |= keys.uploads_in([manifest])
    prefixes = [f"{keys.CHUNKS}{upload}:" for upload in sorted(uploads)]
    for prefix in prefixes if len(prefixes) <= LISTED_SINGLY else [keys.CHUNKS]:
        missing.difference_update(store.list(prefix, r=r))
    return missing
