"""Chooses the files that `dynamo undelete` restores in a folder.

A *state* of the folder is a set of files that existed at the same moment. A file exists from
its upload, or from the end of the previous file at its path, until it is deleted or replaced.
Going back from the latest deletion, files belong to the same state until we reach a file that
was deleted before one of them was created, or before an enclosing folder was deleted.

A moved file keeps its time, so it may seem to have survived a recursive delete of its new folder.
The delete's checksum shows whether the file was really there. Deletes of single files have no
checksum, so a file that was moved in between them seems to have been there all along.

Existing files change only if `replace` is true. Restored files then overwrite the files at their
paths. In a job's output, the parts of other runs are also deleted, because `_SUCCESS` promises that
all parts come from one run. A commit gives all its files the same time, which identifies the run.
A table that jobs have updated contains parts of many runs, and is handled by `undelete_tables`.
"""

import math
from collections import defaultdict
from collections.abc import Iterable, Iterator, Mapping
from itertools import groupby
from typing import NamedTuple

from dynamo.cli.store.undelete_tables import Tables
from dynamo.files import paths
from dynamo.files.catalog import trash
from dynamo.files.manifest import Manifest
from mapreduce.data.locations import SUCCESS
from mapreduce.data.outputs.file_list import FILES
from mapreduce.data.outputs.parts import made_by_commit, tag_in

Kept = tuple[str, trash.Deleted]
"""The store key and the record of a deleted file that can still be restored."""
Versions = Mapping[str, list[Kept]]
"""The deleted versions of each path, latest first."""


class Restoration(NamedTuple):
    """A plan to restore a file or an earlier state of a folder. Lists are sorted by path."""

    restored: list[Kept]
    removed: list[str]
    """Existing files to delete first, so that a restored job output does not mix two runs."""
    left: list[str]
    """Paths that are not restored because of newer files."""
    earlier: list[str]
    """Paths that are not restored because they belong to another version of the folder."""
    renewed: frozenset[str] = frozenset()
    """Restored table parts that replace newer parts. Their time is reset to make them newest."""
    is_ambiguous: bool = False
    """Whether the latest state may also include the files of the state before it."""


class _Stay(NamedTuple):
    """The period during which a file existed at its path. `kept` is None if it still exists."""

    path: str
    manifest: Manifest
    began_at: float
    ended_at: float
    kept: Kept | None
    began_at_earliest: float
    """Earlier than `began_at` if it is unknown whether the file survived a recursive delete."""

    @property
    def folder(self) -> str:
        """The folder whose recursive delete removed this file, or ""."""
        return self.kept[1].folder if self.kept else ""

    def was_gone_before(self, folders: set[str]) -> bool:
        """Return whether the file was deleted separately, before an enclosing folder was.

        `folders` were deleted recursively at later times. An earlier, interrupted delete of
        one of those folders is not considered separate.
        """
        return self.folder not in folders and self.path.startswith(tuple(folders))


def restoration(
    versions: Versions, present: Mapping[str, Manifest], version: int, replace: bool
) -> Restoration | None:
    """Plan how to restore a state of a folder, or return None if there is no such state.

    Version 1 is the latest state. `present` holds the existing files, which the plan changes
    only if `replace` is true.
    """
    stays = [stay for path in {*versions, *present} for stay in _stays(path, versions, present)]
    stays = _after_recursive_deletes(stays)
    outputs = _Outputs(stays)
    gone = [stay for stay in stays if stay.kept]
    tables = Tables((record for kept in versions.values() for _, record in kept), present)

    def is_superseded(stay: _Stay) -> bool:
        is_reloaded = bool(stay.kept and tables.successors(stay.kept[1]))
        return stay.path in present or outputs.is_outdated(stay) or is_reloaded

    free = [stay for stay in gone if replace or not is_superseded(stay)]
    periods = list(_periods(free))
    if version > len(periods):
        has_version = version <= max(1, len(list(_periods(gone)))) and not free
        return Restoration([], [], sorted(versions), []) if has_version else None
    first_at, last_at = periods[version - 1]
    candidates = free + [stay for stay in stays if not stay.kept]
    state, removed = outputs.restrict_to_one_run(_state(candidates, first_at, last_at))
    restored = _without_clashes(stay.kept for stay in state if stay.kept)
    successors = {record.path: tables.successors(record) for _, record in restored}
    removed = removed.union(*set(successors.values()))
    restorable = {stay.path for stay in free}
    unchanged = versions.keys() - {record.path for _, record in restored}
    with_doubts = (stay._replace(began_at=stay.began_at_earliest) for stay in free)
    return Restoration(
        restored,
        sorted(removed) if replace else [],
        sorted(unchanged - restorable),
        sorted(unchanged & restorable),
        frozenset(path for path, later in successors.items() if later),
        is_ambiguous=next(_periods(with_doubts)) != periods[0],
    )


