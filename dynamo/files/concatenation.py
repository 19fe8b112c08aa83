"""Concatenates files by reusing their chunks, without reading or copying their contents."""

from collections.abc import Iterable, Iterator
from contextlib import contextmanager
from itertools import count

import msgspec

import dynamo.files.index as index
from dynamo.files.catalog import keys, leases, naming
from dynamo.files.manifest import Extent, Manifest, chunk_key, compress_chunk, of_extents
from dynamo.files.ranges import extents_between
from dynamo.store import Store


@contextmanager
def concatenated(store: Store, manifests: Iterable[Manifest]) -> Iterator[Manifest]:
    """Yield the manifest of the concatenated files, to be published within the `with` block.

    A large result needs a new index, which a lease protects until the block ends. Raises
    `LeaseEnded` after the block if that lease has expired.

    Don't publish both the result and its source files, except through `catalog.moves`. They
    share their chunks, so purging one file would destroy the other.
    """
    lease = keys.new_lease()
    numbers = count()
    waiting: dict[str, bytes] = {}

    def keep(section: bytes) -> str:
        if not (number := next(numbers)):
            leases.take(store, lease)
        route = f"{keys.upload_name(lease)}:{number:05d}"
        waiting[chunk_key(route, 0)] = compress_chunk(section)
        if len(waiting) == index.SECTIONS_AT_ONCE:
            store.multi_put(waiting)
            waiting.clear()
        return route

    try:
        builder = index.Builder(keep)
        for file in manifests:
            for extent, digests in extents_between(store, file, 0, file.size_bytes):
                builder.add(_inner_extent(extent, file), digests)
        joined = builder.finish(store.person)
        if waiting:
            store.multi_put(waiting)
        yield joined
        if leases.is_held(lease) and leases.ended(store, [lease]):
            raise naming.LeaseEnded(
                "a joined file may have lost its index: this process was silent for longer than "
                "reap_after_s; write the file again"
            )
        leases.release(store, [lease])
    finally:
        leases.abandon([lease])


def concatenate(manifests: Iterable[Manifest]) -> Manifest:
    """Concatenate the manifests of a few files without accessing the store.

    Unlike `concatenated`, this accepts no file with an index, and builds no index.
    """
    manifests = list(manifests)
    if any(file.depth for file in manifests):
        raise ValueError("a file with an index can be joined only by `concatenated`")
    extents: list[Extent] = []
    size_bytes = 0
    for file in manifests:
        within = (_inner_extent(extent, file) for extent in file.extents)
        extents += (
            msgspec.structs.replace(extent, offset=size_bytes + extent.offset) for extent in within
        )
        size_bytes += file.size_bytes
    extents[-1:] = [msgspec.structs.replace(last, ends_record=True) for last in extents[-1:]]
    is_sealed = all(file._is_sealed for file in manifests)
    digests = b"".join(file.digests for file in manifests) if is_sealed else b""
    return of_extents(extents, digests, manifests[0].writer if manifests else "")


def _inner_extent(extent: Extent, file: Manifest) -> Extent:
    """Return `extent` for use inside a concatenation, clearing `ends_record` if it ends `file`.

    A file's last extent has that flag even without a final newline.
    """
    is_last = extent.offset + extent.size_bytes == file.size_bytes
    return msgspec.structs.replace(extent, ends_record=False) if is_last else extent
