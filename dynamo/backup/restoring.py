"""Writes a backup into a store, as a client: the cluster may have any size and engine.

`Restore.check` reads all that `Restore.write` will read, and compares it with the store. What the
store has already is not written again, so an interrupted restore can be repeated.

A file is uploaded anew, under a lease like any upload, so the collector leaves its chunks alone.
"""

import time
from collections import Counter, defaultdict
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from contextlib import ExitStack, suppress
from enum import Enum, auto
from itertools import count

import msgspec

from dynamo.backup import format
from dynamo.backup.folder import Folder
from dynamo.backup.format import Backup, Entry, Segment, Value
from dynamo.backup.pipeline import Pipeline, Progress
from dynamo.backup.saving import JOBS, SUCCESS, is_saved
from dynamo.backup.upkeep import extents_of
from dynamo.catalog import calls, keys, leases, naming, sharing
from dynamo.errors import BatchFailed, RequestError
from dynamo.manifest import Extent, Manifest
from dynamo.paths import check_writable, parents
from dynamo.store import Reading, Store
from dynamo.values.versions import NOTHING_SEEN

NOTHING = Reading((), NOTHING_SEEN)
GROUP_KEYS = 4000
GROUP_BYTES = 8 << 20
"""Segments are restored in groups of this size: one alone has too few keys for each partition."""


class Found(Enum):
    """What the store has at the key of an entry."""

    NOTHING = auto()
    """Or only a part of the entry."""
    SAME = auto()
    OTHER = auto()


class Restore:
    """The restore of those keys of `backup` that begin with one of `prefixes`. `adapt` returns an
    entry as the store must have it."""

    def __init__(
        self,
        store: Store,
        folder: Folder,
        backup: Backup,
        prefixes: Sequence[str] = ("",),
        adapt: Callable[[Entry], Entry] = lambda entry: entry,
    ) -> None:
        self._store = store
        self._folder = folder
        self._prefixes = tuple(prefixes)
        self._adapt = adapt
        self._left_out = frozenset(backup.left_out)
        segments = [one for one in backup.segments if _may_have(one, self._prefixes)]
        self._groups = list(_in_groups(segments))
        self.size_bytes = _size_bytes(segments)
        """What `check` and `write` each report as progress."""

    def check(self, seen: Callable[[str, Found], object], progress: Progress = int) -> None:
        """Call `seen` for each key; change nothing. Raises `Damaged`, and `RequestError` if a file
        of the backup is a folder in the store, or the reverse."""
        is_empty = not any(map(is_saved, self._store.list("")))

        def check_extent(extent: Extent) -> None:
            self._folder.extent(format.extent_name(extent))
            progress(extent.size_bytes)

        def check_group(group: Sequence[Segment]) -> dict[str, Found]:
            entries = self._entries(group)
            extents = extents_of(entries)
            of_extents.run(check_extent, extents)
            progress(_size_bytes(group) - sum(extent.size_bytes for extent in extents))
            if is_empty:
                return dict.fromkeys((entry.key for entry in entries), Found.NOTHING)
            found, readings = self._compare(entries)
            new = {one.key for one in entries if not readings[one.key].values and one.manifest}
            check_writable(self._store, new.difference(*map(parents, new)))
            return found

        with Pipeline(4) as of_groups, Pipeline(4) as of_extents:
            for found in of_groups.map(check_group, self._groups):
                for key, one in found.items():
                    seen(key, one)

    def write(
        self, is_wanted: Callable[[str, Found], bool], progress: Progress = int
    ) -> Counter[str]:
        """Write the keys that differ, if `is_wanted`. Returns how many "files" and other "keys"
        were written, were the "same", and were "kept" as the store has them."""
        last: list[Entry] = []

        def write(entries: Sequence[Entry]) -> tuple[Counter[str], int]:
            found, readings = self._compare(entries)
            differing = [entry for entry in entries if found[entry.key] is not Found.SAME]
            wanted = [self._adapt(one) for one in differing if is_wanted(one.key, found[one.key])]
            files = writer.write(wanted, readings)
            same, kept = len(entries) - len(differing), len(differing) - len(wanted)
            counts = Counter(files=files, keys=len(wanted) - files, same=same, kept=kept)
            return counts, sum(extent.size_bytes for extent in extents_of(wanted))

        def write_group(group: Sequence[Segment]) -> Counter[str]:
            entries = self._entries(group)
            last.extend(entry for entry in entries if _completes(entry.key))
            counts, reported_bytes = write([one for one in entries if not _completes(one.key)])
            progress(_size_bytes(group) - reported_bytes)
            return counts

        with Pipeline(4) as groups, Pipeline(32) as puts, Pipeline(4) as extents:
            writer = _Writer(self._store, self._folder, puts, extents, progress)
            counts = sum(groups.map(write_group, self._groups), Counter[str]())
            for batch in format.in_segments(sorted(last, key=lambda entry: entry.key)):
                counts += write(batch)[0]
        return counts

    def _entries(self, group: Iterable[Segment]) -> list[Entry]:
        now = time.time()
        entries = (_as_of(entry, now) for one in group for entry in self._folder.segment(one.name))
        return [
            entry
            for entry in entries
            if entry.values and entry.key.startswith(self._prefixes)
            if entry.key not in self._left_out
        ]

    def _compare(self, entries: Sequence[Entry]) -> tuple[dict[str, Found], dict[str, Reading]]:
        readings = self._store.multi_get([entry.key for entry in entries])
        found = {entry.key: self._found(entry, readings[entry.key]) for entry in entries}
        same_files = {
            key: manifest
            for key, reading in readings.items()
            if found[key] is Found.SAME and (manifest := format.manifest_of(key, reading.values[0]))
        }
        return found | dict.fromkeys(self._lacking_chunks(same_files), Found.NOTHING), readings

    def _lacking_chunks(self, manifests: Mapping[str, Manifest]) -> Iterator[str]:
        """A file may have kept its manifest when the nodes of a chunk were lost."""
        small = {path: one for path, one in manifests.items() if format.is_inline(one)}
        chunks = self._store.multi_get(key for one in small.values() for key in one.chunk_keys)
        for path, manifest in manifests.items():
            if path in small:
                is_whole = all(chunks[key].values for key in manifest.chunk_keys)
            else:
                is_whole = not sharing.missing_chunks(self._store, [manifest])
            if not is_whole:
                yield path

    def _found(self, entry: Entry, reading: Reading) -> Found:
        if not reading.values:
            return Found.NOTHING
        if manifest := entry.manifest:
            present = format.manifest_of(entry.key, reading.values[0])
            is_same = present is not None and _contents(present) == _contents(manifest)
            return Found.SAME if is_same else Found.OTHER
        for form in (entry, self._adapt(entry)):
            values = {value.data for value in form.values}
            if values.issuperset(reading.values):  # with fewer siblings, a restore was interrupted
                return Found.SAME if len(values) == len(reading.values) else Found.NOTHING
        return Found.OTHER


