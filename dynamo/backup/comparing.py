"""Compares the entries of a backup with the current values in a store.

Files are compared by the SHA-256 of their chunks. A CRC-32 is not enough, because it is the same
for all files of one size that end with their own CRC-32. Even if the manifests are equal, the
chunks in the store must be read, because they may be lost or corrupt.
"""

import math
from collections.abc import Callable, Iterator, Mapping, Sequence
from enum import Enum, auto
from functools import partial
from itertools import chain, zip_longest
from typing import NamedTuple

import msgspec

from dynamo.backup import format
from dynamo.backup.folder import Folder
from dynamo.backup.format import SavedKey
from dynamo.backup.inspection import sections_in
from dynamo.files import index
from dynamo.files.catalog import damage
from dynamo.files.chunks import expected_of
from dynamo.files.manifest import Manifest, decompress_chunk, digest_of, of_extents
from dynamo.store import Reading, Store

EXPIRY_TOLERANCE_S = 1.0
"""Expiry times that are this close are equal, because a restore can't reproduce them exactly."""


class Found(Enum):
    """How a key's value in the store compares with its entry in the backup."""

    NOTHING = auto()
    """The key is missing or incomplete in the store: it lacks some siblings or intact chunks."""
    SAME = auto()
    OTHER = auto()


class Compared(NamedTuple):
    """The result of comparing each key with the backup, and the store's reading of each key."""

    found: dict[str, Found]
    readings: dict[str, Reading]


