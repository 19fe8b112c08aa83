"""The copies that `mapreduce submit` and `Cluster.submit` make of local inputs.

    /uploads/DIGEST/books/emma.txt   one file; DIGEST follows from its name and contents
    /uploads/lists/DIGEST/books      a folder or a glob: JSON with the path of each file, by its
                                     name below the folder; DIGEST follows from that JSON

As an input, a list stands for its files. So a file keeps its path and its version when others in
its folder change, and nothing that a job reads is ever replaced.

In the list of an excerpt (`mapreduce.runners.cluster.excerpts`) a file may lack a range of bytes.
Its splits are planned as if it were complete, so tasks get the records that they would get then.
"""

import hashlib
from collections.abc import Mapping

import msgspec

from dynamo import files
from dynamo.errors import UNDECODABLE, FileMissing
from dynamo.store import Store
from mapreduce.data.slices import COMPLETE, Missing
from mapreduce.errors import InputMissing

FOLDER = "/uploads"
LISTS = f"{FOLDER}/lists"
DIGEST_DIGITS = 16


class ListedFile(msgspec.Struct, frozen=True, array_like=True):
    """A file in a list. The JSON of a complete, plain one is just its path."""

    path: str
    missing: Missing = COMPLETE
    delta_columns: tuple[str, ...] | None = None
    stand_in: bytes = b""
    """These two are as in `Slice`. The cluster does not replay the log of an uploaded table."""


def is_stored(missing: Missing) -> bool:
    """False for a file that lacks its beginning: nothing of it is uploaded."""
    return missing == COMPLETE or missing[0] > 0


def digest(data: bytes) -> str:
    return hashlib.sha256(data).hexdigest()[:DIGEST_DIGITS]


def is_list(path: str) -> bool:
    return path.startswith(f"{LISTS}/")


def listed(store: Store, path: str) -> list[tuple[str, ListedFile, files.Manifest | None]]:
    """The name, entry and manifest of each file of a list, in order. Raises `InputMissing` unless
    all are there that were uploaded."""
    try:
        entries = read_list(store, path)
        stored = (one.path for one in entries.values() if is_stored(one.missing))
        manifests = files.stat_many(store, stored)
    except FileMissing as error:
        raise InputMissing(error.path, "`mapreduce submit` uploads it again") from error
    return [(name, entry, manifests.get(entry.path)) for name, entry in entries.items()]


def as_list(entries: Mapping[str, ListedFile]) -> bytes:
    """The contents of a list. `entries` are by name."""
    return msgspec.json.encode(
        {name: one.path if one == ListedFile(one.path) else one for name, one in entries.items()}
    )


def read_list(store: Store, path: str) -> dict[str, ListedFile]:
    """The entry of each file, by its name. Raises `FileMissing` and `InputMissing`."""
    listing = b"".join(files.read(store, path))
    try:
        found = msgspec.json.decode(listing, type=dict[str, str | ListedFile])
    except UNDECODABLE as error:
        raise InputMissing(path, f"it is not a list of uploaded files: {error}") from error
    # Every user can write it, and for reuse its path stands for the names of its files.
    if not f"{path}/".startswith(f"{LISTS}/{digest(listing)}/"):
        raise InputMissing(path, "the list was changed; `mapreduce submit` uploads it again")
    return {name: ListedFile(one) if isinstance(one, str) else one for name, one in found.items()}
