"""The inputs of `mapreduce submit` and `Cluster.submit`, and the copies of local ones in the store.

The path of a copy follows from its name and contents (`mapreduce.data.inputs.uploads`). So a copy
never changes: unchanged files are uploaded once, changed files get a new path, and jobs that run,
or run again, keep the input that they were given.

Each argument stays one input, and its files keep their names and partition folders. So the job has
the same splits, columns and random numbers as with `mapreduce run`. A file that several inputs name
has one copy, so a step that would read the file once reads the copy once.
"""

import contextlib
import io
import os
import posixpath
from collections import Counter
from collections.abc import Collection, Iterable, Mapping, Sequence
from pathlib import Path
from typing import BinaryIO, NamedTuple

from msgspec.structs import replace

from dynamo import files
from dynamo.errors import DynamoError, FileMissing, RequestError
from dynamo.files.catalog import damage
from dynamo.files.manifest import Manifest, digest_of
from dynamo.files.ranges import chunks_between
from dynamo.store import Store
from mapreduce.cluster import uploaded_keys
from mapreduce.cluster.records import may_read
from mapreduce.data.inputs import uploads
from mapreduce.data.inputs.local_walk import real_path
from mapreduce.data.slices import COMPLETE, Missing
from mapreduce.engine.plan import provenance
from mapreduce.engine.plan.plan import ExecutionPlan
from mapreduce.engine.plan.specs import JobSpec
from mapreduce.errors import InputMissing
from mapreduce.runners.cluster import excerpts, local_inputs, transfers

Version = tuple[int, int, int]
"""A local file's size, mtime and ctime, which are compared to detect changes."""


class Copy(transfers.Upload, frozen=True):
    """A local file and its path in the store. `version` changes when the local file does."""

    version: Version
    missing: Missing = COMPLETE

    def open(self) -> BinaryIO:
        return excerpts.opened(self.source, self.missing)


class Inputs(NamedTuple):
    """The inputs of a job as paths for the cluster, and the copies and lists that they name."""

    paths: tuple[str, ...]
    copies: tuple[Copy, ...]
    lists: dict[str, bytes]
    """The encoded file lists that stand for all inputs but plain whole files, by store path."""
    local_roots: dict[str, str]
    """The `InputSpec.local_root` of each local input."""


class Reading(NamedTuple):
    """Inputs that a step reads in order, up to about `first_bytes` in total (0 for no limit)."""

    inputs: Sequence[str]
    first_bytes: int = 0


def plan_copies(
    store: Store, spec: JobSpec, local: Collection[str], shown: bool = True, first_bytes: int = 0
) -> tuple[JobSpec, Inputs]:
    """Return a spec that reads copies of the `local` inputs, and the copies to upload.

    Nothing is uploaded yet. With `first_bytes`, an input is copied only in part if all steps
    that read it have `max_splits`.
    """
    local_paths = list(dict.fromkeys(item.path for item in spec.inputs if item.path in local))
    readings = [
        Reading(
            [item.path for item in ExecutionPlan(spec).files(index)],
            step.max_splits and first_bytes,
        )
        for index, step in enumerate(spec.steps)
    ]
    for item in spec.inputs:
        if item.partitions and item.path in local:
            local_inputs.check_partition_links(item)
    planned = find(store, local_paths, shown, readings)
    paths = dict(zip(local_paths, planned.paths, strict=True))
    roots = planned.local_roots
    inputs = tuple(
        replace(item, path=paths[item.path], local_root=roots[item.path])
        if item.path in roots
        else item
        for item in spec.inputs
    )
    return replace(spec, inputs=inputs), planned


