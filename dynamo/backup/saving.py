"""Takes a backup of a running cluster.

A backup is not a snapshot: each key is read at some moment after the backup began. Three rules
keep related keys consistent:

- Jobs are read before files, so the backup contains the output of each job that has succeeded.
- Jobs and files are each listed a second time to add new keys, and replaced files are saved again.
  Otherwise a file that was moved to a part of the listing already read would be missed.
- If an output's `_SUCCESS` has changed in the meantime, the files are read again. If it keeps
  changing, the backup records the output as incomplete: see `outputs`.
"""

import tempfile
import time
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from contextlib import suppress
from functools import partial
from itertools import chain, islice, takewhile
from typing import IO, NamedTuple

import msgspec

import dynamo.markers
from dynamo import files, own_keys
from dynamo.backup import format, inspection, outputs
from dynamo.backup.folder import Damaged, Folder
from dynamo.backup.format import EXTENTS, SEGMENTS, Backup, SavedKey, Segment, Value
from dynamo.backup.inspection import SavedExtent
from dynamo.backup.quorum import Quorum
from dynamo.errors import BatchFailed, CorruptData, QuorumFailed
from dynamo.files import Progress, publishing
from dynamo.files.catalog import damage
from dynamo.files.chunks import Expected
from dynamo.files.manifest import Manifest
from dynamo.store import Store
from dynamo.system.threads import ThreadPool
from dynamo.values import versions

FILES = "/"
JOBS = "job:"
SUCCESS = f"/{dynamo.markers.SUCCESS}"
_MARKERS = (dynamo.markers.SUCCESS, dynamo.markers.PUBLISHING)
FILE_PASSES = 3
REREADS = 20
"""The maximum number of attempts to save a segment whose files keep being replaced."""

BATCH_KEYS = 4096
BATCH_BYTES = 16 << 20
SAMPLE_EACH = 128
"""One in this many values is sampled to choose a batch size, because listings have no sizes."""


class Source(NamedTuple):
    """The cluster that is being backed up."""

    store: Store
    name: str
    id: str
    quorum: Quorum
    replicas: int


class Saved(NamedTuple):
    backup: Backup
    written_bytes: int


class _Unreadable(Exception):
    """A chunk of a file can't be read. The arguments are the file's `SavedKey` and the reason."""


def is_saved(key: str) -> bool:
    """Return whether a backup has an entry for `key`.

    The cluster's transient keys are left out. So are chunks, which are saved with their files.
    """
    return not (own_keys.is_transient(key) or own_keys.is_chunk(key))


def save(
    source: Source,
    folder: Folder,
    confirm_lock: Callable[[], None],
    progress: Progress = int,
    *,
    repair: bool = False,
) -> Saved:
    """Add a backup to `folder`, whose lock the caller must hold.

    Existing segment and extent files are reused without being read. With `repair`, they are
    verified first, and rewritten if they are damaged.
    """
    began_at = time.time()
    written: dict[str, int] = {}
    while True:
        try:
            # `extents` shuts down first, so that the calls that use it end quickly after Ctrl-C.
            with (
                ThreadPool(2, "backup") as reading,
                ThreadPool(4, "backup") as segments,
                ThreadPool(4, "backup") as extents,
            ):
                pools = reading, segments, extents
                saver = _Saver(source, folder, pools, progress, repair, written)
                saved = saver.jobs()
                file_segments, incomplete = saver.files()
                saved += file_segments + saver.other_keys()
            break
        except (QuorumFailed, BatchFailed) as error:
            lowered = source.quorum.lowered(error, source.replicas)
            if lowered is None:
                raise
            source = source._replace(quorum=lowered)
    backup = Backup(
        number=max(folder.numbers(), default=0) + 1,
        cluster=source.name,
        cluster_id=source.id,
        began_at=began_at,
        ended_at=time.time(),
        segments=tuple(saved),
        left_out=tuple(dict.fromkeys(key for output in incomplete for key in output.left_out)),
        incomplete=tuple(output.path for output in incomplete),
        warnings=(*source.quorum.warnings, *(output.warning for output in incomplete)),
        disks=source.quorum.disks,
    )
    # Ask only now, because the cluster may have switched during the backup.
    version = format.VERSION if source.store._may_contain_zstd() else format.VERSION_WITHOUT_ZSTD
    confirm_lock()
    folder.add_backup(backup, version)
    return Saved(backup, sum(written.values()))


