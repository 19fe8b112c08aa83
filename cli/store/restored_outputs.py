"""Keeps `dynamo restore` from combining the parts of two runs in one job output.

An *output* is a folder that contains `_SUCCESS`, in the backup or in the cluster. Subfolders with
their own `_SUCCESS` are separate outputs. Other programs write empty markers, so the parts are
compared too. An output is in *conflict* if one of its files differs, or if the backup and the
cluster each contain a file that the other lacks, unless the cluster's files are provably appended.
"""

import posixpath
import re
from collections.abc import Collection, Iterable, Mapping
from contextlib import suppress
from functools import partial
from typing import NamedTuple

import msgspec

from dynamo import files
from dynamo.backup.comparing import Found
from dynamo.backup.format import manifest_of
from dynamo.backup.restoring import Restore, RestorePlan
from dynamo.errors import CorruptData, FileMissing
from dynamo.files import outputs
from dynamo.files.catalog import calls
from dynamo.files.manifest import of_small_file
from dynamo.files.paths import parents
from dynamo.files.publishing import marked
from dynamo.markers import PUBLISHING, SUCCESS
from dynamo.store import Reading, Store
from dynamo.system.threads import ThreadPool
from mapreduce.data.locations import UPDATE
from mapreduce.data.outputs import file_list, ownership
from mapreduce.data.outputs.parts import holds_output, is_main, is_part, tag_in

_DATA_EXTENSIONS = (
    *("", ".txt", ".csv", ".tsv", ".json", ".jsonl", ".parquet", ".orc", ".avro", ".arrow"),
    *(".gz", ".bz2", ".xz", ".zst", ".lz4", ".snappy", ".deflate"),
)
"""The usual extensions of other programs' parts."""
_UNNUMBERED = re.compile(r"/part-[^/\d]*\Z")
_KEEPS_MERGED = "_RESTORE-KEEPS-MERGED"
"""A marker that tells a resumed restore that the folder's merged files are a user's.

The parts beside those files prove this at first, but the restore deletes the parts.
"""


class Conflict(NamedTuple):
    """An output of which the backup and the cluster contain different states."""

    folder: str
    incoming: Mapping[str, Found]
    """The backup's files that the restore would write."""
    outdated: Mapping[str, Reading]
    """The cluster's files that must be deleted first."""
    dropped: Collection[str]
    """The `outdated` files that the backup lacks, so that nothing replaces them."""
    unselected: Collection[str]
    """The cluster's parts that would have to be deleted too, but that --prefix excludes."""
    foreign: Collection[str]
    """The cluster's files that are neither in the backup nor parts. They are never deleted."""
    is_damaged: bool
    """Whether the backup has lost some of the output, so that it must replace nothing."""
    keeps_merged: bool
    """Whether the `foreign` files include a user's merged file."""


def conflicts(
    store: Store, work: Restore, plan: RestorePlan, changed: Collection[str], saved: Collection[str]
) -> list[Conflict]:
    """Return the outputs in which the restore would mix two states.

    `changed` contains the folders in which files would be written, and `saved` the folders whose
    `_SUCCESS` the restore has selected.
    """
    candidates = {*changed, *(parent for folder in changed for parent in parents(folder))}
    folders = candidates.intersection(saved)
    others = marked((f"{folder}/{SUCCESS}" for folder in candidates - folders), SUCCESS)
    markers = [f"{folder}/{SUCCESS}" for folder in others]
    folders |= marked(dict(calls.read_all(store, markers)), SUCCESS)
    for marker in markers:
        if not work.selects(marker) and marker in work.compare_files(marker, plan):
            folders.add(posixpath.dirname(marker))
    with ThreadPool(8, "backup") as pool:
        results = pool.lazy_map(partial(_conflict_in, store, work, plan), sorted(folders))
        return list(filter(None, results))


def remove_outdated(store: Store, conflict: Conflict) -> None:
    """Delete exactly the file versions that were compared, `_SUCCESS` first.

    `_FILES` is deleted last, because a repeated restore needs it to recognize the other files.
    """
    if conflict.keeps_merged:
        # `files.write` would check the quota, from which an administrator's restore is exempt.
        empty_file = msgspec.msgpack.encode(of_small_file(b"", store.person))
        store.put(f"{conflict.folder}/{_KEEPS_MERGED}", empty_file)
    for is_list in (False, True):
        readings = {
            path: reading
            for path, reading in conflict.outdated.items()
            if path.endswith(f"/{file_list.FILES}") == is_list
        }
        outputs.remove(store, readings)


def finish(store: Store, conflict: Conflict) -> None:
    """Delete the marker that `remove_outdated` may have written, once the output is restored."""
    if conflict.keeps_merged:
        store.delete(f"{conflict.folder}/{_KEEPS_MERGED}")


