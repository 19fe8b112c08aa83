"""Reads ranges of a file: finds their chunks through its index, and fetches them ahead of use."""

import itertools
import weakref
from collections.abc import Callable, Iterator
from functools import lru_cache, partial
from typing import TypeVar

from dynamo.files.chunks import Expected, checked, read_chunks
from dynamo.files.index import section_in
from dynamo.files.manifest import DIGEST_BYTES, Extent, Manifest
from dynamo.store import Reading, Store
from dynamo.system.interrupts import OneLineInterrupt
from dynamo.system.threads import ThreadPool

WINDOW_CHUNKS = 4
"""The number of chunks that are uploaded or downloaded in one call, which is called a window."""
WINDOWS = 2
"""The number of concurrent calls per file transfer, so that one is sent while another is served.

A transfer holds up to WINDOW_CHUNKS * (WINDOWS + 1) chunks in memory.
"""
RECENT_SECTIONS = 32
"""The number of index sections of large files that are cached, at about 150 kB each."""

Result = TypeVar("Result")
Window = list[tuple[int, Expected]]
"""The chunks that one call reads, each with its offset in the file."""


def read_range(store: Store, manifest: Manifest, start: int, stop: int) -> Iterator[bytes]:
    """Yield a file's bytes from `start` up to `stop`, in blocks of at most one chunk."""
    for offset, data in whole_chunks(store, manifest, start, stop):
        yield data[max(start - offset, 0) : stop - offset]


def whole_chunks(
    store: Store, manifest: Manifest, start: int, stop: int
) -> Iterator[tuple[int, bytes]]:
    """Yield the offset and the verified content of each chunk that overlaps the byte range."""
    wanted = chunks_between(store, manifest, start, stop)
    windows = iter(lambda: list(itertools.islice(wanted, WINDOW_CHUNKS)), [])
    for window, readings in _prefetched(partial(_read_window, store), windows):
        for offset, (key, chunk, digest) in window:
            yield offset, checked(key, chunk, readings[key], digest)


def chunks_between(
    store: Store, manifest: Manifest, start: int, stop: int
) -> Iterator[tuple[int, Expected]]:
    """Yield (offset in the file, chunk) for each chunk that overlaps the byte range."""
    for extent, digests in extents_between(store, manifest, start, stop):
        offset = extent.offset
        for number, chunk in enumerate(extent.chunks):
            if offset < stop and offset + chunk.size_bytes > start:
                digest = digests[number * DIGEST_BYTES :][:DIGEST_BYTES]
                is_sealed = digest or manifest._is_sealed
                yield (
                    offset,
                    Expected(extent.chunk_key(number), chunk, digest if is_sealed else None),
                )
            offset += chunk.size_bytes


def extents_between(
    store: Store, manifest: Manifest, start: int, stop: int
) -> Iterator[tuple[Extent, bytes]]:
    """Yield each data extent that overlaps the byte range, with its chunks' digests.

    Only the necessary index sections are read. Raises `CorruptData` if one of them is lost.
    """
    for extent, digests in manifest._sealed_extents:
        if extent.offset >= stop or extent.offset + extent.size_bytes <= start:
            continue
        if not manifest.depth:
            yield extent, digests
            continue
        for key, chunk in extent.keyed_chunks:
            wanted = Expected(key, chunk, digests if manifest._is_sealed else None)
            section = _section(weakref.ref(store), wanted, manifest.depth - 1)
            yield from extents_between(store, section, start, stop)


@lru_cache(RECENT_SECTIONS)
def _section(reference: "weakref.ref[Store]", wanted: Expected, depth: int) -> Manifest:
    """Read an index section. Sections never change, so they can be cached.

    The store is passed by weak reference, so that the cache does not keep it open.
    """
    store = reference()
    assert store is not None
    return section_in(read_chunks(store, {wanted.key: wanted.chunk})[wanted.key], wanted, depth)


def _prefetched(read: Callable[[Window], Result], windows: Iterator[Window]) -> Iterator[Result]:
    """Yield `read(window)` for each window in order, prefetching the results in threads."""
    first = list(itertools.islice(windows, 2))
    if len(first) < 2:
        yield from map(read, first)
        return
    with OneLineInterrupt(), ThreadPool(WINDOWS, "download") as threads:
        yield from threads.lazy_map(read, itertools.chain(first, windows), ahead=WINDOWS - 1)


def _read_window(store: Store, window: Window) -> tuple[Window, dict[str, Reading]]:
    return window, read_chunks(store, {entry.key: entry.chunk for _, entry in window})
