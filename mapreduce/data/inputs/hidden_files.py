"""Warns of hidden files that look like data, such as a camera's `_DSC0042.jpg`.

Such names begin with _ and have an extension, unlike markers such as `_SUCCESS` and
Parquet's `_metadata`. Listings report these files through `naming.select`, which calls
`note`. Hidden members of an archive are reported by the task that unpacks it.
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
"""Typical extensions of documentation and metadata files, such as `_README.txt`."""


def looks_like_data(name: str) -> bool:
    """Return whether a name begins with _ but looks like a user's data file.

    >>> [looks_like_data(name) for name in ("_DSC1.jpg", "._a.jpg", "_SUCCESS", "_a-m-00000.csv")]
    [True, False, False, False]
    """
    return _DATA.fullmatch(name) is not None and not is_part(name)


def extension(path: str) -> str:
    """Return a file's extension in lower case, ignoring a compression suffix such as .gz."""
    plain = posixpath.splitext(path)[0] if codec_of(path) else path
    return posixpath.splitext(plain)[1].lower()


def without_notes(names: Sequence[str], read: Iterable[str]) -> list[str]:
    """Drop the hidden files that are probably documentation, and so deserve no warning.

    A file is kept if its extension is in `read`, the extensions of the files that the job reads.

    >>> without_notes(["_README.txt", "_1.JSON.gz", "_DSC1.nef"], [".json"])
    ['_1.JSON.gz', '_DSC1.nef']
    """
    of_notes = _OF_NOTES.difference(read if names else ())
    return [name for name in names if extension(name) not in of_notes]


def in_archive(path: str, names: Sequence[str]) -> str:
    """Return the warning that hidden members of an archive were skipped."""
    return (
        f"in the archive {path!r} the job {_leaves_out(names)}: to read hidden members of this or "
        "any other archive, rename them, or unpack them and give a glob such as _*"
    )


def _leaves_out(names: Sequence[str]) -> str:
    more = f" and {len(names) - 1:,} more" if names[1:] else ""
    return f"leaves out {names[0]!r}{more}, as names that begin with _ are hidden"


class Overlooked(dict[tuple[str, str], list[str]]):
    """Maps an input's path and glob to the hidden files it skipped that look like data."""

    def warnings(self, read: Iterable[str]) -> Iterator[str]:
        """Yield a warning for each input that skipped hidden data files.

        Files among `read`, the paths that the job reads through any input, cause no warning.
        """
        paths = (path.split("/") for path in read if self and "/_" in f"/{path}")
        ends = {"/".join(parts[start:]) for parts in paths for start in range(len(parts))}
        for (source, pattern), names in self.items():
            if left := [name for name in names if name not in ends]:
                glob = _glob_for(source, pattern, left[0])
                yield f"the input {source!r} {_leaves_out(left)}: to read them, also give {glob!r}"


def _glob_for(input_path: str, pattern: str, name: str) -> str:
    """Suggest a glob that would match the hidden file `name`.

    >>> _glob_for("in/*/*.jpg", "*/*.jpg", "a/_1.jpg"), _glob_for("in", "", "a/_1.jpg")
    ('in/*/_*.jpg', 'in/**/_*.jpg')
    """
    folder, last = posixpath.split(input_path if pattern else posixpath.join(input_path, "**"))
    return posixpath.join(folder, "**/" * (last == "**") + "_*" + posixpath.splitext(name)[1])


_current: ContextVar[Overlooked] = ContextVar("overlooked")


@contextlib.contextmanager
def collected() -> Iterator[Overlooked]:
    """Collect the hidden data files that this thread's listings skip during the block."""
    token = _current.set(overlooked := Overlooked())
    try:
        yield overlooked
    finally:
        _current.reset(token)


def note(input_path: str, pattern: str, names: list[str]) -> None:
    """Record an input's skipped files, if a `collected` block is active."""
    if names:
        _current.get(Overlooked())[input_path, pattern] = names
