"""Writes the entries of a backup into a store.

A file is uploaded anew, under a lease like any upload, so the collector leaves its chunks alone.
"""

import time
from collections import defaultdict
from collections.abc import Iterable, Iterator, Mapping, Sequence
from contextlib import ExitStack, suppress
from functools import partial
from itertools import accumulate, count

import msgspec

from dynamo.backup import format
from dynamo.backup.folder import Folder
from dynamo.backup.format import SavedKey
from dynamo.backup.inspection import sections_in
from dynamo.errors import BatchFailed, RequestError
from dynamo.files import Progress, index
from dynamo.files.catalog import calls, keys, leases, naming
from dynamo.files.manifest import (
    Extent,
    Manifest,
    chunk_key,
    compress_chunk,
    decompress_chunk,
    is_zstd,
)
from dynamo.files.routes import Routes
from dynamo.files.writing import EXTENT_BYTES
from dynamo.store import Reading, Store
from dynamo.system.threads import ThreadPool
from dynamo.values.versions import NOTHING_SEEN

NOTHING = Reading((), NOTHING_SEEN)


class Writer:
    """Writes backup entries into a store, replacing the existing values."""

    def __init__(
        self,
        store: Store,
        folder: Folder,
        puts: ThreadPool,
        extents: ThreadPool,
        progress: Progress,
    ) -> None:
        self._store = store
        self._folder = folder
        self._puts = puts
        self._extents = extents
        self._progress = progress

    def write(self, entries: Sequence[SavedKey], before: Mapping[str, Reading]) -> int:
        """Write the entries, and return how many of them are files."""
        manifests = {entry.key: manifest for entry in entries if (manifest := entry.manifest)}
        if manifests:
            chunks = {entry.key: entry.chunks for entry in entries}
            self._write_files(manifests, chunks, before)
        self._write_values([entry for entry in entries if entry.key not in manifests])
        return len(manifests)

    def _write_files(
        self,
        manifests: Mapping[str, Manifest],
        inline: Mapping[str, Sequence[bytes]],
        before: Mapping[str, Reading],
    ) -> None:
        lease = keys.new_lease()
        numbers = count()
        uploads = {path: keys.upload_name(lease, next(numbers)) for path in manifests}
        new = {
            path: _renamed(file, Routes(self._store, uploads[path]))
            for path, file in manifests.items()
            if not file.depth
        }
        with ExitStack() as stack:
            if keys.uploads_in(manifests.values()):
                leases.take(self._store, lease)
                stack.callback(leases.abandon, [lease])
            small = [path for path in new if inline[path]]
            self._put_chunks(
                [extent for path in small for extent in new[path].extents],
                [stored for path in small for stored in inline[path]],
            )
            pairs = [
                pair
                for path in new
                for pair in zip(format.own_extents(manifests[path]), format.own_extents(new[path]))
            ]
            self._extents.run(lambda pair: self._write_extent(*pair), pairs)
            for path in sorted(manifests.keys() - new.keys()):
                new[path] = self._write_indexed(manifests[path], uploads[path])
            replaced = {path: _files_in(path, before[path]) for path in new}
            calls.raise_failed("restore", new, naming.publish(self._store, new, replaced))

    def _write_indexed(self, saved: Manifest, upload: str) -> Manifest:
        """Upload a large file and rebuild its index, which must refer to the new chunk keys."""
        routes = Routes(self._store, upload)

        def keep(section: bytes) -> str:
            route = routes.anywhere()
            self._store.put(chunk_key(route, 0), compress_chunk(section))
            return route

        def pairs() -> Iterator[tuple[Extent, Extent]]:
            start = 0
            for extent, digests in index.extents(saved, partial(sections_in, self._folder)):
                new = _moved(extent, start, routes)
                start += extent.size_bytes
                builder.add(new, digests)
                if extent.chunk_keys:
                    yield extent, new

        builder = index.Builder(keep)
        self._extents.run(lambda pair: self._write_extent(*pair), pairs())
        top = builder.finish()
        return msgspec.structs.replace(
            saved, extents=top.extents, digests=top.digests, depth=top.depth
        )

    def _write_extent(self, saved: Extent, new: Extent) -> None:
        self._put_chunks([new], self._folder.extent(format.extent_name(saved)))
        self._progress(saved.size_bytes)

    def _put_chunks(self, extents: Iterable[Extent], saved: Iterable[bytes]) -> None:
        """Store the extents' chunks, converted to LZ4 if the cluster has not switched to zstd."""
        keeps_zstd = self._store._writes_zstd()
        keyed = (pair for extent in extents for pair in extent.keyed_chunks if not pair[1].stored)
        chunks = {}
        for (key, chunk), stored in zip(keyed, saved, strict=True):
            chunks[key] = stored
            if is_zstd(stored, chunk.size_bytes) and not keeps_zstd:
                chunks[key] = compress_chunk(decompress_chunk(stored, chunk.size_bytes))
        self._store.multi_put(chunks)

    def _write_values(self, entries: Iterable[SavedKey]) -> None:
        """Write entries that are not files.

        Each key's oldest value replaces what the store has. The others are added as siblings.
        """
        alike: dict[tuple[float, bool], dict[str, bytes]] = defaultdict(dict)
        with_siblings = []
        for entry in entries:
            oldest = entry.values[-1]
            alike[oldest.expires_at, entry.ephemeral][entry.key] = oldest.data
            if len(entry.values) > 1:
                with_siblings.append(entry)
        self._puts.run(lambda kind: self._put_alike(alike[kind], *kind), alike)
        self._puts.run(self._put_siblings, with_siblings)

    def _put_alike(self, items: Mapping[str, bytes], expires_at: float, ephemeral: bool) -> None:
        if ephemeral:
            # An ephemeral put is refused if the key has had a non-ephemeral value. In that
            # case, fall back to an ordinary put.
            with suppress(RequestError, BatchFailed):
                self._store.multi_put(items, ttl_s=_ttl_s(expires_at), ephemeral=True, durable=True)
                return
        self._store.multi_put(items, ttl_s=_ttl_s(expires_at))

    def _put_siblings(self, entry: SavedKey) -> None:
        for value in reversed(entry.values[:-1]):
            ttl_s = _ttl_s(value.expires_at)
            self._store.put(entry.key, value.data, context=NOTHING_SEEN, ttl_s=ttl_s)


def _ttl_s(expires_at: float) -> float | None:
    return max(expires_at - time.time(), 1e-6) if expires_at else None


def _renamed(manifest: Manifest, routes: Routes) -> Manifest:
    """Return a copy of `manifest` whose chunk keys use new routes."""
    starts = accumulate((extent.size_bytes for extent in manifest.extents), initial=0)
    extents = (_moved(extent, start, routes) for extent, start in zip(manifest.extents, starts))
    return msgspec.structs.replace(manifest, extents=tuple(extents))


def _moved(extent: Extent, start: int, routes: Routes) -> Extent:
    """Return a copy of the extent that begins at the byte `start`, with a new route."""
    return msgspec.structs.replace(extent, route=routes.of_extent(start / EXTENT_BYTES))


def _files_in(path: str, reading: Reading) -> Reading:
    """Return `reading` if all its values are files, which the trash can keep, or else `NOTHING`."""
    return reading if all(format.manifest_of(path, value) for value in reading.values) else NOTHING
