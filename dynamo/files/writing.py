"""Uploads the contents of a file, in constant memory."""

import io
import time
import weakref
from collections import deque
from collections.abc import Callable, Collection
from concurrent.futures import Future, wait
from contextlib import AbstractContextManager, suppress
from functools import partial
from typing import Any, BinaryIO
from uuid import uuid4

import msgspec

import dynamo.files.index as index
from dynamo.crc import crc32
from dynamo.errors import DynamoError
from dynamo.files.catalog import keys, leases, naming
from dynamo.files.catalog.conditional import Condition
from dynamo.files.manifest import (
    SMALL_BYTES,
    Chunk,
    Extent,
    Headers,
    Manifest,
    chunk_key,
    compress_chunk,
    digest_of,
    of_small_file,
)
from dynamo.files.ranges import WINDOW_CHUNKS, WINDOWS
from dynamo.files.reading import Progress
from dynamo.files.routes import Routes
from dynamo.files.targets import check_target, publish_upload
from dynamo.store import Store
from dynamo.system.interrupts import OneLineInterrupt
from dynamo.system.threads import ThreadPool

CHUNK_BYTES = 1 << 20
EXTENT_BYTES = 16 << 20
OWNED_SMALL_BYTES = 512
"""The maximum size of a job's file whose contents are stored inside its manifest.

It is lower than `SMALL_BYTES`, because the master holds the manifests of all files of a run.
"""

Resume = Callable[[Callable[[], int]], int]
"""A callback for chunks that could not be stored.

It receives a function that retries the write, and must return that function's result or raise.
"""