def _conflict_in(store: Store, work: Restore, plan: RestorePlan, folder: str) -> Conflict | None:
    prefix = f"{folder}/"
    present = set(store.list(prefix))
    if not present or prefix.startswith(plan.spared):
        return None
    saved = work.compare_files(prefix, plan)
    paths = _without_nested_outputs(folder, {*present, *saved})
    selected = set(filter(work.selects, paths))
    differing = {path for path in saved if saved[path] is Found.OTHER}
    missing = saved.keys() - present
    extra = present - saved.keys()
    incoming = {path: saved[path] for path in selected & (differing | missing)}

    listed_paths = _listed_among(store, prefix, paths)
    parts = listed_paths | _parts_among(prefix, paths)
    changes = incoming.keys() & {*parts, prefix + SUCCESS}
    affected = parts & selected | _parts_beside(prefix, changes, parts)
    outdated = affected & (differing | extra)
    if not (changes and (outdated or changes & differing)):
        return None
    if changes <= missing & parts and outdated <= extra:
        kept = {p for p in parts - differing - missing - extra if _is_main(p.removeprefix(prefix))}
        if _is_append(changes, outdated, kept):
            return None

    markers = {prefix + name for name in (SUCCESS, PUBLISHING, UPDATE, _KEEPS_MERGED)}
    lost = {path for path in plan.damage.files if path.startswith(prefix)}
    unproven = (extra & parts) - listed_paths
    merged_by_user = unproven & _merged_by_user(prefix, present)
    lookalikes = _lookalikes(prefix, unproven, saved) | merged_by_user
    outdated -= lookalikes
    parts -= lookalikes
    readings = _read_files(store, (outdated | markers) & selected)
    if keeps_merged := bool(merged_by_user & selected):
        readings.pop(prefix + _KEEPS_MERGED, None)
    return Conflict(
        folder,
        incoming,
        outdated=readings,
        dropped=readings.keys() & extra,
        unselected=outdated - selected,
        foreign=(extra & selected) - parts - markers,
        is_damaged=bool(lost) or any(s.may_have([prefix]) for s in plan.damage.segments),
        keeps_merged=keeps_merged,
    )


def _is_append(lost: set[str], added: set[str], kept: set[str]) -> bool:
    """Return whether updates of a table have `added` parts without replacing the `lost` parts.

    An update puts a unique tag in the names of its parts, and replaces only whole folders. So a
    folder that has `kept` a tagged part since the backup has not been replaced.
    """
    unreplaced = {posixpath.dirname(path) for path in kept if tag_in(path)}
    return all(map(tag_in, added)) and unreplaced.issuperset(map(posixpath.dirname, lost | added))


def _without_nested_outputs(folder: str, paths: Collection[str]) -> set[str]:
    nested = marked(paths, SUCCESS, PUBLISHING) - {folder}
    return {path for path in paths if nested.isdisjoint(parents(path))}


def _listed_among(store: Store, prefix: str, paths: Collection[str]) -> set[str]:
    """Return the `paths` that `_FILES` lists, and the path of `_FILES` itself."""
    listed_names = {file_list.FILES}
    if prefix + file_list.FILES in paths:
        with suppress(FileMissing, CorruptData):
            content = b"".join(files.read(store, prefix + file_list.FILES))
            listed_names.update(file_list.decoded(content) or ())
    return {path for path in paths if path.removeprefix(prefix) in listed_names}


def _parts_among(prefix: str, paths: Iterable[str]) -> set[str]:
    names = (path.removeprefix(prefix) for path in paths)
    return {prefix + name for name in names if is_part(name) or _is_main(name)}


def _lookalikes(prefix: str, parts: Iterable[str], saved: Iterable[str]) -> set[str]:
    """Return the `parts` that are named like a user's file: part-00001.bak or part-list.txt."""
    saved_parts = _parts_among(prefix, saved)
    known = {*_DATA_EXTENSIONS, *(posixpath.splitext(path)[1] for path in saved_parts)}
    needs_number = not any(map(_UNNUMBERED.search, saved_parts))
    unknown = (
        path
        for path in parts
        if posixpath.splitext(path)[1] not in known or (needs_number and _UNNUMBERED.search(path))
    )
    return {path for path in unknown if not is_part(path.removeprefix(prefix))}


def _merged_by_user(prefix: str, paths: Iterable[str]) -> set[str]:
    """Return the merged files beside a job's parts. A job writes only one of these two kinds."""
    names = [path.removeprefix(prefix) for path in paths]
    is_resumed = _KEEPS_MERGED in names and SUCCESS not in names
    # Tagged parts outside partition folders may have been appended to a job's merged file.
    has_parts = any(is_main(name) and ("/" in name or not tag_in(name)) for name in names)
    if not (is_resumed or has_parts):
        return set()
    return {prefix + name for name in ownership.merged_files(names)}


def _is_main(name: str) -> bool:
    """Return whether a relative path names a part of the main output, from any program.

    >>> _is_main("day=1/part-00000-1f0c-c000.json"), _is_main("notes/part-1.txt")
    (True, False)
    """
    *folders, file = name.split("/")
    is_named_so = file.startswith("part-") or (is_part(file) and holds_output(file))
    return is_named_so and all("=" in folder for folder in folders)


def _parts_beside(prefix: str, changes: Collection[str], parts: set[str]) -> set[str]:
    """Return the `parts` that must be from the same commit as the files in `changes`.

    A table's partitions can be replaced separately, provided that they have the same columns.
    """
    if not all(_is_main(path.removeprefix(prefix)) for path in changes):
        return parts
    folders = set(map(posixpath.dirname, changes))
    columns = set(map(_partition_columns, changes))
    return {
        path
        for path in parts
        if posixpath.dirname(path) in folders
        or (_is_main(path.removeprefix(prefix)) and _partition_columns(path) not in columns)
    }


def _partition_columns(path: str) -> tuple[str, ...]:
    return tuple(name.partition("=")[0] for name in path.split("/")[:-1] if "=" in name)


def _read_files(store: Store, paths: Iterable[str]) -> dict[str, Reading]:
    """Read the manifests at `paths`, skipping plain keys that only look like files."""
    return {
        path: reading
        for path, reading in calls.read_all(store, sorted(paths))
        if all(manifest_of(path, value) for value in reading.values)
    }