class Comparison:
    """Compares backup entries with the values in a store. Thread-safe.

    `adapt` converts an entry to the form in which a restore would write it.
    """

    def __init__(self, store: Store, folder: Folder, adapt: Callable[[SavedKey], SavedKey]) -> None:
        self._store = store
        self._folder = folder
        self._adapt = adapt
        self._from_store: index.Load = lambda wanted: damage.read(store, wanted)[0]
        self._from_folder = partial(sections_in, folder)
        self._refuted: dict[tuple[str, bytes], Found] = {}
        """The results for files whose manifests match the backup but whose chunks don't.

        The keys are (path, encoded manifest).
        """

    def by_contents(self, entries: Sequence[SavedKey]) -> Compared:
        """Compare entries with the store, reading the chunks of files whose manifests match."""
        results, readings = self.by_manifests(entries)
        same = [entry for entry in entries if results[entry.key] is Found.SAME and entry.manifest]
        present = {entry.key: _manifest_in(entry.key, readings[entry.key]) for entry in same}
        verdicts = self._read({entry: file for entry in same if (file := present[entry.key])})
        self._refuted |= {(path, readings[path].values[0]): verdicts[path] for path in verdicts}
        return Compared(results | verdicts, readings)

    def by_manifests(self, entries: Sequence[SavedKey]) -> Compared:
        """Compare entries with the store, without reading the contents of files.

        Differences that `by_contents` found earlier are taken into account.
        """
        readings = self._store.multi_get([entry.key for entry in entries])
        return Compared(
            {entry.key: self._compare_entry(entry, readings[entry.key]) for entry in entries},
            readings,
        )

    def expiring_early(self, entries: Sequence[SavedKey]) -> Iterator[str]:
        """Yield the plain keys with a value that expires earlier in the store than when saved."""
        plain = {entry.key: entry for entry in entries if not entry.manifest}
        for key, copy in self._store.multi_get_versions(plain).items():
            saved = {value.data: value.expires_at or math.inf for value in plain[key].values}
            if any(
                0 < version.expires_at < saved.get(version.value, 0) - EXPIRY_TOLERANCE_S
                for version in copy.versions
                if version.value is not None
            ):
                yield key

    def _compare_entry(self, entry: SavedKey, reading: Reading) -> Found:
        if not reading.values:
            return Found.NOTHING
        if manifest := entry.manifest:
            present = _manifest_in(entry.key, reading)
            if present is None or not self._may_be_equal(present, manifest):
                return Found.OTHER
            return self._refuted.get((entry.key, reading.values[0]), Found.SAME)
        for form in (entry, self._adapt(entry)):
            values = [value.data for value in form.values]
            if set(values) == set(reading.values):
                return Found.SAME
            # An interrupted restore leaves the oldest siblings, because it writes those first.
            oldest_first = list(dict.fromkeys(reversed(values)))
            if set(oldest_first[: len(reading.values)]) == set(reading.values):
                return Found.NOTHING
        return Found.OTHER

    def _may_be_equal(self, present: Manifest, saved: Manifest) -> bool:
        """Return False if the manifests or their indexes show that two files differ."""
        if present == saved:
            return True
        if present.headers != saved.headers:
            return False
        pairs = zip_longest(_outline(present, self._from_store), _outline(saved, self._from_folder))
        for in_store, in_backup in pairs:
            if in_store is None or in_backup is None or in_store[:2] != in_backup[:2]:
                return False
            # Compare the digests too, unless a file is from a release without them.
            if in_store[2] and in_backup[2] and in_store[2] != in_backup[2]:
                return False
        return True

    def _read(self, present: Mapping[SavedKey, Manifest]) -> dict[str, Found]:
        """Read the files in the store, and return a result for each that is damaged or differs."""
        wanted = {}
        differing = set()
        for entry, file in present.items():
            saved = entry.manifest
            assert saved is not None
            wanted[entry.key] = file
            # If both manifests have digests, those were already compared. Otherwise check the
            # store's chunks against the digests of the backup's chunks.
            if not (file._is_sealed and saved._is_sealed):
                flat = _flat(file, self._from_store)
                digests = self._digests(entry, saved)
                wanted[entry.key] = msgspec.structs.replace(flat, digests=digests)
                if flat.size_bytes != saved.size_bytes or (
                    file._is_sealed and flat.digests != digests
                ):
                    differing.add(entry.key)
        problems = damage.by_reading(self._store, wanted)
        for entry, file in present.items():
            is_changed = damage.Problem.CHANGED in problems.get(entry.key, {}).values()
            if is_changed and not file._is_sealed:
                differing.add(entry.key)
        return dict.fromkeys(problems, Found.NOTHING) | dict.fromkeys(differing, Found.OTHER)

    def _digests(self, entry: SavedKey, saved: Manifest) -> bytes:
        """Return the chunk digests of a file in the backup, computing them if necessary."""
        flat = _flat(saved, self._from_folder)
        if saved._is_sealed:
            return flat.digests
        objects = [] if format.is_inline(saved) else [e for e in flat.extents if e.chunk_keys]
        extents = map(self._folder.extent, map(format.extent_name, objects))
        stored = chain(entry.chunks, chain.from_iterable(extents))
        return b"".join(
            digest_of(decompress_chunk(chunk.stored or next(stored), chunk.size_bytes))
            for extent in flat.extents
            for chunk in extent.chunks
        )


def _manifest_in(path: str, reading: Reading) -> Manifest | None:
    return format.manifest_of(path, reading.values[0])


def _outline(manifest: Manifest, load: index.Load) -> Iterator[tuple[int, int, bytes | None]]:
    """Yield the size, CRC-32 and digest of each data chunk of a file."""
    leaves = (section for section in index.tree(manifest, load) if not section.depth)
    chunks = (chunk for leaf in leaves for chunk in expected_of(leaf))
    return ((chunk.size_bytes, chunk.crc32, digest) for _, chunk, digest in chunks)


def _flat(manifest: Manifest, load: index.Load) -> Manifest:
    """Return a manifest that lists all of the file's extents directly, without an index."""
    if not manifest.depth:
        return manifest
    extents = list(index.extents(manifest, load))
    digests = b"".join(digests for _, digests in extents) if manifest._is_sealed else b""
    return of_extents([extent for extent, _ in extents], digests)
