"""Reads ranges of stored files without fetching the same chunk for each of them."""

import functools
import weakref
from collections import deque
from collections.abc import Iterator

from dynamo import files
from dynamo.files.chunks import Expected
from dynamo.files.ranges import chunks_between, whole_chunks
from dynamo.store import Store

RECENT_CHUNKS = 2
"""The number of chunks that a reader keeps from the end of its last read."""
HEAD_BYTES = 3 << 20
"""The size of a file's beginning that `read_head` is meant for. CSV readers inspect 2 MiB."""
HEAD_CHUNKS = 4
"""The number of chunks that a process keeps from the beginnings of files."""


class RecentChunks:
    """A reader that keeps its last chunks, because the next read usually begins in them.

    For example, formats read past the end of a slice to finish its last record.
    """

    def __init__(self, store: Store) -> None:
        self._store = store
        self._recent: tuple[files.Manifest | None, deque[tuple[int, bytes]]] = None, deque()
        """The last file that was read, and the offsets and contents of its last chunks."""

    def read(self, manifest: files.Manifest, start: int, stop: int) -> Iterator[bytes]:
        """Yield the same bytes as `files.read_range`."""
        # Another file may be read before this generator ends, even in another thread.
        last_manifest, chunks = self._recent
        if manifest is not last_manifest:
            chunks = deque(maxlen=RECENT_CHUNKS)
            self._recent = manifest, chunks
        for offset, data in list(chunks):
            if offset <= start < min(stop, offset + len(data)):
                yield data[start - offset : stop - offset]
                start = offset + len(data)
        if start >= stop:
            return
        for offset, data in whole_chunks(self._store, manifest, start, stop):
            chunks.append((offset, data))
            yield data[max(start - offset, 0) : stop - offset]


def read_head(store: Store, manifest: files.Manifest, start: int, stop: int) -> Iterator[bytes]:
    """Yield a range near a file's beginning from a cache that the tasks of a process share.

    Many formats read a file's header for each slice, which would cost every task a whole chunk.
    """
    for offset, expected in chunks_between(store, manifest, start, stop):
        yield _head_chunk(weakref.ref(store), expected)[max(start - offset, 0) : stop - offset]


@functools.lru_cache(HEAD_CHUNKS)
def _head_chunk(reference: "weakref.ref[Store]", expected: Expected) -> bytes:
    """Fetch and verify a chunk. `expected` includes its checksum, so no cache entry is stale."""
    store = reference()
    assert store is not None
    key, chunk, digest = expected
    return files.checked(key, chunk, files.read_chunks(store, {key: chunk})[key], digest)
