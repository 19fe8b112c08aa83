"""Verifies backups, and drops them."""

from collections.abc import Callable, Collection, Iterable, Iterator, Sequence
from contextlib import suppress
from functools import partial

from dynamo.backup import format, outputs
from dynamo.backup.folder import Damaged, Folder
from dynamo.backup.format import BACKUPS, EXTENTS, SEGMENTS, Backup, Segment
from dynamo.backup.inspection import Damage, Inspector, saved_extents, sections_in
from dynamo.errors import DynamoError
from dynamo.files import Progress
from dynamo.system.threads import ThreadPool

DELETE_BATCH = 64
"""How many files are deleted between two checks of the lock, whose next holder may reuse them."""


def verify(folder: Folder, numbers: Iterable[int], progress: Progress = int) -> dict[int, Damage]:
    """Read all files of these backups, each once. Returns the damage of each backup."""
    by_segment: dict[str, Damage] = {}

    def check_segment(segment: Segment) -> Damage:
        if segment.name not in by_segment:
            by_segment[segment.name] = inspector.inspect(segment).damage
        return by_segment[segment.name]

    def check_backup(number: int) -> Damage:
        try:
            backup = folder.backup(number)
        except Damaged as damaged:
            return Damage({damaged.name: damaged.problem})
        damage = Damage()
        for segment_damage in segments.lazy_map(check_segment, backup.segments):
            damage.add(segment_damage)
        return damage

    with ThreadPool(4, "backup") as segments, ThreadPool(4, "backup") as extents:
        inspector = Inspector(folder, extents, progress)
        return {number: check_backup(number) for number in numbers}


def _extents_in(folder: Folder, segment: str) -> list[str]:
    """Return the names of the extent files that a segment refers to. May raise `Damaged`."""
    load = partial(sections_in, folder)
    manifests = (entry.manifest for entry in folder.segment(segment))
    return [saved.name for manifest in manifests for saved in saved_extents(manifest, load)]


def readable(folder: Folder) -> Iterator[Backup]:
    """Yield the backups whose records are intact, latest first."""
    for number in reversed(folder.numbers()):
        with suppress(Damaged):
            yield folder.backup(number)


def by_cluster(backups: Iterable[Backup]) -> tuple[list[Backup], list[Backup]]:
    """Split backups into those from the same cluster as the latest backup, and all others.

    `backups` must be ordered latest first. Disk ids are compared too, because a cluster rebuilt
    at the same addresses has the old cluster id but none of the old disks. A cluster that replaces
    its disks one by one still shares some disks between consecutive backups.
    """
    own: list[Backup] = []
    others: list[Backup] = []
    disks: set[str] = set()
    for backup in backups:
        if not own or (backup.cluster_id == own[0].cluster_id and disks & set(backup.disks)):
            own.append(backup)
            disks.update(backup.disks)
        else:
            others.append(backup)
    return own, others


def surplus(own: Sequence[Backup], keep: int) -> list[int]:
    """Return the numbers of one cluster's backups that are older than the `keep` latest.

    The `keep` latest non-empty backups are kept too, because an empty backup may follow data loss.
    """
    kept = {backup.number for backup in own[:keep]}
    kept.update([backup.number for backup in own if backup.segments][:keep])
    return [backup.number for backup in own if backup.number not in kept]


def last_whole(folder: Folder, own: Sequence[Backup]) -> dict[str, int]:
    """Find earlier copies of the job outputs that are incomplete in the latest backup.

    Returns, by output folder, the number of the newest backup in `own` with a complete copy.
    """
    numbers = {}
    for path in own[0].incomplete:
        for backup in own:
            if outputs.has_whole(folder, backup, path):
                numbers[path] = backup.number
                break
    return numbers


def is_safe_to_drop(folder: Folder, numbers: Collection[int], latest: int) -> bool:
    """Return False if the backup `latest` has damage that the backups `numbers` may not have.

    Segments that all these backups share are not read, because damage there affects them equally.
    """
    shared = set.intersection(*({s.name for s in folder.backup(n).segments} for n in numbers))
    own = [segment for segment in folder.backup(latest).segments if segment.name not in shared]
    with ThreadPool(4, "backup") as extents:
        inspector = Inspector(folder, extents, int)
        return not any(inspector.inspect(segment).damage for segment in own)


def drop(folder: Folder, numbers: Collection[int], confirm_lock: Callable[[], None]) -> None:
    """Delete these backups, and all segment and extent files that no remaining backup needs.

    Raises `Damaged`, and deletes nothing, if it can't tell what the remaining backups need.
    """
    listed = folder.numbers()
    # An incomplete listing may also hide backups whose files must be kept.
    if unlisted := sorted(set(numbers).difference(listed)):
        raise DynamoError(f"{folder.url} no longer lists backup {unlisted[0]}; nothing was dropped")
    kept = [number for number in listed if number not in numbers]
    segments = {segment.name for number in kept for segment in folder.backup(number).segments}
    needed = {*map(format.backup_name, kept), *segments}
    with ThreadPool(4, "backup") as pool:
        for extents in pool.lazy_map(partial(_extents_in, folder), segments):
            needed.update(extents)
        # Delete the backup records first, so that an interruption leaves no backup without data.
        for kind in (BACKUPS, SEGMENTS, EXTENTS):
            unneeded = [name for name in folder.deletable_names(kind) if name not in needed]
            for start in range(0, len(unneeded), DELETE_BATCH):
                confirm_lock()
                batch = unneeded[start : start + DELETE_BATCH]
                pool.run(lambda name: folder.delete([name]), batch)
            folder.sync(kind)