def find(
    store: Store, given: Sequence[str], shown: bool = True, readings: Sequence[Reading] = ()
) -> Inputs:
    """Resolve each input to a path for the cluster, and plan the copies of local files.

    Local files are hashed to name their copies, with a progress bar if `shown`. The copies
    contain the bytes that `readings` need, by default all.
    """
    groups = local_inputs.groups(local_inputs.select_local(store, given))
    unnamed = _unnamed_copies(groups, readings or [Reading(given)])
    digests = _digests(
        [copy for copy in unnamed.values() if uploads.is_stored(copy.missing)], shown
    )
    paths: dict[str, str] = {}
    copies: dict[str, Copy] = {}
    lists: dict[str, bytes] = {}
    roots = dict.fromkeys(groups, "")
    equals: Counter[str] = Counter()
    for text, (folder, members, listed, partitions) in groups.items():
        kept_folders = "/".join(filter(None, [*partitions, folder]))
        entries = {}
        for name, file in members.items():
            if (real := real_path(file)) not in copies:
                digest = digests.get(unnamed[real].source, "")
                path = _path_of_copy(kept_folders, name, digest, equals)
                copies[real] = replace(unnamed[real], path=path)
            copy = copies[real]
            own = listed[name]
            roots[text] = own.path.removesuffix(own.name)
            entry = uploads.ListedFile(
                copy.path,
                copy.missing,
                own.delta_columns,
                own.stand_in,
                own.partition_types,
                own.is_output,
            )
            entries["" if folder is None else name] = entry
        if folder is None and entry == uploads.ListedFile(entry.path):
            paths[text] = entry.path
        else:
            listing = uploads.as_list(entries)
            paths[text] = f"{uploads.LISTS}/{uploads.digest(listing)}/{folder or ''}".rstrip("/")
            lists[paths[text]] = listing
    stored = tuple(copy for copy in copies.values() if uploads.is_stored(copy.missing))
    return Inputs(tuple(paths.get(text, text) for text in given), stored, lists, roots)


def _unnamed_copies(
    groups: Mapping[str, local_inputs.Group], readings: Iterable[Reading]
) -> dict[str, Copy]:
    """Plan a copy of each file, keyed by its real path, without choosing store paths yet.

    A file that is read several times receives the largest excerpt that any reading needs.
    """
    copies: dict[str, Copy] = {}
    for inputs, first_bytes in readings:
        local = (groups[text] for text in inputs if text in groups)
        versions = {file: _version(file) for group in local for file in group.files.values()}
        ranges = excerpts.missing_ranges((size for size, *_ in versions.values()), first_bytes)
        for (file, version), (start, stop) in zip(versions.items(), ranges, strict=True):
            # The current folder may change before the upload, as in `run_job --update`.
            copy = Copy(file.absolute(), "", version[0] - (stop - start), version, (start, stop))
            real = real_path(file)
            copies[real] = max(copies.get(real, copy), copy, key=lambda c: c.size_bytes)
    return copies


def upload(store: Store, inputs: Inputs, shown: bool = True) -> list[Copy]:
    """Upload the files that are not in the store yet, and return them.

    A copy's path contains a hash of its contents. So an existing copy is uploaded again only
    if it is damaged or another user has replaced it.
    """
    stored = _stored(store, [*(copy.path for copy in inputs.copies), *inputs.lists])
    stored = _undamaged(store, stored)
    present = [copy for copy in inputs.copies if _has_size(copy, stored)]
    if provenance.has_other_writers(store, person=""):
        present = _unchanged(store, present, stored, shown)
    kept = {copy.path for copy in present}
    uploaded = [copy for copy in inputs.copies if copy.path not in kept]
    if uploaded:
        uploaded_keys.check(copy.source for copy in uploaded)
        transfers.upload(store, uploaded, shown)
    changed = [copy for copy in uploaded if _version(copy.source) != copy.version]
    for copy in changed:
        files.remove(store, copy.path, purge=True)
    if changed:
        raise RequestError(f"{changed[0].source} changed while it was uploaded; submit it again")
    for path, listing in inputs.lists.items():
        if path not in stored or not _describes(store, stored[path], io.BytesIO(listing)):
            files.write(store, path, io.BytesIO(listing))
    return uploaded


def are_stored(store: Store, inputs: Inputs) -> bool:
    """Return whether all copies of local files are in the store."""
    stored = _stored(store, (copy.path for copy in inputs.copies))
    return all(_has_size(copy, stored) for copy in inputs.copies)


