"""Writes a backup into a store, as a client: the cluster may have any size and engine.

`Restore.check` reads everything that `Restore.write` will need, and compares it with the store.
Values that the store already has are not written again, so an interrupted restore can be repeated.

Some keys belong together and form a *unit*: the records of a job, or an output folder. One key
declares the unit complete: the job's status, or `_SUCCESS`. If a unit is damaged in the backup, it
is restored without that key. If the store has a complete version of the unit, it is left alone.
"""

import hashlib
import time
from collections import Counter
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from itertools import takewhile
from typing import NamedTuple

import msgspec

from dynamo.backup import format
from dynamo.backup.comparing import Comparison, Found
from dynamo.backup.folder import Damaged, Folder
from dynamo.backup.format import Backup, SavedKey, Segment, Value
from dynamo.backup.inspection import Damage, Inspector
from dynamo.backup.saving import JOBS, SUCCESS, is_saved
from dynamo.backup.writing import Writer
from dynamo.errors import DynamoError
from dynamo.files import Progress
from dynamo.files.catalog import moves
from dynamo.files.manifest import Manifest, manifests_among
from dynamo.files.paths import check_writable, parents
from dynamo.store import Reading, Store
from dynamo.system.threads import ThreadPool

GROUP_KEYS = 4000
GROUP_BYTES = 8 << 20
"""The size of a group of segments that are restored together.

A single segment has too few keys per partition for efficient batches.
"""


@dataclass
class RestorePlan:
    """What `Restore.check` has found out for `Restore.write`."""

    damage: Damage = field(default_factory=Damage)
    held_back: set[str] = field(default_factory=set)
    """The `_SUCCESS` and job status keys to skip, because their output or job is damaged."""
    spared: tuple[str, ...] = ()
    """The prefixes of jobs and outputs to skip: damaged in the backup, complete in the store."""
    originals: dict[str, str] = field(default_factory=dict)
    """For each copy of a large file, the path of the file whose chunks it will share."""
    stored_bytes: Counter[Found] = field(default_factory=Counter)
    """The total size of one replica of the entries, by how they compare with the store."""


class _Checked(NamedTuple):
    """The result of checking one backup entry, without its values."""

    key: str
    found: Found
    stored_bytes: int
    chunks: bytes
    """A digest that is equal for large files that share their chunks; empty for other keys."""


