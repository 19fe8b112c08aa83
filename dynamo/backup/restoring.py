"""Writes a backup into a store, as a client: the cluster may have any size and engine.

`Restore.check` reads all that `Restore.write` will read, and compares it with the store. What the
store has already is not written again, so an interrupted restore can be repeated.

Damage costs more than the keys that it hurts, because some keys form a *unit*: a job, or a folder
with `_SUCCESS`. A hurt unit is restored without the key which says that it is complete. If the
store has a complete one in its place, that stays as it is.
"""

import hashlib
import time
from collections import Counter
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from itertools import takewhile
from typing import NamedTuple

import msgspec

from dynamo.backup import format
from dynamo.backup.comparing import Comparison, Found
from dynamo.backup.folder import Folder
from dynamo.backup.format import Backup, SavedKey, Segment, Value
from dynamo.backup.inspection import Damage, Inspector
from dynamo.backup.pipeline import Pipeline, Progress
from dynamo.backup.saving import JOBS, SUCCESS, is_saved
from dynamo.backup.writing import Writer
from dynamo.errors import DynamoError
from dynamo.files.catalog import moves
from dynamo.files.manifest import Manifest, among
from dynamo.files.paths import check_writable, parents
from dynamo.store import Reading, Store

GROUP_KEYS = 4000
GROUP_BYTES = 8 << 20
"""Segments are restored in groups of this size: one alone has too few keys for each partition."""


@dataclass
class Plan:
    """What `Restore.check` has found out for `Restore.write`."""

    damage: Damage = field(default_factory=Damage)
    held_back: set[str] = field(default_factory=set)
    """The intact keys that would call a hurt unit complete."""
    spared: tuple[str, ...] = ()
    """The prefixes of the hurt units in whose place the store has complete ones."""
    originals: dict[str, str] = field(default_factory=dict)
    """For each copy of a large file, the path of the file whose chunks it will share."""
    stored_bytes: Counter[Found] = field(default_factory=Counter)
    """The size of one replica of the entries, by what the store has in their place."""


class _Checked(NamedTuple):
    """What `Restore.check` keeps of an entry."""

    key: str
    found: Found
    stored_bytes: int
    chunks: bytes
    """The same for large files that share their chunks; empty for other keys."""


