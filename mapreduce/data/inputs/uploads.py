"""The copies that `mapreduce submit` and `Cluster.submit` make of local inputs.

    /uploads/DIGEST/books/emma.txt   one file; DIGEST is a hash of its name and contents
    /uploads/lists/DIGEST/books      an upload list, for a folder or glob: JSON that maps each
                                     relative name to a stored path; DIGEST is its hash

As an input, an upload list stands for its files. So a file keeps its path and version when
others in its folder change, and nothing that a job reads is ever replaced.

In a partial upload (`mapreduce.runners.cluster.excerpts`) a file may lack a byte range. Its
splits are planned as if it were complete, so tasks see the same records as in a full run.
"""

import hashlib
import re
from collections.abc import Mapping
from typing import TYPE_CHECKING

import msgspec

from dynamo.errors import UNDECODABLE, FileMissing
from dynamo.store import Store
from mapreduce.data.formats.partition_types import Record
from mapreduce.data.slices import COMPLETE, Missing
from mapreduce.errors import InputMissing

if TYPE_CHECKING:
    from dynamo.files import Manifest

FOLDER = "/uploads"
LISTS = f"{FOLDER}/lists"
DIGEST_DIGITS = 16
_DIGEST = f"[0-9a-f]{{{DIGEST_DIGITS}}}"


class ListedFile(msgspec.Struct, frozen=True, array_like=True):
    """An entry in an upload list. If all other fields are defaults, only the path is stored."""

    path: str
    missing: Missing = COMPLETE
    delta_columns: tuple[str, ...] | None = None
    stand_in: bytes = b""
    """Like `delta_columns`, a `Slice` field that the uploader derives from a Delta log.

    The cluster does not replay the log of an uploaded table.
    """
    partition_types: Record | None = None
    is_output: bool = False
    """Like `partition_types`, an `InputFile` field that follows from `_SUCCESS`.

    That file is not uploaded.
    """


def is_stored(missing: Missing) -> bool:
    """Return whether any of a file was uploaded. None is if the missing range starts at 0."""
    return missing == COMPLETE or missing[0] > 0


def digest(data: bytes) -> str:
    return hashlib.sha256(data).hexdigest()[:DIGEST_DIGITS]


def is_list(path: str) -> bool:
    return bool(re.match(rf"{LISTS}/{_DIGEST}(/|\Z)", path))


def is_own(path: str) -> bool:
    """Return whether `path` has the form of an uploaded copy or list, unlike a user's file.

    >>> is_own("/uploads/5f2d07c1a9b3e648/emma.txt"), is_own("/uploads/2026/contract.txt")
    (True, False)
    """
    return is_list(path) or bool(re.match(f"{FOLDER}/{_DIGEST}/", path))


def listed(store: Store, path: str) -> "list[tuple[str, ListedFile, Manifest | None]]":
    """Return the name, entry and manifest of each file in an upload list, in order.

    Raises `InputMissing` if the list or any uploaded file no longer exists.
    """
    from dynamo.files import stat_many  # only a cluster needs it

    try:
        entries = read_list(store, path)
        stored = (entry.path for entry in entries.values() if is_stored(entry.missing))
        manifests = stat_many(store, stored)
    except FileMissing as error:
        raise InputMissing(error.path, "`mapreduce submit` uploads it again") from error
    return [(name, entry, manifests.get(entry.path)) for name, entry in entries.items()]


def as_list(entries: Mapping[str, ListedFile]) -> bytes:
    """Encode entries, keyed by file name, as an upload list."""
    return msgspec.json.encode(
        {name: e.path if e == ListedFile(e.path) else e for name, e in entries.items()}
    )


def read_list(store: Store, path: str) -> dict[str, ListedFile]:
    """Return an upload list's entries by file name, or raise `FileMissing` or `InputMissing`."""
    from dynamo import files  # only a cluster needs it

    listing = b"".join(files.read(store, path))
    try:
        entries = msgspec.json.decode(listing, type=dict[str, str | ListedFile])
    except UNDECODABLE as error:
        raise InputMissing(path, f"it is not a list of uploaded files: {error}") from error
    # Verify the digest: any user can overwrite a list, and reuse trusts the list's path to
    # identify the names of its files.
    if not f"{path}/".startswith(f"{LISTS}/{digest(listing)}/"):
        raise InputMissing(path, "the list was changed; `mapreduce submit` uploads it again")
    return {name: ListedFile(e) if isinstance(e, str) else e for name, e in entries.items()}