def _stays(path: str, versions: Versions, present: Mapping[str, Manifest]) -> Iterator[_Stay]:
    """Yield the lifetime of each file that has been at `path`, oldest first.

    Consecutive equal manifests are merged, because a failed delete leaves a deletion record
    for a file that still exists.
    """
    ends: list[tuple[Manifest, float, Kept | None]]
    ends = [
        (kept[1].manifest, kept[1].deleted_at, kept) for kept in reversed(versions.get(path, []))
    ]
    ends += [(present[path], math.inf, None)] if path in present else []
    free_at = -math.inf
    for _, equal in groupby(ends, key=lambda end: end[0]):
        *_, (manifest, ended_at, kept) = equal
        began_at = max(free_at, manifest.modified_at)
        yield _Stay(path, manifest, began_at, ended_at, kept, began_at)
        free_at = ended_at


def _after_recursive_deletes(stays: list[_Stay]) -> list[_Stay]:
    """Correct the start times of deleted files that were moved into a previously deleted folder.

    If a recursive delete did not find a file, the file arrived after that delete.
    """
    deletes: dict[tuple[float, str, int], list[_Stay]] = defaultdict(list)
    inside: dict[str, list[int]] = defaultdict(list)
    for index, stay in enumerate(stays):
        if stay.kept:
            for folder in trash.folders_around(stay.path):
                inside[folder].append(index)
            if stay.folder:
                deletes[stay.ended_at, stay.folder, stay.kept[1].folder_checksum].append(stay)
    stays = stays.copy()
    for (at, folder, checksum), removed in sorted(deletes.items(), reverse=True):
        candidates = ((index, stays[index]) for index in inside[folder])
        survivors = {i: stay for i, stay in candidates if stay.began_at < at < stay.ended_at}
        # An interrupted delete has found the survivors too.
        if not survivors or _checksum([*removed, *survivors.values()]) == checksum:
            continue
        is_complete = _checksum(removed) == checksum
        for index, stay in survivors.items():
            earliest = at if is_complete else stay.began_at_earliest
            stays[index] = stay._replace(began_at=at, began_at_earliest=earliest)
    return stays


def _checksum(stays: Iterable[_Stay]) -> int:
    return trash.checksum((stay.path, stay.manifest) for stay in stays)


def _periods(gone: Iterable[_Stay]) -> Iterator[tuple[float, float]]:
    """Yield the times of the first and last deletion of each folder state, latest state first."""
    ended: dict[float, list[_Stay]] = defaultdict(list)
    for stay in gone:
        ended[stay.ended_at].append(stay)
    times = sorted(ended)
    while times:
        last_at = times[-1]
        complete_at = -math.inf
        folders = set[str]()
        while times and times[-1] > complete_at:
            if any(stay.was_gone_before(folders) for stay in ended[times[-1]]):
                break
            first_at = times.pop()
            complete_at = max(complete_at, *(stay.began_at for stay in ended[first_at]))
            folders |= {stay.folder for stay in ended[first_at] if stay.folder}
        yield first_at, last_at


def _state(stays: Iterable[_Stay], first_at: float, last_at: float) -> list[_Stay]:
    """Return the files that existed just before `first_at`.

    Files deleted by `last_at` are included even if they seem to have been created later,
    because their writer's clock may have been ahead.
    """
    remaining = sorted((s for s in stays if s.ended_at >= first_at), key=lambda s: -s.ended_at)
    next_to_go = {stay.path: stay for stay in remaining}
    return [s for s in next_to_go.values() if s.began_at < first_at or s.ended_at <= last_at]


