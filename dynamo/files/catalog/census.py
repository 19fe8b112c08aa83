"""Measures the folders that have rules, and protects the chunks of files in guarded folders.

Chunks are protected by a sharing marker on their upload (see `sharing`): nodes refuse users'
writes to such chunks, and only the collector's scan deletes them. This works wherever the
chunks came from. Writers mark the files that they publish in a guarded folder. The census
marks the rest: files that are older than the rule, or whose writer failed to mark them.
"""

from collections.abc import Collection, Iterator

import msgspec

from dynamo.files.catalog import calls, contents, folders, keys, sharing, trash
from dynamo.files.manifest import manifests_among
from dynamo.store import Store


def take(store: Store, only: Collection[str] | None = None) -> None:
    """Store the sizes of the folders with rules, and protect the chunks in guarded folders.

    `only` restricts this to the given folders. On full disks, writing a missing marker raises
    `ReadOnly` or `QuorumFailed`, but the sizes have been stored by then.
    """
    before = folders.read(store)
    used_bytes = {name: size for name, size in before.used_bytes.items() if name in before.rules}
    uploads: set[str] = set()
    for folder in before.rules.keys() if only is None else before.rules.keys() & only:
        used_bytes[folder], file_uploads = _count(store, folder)
        if before.is_guarded(folder):
            deleted = (record.manifest for _, record in trash.records_under(store, folder))
            uploads |= file_uploads | contents.uploads(store, deleted)
    if used_bytes != before.used_bytes:
        store.put(folders.SIZES, msgspec.json.encode(used_bytes))
    for batch in calls.in_batches(sorted(uploads)):
        marked = dict(calls.read_all(store, (keys.SHARED + upload for upload in batch)))
        sharing.protect(store, [upload for upload in batch if keys.SHARED + upload not in marked])


def _count(store: Store, folder: str) -> tuple[int, set[str]]:
    """Return a folder's size as `dynamo du` shows it, and the upload ids of its files."""
    size_bytes = 0
    uploads = set[str]()
    for _, reading in calls.read_all(store, _paths(store, folder)):
        manifests = manifests_among(reading.values)
        size_bytes += max(manifests[0].size_bytes, 0) if manifests else len(reading.values[0])
        uploads |= contents.uploads(store, manifests)
    return size_bytes, uploads


def _paths(store: Store, folder: str) -> Iterator[str]:
    yield folder
    yield from store.list(folder + "/")
