"""Outputs of the format "files", whose names the user chooses.

No name pattern distinguishes such files from a user's own, so the output lists them:

    _FILES    {"files of a job": [NAME, ...]}

The list is written before the first file and removed after the last, so it also covers an
interrupted commit. Anybody could edit it, so invalid names in it are ignored and symbolic
links are not followed.
"""

import json
import os
import re
from collections import Counter
from collections.abc import Collection, Iterable, Iterator

from mapreduce.errors import JobError

FILES = "_FILES"
REJECTED = "_rejected-"
"""The name prefix of files of rejected items, the only named output allowed with "files"."""
_KEY = "files of a job"
_NAME_BYTES = 255
_RESERVED = re.compile(
    r"_(SUCCESS|PUBLISHING|UPDATE|FILES|names|complete|lock|temporary|(temporary|backup|lock)-.*)",
    re.IGNORECASE,
)
_INVALID = re.compile("[\0\ud800-\udfff]")


def is_reserved(name: str) -> bool:
    """Return whether any component of a path is a name that commits use, such as `_SUCCESS`."""
    return any(map(_RESERVED.fullmatch, name.split("/")))


def is_valid(name: str) -> bool:
    """Return whether a name is a safe relative path for an output file.

    >>> [is_valid(name) for name in ("may/_DSC1.jpg", "../a", "/a", "a/_SUCCESS")]
    [True, False, False, False]
    """
    if _INVALID.search(name) or is_reserved(name):
        return False
    parts = name.split("/")
    return all(part not in ("", ".", "..") and len(part.encode()) <= _NAME_BYTES for part in parts)


def checked(key: object) -> str:
    """Return a pair's key as an output file name, or raise `JobError` if it is invalid."""
    name = os.fspath(key) if isinstance(key, os.PathLike) else key
    if not (isinstance(name, str) and is_valid(name)) or name.startswith(REJECTED):
        raise JobError(
            f"{name!r:.300} can't name a file of the output: give a relative path such as "
            f"'a/b.png', without '..', markers such as _SUCCESS, or names over {_NAME_BYTES} bytes"
        )
    return name


def encoded(names: Iterable[str]) -> bytes:
    return json.dumps({_KEY: sorted(names)}, indent=0).encode() + b"\n"


def decoded(content: bytes) -> set[str] | None:
    """Return the valid names in the content of `_FILES`, or None if it is not in our format."""
    try:
        return set(filter(is_valid, json.loads(content)[_KEY]))
    except (ValueError, KeyError, TypeError):
        return None


def folders_around(name: str) -> Iterator[str]:
    """Yield the parent folders of a relative path, innermost first."""
    while name := name.rpartition("/")[0]:
        yield name


def check_room(folder: str, names: Collection[str], staying: Iterable[str]) -> None:
    """Raise `JobError` if new file names collide with each other or with the `staying` files."""
    counts = Counter(names)
    others = set(staying)
    folders = {parent for name in counts for parent in folders_around(name)}
    taken = others.union(*map(folders_around, others))
    for name in names:
        if counts[name] > 1:
            raise JobError(
                f"{counts[name]} items have the name {name!r}: give each item a unique name"
            )
        if name in folders:
            raise JobError(f"{name!r} names both a file and a folder of the output: rename one")
        if name in taken or not others.isdisjoint(folders_around(name)):
            raise JobError(
                f"{name!r} can't be written to {folder}, because a file that no job has written "
                "is in its way: remove that file, or name another output"
            )
