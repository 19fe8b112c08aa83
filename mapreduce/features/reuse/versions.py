"""The versions of input files: texts that differ whenever the content may differ.

A slice has a version too, which protects one run against a file that changes under it. Reuse needs
more: a file may be rewritten between two runs with the same size and the same modification time.

In a store, other people may change a file during a run, and put it back. So its version must be
that of a sealed file (`dynamo.files`): a task reads the bytes that it stands for, or fails.
"""

import functools
import hashlib
import os
import re
from collections import defaultdict
from collections.abc import Mapping
from pathlib import Path
from typing import NamedTuple

from msgspec.structs import astuple, replace

from dynamo.files.manifest import SEALED
from dynamo.store import Store
from mapreduce.data import inputs
from mapreduce.data.inputs import InputSpec, Slice, uploads
from mapreduce.data.locations import ITEMS, SUCCESS, is_url, links
from mapreduce.data.slices import Source
from mapreduce.engine.plan import provenance
from mapreduce.engine.runs.listings import Listed
from mapreduce.engine.runs.run import Run
from mapreduce.features.reuse import item_versions

_UNCUT_BYTES = 1 << 40
_UPLOADED = re.compile(r"^/uploads/\w+/")


class FileVersion(NamedTuple):
    """One of the user's files, at the start of a run."""

    name: str
    """For people."""
    version: str
    """Includes the path, which user code can see. "" if a change would not show."""
    planned: str
    """The `version` of its slices, unless it has changed since."""
    blocks: Mapping[int, str] = {}
    """For `Items`: the start of a slice -> a version of that slice alone."""
    is_output: bool = False
    """True for a local file that a job has written: see `mapreduce.features.reuse.rewritten`."""
    derived: frozenset[str] = frozenset()
    """`derived_for` its slices."""


def derived_for(part: Slice) -> str:
    """What planning tells a task about a file, such as the types of its partition columns. That may
    follow from files which are not read. All fields count but the slice's place and version."""
    uncut = replace(part, start=0, stop=0, starts_record=True)
    return ascii(astuple(replace(uncut, path="", version="", nodes=(), input=0, in_ranges=False)))


def of_step(
    store: Store, run: Run, step: int, began_ns: int | None, ahead: Listed
) -> dict[str, FileVersion]:
    """The user's files that a step reads, by path. Raises `InputMissing`.

    Local files that were changed after the time `began_ns` have no version. For `ahead` see
    `Listings.of`.
    """
    read = zip(run.inputs(step), run.plan.input_steps(step))
    own = [one for one, writer in read if writer is None]
    if not own:
        return {}
    # Files that a step with `max_splits` does not read count too: they can move its borders.
    is_in_layout = not (run.plan.needs(step) or run.spec.steps[step].max_splits)
    splits = run.of_step(step).layout.splits if is_in_layout else ()
    if not any(split.slices for split in splits):  # it is not planned yet, or no longer
        keeps_empty = run.spec.task_per_file or not run.spec.combine_files
        splits = inputs.plan(
            run.files,
            own,
            store,
            listed=run.listings.of(store, step, ahead),
            split_bytes=_UNCUT_BYTES,
            combine_files=not keeps_empty,
        )
    slices = {}
    derived = defaultdict(set)
    for part in (part for split in splits for part in split.slices):
        slices[part.path] = part
        derived[part.path].add(derived_for(part))

    @functools.cache
    def is_shared(given: InputSpec, source: Source) -> bool:
        return bool(provenance.shared_store(store, run.spec.owner, given.path, source))

    @functools.cache
    def is_output(folder: Path) -> bool:
        has_mark = os.path.lexists(folder / SUCCESS)
        return has_mark or (folder != folder.parent and is_output(folder.parent))

    found = {}
    for path, part in slices.items():
        file = _of_file(own[part.input], part, began_ns)._replace(derived=frozenset(derived[path]))
        if part.source == "range" and path.startswith(ITEMS):
            file = file._replace(blocks=item_versions.of_blocks(store, run, path))
        elif part.source == "local" and not own[part.input].is_copy:
            file = file._replace(is_output=is_output(Path(located(run, path)).parent))
        is_safe = _is_sealed(part) or not is_shared(own[part.input], part.source)
        found[path] = file if is_safe else file._replace(version="")
    return found


def _is_sealed(part: Slice) -> bool:
    """True if a writer of the store can't change what the slice's version stands for."""
    match part.source:
        case "store":
            return part.version.startswith(SEALED) or not uploads.is_stored(part.missing)
        case "url":
            return len(links(part.path)) == 1 and _stamp(part).startswith(SEALED)
    return True


def _stamp(part: Slice) -> str:
    """What the server of a URL tells besides the size."""
    return part.version.partition(":")[2]


def _of_file(given: InputSpec, part: Slice, began_ns: int | None) -> FileVersion:
    if given.is_copy and (part.source == "local" or part.version.startswith(SEALED)):
        name = Path(part.path).name
        content = content_digest(part.path) if part.source == "local" else part.version
        return FileVersion(name, f"{name} {content}", part.version)
    name = _UPLOADED.sub("", part.path).encode(errors="backslashreplace").decode()
    if part.source == "scan":
        stamp = ""  # nothing shows that its keys are unchanged
    elif local := _local_path(part):
        stamp = change_stamp(str(Path(given.folder, local)), began_ns)
    elif part.source == "url":
        stamp = _stamp(part)
    else:
        stamp = part.source
    return FileVersion(name, stamp and f"{part.path!a} {part.version} {stamp}", part.version)


def _local_path(part: Slice) -> str:
    """The local file that has the slice, also within an archive; "" if there is none."""
    if part.source == "local":
        return part.path
    outermost = re.sub("^(file|local)://", "", links(part.path)[-1])
    return outermost if part.source == "url" and not is_url(outermost) else ""


def located(run: Run, path: str) -> str:
    """Where the run's driver finds a local path of the job."""
    return str(Path(run.spec.caller.folder, path)) if run.spec.caller else path


def change_stamp(path: str, began_ns: int | None) -> str:
    """A local file's inode and its time of change (ctime), which programs can't set back. "" if the
    file is gone, or was changed after `began_ns`."""
    try:
        status = Path(path).stat()
    except OSError:
        return ""
    is_later = began_ns is not None and status.st_ctime_ns > began_ns
    return "" if is_later else f"{status.st_ino}:{status.st_ctime_ns}"


def content_digest(path: str) -> str:
    with Path(path).open("rb") as file:
        return hashlib.file_digest(file, "sha256").hexdigest()
