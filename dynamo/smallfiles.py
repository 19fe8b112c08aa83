"""Many small files over any `Store`, in few round trips; see `dynamo.files` for what a file is.

To store a file alone takes up to three round trips: its chunk, a look at what its path holds, its
manifest. Here all files of a batch share them.
"""

import io
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from functools import partial
from typing import TypeVar, cast

import msgspec

from dynamo.errors import BatchFailed, DynamoError
from dynamo.files import (
    CHUNK_BYTES,
    Changes,
    check_path,
    checked,
    manifests_in,
    read_chunks,
    write,
)
from dynamo.manifest import SMALL_BYTES, Manifest, of_one_chunk, of_small_file
from dynamo.store import Reading, Store

BATCH_FILES = 2000
BATCH_BYTES = 8 << 20
"""The limits of one batch."""
REPLACED_AT_ONCE = 32
"""Manifests that replace others are put one by one, each with its context; so many at once."""

Result = TypeVar("Result")
Item = TypeVar("Item")


def in_batches(items: Iterable[Item], size_of: Callable[[Item], int]) -> Iterator[list[Item]]:
    """Small files grouped into batches for one call, then each large file alone."""
    batch: list[Item] = []
    batch_bytes = 0
    for item in sorted(items, key=size_of):
        size_bytes = size_of(item)
        full = len(batch) == BATCH_FILES or batch_bytes + size_bytes > BATCH_BYTES
        if batch and (full or size_bytes >= CHUNK_BYTES):
            yield batch
            batch, batch_bytes = [], 0
        batch.append(item)
        batch_bytes += size_bytes
    if batch:
        yield batch


def write_many(store: Store, contents: Mapping[str, bytes]) -> dict[str, Manifest]:
    """Store each of `contents` under its path; replace older files.

    A manifest is put once its chunk is stored. The files are independent: if some can't be written,
    the others are, and `BatchFailed` says which by their paths. Call `paths.check_writable` first,
    once for all batches.

    >>> from dynamo.files import read
    >>> from dynamo.store import MemoryStore
    >>> store = MemoryStore()
    >>> manifests = write_many(store, {"/a": b"one", "/b": b"two"})
    >>> b"".join(read(store, "/b"))
    b'two'
    """
    for path in contents:
        check_path(path)
    done, failed = _write_small(store, {p: d for p, d in contents.items() if len(d) < CHUNK_BYTES})
    for path in contents.keys() - done.keys() - failed.keys():
        try:
            done[path] = write(store, path, io.BytesIO(contents[path]))
        except DynamoError as error:
            failed[path] = error
    if len(contents) == len(failed) == 1:
        raise next(iter(failed.values()))
    if failed:
        raise BatchFailed("put", done, failed, "files")
    return done


def read_many(store: Store, manifests: Mapping[str, Manifest]) -> dict[str, bytes]:
    """The contents of the files that have these manifests, by path.

    >>> from dynamo.store import MemoryStore
    >>> store = MemoryStore()
    >>> read_many(store, write_many(store, {"/a": b"one", "/b": b"two"}))
    {'/a': b'one', '/b': b'two'}
    """
    chunks = {
        path: [pair for extent in manifest.extents for pair in extent.keyed_chunks]
        for path, manifest in manifests.items()
    }
    readings = read_chunks(store, dict(pair for pairs in chunks.values() for pair in pairs))
    return {
        path: b"".join(checked(key, chunk, readings[key]) for key, chunk in pairs)
        for path, pairs in chunks.items()
    }


def _write_small(
    store: Store, contents: Mapping[str, bytes]
) -> tuple[dict[str, Manifest], dict[str, DynamoError]]:
    """Store files of less than a chunk each: the manifests of those that are, errors of others."""
    before, failed = _attempt(partial(store.multi_get, contents), contents)
    replaced = {}
    for path, reading in before.items():
        try:
            replaced[path] = manifests_in(path, reading)
        except DynamoError as error:  # a plain value: it is left alone
            failed[path] = error
    manifests = {path: _manifest(contents[path]) for path in replaced}
    failed |= _store_chunks(store, contents, manifests)
    failed |= _publish(store, manifests, before, failed)
    old = {
        key: path
        for path in manifests.keys() - failed.keys()
        for manifest in replaced[path]
        for key in manifest.chunk_keys
    }
    _, left = _attempt(partial(store.multi_delete, old), old)
    failed |= {old[key]: error for key, error in left.items()}
    return {path: found for path, found in manifests.items() if path not in failed}, failed


def _manifest(data: bytes) -> Manifest:
    return of_small_file(data) if len(data) <= SMALL_BYTES else of_one_chunk(data)


def _store_chunks(
    store: Store, contents: Mapping[str, bytes], manifests: Mapping[str, Manifest]
) -> dict[str, DynamoError]:
    """Put the chunks of `manifests`; the errors of the files whose chunk may not be there."""
    paths = {key: path for path, manifest in manifests.items() for key in manifest.chunk_keys}
    chunks = {key: contents[path] for key, path in paths.items()}
    _, failed = _attempt(partial(store.multi_put, chunks), chunks)
    if failed:
        with suppress(DynamoError):  # the first error is the one to tell
            store.multi_delete(failed)
    return {paths[key]: error for key, error in failed.items()}


def _publish(
    store: Store,
    manifests: Mapping[str, Manifest],
    before: Mapping[str, Reading],
    without: Collection[str],
) -> dict[str, DynamoError]:
    """Put all manifests but those of the paths `without`; the errors of those that failed."""
    values = {p: msgspec.msgpack.encode(m) for p, m in manifests.items() if p not in without}
    new = {path: value for path, value in values.items() if not before[path].values}
    _, failed = _attempt(partial(store.multi_put, new), new)

    def replace(path: str) -> None:
        put = partial(store.put, path, values[path], context=before[path].context)
        failed.update(_attempt(lambda: {path: put()}, [path])[1])

    if len(new) < len(values):
        with ThreadPoolExecutor(REPLACED_AT_ONCE, thread_name_prefix="replace") as threads:
            list(threads.map(replace, values.keys() - new.keys()))
    Changes.note()
    return failed


def _attempt(
    call: Callable[[], Mapping[str, Result]], keys: Collection[str]
) -> tuple[dict[str, Result], dict[str, DynamoError]]:
    """What a call for `keys` gives, and the errors of those that failed."""
    try:
        return dict(call()) if keys else {}, {}
    except BatchFailed as error:
        return cast(dict[str, Result], dict(error.done)), dict(error.failed)
    except DynamoError as error:
        return {}, dict.fromkeys(keys, error)
