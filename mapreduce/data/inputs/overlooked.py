"""Warns of hidden files that look like data, such as a camera's `_DSC0042.jpg`.

Their names begin with _ and have an extension, which the markers of jobs lack: `_SUCCESS`,
Parquet's `_metadata`. All sources choose their files with `naming.select`, which calls `note`.
"""

import contextlib
import posixpath
import re
from collections.abc import Iterable, Iterator
from contextvars import ContextVar

from mapreduce.data.outputs.parts import is_part

_DATA = re.compile(r"_(?!(lock|backup|temporary)-|SUCCESS\.).*\.\w+")


def looks_like_data(name: str) -> bool:
    """
    >>> [looks_like_data(one) for one in ("_DSC1.jpg", "._a.jpg", "_SUCCESS", "_a-m-00000.csv")]
    [True, False, False, False]
    """
    return _DATA.fullmatch(name) is not None and not is_part(name)


class Overlooked(dict[tuple[str, str], list[str]]):
    """An input and its glob -> the files that it would name if they were not hidden."""

    def warnings(self, read: Iterable[str]) -> Iterator[str]:
        """One for each input. `read` has the paths of all files that are read: another input may
        name the hidden ones."""
        paths = (path.split("/") for path in read if self and "/_" in f"/{path}")
        ends = {"/".join(parts[start:]) for parts in paths for start in range(len(parts))}
        for (given, pattern), names in self.items():
            if left := [name for name in names if name not in ends]:
                more = f" and {len(left) - 1:,} more" if left[1:] else ""
                yield (
                    f"the input {given!r} leaves out {left[0]!r}{more}, as names that begin with _ "
                    f"are hidden: to read them, also give {_glob_for(given, pattern, left[0])!r}"
                )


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