class Writer(AbstractContextManager["Writer"]):
    """Uploads chunks as bytes are written; nothing is visible until its manifest is published.

    >>> from dynamo.files import publish, read
    >>> from dynamo.store import MemoryStore
    >>> store = MemoryStore()
    >>> with Writer(store) as writer:
    ...     writer.write(b"one line\\n")
    >>> publish(store, "/notes.txt", writer.manifest)
    >>> b"".join(read(store, "/notes.txt"))
    b'one line\\n'

    If the block raises, the chunks are deleted. Otherwise a lease protects them from the collector
    until the manifest is published or discarded, or the process ends.
    """

    manifest: Manifest
    """The file's manifest, available once the writer has been closed successfully."""

    def __init__(
        self,
        store: Store,
        *,
        durable: bool = True,
        progress: Progress | None = None,
        owner: str = "",
        keep_small: bool = False,
        resume: Resume | None = None,
        homes: Callable[[], Collection[str]] = tuple,
    ) -> None:
        """Prepare an upload.

        `owner` is the job run that the file is written for, if any. Such chunks need no lease,
        because they are kept until the run ends, and `chunks_of` finds them.

        With `keep_small`, a file smaller than a chunk is also kept in memory, so that `publish`
        can upload it again if its lease expires. This saves waiting for the connections that
        protect the lease while the process is paused.

        `homes` is called for each extent. If it returns any nodes, one of them stores a copy.
        """
        self._store = store
        self._durable = durable
        self._progress = progress
        self._keep_small = keep_small
        self._resume = resume
        self._kept = b""
        self._small_bytes = min(SMALL_BYTES, OWNED_SMALL_BYTES) if owner else SMALL_BYTES
        self._lease = "" if owner else keys.new_lease()
        upload = f"{owner}/{uuid4().hex}" if owner else keys.upload_name(self._lease)
        self._routes = Routes(store, upload)
        self._homes = homes
        self._cut_bytes = 0
        self._when_dropped = weakref.finalize(self, leases.abandon, [self._lease])
        self._buffer = bytearray()
        self._window: dict[str, bytes] = {}
        self._in_flight: deque[tuple[Future[int], dict[str, bytes]]] = deque()
        self._threads = ThreadPool(WINDOWS, "upload")
        me = weakref.proxy(self)  # avoid a cycle, so that a dropped writer is finalized at once
        self._index = index.Builder(lambda section: me._keep_section(section))
        self._chunk_counts: dict[str, int] = {}
        """The number of chunks in each extent, including index extents, by `Extent.route`."""
        self._sections: set[str] = set()
        """The keys of the chunks that hold index sections instead of file contents."""
        self._open = Extent("", 0, 0, False, ())
        self._digests = bytearray()
        """The concatenated digests of the chunks in the extent that is being filled."""

    def write(self, data: bytes) -> None:
        """Append bytes to the file. Blocks while the maximum number of puts is in flight."""
        self._buffer += as_bytes(data)
        while len(self._buffer) >= CHUNK_BYTES:
            newline = self._buffer.rfind(b"\n", 0, CHUNK_BYTES)
            self._cut(newline + 1 if newline >= 0 else CHUNK_BYTES)

    def pause(self, kept_bytes: int) -> None:
        """Release threads and memory before a long wait for more data.

        Buffered data is stored as short chunks until less than `kept_bytes` remains.
        """
        while len(self._buffer) >= kept_bytes:
            self._cut(self._buffer.rfind(b"\n") + 1 or len(self._buffer))
        self._send()
        while self._in_flight:
            self._await_oldest()
        self._threads.shutdown()
        self._threads = ThreadPool(WINDOWS, "upload")

    def __exit__(self, kind: type[BaseException] | None, *error: object) -> None:
        if kind is None:
            self.close()
        else:
            self._clean_up()

    def close(self) -> Manifest:
        """Store the remaining data, and return the manifest for `publish`.

        If that fails, the uploaded chunks are deleted.
        """
        try:
            self._complete()
        except BaseException:
            self._clean_up()
            raise
        self._threads.shutdown()
        self._when_dropped.detach()  # keep the lease: the manifest may outlive this writer
        return self.manifest

    def describe(self, etag: str, headers: Headers) -> None:
        """Add an ETag and HTTP headers to the manifest. The writer must be closed."""
        self.manifest = msgspec.structs.replace(self.manifest, etag=etag, headers=headers)

    def publish(
        self,
        path: str,
        *,
        checked: bool = False,
        condition: Condition | None = None,
    ) -> None:
        """Publish the closed writer's file at `path`; see `publish_upload` for the arguments.

        If the lease has expired and the file is still in memory, it is uploaded again.
        """
        try:
            publish_upload(self._store, path, self.manifest, checked=checked, condition=condition)
        except naming.LeaseEnded:
            if not self._kept:
                raise
            self._note(-len(self._kept))
            with Writer(self._store, durable=self._durable, progress=self._progress) as again:
                again.write(self._kept)
            again.describe(self.manifest.etag, self.manifest.headers)
            self.manifest = again.manifest
            again.publish(path, checked=True, condition=condition)
        finally:
            self._kept = b""

    @property
    def _has_chunks(self) -> bool:
        return any(self._chunk_counts.values())

    def _complete(self) -> None:
        if len(self._buffer) <= self._small_bytes and not self._has_chunks:
            self.manifest = of_small_file(bytes(self._buffer), self._store.person)
            if self._buffer and self._progress:
                self._progress(len(self._buffer))
            return
        if self._keep_small and not self._has_chunks:
            self._kept = bytes(self._buffer)
        if self._buffer:
            self._cut(len(self._buffer))
        if self._open.chunks:
            self._index.add(self._open, bytes(self._digests))
        manifest = self._index.finish(self._store.person)
        if self._window and not self._in_flight:
            self._note(self._store_window(self._window))  # a single call needs no thread
            self._window = {}
        self._send()
        while self._in_flight:
            self._await_oldest()
        self.manifest = msgspec.structs.replace(manifest, modified_at=time.time())

    def _clean_up(self) -> None:
        with suppress(DynamoError):  # a cleanup error must not hide the original error
            self.abort()

    def abort(self) -> None:
        """Delete what has been uploaded so far; nothing can be written after it."""
        self._window.clear()
        # Wait for the puts in flight, so that no chunk is written after its delete.
        wait([stored for stored, _ in self._in_flight])
        self._in_flight.clear()
        self._threads.shutdown()
        counts = self._chunk_counts
        try:
            self._store.multi_delete(
                chunk_key(route, n) for route in counts for n in range(counts[route])
            )
        finally:
            leases.release(self._store, [self._lease])

    def _cut(self, size_bytes: int) -> None:
        """Move the first `size_bytes` of the buffer into a chunk of the open extent."""
        if self._lease and not self._has_chunks:
            leases.take(self._store, self._lease, wait=not self._kept)
        if not self._open.chunks or self._open.size_bytes + size_bytes > EXTENT_BYTES:
            self._begin_extent()
        data = bytes(memoryview(self._buffer)[:size_bytes])
        del self._buffer[:size_bytes]
        self._cut_bytes += size_bytes
        key = self._open.chunk_key(len(self._open.chunks))
        self._open = msgspec.structs.replace(
            self._open,
            size_bytes=self._open.size_bytes + size_bytes,
            ends_record=data.endswith(b"\n"),
            chunks=(*self._open.chunks, Chunk(size_bytes, crc32(data))),
        )
        self._chunk_counts[self._open.route] += 1
        self._digests += digest_of(data)
        self._window[key] = data
        if len(self._window) >= WINDOW_CHUNKS:
            self._send()

    def _begin_extent(self) -> None:
        route = self._routes.of_extent(self._cut_bytes / EXTENT_BYTES, self._homes())
        if self._open.chunks:
            self._index.add(self._open, bytes(self._digests))
        self._chunk_counts[route] = 0
        self._open = Extent(route, 0, 0, False, ())
        self._digests = bytearray()

    def _send(self) -> None:
        if self._window:
            window = self._window
            self._window = {}
            if len(self._in_flight) == WINDOWS:
                self._await_oldest()
            self._in_flight.append((self._threads.submit(self._store_window, window), window))

    def _store_window(self, window: dict[str, bytes]) -> int:
        zstd = self._store._writes_zstd()
        stored = {key: compress_chunk(data, zstd=zstd) for key, data in window.items()}
        self._store.multi_put(stored, durable=self._durable)
        return sum(len(data) for key, data in window.items() if key not in self._sections)

    @OneLineInterrupt()
    def _await_oldest(self) -> None:
        stored, window = self._in_flight.popleft()
        if self._resume and isinstance(stored.exception(), DynamoError):
            self._note(self._resume(partial(self._store_window, window)))
        else:
            self._note(stored.result())

    def _note(self, stored_bytes: int) -> None:
        if self._progress:
            self._progress(stored_bytes)

    def _keep_section(self, section: bytes) -> str:
        route = self._routes.anywhere()
        self._chunk_counts[route] = 1
        self._sections.add(chunk_key(route, 0))
        self._window[chunk_key(route, 0)] = section
        return route


