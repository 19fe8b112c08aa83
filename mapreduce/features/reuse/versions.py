"""The versions of input files: strings that differ whenever the content may differ.

`Slice.version` only protects a run against a file that changes while it is read. Reuse needs
more, because a file may be rewritten between runs with the same size and modification time.

In a shared store, another user could change a file during a run and then change it back. So
only sealed files (`dynamo.files`) have versions there: reading one returns exactly the
versioned bytes, or fails.
"""

import functools
import hashlib
import re
from collections import defaultdict
from collections.abc import Mapping
from pathlib import Path
from typing import NamedTuple

from msgspec.structs import astuple, replace

from dynamo.files.manifest import SEALED
from dynamo.store import Store
from dynamo.system import lookup
from mapreduce.data import inputs
from mapreduce.data.held_files import open_safely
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
    """The state of one of the user's input files at the start of a run."""

    name: str
    """The file's name as shown in messages."""
    version: str
    """The version, or "" if changes can't be detected. It includes the path, which code can see."""
    planned: str
    """The `Slice.version` that the file's slices have unless the file has changed since."""
    blocks: Mapping[int, str] = {}
    """For an `Items` input, the version of each slice, keyed by the slice's start."""
    is_output: bool = False
    """True for a local file that a job has written: see `mapreduce.features.reuse.rewritten`."""
    derived: frozenset[str] = frozenset()
    """The planning metadata of the file's slices, as returned by `derived_for`."""


def derived_for(part: Slice) -> str:
    """Return the metadata that planning attached to a slice, such as partition column types.

    The metadata may depend on files that the task does not read. It consists of all fields
    except the slice's location and version.
    """
    uncut = replace(part, start=0, stop=0, starts_record=True)
    return ascii(astuple(replace(uncut, path="", version="", nodes=(), input=0, in_ranges=False)))


def of_step(
    store: Store, run: Run, step: int, began_ns: int | None, ahead: Listed
) -> dict[str, FileVersion]:
    """Return the versions of the user's files that a step reads, by path.

    Local files changed after `began_ns` get an empty version. `ahead` is passed to
    `Listings.of`. A missing input raises `InputMissing`.
    """
    read = zip(run.inputs(step), run.plan.input_steps(step))
    own = [spec for spec, writer in read if writer is None]
    if not own:
        return {}
    # With `max_splits`, list even the unread files, because they can move split boundaries.
    is_in_layout = not (run.plan.needs(step) or run.spec.steps[step].max_splits)
    splits = run.of_step(step).layout.splits if is_in_layout else ()
    if not any(split.slices for split in splits):  # No planned splits are available.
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
    def is_shared(spec: InputSpec, source: Source) -> bool:
        return bool(provenance.shared_store(store, run.spec.owner, spec.path, source))

    @functools.cache
    def is_output(folder: Path) -> bool:
        has_marker = lookup.is_visible(folder / SUCCESS)
        return has_marker or (folder != folder.parent and is_output(folder.parent))

    by_path = {}
    for path, part in slices.items():
        file = _of_file(own[part.input], part, began_ns)._replace(derived=frozenset(derived[path]))
        if part.source == "range" and path.startswith(ITEMS):
            file = file._replace(blocks=item_versions.block_versions(store, run, path))
        elif part.source == "local" and not own[part.input].is_copy:
            file = file._replace(is_output=is_output(Path(located(run, path)).parent))
        is_safe = _is_sealed(part) or not is_shared(own[part.input], part.source)
        by_path[path] = file if is_safe else file._replace(version="")
    return by_path


def _is_sealed(part: Slice) -> bool:
    """Return whether the slice's version pins its content, even against the store's writers."""
    match part.source:
        case "store":
            return part.version.startswith(SEALED) or not uploads.is_stored(part.missing)
        case "url":
            return len(links(part.path)) == 1 and _stamp(part).startswith(SEALED)
    return True


def _stamp(part: Slice) -> str:
    """Return the change marker in a URL slice's version, which follows the file's size."""
    return part.version.partition(":")[2]


def _of_file(spec: InputSpec, part: Slice, began_ns: int | None) -> FileVersion:
    if spec.is_copy and (part.source == "local" or part.version.startswith(SEALED)):
        name = Path(part.path).name
        content = content_digest(part.path) if part.source == "local" else part.version
        return FileVersion(name, f"{name} {content}", part.version)
    name = _UPLOADED.sub("", part.path).encode(errors="backslashreplace").decode()
    if part.source == "scan":
        stamp = ""  # There is no way to tell whether the scanned keys are unchanged.
    elif local := _local_path(part):
        stamp = change_stamp(str(Path(spec.folder, local)), began_ns)
    elif part.source == "url":
        stamp = _stamp(part)
    else:
        stamp = part.source
    return FileVersion(name, stamp and f"{part.path!a} {part.version} {stamp}", part.version)


def _local_path(part: Slice) -> str:
    """Return the path of the local file or archive that contains the slice, or ""."""
    if part.source == "local":
        return part.path
    outermost = re.sub("^(file|local)://", "", links(part.path)[-1])
    return outermost if part.source == "url" and not is_url(outermost) else ""


def located(run: Run, path: str) -> str:
    """Resolve a local path against the folder from which the job was submitted, if known."""
    return str(Path(run.spec.caller.folder, path)) if run.spec.caller else path


def change_stamp(path: str, began_ns: int | None) -> str:
    """Return a stamp made of a local file's inode and ctime, which programs cannot set back.

    Return "" if the file is missing or was changed after `began_ns`.
    """
    try:
        status = Path(path).stat()
    except OSError:
        return ""
    is_later = began_ns is not None and status.st_ctime_ns > began_ns
    return "" if is_later else f"{status.st_ino}:{status.st_ctime_ns}"


def content_digest(path: str) -> str:
    with open_safely(path) as file:
        return hashlib.file_digest(file, "sha256").hexdigest()