class _Saver:
    def __init__(
        self,
        source: Source,
        folder: Folder,
        pools: Sequence[ThreadPool],
        progress: Progress,
        repair: bool,
        written: dict[str, int],
    ) -> None:
        self._store = source.store
        self._r = source.quorum.r
        self._folder = folder
        self._reading, self._segments, self._extents = pools
        self._progress = progress
        self._present = {*folder.names(SEGMENTS), *folder.names(EXTENTS)}
        self._unverified = set(self._present) if repair else set()
        """The existing backup files that must be verified before they are reused."""
        self._written = written
        """The size of each segment and extent file that this backup has written, by name."""
        self._saved_markers: dict[str, bytes] = {}
        """The manifest of each `_SUCCESS` and `_PUBLISHING` file saved in the current pass."""

    # Which keys ----------------------------------------------------------------------------------

    def jobs(self) -> list[Segment]:
        # Skip status records that appear only in the second listing, because the backup may have
        # missed the code of such a new job.
        return self._save_twice(JOBS, lambda key: not key.endswith(":status"))

    def files(self) -> tuple[list[Segment], list[outputs.Incomplete]]:
        """Save all files, and return their segments and the job outputs that are inconsistent."""
        after = self._read_markers()
        for _ in range(FILE_PASSES):
            before = after
            self._saved_markers = {}
            segments = self._save_twice(FILES, lambda key: True)
            after = self._read_markers()
            # A commit that was rolled back leaves `_SUCCESS` unchanged. Detect it by a saved
            # marker that no longer matches the store.
            stale = (key for key, _ in self._saved_markers.items() - after.values.items())
            changed = after.changed_since(before) | publishing.marked(stale, *_MARKERS)
            if not changed and before.unfinished == after.unfinished:
                break
        incomplete = outputs.incomplete(self._folder, segments, before, after, changed)
        added = (entry for output in incomplete for entry in output.added)
        return segments + [self._write_segment([entry])[0] for entry in added], incomplete

    def _read_markers(self) -> publishing.Markers:
        """Read all `_SUCCESS` and `_PUBLISHING` files, waiting briefly for commits in progress."""
        folders = publishing.marked(self._list(FILES), *_MARKERS)
        markers = publishing.Markers(self._store, folders, self._r)
        if markers.unfinished:
            publishing.await_commits(self._store, markers)
            markers = publishing.Markers(self._store, folders, self._r)
        return markers

    def other_keys(self) -> list[Segment]:
        keys = chain(
            takewhile(lambda key: key < FILES, self._list("")),
            takewhile(lambda key: key < JOBS, self._list("", after=_end_of(FILES))),
            self._list("", after=_end_of(JOBS)),
        )
        others = (key for key in keys if not key.startswith((FILES, JOBS)))
        return [segment for segment, _ in self._save(others)]

    def _save_twice(self, prefix: str, may_be_late: Callable[[str], bool]) -> list[Segment]:
        """Save the keys with `prefix`, and then those that have appeared meanwhile."""
        with tempfile.TemporaryFile() as first_keys, tempfile.TemporaryFile() as final_keys:
            segments = _spool_keys(self._save(self._list(prefix)), first_keys)
            saved: Iterable[tuple[Segment, list[str]]] = zip(segments, _keys_in(first_keys))
            if prefix == FILES:
                saved = filter(
                    None, self._segments.lazy_map(lambda pair: self._refresh(*pair), saved)
                )
            segments = _spool_keys(saved, final_keys)
            new = _sorted_difference(self._list(prefix), chain.from_iterable(_keys_in(final_keys)))
            return segments + [segment for segment, _ in self._save(filter(may_be_late, new))]

    def _refresh(self, segment: Segment, keys: list[str]) -> tuple[Segment, list[str]] | None:
        """Save a segment again if any of its files has been replaced. Deleted files are kept."""
        current = self._entries(keys)
        if format.segment_name(current) == segment.name:
            return segment, keys
        entries = {entry.key: entry for entry in current}
        with suppress(Damaged):
            for entry in self._folder.segment(segment.name):
                entries.setdefault(entry.key, msgspec.structs.replace(entry, chunks=()))
        merged = [entries[key] for key in keys if key in entries]
        if format.segment_name(merged) == segment.name:
            return segment, keys
        return self._save_segment(merged)

    def _list(self, prefix: str, after: str = "") -> Iterator[str]:
        return filter(is_saved, self._store.list(prefix, after=after, r=self._r))

    # Values --------------------------------------------------------------------------------------

    def _save(self, keys: Iterator[str]) -> Iterator[tuple[Segment, list[str]]]:
        """Save `keys` in segments, and yield each segment with the keys that it contains."""
        entries = chain.from_iterable(self._reading.lazy_map(self._entries, self._batches(keys)))
        return filter(
            None, self._segments.lazy_map(self._save_segment, format.in_segments(entries))
        )

    def _batches(self, keys: Iterator[str]) -> Iterator[list[str]]:
        while listed := list(islice(keys, BATCH_KEYS)):
            sample = self._entries([*listed[::SAMPLE_EACH], listed[-1]])
            largest = max((len(entry.values[0].data) for entry in sample), default=0)
            count = BATCH_BYTES // (largest + 1)
            yield from (listed[start : start + count] for start in range(0, len(listed), count))

    def _entries(self, keys: Sequence[str]) -> list[SavedKey]:
        copies = self._store.multi_get_versions(keys, r=self._r)
        return list(filter(None, map(entry_of, copies, copies.values())))

    def _save_segment(self, entries: list[SavedKey]) -> tuple[Segment, list[str]] | None:
        """Save a segment, rereading its entries if one of its files is replaced meanwhile.

        Returns the segment and its keys, or None if all the keys have been deleted.
        """
        for _ in range(REREADS):
            try:
                return self._write_segment(entries) if entries else None
            except _Unreadable as unreadable:
                entry, reason = unreadable.args
                entries = self._entries([entry.key for entry in entries])
                if entry in entries:
                    raise CorruptData(
                        f"the file {entry.key!r} can't be read: {reason}. Write it again or delete "
                        "it; then the same command continues the backup"
                    ) from None
        raise CorruptData(
            f"{entry.key!r} is replaced faster than it can be read; raise keep_deleted_s in "
            "cluster.ini, and the same command continues the backup"
        )

    def _write_segment(self, entries: list[SavedKey]) -> tuple[Segment, list[str]]:
        manifests = {entry: manifest for entry in entries if (manifest := entry.manifest)}
        extents = (
            (entry, extent)
            for entry, manifest in manifests.items()
            for extent in inspection.saved_extents(manifest, partial(self._read_sections, entry))
        )
        extent_bytes = sum(self._extents.lazy_map(lambda pair: self._save_extent(*pair), extents))
        name = format.segment_name(entries)
        if not self._has(
            name, lambda: all(map(inspection.has_intact_chunks, self._folder.segment(name)))
        ):
            self._add(name, format.encode_segment(self._with_chunks(entries, manifests)))
        markers = (entry for entry in manifests if entry.key.endswith(_MARKERS))
        self._saved_markers.update({entry.key: entry.values[0].data for entry in markers})
        size_bytes = sum(manifest.size_bytes for manifest in manifests.values())
        plain = [entry for entry in entries if entry not in manifests] if manifests else entries
        size_bytes += sum([len(value.data) for entry in plain for value in entry.values])
        self._progress(size_bytes - extent_bytes)
        keys = [entry.key for entry in entries]
        return Segment(name, keys[0], keys[-1], len(keys), len(manifests), size_bytes), keys

    # Chunks --------------------------------------------------------------------------------------

    def _with_chunks(
        self, entries: list[SavedKey], manifests: Mapping[SavedKey, Manifest]
    ) -> list[SavedKey]:
        wanted = {
            entry: inspection.keyed_chunks(manifest)
            for entry, manifest in manifests.items()
            if format.is_inline(manifest)
        }
        if not any(wanted.values()):
            return entries
        stored = self._read_chunks(wanted)
        return [msgspec.structs.replace(entry, chunks=stored.get(entry, ())) for entry in entries]

    def _save_extent(self, entry: SavedKey, saved: SavedExtent) -> int:
        """Save an extent unless the backup folder has it, and return its bytes of file contents."""
        name = saved.name
        (extent, expected, file_bytes) = saved
        if not self._has(name, lambda: inspection.checked_extent(self._folder, extent, expected)):
            chunks: list[bytes] = []
            for start in range(0, len(expected), files.WINDOW_CHUNKS):
                window = expected[start : start + files.WINDOW_CHUNKS]
                chunks += self._read_chunks({entry: window})[entry]
            self._add(name, format.encode_extent(chunks))
        self._progress(file_bytes)
        return file_bytes

    def _read_sections(self, entry: SavedKey, wanted: Sequence[Expected]) -> dict[str, bytes]:
        return dict(zip((chunk.key for chunk in wanted), self._read_chunks({entry: wanted})[entry]))

    def _read_chunks(
        self, wanted: Mapping[SavedKey, Sequence[Expected]]
    ) -> dict[SavedKey, tuple[bytes, ...]]:
        """Return the stored bytes of each file's chunks, verified against its manifest."""
        stored, problems = damage.read(self._store, [*chain(*wanted.values())], self._r)
        for entry, chunks in wanted.items():
            for key in (chunk.key for chunk in chunks if chunk.key in problems):
                raise _Unreadable(entry, f"its chunk {key} {problems[key]}")
        return {entry: tuple(stored[chunk.key] for chunk in wanted[entry]) for entry in wanted}

    # Objects -------------------------------------------------------------------------------------

    def _has(self, name: str, is_intact: Callable[[], object]) -> bool:
        """Return whether the backup file `name` exists and, when repairing, is also intact."""
        if name in self._unverified:
            with suppress(Damaged):
                if is_intact():
                    self._unverified.discard(name)
        return name in self._present and name not in self._unverified

    def _add(self, name: str, contents: bytes) -> None:
        if name in self._unverified:  # some file systems refuse to rename onto a file
            self._folder.delete([name])
        self._folder.add_object(name, contents)
        self._present.add(name)
        self._unverified.discard(name)
        self._written[name] = len(contents)


