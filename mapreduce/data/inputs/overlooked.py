"""Warns of hidden files that look like data, such as a camera's `_DSC0042.jpg`.

Their names begin with _ and have an extension, which the markers of jobs lack: `_SUCCESS`,
Parquet's `_metadata`. All sources choose their files with `naming.select`, which calls `note`.
Only the task that unpacks an archive sees its members.
"""

import contextlib
import posixpath
import re
from collections.abc import Iterable, Iterator, Sequence
from contextvars import ContextVar

from mapreduce.data.codecs import codec_of
from mapreduce.data.outputs.parts import is_part

_DATA = re.compile(r"_(?!(lock|backup|temporary)-|SUCCESS\.).*\.\w+")
_OF_NOTES = frozenset([".txt", ".md", ".rst", ".log", ".json", ".yaml", ".yml", ".toml", ".xml"])
"""The extensions of files that often describe the data beside them."""


def looks_like_data(name: str) -> bool:
    """
    >>> [looks_like_data(one) for one in ("_DSC1.jpg", "._a.jpg", "_SUCCESS", "_a-m-00000.csv")]
    [True, False, False, False]
    """
    return _DATA.fullmatch(name) is not None and not is_part(name)


def extension(path: str) -> str:
    """In lower case, and without that of a codec."""
    plain = posixpath.splitext(path)[0] if codec_of(path) else path
    return posixpath.splitext(plain)[1].lower()


def without_notes(names: Sequence[str], read: Iterable[str]) -> list[str]:
    """The hidden files that are worth a warning, given the extensions of those that are `read`.

    >>> without_notes(["_README.txt", "_1.JSON.gz", "_DSC1.nef"], [".json"])
    ['_1.JSON.gz', '_DSC1.nef']
    """
    of_notes = _OF_NOTES.difference(read if names else ())
    return [name for name in names if extension(name) not in of_notes]


def in_archive(path: str, names: Sequence[str]) -> str:
    """The warning for members of an archive."""
    return (
        f"in the archive {path!r} the job {_leaves_out(names)}: to read such members, also of "
        "other archives, rename them, or unpack them and give a glob such as _*"
    )


def _leaves_out(names: Sequence[str]) -> str:
    more = f" and {len(names) - 1:,} more" if names[1:] else ""
    return f"leaves out {names[0]!r}{more}, as names that begin with _ are hidden"


class Overlooked(dict[tuple[str, str], list[str]]):
    """An input and its glob -> the files that it would name if they were not hidden."""

    def warnings(self, read: Iterable[str]) -> Iterator[str]:
        """One for each input. `read` has the paths of all files that are read: another input may
        name the hidden ones."""
        paths = (path.split("/") for path in read if self and "/_" in f"/{path}")
        ends = {"/".join(parts[start:]) for parts in paths for start in range(len(parts))}
        for (given, pattern), names in self.items():
            if left := [name for name in names if name not in ends]:
                glob = _glob_for(given, pattern, left[0])
                yield f"the input {given!r} {_leaves_out(left)}: to read them, also give {glob!r}"


def _glob_for(given: str, pattern: str, name: str) -> str:
    """
    >>> _glob_for("in/*/*.jpg", "*/*.jpg", "a/_1.jpg"), _glob_for("in", "", "a/_1.jpg")
    ('in/*/_*.jpg', 'in/**/_*.jpg')
    """
    folder, last = posixpath.split(given if pattern else posixpath.join(given, "**"))
    return posixpath.join(folder, "**/" * (last == "**") + "_*" + posixpath.splitext(name)[1])


_current: ContextVar[Overlooked] = ContextVar("overlooked")


@contextlib.contextmanager
def collected() -> Iterator[Overlooked]:
    """What the listings of this thread leave out during the block."""
    token = _current.set(found := Overlooked())
    try:
        yield found
    finally:
        _current.reset(token)


def note(given: str, pattern: str, names: list[str]) -> None:
    if names:
        _current.get(Overlooked())[given, pattern] = names