def _stored(store: Store, paths: Iterable[str]) -> dict[str, Manifest]:
    """Return the manifests of the `paths` that exist in the store."""
    readings = store.multi_get(paths)
    return {
        path: files.newest(path, reading) for path, reading in readings.items() if reading.values
    }


def _undamaged(store: Store, stored: Mapping[str, Manifest]) -> dict[str, Manifest]:
    try:
        damaged = damage.suspects(store, stored)
    except DynamoError:  # in doubt, a file is uploaded again
        return {}
    return {path: manifest for path, manifest in stored.items() if path not in damaged}


def _has_size(copy: Copy, stored: Mapping[str, Manifest]) -> bool:
    return copy.path in stored and stored[copy.path].size_bytes == copy.size_bytes


def _unchanged(
    store: Store, copies: Sequence[Copy], stored: Mapping[str, Manifest], shown: bool
) -> list[Copy]:
    """Return the copies whose stored digests match the local files, without downloading them."""
    unchanged = []

    def compare(copy: Copy, report: files.Progress) -> None:
        with copy.open() as file:
            if _describes(store, stored[copy.path], file, report):
                unchanged.append(copy)

    total_bytes = sum(copy.size_bytes for copy in copies)
    transfers.transfer("checking copies", total_bytes, compare, copies, shown and bool(copies))
    return unchanged


def _describes(
    store: Store, manifest: Manifest, file: BinaryIO, report: files.Progress = lambda _: None
) -> bool:
    """Return whether the manifest's chunk digests match the file's contents."""
    for _, (_, chunk, digest) in chunks_between(store, manifest, 0, manifest.size_bytes):
        if digest_of(file.read(chunk.size_bytes)) != digest:
            return False
        report(chunk.size_bytes)
    return not file.read(1)


def delete_unused(store: Store, inputs: Iterable[str]) -> int:
    """Delete all copies that are not among the `inputs` of jobs. Returns the number of files."""
    inputs = [path for path in inputs if may_read(path, uploads.FOLDER)]
    lists = set(filter(uploads.is_list, inputs))
    used = set(lists)
    for path in lists:
        with contextlib.suppress(FileMissing, InputMissing):
            used.update(entry.path for entry in uploads.read_list(store, path).values())
    others = set(inputs) - lists
    unused = [
        path
        for path in filter(uploads.is_own, files.paths_under(store, uploads.FOLDER))
        if path not in used and not any(may_read(other, _digest_folder(path)) for other in others)
    ]
    transfers.for_each(lambda path: files.remove(store, path, purge=True), unused)
    return sum(not uploads.is_list(path) for path in unused)


def first_foreign(store: Store) -> str | None:
    """Return the path of a file in the uploads folder that no submission has put there."""
    return next((p for p in store.list(f"{uploads.FOLDER}/") if not uploads.is_own(p)), None)


def _digest_folder(path: str) -> str:
    """Return the folder, named by a hash, that contains an uploaded copy.

    >>> _digest_folder("/uploads/5f2d/books/emma.txt")
    '/uploads/5f2d'
    """
    return "/".join(path.split("/")[:3])


def _version(file: Path) -> Version:
    status = file.stat()
    return status.st_size, status.st_mtime_ns, status.st_ctime_ns


# The names of copies -----------------------------------------------------------------------------


def _path_of_copy(folder: str, name: str, digest: str, equals: Counter[str]) -> str:
    """Return the store path for a copy, derived from its name and content digest.

    `equals` counts the earlier files with the same name and contents. Each duplicate receives
    its own path, because a job would read a shared copy only once.
    """
    identity = f"{folder}\0{digest} {name}"
    unique = identity + "\0" * equals[identity]
    equals[identity] += 1
    return posixpath.join(uploads.FOLDER, uploads.digest(os.fsencode(unique)), folder, name)


def _digests(copies: Sequence[Copy], shown: bool) -> dict[Path, str]:
    digests: dict[Path, str] = {}

    def read(copy: Copy, report: files.Progress) -> None:
        digests[copy.source] = transfers.digest(copy.source, report, copy.missing)

    total_bytes = sum(copy.size_bytes for copy in copies)
    transfers.transfer("comparing input", total_bytes, read, copies, shown)
    return digests
