"""The index of a large file: a tree of manifests, so that a range costs the same in any file.

A manifest has at most `FAN_OUT` extents, which hold 1 GiB. Those of a larger file are divided among
*sections*. A section is itself a manifest, and is stored like a chunk. In the manifest above it,
one extent stands for it: with the section's range of the file, and the section as its only chunk.
`Manifest.depth` counts the levels below; a file of 5 TB has three.

Offsets are those in the whole file. The digest of a section covers the digests in it, so the
manifest at the path seals all contents.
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
"""Returns what is stored of sections, by key. It leaves out those that are lost, or raises."""


class Builder:
    """Makes the manifest of a file from its extents, in constant memory.

    `keep` must store a section as the one chunk of a new extent, and return that extent's route.
    """

    def __init__(self, keep: Callable[[bytes], str]) -> None:
        self._keep = keep
        self._levels: list[list[tuple[Extent, bytes]]] = [[]]
        """By depth, the extents that are in no section yet, with their digests."""
        self._size_bytes = 0

    def add(self, extent: Extent, digests: bytes) -> None:
        """Append an extent, whatever its offset was. `digests` is empty if it has none."""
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
        """Move the extents of a level into a section."""
        section = msgspec.structs.replace(self._manifest(depth), modified_at=0.0)
        self._levels[depth] = []
        data = msgspec.msgpack.encode(section)
        first = section.extents[0]
        last = section.extents[-1]
        chunks = (Chunk(len(data), crc32(data)),)
        extent = Extent(
            self._keep(data), first.offset, section.size_bytes, last.ends_record, chunks
        )
        self._add(depth + 1, extent, digest_of(data) if section.is_sealed else b"")

    def _manifest(self, depth: int) -> Manifest:
        extents = [extent for extent, _ in self._levels[depth]]
        digests = [one for _, one in self._levels[depth]]
        manifest = of_extents(extents, b"".join(digests) if all(digests) else b"")
        return msgspec.structs.replace(manifest, depth=depth)


def section_in(reading: Reading, wanted: Expected, depth: int) -> Manifest:
    """The section that was read, which must have this depth. Raises `CorruptData`."""
    data = checked(wanted.key, wanted.chunk, reading, wanted.digest)
    with suppress(*UNDECODABLE):
        section = msgspec.msgpack.decode(data, type=Manifest)
        if section.depth == depth and _keeps_to_its_owner(wanted, section):
            return section
    raise CorruptData(f"chunk {wanted.key} is not the part of an index that its file takes it for")


def _keeps_to_its_owner(wanted: Expected, section: Manifest) -> bool:
    """The index of a task's file may name no other upload. Workers check that a sandboxed task
    reports only chunks of its run, and they see only the top of an index. The key of a section
    shows its owner, so a section must be stored under a valid key, and never inline."""
    upload = keys.upload_of(wanted.key)
    if wanted.chunk.stored or not upload:
        return False
    return not keys.owner_of(upload) or keys.uploads_in([section]) <= {upload}


def tree(manifest: Manifest, load: Load) -> Iterator[Manifest]:
    """All sections of a file, each after those below it, and then its manifest. Together they name
    all of its chunks. Sections that are lost or changed are skipped."""
    seen: set[str] = set()  # a forged index could name a few sections billions of times

    def walk(above: Manifest) -> Iterator[Manifest]:
        wanted = {one.key: one for one in expected_of(above)} if above.depth else {}
        new = iter([one for key, one in wanted.items() if key not in seen])
        seen.update(wanted)
        while batch := list(islice(new, SECTIONS_AT_ONCE)):
            stored = load(batch)
            for one in (one for one in batch if one.key in stored):
                try:
                    section = section_in(Reading((stored[one.key],), {}), one, above.depth - 1)
                except CorruptData:
                    continue
                yield from walk(section)
        yield above

    return walk(manifest)


def extents(manifest: Manifest, load: Load) -> Iterator[tuple[Extent, bytes]]:
    """The extents with the contents of a file in order, each with its digests; as in `tree`."""
    for section in tree(manifest, load):
        if not section.depth:
            yield from section.sealed_extents
