"""Which files `dynamo undelete` restores of a folder: those that were there at one moment.

A file was at its path from its upload, or from the end of the file before it, until it was deleted
or replaced. Going back from the latest deletion, all files belong to one state until one is met
that was gone before another of them came, or before a folder around it was deleted as a whole.

Files that are there now stay, except in a job's output: `_SUCCESS` promises that all parts beside
it are of one run. A commit gives all its files the same time, which identifies the run. A table
that jobs have updated has parts of many runs, so there the rule is that of `table_states`.
"""

import math
from collections import defaultdict
from collections.abc import Iterable, Iterator, Mapping
from itertools import groupby
from typing import NamedTuple

from dynamo.cli.store.table_states import Tables
from dynamo.files import paths
from dynamo.files.catalog import trash
from dynamo.files.manifest import Manifest
from mapreduce.data.locations import SUCCESS
from mapreduce.data.outputs.listed import FILES
from mapreduce.data.outputs.parts import made_by_commit, tag_in

Kept = tuple[str, trash.Deleted]
"""A deleted file with its key."""
Versions = Mapping[str, list[Kept]]
"""By path, the latest first."""


class Restoration(NamedTuple):
    """What to do for one state of a folder. All lists are sorted by path."""

    restored: list[Kept]
    removed: list[str]
    """Files of other runs that must leave the restored outputs first."""
    left: list[str]
    """Paths that are not restored because of newer files."""
    earlier: list[str]
    """Paths whose deleted files belong to other states."""
    renewed: frozenset[str] = frozenset()
    """Restored parts that replace a later load. They get a new time, as they now come after it."""


class _Stay(NamedTuple):
    """The time that one file has spent at its path. Without `kept` it is still there."""

    path: str
    manifest: Manifest
    began_at: float
    ended_at: float
    kept: Kept | None

    @property
    def folder(self) -> str:
        """See `trash.Deleted`."""
        return self.kept[1].folder if self.kept else ""

    def was_gone_before(self, folders: set[str]) -> bool:
        """True if it was in one of the `folders` that were deleted later, unless an interrupted
        delete of the same folder has removed it."""
        return self.folder not in folders and self.path.startswith(tuple(folders))


def restoration(
    found: Versions, present: Mapping[str, Manifest], version: int, replace: bool
) -> Restoration | None:
    """The way to the state `version` of a folder, counted back from 1; None if there is none.
    `present` are the files that are there now; only with `replace` are any of them changed."""
    stays = [stay for path in {*found, *present} for stay in _stays(path, found, present)]
    outputs = _Outputs(stays)
    gone = [stay for stay in stays if stay.kept]
    tables = Tables((record for kept in found.values() for _, record in kept), present)

    def is_superseded(stay: _Stay) -> bool:
        is_reloaded = bool(stay.kept and tables.successors(stay.kept[1]))
        return stay.path in present or outputs.is_outdated(stay) or is_reloaded

    free = [stay for stay in gone if replace or not is_superseded(stay)]
    periods = list(_periods(free))
    if version > len(periods):
        has_version = version <= max(1, len(list(_periods(gone)))) and not free
        return Restoration([], [], sorted(found), []) if has_version else None
    first_at, last_at = periods[version - 1]
    candidates = free + [stay for stay in stays if not stay.kept]
    state, removed = outputs.of_one_run(_state(candidates, first_at, last_at))
    restored = _without_clashes(stay.kept for stay in state if stay.kept)
    successors = {record.path: tables.successors(record) for _, record in restored}
    removed = removed.union(*set(successors.values()))
    restorable = {stay.path for stay in free}
    unchanged = found.keys() - {record.path for _, record in restored}
    return Restoration(
        restored,
        sorted(removed) if replace else [],
        sorted(unchanged - restorable),
        sorted(unchanged & restorable),
        frozenset(path for path, later in successors.items() if later),
    )


def _stays(path: str, found: Versions, present: Mapping[str, Manifest]) -> Iterator[_Stay]:
    """The files of one path, the oldest first. A delete that failed has left a record of a file
    that stayed, so equal ones in a row are one."""
    ends: list[tuple[Manifest, float, Kept | None]]
    ends = [(kept[1].manifest, kept[1].deleted_at, kept) for kept in reversed(found.get(path, []))]
    ends += [(present[path], math.inf, None)] if path in present else []
    free_at = -math.inf
    for _, equal in groupby(ends, key=lambda end: end[0]):
        *_, (manifest, ended_at, kept) = equal
        yield _Stay(path, manifest, max(free_at, manifest.modified_at), ended_at, kept)
        free_at = ended_at


def _periods(gone: Iterable[_Stay]) -> Iterator[tuple[float, float]]:
    """For each state, the latest first: the times of its first and of its last deletion."""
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
    """The files just before `first_at`. Those that were deleted until `last_at` count even if their
    writer's clock was ahead."""
    remaining = sorted((s for s in stays if s.ended_at >= first_at), key=lambda s: -s.ended_at)
    next_to_go = {stay.path: stay for stay in remaining}
    return [s for s in next_to_go.values() if s.began_at < first_at or s.ended_at <= last_at]


def _without_clashes(chosen: Iterable[Kept]) -> list[Kept]:
    """A name that was a file and a folder is what it was last. A moved file keeps its time, so it
    may seem older than the folder whose name it took."""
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
    """The folders that have or had a `_SUCCESS`."""

    def __init__(self, stays: list[_Stay]) -> None:
        self._runs: dict[str, set[float]] = defaultdict(set)
        """Folder -> the times of its commits."""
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
        """Path -> its output, if that has the format "files", where any name may be a job's."""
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
        """True for a deleted file of an output that has other contents by now."""
        folder = self._folder(stay.path)
        run = self._run(stay)
        if folder not in self._present:
            return False
        has_other_run = run is not None and bool(self._present_runs[folder] - {run, None})
        return has_other_run or self._changed_at[folder] >= stay.ended_at

    def of_one_run(self, state: list[_Stay]) -> tuple[list[_Stay], set[str]]:
        """`state` without parts that belong to another `_SUCCESS` than its own, and the paths of
        present files that don't belong to the outputs that are restored."""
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
        """The output whose commit makes a file of this name; "" if there is none."""
        outputs = (folder for folder in paths.parents(path) if folder in self._runs)
        own = (one for one in outputs if made_by_commit([path.removeprefix(f"{one}/")]))
        return max(own, key=len, default=self._listed.get(path, ""))

    def _run(self, stay: _Stay) -> float | None:
        """The time of the commit that has made a file; None if it is not known."""
        made_at = stay.manifest.modified_at
        return made_at if made_at in self._runs.get(self._folder(stay.path), ()) else None


def is_success(path: str) -> bool:
    return path.endswith(f"/{SUCCESS}")