class Restore:
    """Restores the keys of `backup` that begin with one of `prefixes`.

    `adapt` converts each entry to the form in which it is written.
    """

    def __init__(
        self,
        store: Store,
        folder: Folder,
        backup: Backup,
        prefixes: Sequence[str] = ("",),
        adapt: Callable[[SavedKey], SavedKey] = lambda entry: entry,
    ) -> None:
        self._store = store
        self._folder = folder
        self._prefixes = tuple(prefixes)
        self._adapt = adapt
        self._comparison = Comparison(store, folder, adapt)
        self._segments = backup.segments
        self._left_out = frozenset(backup.left_out)
        successes = store.multi_get(path + SUCCESS for path in backup.incomplete)
        self._whole = tuple(_unit_of(key) for key, reading in successes.items() if reading.values)
        """The output folders to skip: complete in the store, but incomplete in the backup."""
        segments = [segment for segment in backup.segments if segment.may_have(self._prefixes)]
        self._groups = list(_in_groups(segments))
        self.size_bytes = _size_bytes(segments)
        """The total number of bytes that `check` and `write` each report as progress."""

    def check(self, seen: Callable[[str, Found], object], progress: Progress = int) -> RestorePlan:
        """Verify the backup and compare it with the store, without changing anything.

        `seen` is called with each restorable key and the result of its comparison. Raises
        `RequestError` if a file in the backup is a folder in the store, or the reverse.
        """
        plan = RestorePlan()
        first_paths = dict[bytes, str]()
        completing = dict[str, Found]()
        for key, verdict, stored_bytes, chunks in self._check_all(plan.damage, progress):
            if chunks in first_paths:
                plan.originals[key] = first_paths[chunks]
            else:
                plan.stored_bytes[verdict] += stored_bytes
                # A file that differs in the store may not be overwritten, so copies can't rely
                # on sharing its chunks.
                if chunks and verdict is not Found.OTHER:
                    first_paths[chunks] = key
            if _unit_of(key):
                completing[key] = verdict
            else:
                seen(key, verdict)
        if plan.damage:
            self._protect_units(plan, completing)
        for key, verdict in completing.items():
            if key not in plan.held_back and not key.startswith(plan.spared):
                seen(key, verdict)
        return plan

    def selects(self, key: str) -> bool:
        """Return whether `key` is within the restore's scope, be it in the backup or not."""
        return key.startswith(self._prefixes) and not key.startswith(self._whole)

    def compare_files(self, prefix: str, plan: RestorePlan) -> dict[str, Found]:
        """Compare the backup's files below `prefix` with the store, even if they aren't selected.

        Damaged segments are skipped, and damaged files are reported as `Found.NOTHING`.
        """
        verdicts = {path: Found.NOTHING for path in plan.damage.files if path.startswith(prefix)}
        for segment in (segment for segment in self._segments if segment.may_have([prefix])):
            with suppress(Damaged):
                entries = [
                    entry
                    for entry in self._folder.segment(segment.name)
                    if entry.key.startswith(prefix) and entry.manifest
                    if entry.key not in self._left_out and entry.key not in plan.damage.files
                ]
                verdicts |= self._comparison.by_manifests(entries).found
        return verdicts

    def _check_all(self, damage: Damage, progress: Progress) -> Iterator[_Checked]:
        """Yield a result for each intact entry in order, and record the rest in `damage`."""
        is_empty = self._is_store_empty()

        def check_group(group: Sequence[Segment]) -> tuple[list[_Checked], list[Damage]]:
            inspected = [inspector.inspect(segment, self._chosen) for segment in group]
            entries = [entry for result in inspected for entry in result.entries]
            verdicts = {} if is_empty else self._compare(entries)
            checked = [
                _Checked(
                    entry.key,
                    verdicts.get(entry.key, Found.NOTHING),
                    inspector.stored_bytes(entry),
                    _chunks_of(entry),
                )
                for entry in entries
            ]
            return checked, [result.damage for result in inspected]

        with ThreadPool(4, "backup") as groups, ThreadPool(4, "backup") as extents:
            inspector = Inspector(self._folder, extents, progress)
            for checked, damages in groups.lazy_map(check_group, self._groups):
                for segment_damage in damages:
                    damage.add(segment_damage)
                yield from checked

    def _is_store_empty(self) -> bool:
        try:
            return not any(map(is_saved, self._store.list("")))
        except DynamoError:  # the cause may be a corrupt chunk that this restore will replace
            return False

    def _compare(self, entries: Sequence[SavedKey]) -> dict[str, Found]:
        verdicts, readings = self._comparison.by_contents(entries)
        new = {entry.key for entry in entries if not readings[entry.key].values and entry.manifest}
        check_writable(self._store, new.difference(*map(parents, new)))
        return verdicts

    def _protect_units(self, plan: RestorePlan, completing: Mapping[str, Found]) -> None:
        """Update `plan` so that damaged jobs and outputs are not restored as if complete.

        They also must not overwrite complete versions in the store. `completing` contains the
        backup's intact `_SUCCESS` and job status keys.
        """
        files = plan.damage.files
        segments = plan.damage.segments
        folders = {f"{folder}/" for path in files for folder in ("", *parents(path))}
        plan.held_back = {
            key
            for key in completing
            if _unit_of(key) in folders
            or any(segment.may_have([_unit_of(key)]) for segment in segments)
        }
        in_store = [key for key in plan.held_back if completing[key] is Found.OTHER]
        lost = self._store.multi_get(filter(_unit_of, files))
        in_store += [key for key, reading in lost.items() if reading.values]
        for segment in segments:
            in_store += [key for key in self._keys_in_range(segment) if key not in completing]
        plan.spared = tuple(filter(None, map(_unit_of, in_store)))

    def _keys_in_range(self, segment: Segment) -> Iterator[str]:
        """Yield the store's keys that lie within the key range of a segment."""
        first = segment.first
        last = segment.last
        listed = self._store.list(first[:1] if first[0] == last[0] else "", after=first[:-1])
        return (key for key in takewhile(lambda key: key <= last, listed) if key >= first)

    def write(
        self,
        plan: RestorePlan,
        is_wanted: Callable[[str, Found], bool],
        progress: Progress = int,
        *,
        extend_lifetimes: bool = False,
    ) -> Counter[str]:
        """Write the intact entries that differ from the store and that `is_wanted` accepts.

        With `extend_lifetimes`, an equal value also differs if it expires earlier in the store.

        Returns the numbers of "files" and other "keys" written, of entries that were already the
        "same", and of differing entries for which the store's value was "kept".
        """
        copies: list[SavedKey] = []
        completing: list[SavedKey] = []

        def write(entries: Sequence[SavedKey]) -> Counter[str]:
            verdicts, readings = self._comparison.by_manifests(entries)
            if extend_lifetimes:
                equal = [entry for entry in entries if verdicts[entry.key] is Found.SAME]
                verdicts |= dict.fromkeys(self._comparison.expiring_early(equal), Found.OTHER)
            differing = [entry for entry in entries if verdicts[entry.key] is not Found.SAME]
            wanted = [
                self._adapt(entry)
                for entry in differing
                if is_wanted(entry.key, verdicts[entry.key])
                and not entry.key.startswith(plan.spared)
            ]
            linked = self._link(wanted, plan.originals, readings)
            uploaded = [entry for entry in wanted if entry.key not in linked]
            files = len(linked) + writer.write(uploaded, readings)
            progress(_extent_bytes(entries) - _extent_bytes(uploaded))
            same = len(entries) - len(differing)
            kept = len(differing) - len(wanted)
            return Counter(files=files, keys=len(wanted) - files, same=same, kept=kept)

        def write_group(group: Sequence[Segment]) -> Counter[str]:
            entries = self._restorable(group, plan)
            now: list[SavedKey] = []
            for entry in entries:
                if _unit_of(entry.key):
                    completing.append(entry)
                elif entry.key in plan.originals:
                    copies.append(entry)
                else:
                    now.append(entry)
            counts = write(now)
            progress(_size_bytes(group) - _extent_bytes(entries))
            return counts

        with (
            ThreadPool(4, "backup") as groups,
            ThreadPool(32, "backup") as puts,
            ThreadPool(4, "backup") as extents,
        ):
            writer = Writer(self._store, self._folder, puts, extents, progress)
            counts = sum(groups.lazy_map(write_group, self._groups), Counter[str]())
            for later in (copies, completing):
                for batch in format.in_segments(sorted(later, key=lambda entry: entry.key)):
                    counts += write(batch)
        return counts

    def _link(
        self,
        entries: Iterable[SavedKey],
        originals: Mapping[str, str],
        before: Mapping[str, Reading],
    ) -> set[str]:
        """Restore file copies by sharing the chunks of their originals, and return their paths.

        Only copies whose originals are already in the store are written. They take no extra
        space, as in the cluster that was backed up.
        """
        copies = {
            entry.key: entry
            for entry in entries
            if entry.key in originals
            if len(manifests_among(before[entry.key].values)) == len(before[entry.key].values)
        }
        sources = {originals[path]: entry for path, entry in copies.items()}
        verdicts, readings = self._comparison.by_manifests(
            [msgspec.structs.replace(entry, key=source) for source, entry in sources.items()]
        )
        links = {}
        for path, entry in copies.items():
            source = originals[path]
            if verdicts[source] is Found.SAME:
                links[path] = _link_to(source, readings[source], entry)
        moves.link(self._store, links)
        return set(links)

    def _restorable(self, group: Iterable[Segment], plan: RestorePlan) -> list[SavedKey]:
        intact = (segment for segment in group if segment not in plan.damage.segments)
        return [
            entry
            for segment in intact
            for entry in self._chosen(self._folder.segment(segment.name))
            if entry.key not in plan.damage.files and entry.key not in plan.held_back
        ]

    def _chosen(self, entries: Iterable[SavedKey]) -> list[SavedKey]:
        now = time.time()
        return [
            entry
            for entry in (_without_expired(saved, now) for saved in entries)
            if entry.values and self.selects(entry.key) and entry.key not in self._left_out
        ]


