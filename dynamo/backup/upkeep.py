"""Verifies backups, and drops them."""

from collections.abc import Callable, Collection, Iterable, Iterator
from contextlib import suppress

from dynamo.backup import format
from dynamo.backup.folder import Damaged, Folder
from dynamo.backup.format import BACKUPS, EXTENTS, SEGMENTS, Backup, Entry, Segment
from dynamo.backup.pipeline import Pipeline, Progress
from dynamo.manifest import Extent


def verify(
    folder: Folder, numbers: Iterable[int], progress: Progress = int
) -> dict[int, dict[str, str]]:
    """Read all files of these backups, each once. Returns for each backup its damaged files, with
    what is wrong."""
    damage: dict[str, dict[str, str]] = {}
    """What is damaged of each object that was read, and of the objects that it names."""

    def check_extent(extent: Extent) -> dict[str, str]:
        name = format.extent_name(extent)
        if name not in damage:
            damage[name] = _damage(lambda: folder.extent(name))
            progress(extent.size_bytes)
        return damage[name]

    def check_segment(segment: Segment) -> dict[str, str]:
        if segment.name not in damage:
            extents: list[Extent] = []
            found = _damage(lambda: extents.extend(extents_of(folder.segment(segment.name))))
            damage[segment.name] = _union([found, *of_extents.map(check_extent, extents)])
            progress(segment.size_bytes - sum(extent.size_bytes for extent in extents))
        return damage[segment.name]

    def check_backup(number: int) -> dict[str, str]:
        segments: list[Segment] = []
        found = _damage(lambda: segments.extend(folder.backup(number).segments))
        return _union([found, *of_segments.map(check_segment, segments)])

    with Pipeline(4) as of_segments, Pipeline(4) as of_extents:
        return {number: check_backup(number) for number in numbers}


def extents_of(entries: Iterable[Entry]) -> list[Extent]:
    """The extents of these entries that are objects."""
    return [extent for entry in entries for extent in format.own_extents(entry.manifest)]


def readable(folder: Folder) -> Iterator[Backup]:
    """The backups whose records are whole, the latest first."""
    for number in reversed(folder.numbers()):
        with suppress(Damaged):
            yield folder.backup(number)


def older_than(folder: Folder, latest: Backup, keep: int) -> list[int]:
    """All but the `keep` latest backups of the cluster of `latest`.

    A new cluster must not push out the backups of the one that was lost. At the same addresses it
    has the same id, so empty backups don't count either.
    """
    own = [one for one in readable(folder) if one.cluster_id == latest.cluster_id]
    kept = {one.number for one in own[:keep]}
    kept.update([one.number for one in own if one.segments][:keep])
    return [one.number for one in own if one.number not in kept]


def drop(folder: Folder, numbers: Collection[int], confirm_lock: Callable[[], None]) -> None:
    """Delete these backups, and all objects that no other one needs. Raises `Damaged`, and deletes
    nothing, if it can't tell what the others need."""
    kept = [number for number in folder.numbers() if number not in numbers]
    segments = {segment.name for number in kept for segment in folder.backup(number).segments}
    needed = {*map(format.backup_name, kept), *segments}
    with Pipeline(4) as pipeline:
        for extents in pipeline.map(lambda name: extents_of(folder.segment(name)), segments):
            needed.update(map(format.extent_name, extents))
        for kind in (BACKUPS, SEGMENTS, EXTENTS):  # in this order no backup loses an object
            unneeded = [name for name in folder.names(kind) if name not in needed]
            confirm_lock()
            pipeline.run(lambda name: folder.delete([name]), unneeded)
            folder.sync(kind)


def _damage(read: Callable[[], object]) -> dict[str, str]:
    try:
        read()
    except Damaged as damaged:
        return {damaged.name: damaged.problem}
    return {}


def _union(found: Iterable[dict[str, str]]) -> dict[str, str]:
    return {name: problem for one in found for name, problem in one.items()}
