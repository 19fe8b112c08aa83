"""The copies that `mapreduce submit` and `Cluster.submit` make of local inputs.

    /uploads/DIGEST/books/emma.txt   one file; DIGEST follows from its name and contents
    /uploads/lists/DIGEST/books      a folder or a glob: JSON with the path of each file, by its
                                     name below the folder; DIGEST follows from that JSON

As an input, a list stands for its files. So a file keeps its path and its version when others in
its folder change, and nothing that a job reads is ever replaced.
"""

import msgspec

from dynamo import files
from dynamo.errors import UNDECODABLE, FileMissing
from dynamo.store import Store
from mapreduce.errors import InputMissing

FOLDER = "/uploads"
LISTS = f"{FOLDER}/lists"


def is_list(path: str) -> bool:
    return path.startswith(f"{LISTS}/")


def listed(store: Store, path: str) -> list[tuple[str, str, files.Manifest]]:
    """The name, path and manifest of each file of a list, in order. Raises `InputMissing` unless
    all are there."""
    try:
        paths = read_list(store, path)
        manifests = files.stat_many(store, paths.values())
    except FileMissing as error:
        raise InputMissing(error.path, "`mapreduce submit` uploads it again") from error
    return [(name, file, manifests[file]) for name, file in paths.items()]


def read_list(store: Store, path: str) -> dict[str, str]:
    """The path of each file, by its name. Raises `FileMissing` and `InputMissing`."""
    try:
        return msgspec.json.decode(b"".join(files.read(store, path)), type=dict[str, str])
    except UNDECODABLE as error:
        raise InputMissing(path, f"it is not a list of uploaded files: {error}") from error
