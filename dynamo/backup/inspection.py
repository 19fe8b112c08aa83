"""Checks a backup's segments and extents against the manifests, and reports the affected files."""

from collections.abc import Callable, Iterator, Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from typing import NamedTuple

from dynamo.backup import format
from dynamo.backup.folder import Damaged, Folder
from dynamo.backup.format import SavedKey, Segment
from dynamo.files import Progress, index
from dynamo.files.chunks import Expected, expected_of
from dynamo.files.manifest import Extent, Manifest, route_of
from dynamo.system.threads import ThreadPool

OTHER_CONTENTS = "does not match the file that was backed up"

Choice = Callable[[list[SavedKey]], list[SavedKey]]


@dataclass
class Damage:
    """The damage found in a backup. An instance is falsy if there is none."""

    objects: dict[str, str] = field(default_factory=dict)
    """The damaged files in the folder of backups, each with its problem."""
    files: set[str] = field(default_factory=set)
    """The store paths of the files that can't be restored because of the damage."""
    segments: set[Segment] = field(default_factory=set)
    """The segments that can't be read. Only the first and last key of each are known."""

    def __bool__(self) -> bool:
        return bool(self.objects)

    def add(self, other: "Damage") -> None:
        self.objects |= other.objects
        self.files |= other.files
        self.segments |= other.segments


class Inspected(NamedTuple):
    """The entries of a segment that can be restored, and the damage of the others."""

    entries: list[SavedKey]
    damage: Damage


class SavedExtent(NamedTuple):
    """An extent (a group of chunks) saved as its own backup file, with its expected chunks."""

    extent: Extent
    expected: list[Expected]
    file_bytes: int
    """The bytes of file contents in this extent; 0 if it holds part of a large file's index."""

    @property
    def name(self) -> str:
        return format.extent_name(self.extent)


class Inspector:
    """Checks the segments of a backup for damage. Thread-safe.

    Each extent file is read only once, in the thread pool `extents`.
    """

    def __init__(self, folder: Folder, extents: ThreadPool, progress: Progress) -> None:
        self._folder = folder
        self._extents = extents
        self._progress = progress
        self._sizes: dict[str, int] = {}
        """The total stored size of the chunks in each intact extent file, by name."""
        self._problems: dict[str, str] = {}

    def inspect(self, segment: Segment, chosen: Choice = list) -> Inspected:
        """Check the entries of a segment that the filter `chosen` selects.

        The size of the whole segment is reported as progress, regardless of the filter.
        """
        try:
            entries = chosen(self._folder.segment(segment.name))
        except Damaged as damaged:
            self._progress(segment.size_bytes)
            return Inspected([], Damage({damaged.name: damaged.problem}, segments={segment}))
        manifests = {entry.key: manifest for entry in entries if (manifest := entry.manifest)}
        extents = (saved for file in manifests.values() for saved in self._extents_of(file))
        self._progress(segment.size_bytes - sum(self._extents.lazy_map(self._read_extent, extents)))
        damage = Damage()
        for entry in entries:
            if entry.key in manifests:
                damage.add(self._damage_of(segment, entry, manifests[entry.key]))
        return Inspected([entry for entry in entries if entry.key not in damage.files], damage)

    def stored_bytes(self, entry: SavedKey) -> int:
        """Return the size of one replica of an entry that `inspect` has found intact."""
        names = (saved.name for saved in self._extents_of(entry.manifest))
        inline = (*entry.chunks, *(value.data for value in entry.values))
        return len(entry.key) + sum(map(len, inline)) + sum(self._sizes[name] for name in names)

    def _extents_of(self, manifest: Manifest | None) -> Iterator[SavedExtent]:
        """Yield a file's saved extents, including damaged index sections but nothing below them."""

        def load(wanted: Sequence[Expected]) -> dict[str, bytes]:
            stored: dict[str, bytes] = {}
            for section in wanted:
                with suppress(Damaged):
                    stored |= sections_in(self._folder, [section])
            return stored

        return saved_extents(manifest, load)

    def _read_extent(self, saved: SavedExtent) -> int:
        name = saved.name
        if name not in self._sizes and name not in self._problems:
            try:
                chunks = checked_extent(self._folder, saved.extent, saved.expected)
                self._sizes[name] = sum(map(len, chunks))
            except Damaged as damaged:
                self._problems[name] = damaged.problem
        self._progress(saved.file_bytes)
        return saved.file_bytes

    def _damage_of(self, segment: Segment, entry: SavedKey, manifest: Manifest) -> Damage:
        names = (saved.name for saved in self._extents_of(manifest))
        objects = {name: self._problems[name] for name in names if name in self._problems}
        if not has_intact_chunks(entry):
            objects[segment.name] = OTHER_CONTENTS
        return Damage(objects, {entry.key} if objects else set())


def keyed_chunks(manifest: Manifest) -> list[Expected]:
    """Return the chunks of a file that are stored under their own keys, outside its manifest."""
    return [entry for entry in expected_of(manifest) if not entry.chunk.stored]


def saved_extents(manifest: Manifest | None, load: index.Load) -> Iterator[SavedExtent]:
    """Yield the extents of a file and of its index that a backup saves as separate files."""
    if manifest is None or format.is_inline(manifest):
        return
    for section in index.tree(manifest, load):
        by_key = {entry.key: entry for entry in expected_of(section)}
        for extent in section.extents:
            if expected := [by_key[key] for key in extent.chunk_keys]:
                yield SavedExtent(extent, expected, 0 if section.depth else extent.size_bytes)


def sections_in(folder: Folder, wanted: Sequence[Expected]) -> dict[str, bytes]:
    """Read sections of a large file's index from the backup, by key. May raise `Damaged`."""
    stored = {}
    for section in wanted:
        extent = Extent(route_of(section.key), 0, 0, False, (section.chunk,))
        stored[section.key] = checked_extent(folder, extent, [section])[0]
    return stored


def checked_extent(folder: Folder, extent: Extent, expected: Sequence[Expected]) -> list[bytes]:
    """Read an extent's chunks from the backup. Raises `Damaged` unless they match `expected`."""
    name = format.extent_name(extent)
    chunks = folder.extent(name)
    if not _match(expected, chunks):
        raise Damaged(folder.url, name, OTHER_CONTENTS)
    return chunks


def has_intact_chunks(entry: SavedKey) -> bool:
    """Return whether the chunks saved inside an entry, if any, match the file's manifest."""
    manifest = entry.manifest
    if manifest is None or not format.is_inline(manifest):
        return True
    return _match(keyed_chunks(manifest), entry.chunks)


def _match(expected: Sequence[Expected], chunks: Sequence[bytes]) -> bool:
    return len(expected) == len(chunks) and all(map(Expected.matches, expected, chunks))
