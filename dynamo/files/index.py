"""The index of a large file: a tree of manifests, which keeps range reads cheap at any size.

A manifest lists at most `FAN_OUT` extents (groups of chunks), or 1 GiB. The extents of a
larger file are divided among *sections*. A section is itself a manifest, and is stored like a
chunk. Its parent represents it by one extent, which covers the section's byte range and has
the section as its only chunk. `Manifest.depth` is the number of levels below a manifest; a
file of 5 TB has three.

Offsets are relative to the whole file. A section's digest covers the digests inside it, so
the root manifest verifies all contents, as in a Merkle tree.
"""

from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import suppress
from itertools import islice

import msgspec

from dynamo.crc import crc32
from dynamo.errors import UNDECODABLE, CorruptData
from dynamo.files.catalog import keys
from dynamo.files.chunks import Expected, checked, expected_of
from dynamo.files.manifest import Chunk, Extent, Manifest, digest_of, of_extents
from dynamo.store import Reading

FAN_OUT = 64
SECTIONS_AT_ONCE = 32

Load = Callable[[Sequence[Expected]], Mapping[str, bytes]]
"""A function that returns the stored bytes of index sections by key.

For a lost section, it may either leave out the key or raise.
"""


class Builder:
    """Builds a file's manifest, and its index if needed, from extents in constant memory.

    `keep` must store an encoded index section as the only chunk of a new extent, and return
    that extent's `route`.
    """

    def __init__(self, keep: Callable[[bytes], str]) -> None:
        self._keep = keep
        self._levels: list[list[tuple[Extent, bytes]]] = [[]]
        """For each level of the tree, the (extent, digests) pairs not yet stored in a section."""
        self._size_bytes = 0

    def add(self, extent: Extent, digests: bytes) -> None:
        """Append an extent to the file, adjusting its offset. `digests` may be empty."""
        self._add(0, msgspec.structs.replace(extent, offset=self._size_bytes), digests)
        self._size_bytes += extent.size_bytes

    def finish(self, writer: str = "") -> Manifest:
        for last, digests in self._levels[0][-1:]:
            self._levels[0][-1] = msgspec.structs.replace(last, ends_record=True), digests
        depth = 0
        while depth < len(self._levels) - 1:  # closing a level may add another
            self._close(depth)
            depth += 1
        return msgspec.structs.replace(self._manifest(depth), writer=writer)

    def _add(self, depth: int, extent: Extent, digests: bytes) -> None:
        if depth == len(self._levels):
            self._levels.append([])
        elif len(self._levels[depth]) == FAN_OUT:
            self._close(depth)
        self._levels[depth].append((extent, digests))

    def _close(self, depth: int) -> None:
        """Store a level's pending extents as an index section, and add that to the level above."""
        section = msgspec.structs.replace(self._manifest(depth), modified_at=0.0)
        self._levels[depth] = []
        data = msgspec.msgpack.encode(section)
        first = section.extents[0]
        last = section.extents[-1]
        chunks = (Chunk(len(data), crc32(data)),)
        extent = Extent(
            self._keep(data), first.offset, section.size_bytes, last.ends_record, chunks
        )
        self._add(depth + 1, extent, digest_of(data) if section._is_sealed else b"")

    def _manifest(self, depth: int) -> Manifest:
        extents = [extent for extent, _ in self._levels[depth]]
        digests = [extent_digests for _, extent_digests in self._levels[depth]]
        manifest = of_extents(extents, b"".join(digests) if all(digests) else b"")
        return msgspec.structs.replace(manifest, depth=depth)


def section_in(reading: Reading, wanted: Expected, depth: int) -> Manifest:
    """Verify and decode an index section of the given depth, or raise `CorruptData`."""
    data = checked(wanted.key, wanted.chunk, reading, wanted.digest)
    with suppress(*UNDECODABLE):
        section = msgspec.msgpack.decode(data, type=Manifest)
        if section.depth == depth and _keeps_to_its_owner(wanted, section):
            return section
    raise CorruptData(f"chunk {wanted.key} is not the index section that its file expects")


def _keeps_to_its_owner(wanted: Expected, section: Manifest) -> bool:
    """Return whether an index section refers only to chunks that its writer may use.

    A section written by a task may refer only to its own upload. Workers check that a sandboxed
    task reports only chunks of its run, but they see only the root of an index. A section's key
    shows which run wrote it, so a section must have a valid chunk key and must not be inline.
    """
    upload = keys.upload_of(wanted.key)
    if wanted.chunk.stored or not upload:
        return False
    return not keys.owner_of(upload) or keys.uploads_in([section]) <= {upload}


def tree(manifest: Manifest, load: Load) -> Iterator[Manifest]:
    """Yield all index sections of a file, children first, and finally the manifest itself.

    Together they list all chunks of the file. Missing and corrupt sections are skipped.
    """
    # Visit each section once, because a forged index could list it billions of times.
    seen: set[str] = set()

    def walk(parent: Manifest) -> Iterator[Manifest]:
        wanted = {child.key: child for child in expected_of(parent)} if parent.depth else {}
        new = iter([child for key, child in wanted.items() if key not in seen])
        seen.update(wanted)
        while batch := list(islice(new, SECTIONS_AT_ONCE)):
            stored = load(batch)
            for child in batch:
                if child.key not in stored:
                    continue
                try:
                    section = section_in(Reading((stored[child.key],), {}), child, parent.depth - 1)
                except CorruptData:
                    continue
                yield from walk(section)
        yield parent

    return walk(manifest)


def extents(manifest: Manifest, load: Load) -> Iterator[tuple[Extent, bytes]]:
    """Yield a file's data extents in order, with their digests, skipping lost index sections."""
    for section in tree(manifest, load):
        if not section.depth:
            yield from section._sealed_extents
