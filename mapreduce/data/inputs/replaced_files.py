"""Finds the file versions that a job was planned with, even if since replaced or deleted.

The store keeps such versions in its trash. During a commit, a replaced file is in the
commit's backup instead, so a task waits until it returns to its path or reaches the trash.
"""

import time
from collections.abc import Iterable, Sequence

from dynamo import files
from dynamo.errors import FileMissing
from dynamo.files.catalog import trash
from dynamo.files.manifest import Manifest
from dynamo.files.publishing import outputs_of
from dynamo.store import Store
from mapreduce.data.inputs.sources import changed
from mapreduce.data.locations import PUBLISHING, RUNS, UPDATE
from mapreduce.data.outputs import open_output
from mapreduce.data.slices import Slice
from mapreduce.errors import InputChanged

COMMIT_WAIT_S = 120.0
"""How long a task waits for a commit to end; long enough for another master to take over."""
POLL_S = 0.2


def is_temporary(path: str) -> bool:
    """Return whether a path holds data between steps, which only its own run writes."""
    return path.startswith(f"/{RUNS}/")


def planned(store: Store, slices: Sequence[Slice]) -> dict[str, Manifest]:
    """Return the planned manifest of each slice's file by path, or raise `InputChanged`."""
    manifests = _at_their_paths(store, slices)
    for part in slices:
        if part.path not in manifests:
            manifests[part.path] = _replaced(store, part)
    return manifests


def _at_their_paths(store: Store, slices: Iterable[Slice]) -> dict[str, Manifest]:
    versions = {part.path: part.version for part in slices}
    readings = store.multi_get(list(versions)).items()
    present = ((path, files.newest(path, reading)) for path, reading in readings if reading.values)
    return {path: file for path, file in present if versions[path] in ("", file.version)}


def _replaced(store: Store, part: Slice) -> Manifest:
    if is_temporary(part.path):
        raise changed(part)
    deadline = time.monotonic() + COMMIT_WAIT_S
    may_reappear = True
    while (manifest := _anywhere(store, part)) is None:
        if not may_reappear:
            raise InputChanged(
                f"the input {part.path!r} was changed or removed while the job ran, and is not "
                "among the deleted files, which are kept for keep_deleted_s unless they are purged "
                "or moved; run the job again, on a copy if it takes longer than that"
            )
        if time.monotonic() >= deadline:
            raise InputChanged(
                f"the input {part.path!r} is being replaced by a commit that has not ended in "
                f"{COMMIT_WAIT_S:.0f} s; run the job again when it has"
            )
        # Look for the file once more even without a commit, as one may have ended just now.
        if may_reappear := any(
            _has_commit(store, folder) for folder in outputs_of([part.path]) - {"/"}
        ):
            time.sleep(POLL_S)
    return manifest


def _anywhere(store: Store, part: Slice) -> Manifest | None:
    for _, deleted in trash.records_under(store, part.path):
        if deleted.manifest.version == part.version:
            return deleted.manifest
    return _at_their_paths(store, [part]).get(part.path)


def _has_commit(store: Store, folder: str) -> bool:
    """Return whether a commit to `folder` is in progress."""
    output = open_output("store", folder, store)
    if output.exists(PUBLISHING) or output.exists(UPDATE):
        return True
    # A commit deletes its backup after its markers, so check for a backup too.
    try:
        run = (output.summary() or {}).get("run")
    except FileMissing:  # the next commit has just begun
        return True
    return isinstance(run, str) and output.has_backup(run)