def _in_groups(segments: Iterable[Segment]) -> Iterator[list[Segment]]:
    group: list[Segment] = []
    for segment in segments:
        group.append(segment)
        if sum(member.keys for member in group) >= GROUP_KEYS or _size_bytes(group) >= GROUP_BYTES:
            yield group
            group = []
    if group:
        yield group


def _size_bytes(segments: Iterable[Segment]) -> int:
    return sum(segment.size_bytes for segment in segments)


def _extent_bytes(entries: Iterable[SavedKey]) -> int:
    return sum(
        extent.size_bytes for entry in entries for extent in format.own_extents(entry.manifest)
    )


def _unit_of(key: str) -> str:
    """Return the key prefix of the job or output that `key` declares complete, or "".

    Only `_SUCCESS` files and job status keys have such a prefix. They are restored last.

    >>> _unit_of("/out/_SUCCESS"), _unit_of("job:wc:status"), _unit_of("/out/part-00000")
    ('/out/', 'job:wc:', '')
    """
    ending = ":status" if key.startswith(JOBS) else SUCCESS
    return key.removesuffix(ending[1:]) if key.endswith(ending) else ""


def _chunks_of(entry: SavedKey) -> bytes:
    manifest = entry.manifest
    if not (manifest and format.own_extents(manifest)):
        return b""
    described = manifest.extents, manifest.digests, manifest.headers
    return hashlib.sha256(msgspec.msgpack.encode(described)).digest()


def _link_to(source: str, reading: Reading, copy: SavedKey) -> moves.Link:
    """Return a link that restores `copy` using the chunks of the file read at `source`."""
    file, saved = (
        msgspec.msgpack.decode(value, type=Manifest)
        for value in (reading.values[0], copy.values[0].data)
    )
    linked = msgspec.structs.replace(
        saved, extents=file.extents, digests=file.digests, depth=file.depth
    )
    return moves.Link(source, reading, linked)


def _without_expired(entry: SavedKey, now: float) -> SavedKey:
    """Return `entry` without the values that have expired by `now`."""
    live: list[Value] = [value for value in entry.values if not 0 < value.expires_at <= now]
    if len(live) == len(entry.values):
        return entry
    return msgspec.structs.replace(entry, values=tuple(live))