def entry_of(key: str, copy: versions.Siblings) -> SavedKey | None:
    """Convert a key's versions to a backup entry, or return None if the key has no value.

    If a file has siblings, only the newest is saved, because readers see only that one.
    """
    live = [version for version in copy.versions if version.value is not None]
    if not live:
        return None
    if len(live) > 1:
        live.sort(key=lambda version: (version.written_at, version.dot), reverse=True)
        live = live[:1] if format.manifest_of(key, live[0].value or b"") else live
    values = tuple([Value(version.value or b"", version.expires_at) for version in live])
    return SavedKey(key, values, versions.is_ephemeral(copy))


def _end_of(prefix: str) -> str:
    """Return a key that sorts after almost all keys with `prefix`, to skip them in listings."""
    return prefix + chr(0x10FFFF)


def _spool_keys(saved: Iterable[tuple[Segment, list[str]]], file: IO[bytes]) -> list[Segment]:
    """Write each segment's keys to `file`, and return the segments."""
    segments = []
    for segment, keys in saved:
        segments.append(segment)
        file.write(msgspec.json.encode(keys) + b"\n")
    return segments


def _keys_in(file: IO[bytes]) -> Iterator[list[str]]:
    file.seek(0)
    return map(msgspec.json.decode, file)


def _sorted_difference(keys: Iterable[str], known: Iterator[str]) -> Iterator[str]:
    """Yield the `keys` that are not in `known`. Both must be sorted.

    >>> list(_sorted_difference("abde", iter("bcd")))
    ['a', 'e']
    """
    other: str | None = ""
    for key in keys:
        while other is not None and other < key:
            other = next(known, None)
        if key != other:
            yield key