class Restore:
    """The restore of those keys of `backup` that begin with one of `prefixes`. `adapt` returns an
    entry as the store must have it."""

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
        self._left_out = frozenset(backup.left_out)
        successes = store.multi_get(path + SUCCESS for path in backup.incomplete)
        self._whole = tuple(_unit_of(key) for key, one in successes.items() if one.values)
        """The outputs that the store has whole, and the backup has not. They stay as they are."""
        segments = [one for one in backup.segments if one.may_have(self._prefixes)]
        self._groups = list(_in_groups(segments))
        self.size_bytes = _size_bytes(segments)
        """What `check` and `write` each report as progress."""

    def check(self, seen: Callable[[str, Found], object], progress: Progress = int) -> Plan:
        """Call `seen` for each key that can be restored; change nothing. Raises `RequestError` if
        a file of the backup is a folder in the store, or the reverse."""
        plan = Plan()
        first_paths = dict[bytes, str]()
        completing = dict[str, Found]()
        for key, found, stored_bytes, chunks in self._check_all(plan.damage, progress):
            if chunks in first_paths:
                plan.originals[key] = first_paths[chunks]
            else:
                plan.stored_bytes[found] += stored_bytes
                if chunks and found is not Found.OTHER:  # that one may stay as the store has it
                    first_paths[chunks] = key
            if _unit_of(key):
                completing[key] = found
            else:
                seen(key, found)
        if plan.damage:
            self._protect_units(plan, completing)
        for key, found in completing.items():
            if key not in plan.held_back and not key.startswith(plan.spared):
                seen(key, found)
        return plan

    def _check_all(self, damage: Damage, progress: Progress) -> Iterator[_Checked]:
        """The intact entries, in order. The others are added to `damage`."""
        is_empty = self._is_store_empty()

        def check_group(group: Sequence[Segment]) -> tuple[list[_Checked], list[Damage]]:
            inspected = [inspector.inspect(segment, self._chosen) for segment in group]
            entries = [entry for one in inspected for entry in one.entries]
            found = {} if is_empty else self._compare(entries)
            checked = [
                _Checked(
                    entry.key,
                    found.get(entry.key, Found.NOTHING),
                    inspector.stored_bytes(entry),
                    _chunks_of(entry),
                )
                for entry in entries
            ]
            return checked, [one.damage for one in inspected]

        with Pipeline(4) as groups, Pipeline(4) as extents:
            inspector = Inspector(self._folder, extents, progress)
            for checked, damages in groups.map(check_group, self._groups):
                for one in damages:
                    damage.add(one)
                yield from checked

    def _is_store_empty(self) -> bool:
        try:
            return not any(map(is_saved, self._store.list("")))
        except DynamoError:  # perhaps for a corrupt chunk, whose file this restore can mend
            return False

    def _compare(self, entries: Sequence[SavedKey]) -> dict[str, Found]:
        found, readings = self._comparison.by_contents(entries)
        new = {one.key for one in entries if not readings[one.key].values and one.manifest}
        check_writable(self._store, new.difference(*map(parents, new)))
        return found

    def _protect_units(self, plan: Plan, completing: Mapping[str, Found]) -> None:
        """`completing` has the intact keys that complete a unit."""
        files = plan.damage.files
        segments = plan.damage.segments
        folders = {f"{folder}/" for path in files for folder in ("", *parents(path))}
        plan.held_back = {
            key
            for key in completing
            if _unit_of(key) in folders or any(one.may_have([_unit_of(key)]) for one in segments)
        }
        in_store = [key for key in plan.held_back if completing[key] is Found.OTHER]
        lost = self._store.multi_get(filter(_unit_of, files))
        in_store += [key for key, reading in lost.items() if reading.values]
        for segment in segments:
            in_store += [key for key in self._keys_in_range(segment) if key not in completing]
        plan.spared = tuple(filter(None, map(_unit_of, in_store)))

    def _keys_in_range(self, segment: Segment) -> Iterator[str]:
        """The keys of the store from the first to the last of a segment."""
        first = segment.first
        last = segment.last
        listed = self._store.list(first[:1] if first[0] == last[0] else "", after=first[:-1])
        return (key for key in takewhile(lambda key: key <= last, listed) if key >= first)

    def write(
        self, plan: Plan, is_wanted: Callable[[str, Found], bool], progress: Progress = int
    ) -> Counter[str]:
        """Write the intact keys that differ, if `is_wanted`. Returns how many "files" and other
        "keys" were written, were the "same", and were "kept" as the store has them."""
        copies: list[SavedKey] = []
        completing: list[SavedKey] = []

        def write(entries: Sequence[SavedKey]) -> Counter[str]:
            found, readings = self._comparison.by_manifests(entries)
            differing = [entry for entry in entries if found[entry.key] is not Found.SAME]
            wanted = [
                self._adapt(entry)
                for entry in differing
                if is_wanted(entry.key, found[entry.key]) and not entry.key.startswith(plan.spared)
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
                is_copy = entry.key in plan.originals
                (completing if _unit_of(entry.key) else copies if is_copy else now).append(entry)
            counts = write(now)
            progress(_size_bytes(group) - _extent_bytes(entries))
            return counts

        with Pipeline(4) as groups, Pipeline(32) as puts, Pipeline(4) as extents:
            writer = Writer(self._store, self._folder, puts, extents, progress)
            counts = sum(groups.map(write_group, self._groups), Counter[str]())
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
        """Write the copies among `entries` whose originals the store has, and return their paths.
        They take no space, as in the cluster of the backup."""
        copies = {
            entry.key: entry
            for entry in entries
            if entry.key in originals
            if len(among(before[entry.key].values)) == len(before[entry.key].values)
        }
        sources = {originals[path]: entry for path, entry in copies.items()}
        found, readings = self._comparison.by_manifests(
            [msgspec.structs.replace(entry, key=source) for source, entry in sources.items()]
        )
        links = {
            path: _link_to(source, readings[source], entry)
            for path, entry in copies.items()
            if found[source := originals[path]] is Found.SAME
        }
        moves.link(self._store, links)
        return set(links)

    def _restorable(self, group: Iterable[Segment], plan: Plan) -> list[SavedKey]:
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
            for entry in (_as_of(one, now) for one in entries)
            if entry.values and entry.key.startswith(self._prefixes)
            if entry.key not in self._left_out and not entry.key.startswith(self._whole)
        ]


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


def _extent_bytes(entries: Iterable[SavedKey]) -> int:
    return sum(extent.size_bytes for one in entries for extent in format.own_extents(one.manifest))


def _unit_of(key: str) -> str:
    """The prefix of the job or the output of which `key` says that it is complete; "" for all other
    keys. Such keys are written last.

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
    """`copy` with the chunks of the file that was read at `source`."""
    file, saved = (
        msgspec.msgpack.decode(value, type=Manifest)
        for value in (reading.values[0], copy.values[0].data)
    )
    linked = msgspec.structs.replace(
        saved, extents=file.extents, digests=file.digests, depth=file.depth
    )
    return moves.Link(source, reading, linked)


def _as_of(entry: SavedKey, now: float) -> SavedKey:
    """Without the values that have expired."""
    live: list[Value] = [value for value in entry.values if not 0 < value.expires_at <= now]
    if len(live) == len(entry.values):
        return entry
    return msgspec.structs.replace(entry, values=tuple(live))