def chunks_of(store: Store, owner: str) -> list[str]:
    """Return the keys of all chunks written for the job run `owner`, published or not."""
    return list(store.list(chunks_prefix(owner)))


def chunks_prefix(owner: str) -> str:
    """Return the key prefix of all chunks written for the job run `owner`."""
    return f"file:{{{owner}/"


def as_bytes(buffer: Any) -> bytes:
    """Return the bytes of a buffer, such as a numpy array. Raises `TypeError` for other objects."""
    try:
        return b"".join([buffer])  # unlike memoryview, join accepts numpy datetime arrays
    except TypeError:  # the buffer may not be contiguous
        return memoryview(buffer).tobytes()


def write(
    store: Store,
    path: str,
    source: BinaryIO,
    *,
    progress: Progress | None = None,
    resume: Resume | None = None,
) -> Manifest:
    """Upload the contents of a binary file object to `path`, in constant memory.

    The file appears when it is complete, and replaces any older file. If the upload expires
    because the machine slept or was disconnected, a seekable source is uploaded again.

    Args:
        store: The store to write to.
        path: The path of the new file.
        source: The file object, which is read from its current position to its end.
        progress: Called with the number of bytes just stored. The number is negative when an
            upload starts over.
        resume: Called if chunks can't be stored, with a function that retries. It must
            return that function's result, or raise.

    Returns:
        The manifest of the new file.

    Raises:
        Unreachable: The upload has expired, and `source` is not seekable.

    Examples:
        >>> import io
        >>> from dynamo import files
        >>> from dynamo.store import MemoryStore
        >>> store = MemoryStore()
        >>> files.write(store, "/notes/a.txt", io.BytesIO(b"one line")).size_bytes
        8
        >>> files.paths_under(store, "/notes"), b"".join(files.read(store, "/notes/a.txt"))
        (['/notes/a.txt'], b'one line')
    """
    check_target(store, path)
    can_seek = isinstance(source, io.IOBase) and source.seekable()
    start = source.tell() if can_seek else 0
    writer = partial(Writer, store, progress=progress, keep_small=True, resume=resume)
    try:
        return _write_once(writer(), path, source)
    except naming.LeaseEnded:
        if not can_seek:
            raise
        if progress:
            progress(start - source.tell())
        source.seek(start)
        return _write_once(writer(), path, source)


def _write_once(writer: Writer, path: str, source: BinaryIO) -> Manifest:
    with writer:
        while block := source.read(CHUNK_BYTES):
            writer.write(block)
    writer.publish(path, checked=True)
    return writer.manifest