def _without_clashes(chosen: Iterable[Kept]) -> list[Kept]:
    """Resolve names that would be both a file and a folder, keeping what was deleted last.

    Such clashes arise because a moved file keeps its modification time, so it can seem
    older than the folder whose name it took.
    """
    files: dict[str, Kept] = {}
    folders: set[str] = set()
    for kept in sorted(chosen, key=lambda kept: -kept[1].deleted_at):
        path = kept[1].path
        above = set(paths.parents(path))
        if path not in folders and files.keys().isdisjoint(above):
            files[path] = kept
            folders |= above
    return [files[path] for path in sorted(files)]


class _Outputs:
    """An index of job outputs (folders that have or had a `_SUCCESS`) and of their runs."""

    def __init__(self, stays: list[_Stay]) -> None:
        self._runs: dict[str, set[float]] = defaultdict(set)
        """The times at which jobs committed to each output folder."""
        for stay in stays:
            if is_success(stay.path):
                self._runs[stay.path.removesuffix(f"/{SUCCESS}")].add(stay.manifest.modified_at)
        lists = {
            (stay.path, stay.manifest.modified_at) for stay in stays if stay.path.endswith(FILES)
        }
        self._listed = {
            stay.path: folder
            for stay in stays
            for folder in paths.parents(stay.path)
            if (f"{folder}/{FILES}", stay.manifest.modified_at) in lists
        }
        """The output folder of each file written in the "files" format, which allows any name."""
        for table in {self._folder(stay.path) for stay in stays if tag_in(stay.path)}:
            self._runs.pop(table, None)
        self._present = self._by_folder(stay for stay in stays if not stay.kept)
        self._changed_at = {
            folder: max(stay.began_at for stay in own) for folder, own in self._present.items()
        }
        self._present_runs = {
            folder: {self._run(stay) for stay in own} for folder, own in self._present.items()
        }

    def is_outdated(self, stay: _Stay) -> bool:
        """Return whether a deleted file belongs to a job output that was rewritten since."""
        folder = self._folder(stay.path)
        run = self._run(stay)
        if folder not in self._present:
            return False
        has_other_run = run is not None and bool(self._present_runs[folder] - {run, None})
        return has_other_run or self._changed_at[folder] >= stay.ended_at

    def restrict_to_one_run(self, state: list[_Stay]) -> tuple[list[_Stay], set[str]]:
        """Restrict each job output in `state` to the run that wrote its `_SUCCESS`.

        Returns the remaining files, and the existing paths to delete from restored outputs.
        """
        foreign: set[str] = set()
        removed: set[str] = set()
        for folder, own in self._by_folder(state).items():
            runs = {self._run(stay) for stay in own if is_success(stay.path)}
            others = {s.path for s in own if runs and self._run(s) not in {*runs, None}}
            foreign |= others
            if any(stay.kept and stay.path not in others for stay in own):
                staying = {stay.path for stay in own if not stay.kept} - others
                removed |= {stay.path for stay in self._present.get(folder, ())} - staying
        return [stay for stay in state if stay.path not in foreign], removed

    def _by_folder(self, stays: Iterable[_Stay]) -> dict[str, list[_Stay]]:
        grouped: dict[str, list[_Stay]] = {}
        for stay in stays:
            if folder := self._folder(stay.path):
                grouped.setdefault(folder, []).append(stay)
        return grouped

    def _folder(self, path: str) -> str:
        """Return the job output folder that `path` belongs to, or "" if there is none."""
        outputs = (folder for folder in paths.parents(path) if folder in self._runs)
        own = (folder for folder in outputs if made_by_commit([path.removeprefix(f"{folder}/")]))
        return max(own, key=len, default=self._listed.get(path, ""))

    def _run(self, stay: _Stay) -> float | None:
        """Return the time of the job commit that wrote a file, or None if unknown."""
        made_at = stay.manifest.modified_at
        return made_at if made_at in self._runs.get(self._folder(stay.path), ()) else None


def is_success(path: str) -> bool:
    return path.endswith(f"/{SUCCESS}")