class _Writer:
    """Writes entries in the place of what the store has."""

    def __init__(
        self, store: Store, folder: Folder, puts: Pipeline, extents: Pipeline, progress: Progress
    ) -> None:
        self._store = store
        self._folder = folder
        self._puts = puts
        self._extents = extents
        self._progress = progress

    def write(self, entries: Sequence[Entry], before: Mapping[str, Reading]) -> int:
        """Returns how many of them are files."""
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
        lease, numbers = keys.new_lease(), count()
        new = {
            path: _renamed(manifest, keys.upload_name(lease, next(numbers)))
            for path, manifest in manifests.items()
        }
        with ExitStack() as stack:
            if keys.uploads_in(new.values()):
                leases.take(self._store, lease)
                stack.callback(leases.abandon, [lease])
            self._store.multi_put(
                {key: data for path in new for key, data in zip(new[path].chunk_keys, inline[path])}
            )
            pairs = [
                pair
                for path in new
                for pair in zip(format.own_extents(manifests[path]), format.own_extents(new[path]))
            ]
            self._extents.run(lambda pair: self._write_extent(*pair), pairs)
            replaced = {path: _files_in(path, before[path]) for path in new}
            calls.raise_failed("restore", new, naming.publish(self._store, new, replaced))

    def _write_extent(self, saved: Extent, new: Extent) -> None:
        chunks = self._folder.extent(format.extent_name(saved))
        self._store.multi_put(dict(zip(new.chunk_keys, chunks, strict=True)))
        self._progress(saved.size_bytes)

    def _write_values(self, entries: Iterable[Entry]) -> None:
        """The oldest value of each key replaces what is there; its siblings replace nothing."""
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
            with suppress(RequestError, BatchFailed):  # refused for a key that had a lasting value
                self._store.multi_put(items, ttl_s=_ttl_s(expires_at), ephemeral=True, durable=True)
                return
        self._store.multi_put(items, ttl_s=_ttl_s(expires_at))

    def _put_siblings(self, entry: Entry) -> None:
        for value in reversed(entry.values[:-1]):
            ttl_s = _ttl_s(value.expires_at)
            self._store.put(entry.key, value.data, context=NOTHING_SEEN, ttl_s=ttl_s)


def _may_have(segment: Segment, prefixes: Iterable[str]) -> bool:
    return any(segment.first[: len(prefix)] <= prefix <= segment.last for prefix in prefixes)


def _in_groups(segments: Iterable[Segment]) -> Iterator[list[Segment]]:
    group: list[Segment] = []
    for segment in segments:
        group.append(segment)
        if sum(one.keys for one in group) >= GROUP_KEYS or _size_bytes(group) >= GROUP_BYTES:
            yield group
            group = []
    if group:
        yield group


def _size_bytes(segments: Iterable[Segment]) -> int:
    return sum(segment.size_bytes for segment in segments)


def _completes(key: str) -> bool:
    """True for keys which say that an output or a job is complete. They are written last."""
    return key.endswith(":status") if key.startswith(JOBS) else key.endswith(SUCCESS)


def _as_of(entry: Entry, now: float) -> Entry:
    """Without the values that have expired."""
    live: list[Value] = [value for value in entry.values if not 0 < value.expires_at <= now]
    if len(live) == len(entry.values):
        return entry
    return msgspec.structs.replace(entry, values=tuple(live))


def _ttl_s(expires_at: float) -> float | None:
    return max(expires_at - time.time(), 1e-6) if expires_at else None


def _renamed(manifest: Manifest, upload: str) -> Manifest:
    """The same file with the chunks of another upload."""
    extents = (
        msgspec.structs.replace(extent, route=f"{upload}:{number:05d}")
        for number, extent in enumerate(manifest.extents)
    )
    return msgspec.structs.replace(manifest, extents=tuple(extents))


def _contents(manifest: Manifest) -> list[tuple[int, int]]:
    return [(one.size_bytes, one.crc32) for extent in manifest.extents for one in extent.chunks]


def _files_in(path: str, reading: Reading) -> Reading:
    """What `dynamo undelete` can keep of a reading: files, not plain values."""
    return reading if all(format.manifest_of(path, one) for one in reading.values) else NOTHING
