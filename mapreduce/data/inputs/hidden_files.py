"""Refuses to skip hidden files that look like data, such as a camera's `_DSC0042.jpg`.

Such a name begins with _ and has an extension, unlike markers such as `_SUCCESS` and Parquet's
`_metadata`. The file may be a photo that must not be lost, or another tool's file that must not
become rows. So the user decides, with a second input that reads it or a glob that begins with
`[!_]`. The same holds for the files in a folder such as `_posts`, if the job reads their extension.

Listings report these files through `naming.select`, which calls `note`. The members of an archive
are checked by the task that unpacks it.
"""

import posixpath
import re
from collections.abc import Callable, Iterable, Sequence
from contextvars import ContextVar
from fnmatch import fnmatchcase
from typing import NamedTuple

from mapreduce.data.codecs import codec_of
from mapreduce.data.inputs.sources import InputFile
from mapreduce.data.locations import file_name, is_url, links
from mapreduce.data.outputs.parts import is_part
from mapreduce.errors import JobError

_DATA = re.compile(r"_(?!(lock|backup|temporary)-|(SUCCESS|(?i:README))\.).*\.\w+")
_DATA_FOLDER = re.compile(
    r"_(?!_.*__$|.*=|(_MACOSX|build|runs|jobs|logs|spark_metadata|delta_log|delta_index|change_data"
    r"|symlink_format_manifest)$|(backup|lock|temporary|tmp|task_tmp|distcp)([-._]|$))"
)
"""Excludes partitions, and the work folders of this project and of other well-known tools."""
_OF_NOTES = frozenset(
    [".txt", ".md", ".rst", ".log", ".json", ".yaml", ".yml", ".toml", ".xml", ".crc", ".avsc"]
)
"""Typical extensions of documentation and metadata files, such as `_schema.json`."""
_WITHOUT = "[!_"
"""The start of a glob's last component by which the user leaves such files out."""
_OWN_GLOB = "move them, or name the other files with globs whose last parts begin with [!_] or _"
is_description = re.compile(
    r"(?i)(?:\A|/)(?:(?:readme|license)(?:\.md|\.txt)?|datapackage\.json|thumbs\.db|desktop\.ini)\Z"
).search
"""Tests whether a path is that of a file, such as a README, that is skipped beside tables."""

_noted: ContextVar[list[tuple[str, list[str]]]] = ContextVar("skipped files of listings")


def looks_like_data(name: str) -> bool:
    """Return whether a name begins with _ but looks like a user's data file.

    >>> [looks_like_data(name) for name in ("_DSC1.jpg", "._a.jpg", "_SUCCESS", "_a-m-00000.csv")]
    [True, False, False, False]
    """
    return _DATA.fullmatch(name) is not None and not is_part(name)


def may_hold_data(name: str) -> bool:
    """Return whether a folder's name begins with _, but is not known to be a tool's own.

    >>> [may_hold_data(name) for name in ("_posts", "_temporary", "__pycache__", "_year=2024")]
    [True, False, False, False]
    """
    return _DATA_FOLDER.match(name) is not None


def extension(path: str) -> str:
    """Return a file's extension in lower case, ignoring a compression suffix such as .gz."""
    plain = posixpath.splitext(path)[0] if codec_of(path) else path
    return posixpath.splitext(plain)[1].lower()


def without_notes(names: Sequence[str], read: Iterable[str]) -> list[str]:
    """Drop the hidden files that are probably documentation.

    A file is kept if its extension is in `read`, the extensions of the files that the job reads.

    >>> without_notes(["_notes.txt", "_1.JSON.gz", "_DSC1.nef"], [".json"])
    ['_1.JSON.gz', '_DSC1.nef']
    """
    of_notes = _OF_NOTES.difference(read if names else ())
    return [name for name in names if extension(name) not in of_notes]


def note(pattern: str, names: list[str]) -> None:
    """Record a listing's glob and the data files that it skipped, for `Overlooked.listed`."""
    _noted.get([]).append((pattern, names))


class _Listing(NamedTuple):
    """An input whose listing has skipped data files. All names are relative to `folder`."""

    path: str
    pattern: str
    folder: str
    hidden: list[str]
    visible: list[str]


class Overlooked:
    """The hidden data files that the listings of some inputs have skipped."""

    def __init__(self) -> None:
        self._listings: list[_Listing] = []

    def listed(self, path: str, find: Callable[[], list[InputFile]]) -> list[InputFile]:
        """Return the result of `find`, which lists the input `path`, and record what it skips."""
        listings: list[tuple[str, list[str]]] = []
        token = _noted.set(listings)
        try:
            files = find()
        finally:
            _noted.reset(token)
        pattern, names = listings[0] if listings else ("", [])  # later ones are of logs and markers
        # A Delta table's log says which files are data.
        is_table = bool(files) and all(file.delta_columns is not None for file in files)
        if names and not is_table and not posixpath.basename(pattern).startswith(_WITHOUT):
            folder = _location(files[0]).removesuffix(files[0].name) if files else ""
            visible = [file.name for file in files]
            self._listings.append(_Listing(path, pattern, folder, names, visible))
        return files

    def check(self, read: Iterable[InputFile]) -> None:
        """Raise `JobError` unless the skipped files are among `read`, the files of all inputs."""
        if not self._listings:
            return
        paths = (_location(file).split("/") for file in read if "/_" in f"/{file.path}")
        ends = {"/".join(parts[start:]) for parts in paths for start in range(len(parts))}
        for path, pattern, folder, hidden, visible in self._listings:
            if left := [name for name in hidden if folder + name not in ends]:
                including, excluding = _globs_for(path, pattern, left, visible)
                leave_out = f"give {excluding} instead" if excluding else _OWN_GLOB
                raise JobError(
                    f"the input {path!r} {_has(left)}: to read them, also give {including}; to "
                    f"leave them out, {leave_out}"
                )


def refusal_of_archive(path: str, url: str, names: Sequence[str], visible: Sequence[str]) -> str:
    """Return the error message for an archive with the hidden data files `names`.

    `url` names the archive's members as a folder, or is empty if no URL can. `visible` includes the
    members that begin with _ but are not hidden.
    """
    including, excluding = _globs_for(url, "", names, visible)
    if not (url and excluding):
        return f"the archive {path!r} {_has(names)}: unpack it, and read the folder"
    return (
        f"the archive {path!r} {_has(names)}: to leave them out, give {excluding} instead; to "
        f"read them, give {excluding}, {including} instead"
    )


def _has(names: Sequence[str]) -> str:
    more = f" and {len(names) - 1:,} more" if names[1:] else ""
    return f"has {names[0]!r}{more}, and names that begin with _ are hidden, but may be data"


def _location(file: InputFile) -> str:
    """Return a file's decoded path, after the archives around it."""
    outer = links(file.path)[1:] if is_url(file.path) else []
    return "/".join([*outer, file_name(file.path)])


def _is_in_named_folder(name: str, pattern: str) -> bool:
    """Return whether an input names one of a file's folders, as opposed to the file itself."""
    *leading, last = pattern.split("/")
    if last in ("", "**"):  # the input has no wildcard, or ends with a slash
        return True
    depth = len(leading) - leading.count("**")
    return any(fnmatchcase(part, last) for part in name.split("/")[depth:-1])


def _globs_for(
    input_path: str, pattern: str, names: Sequence[str], visible: Sequence[str]
) -> tuple[str, str]:
    """Return the quoted globs for an input's hidden files `names`, and one for its other files.

    The second glob is "" if it would not match exactly the `visible` files.

    >>> print(*_globs_for("in/*/*.jpg", "*/*.jpg", ["a/_1.jpg"], ["a/2.jpg"]))
    'in/*/_*.jpg' 'in/*/[!_]*.jpg'
    >>> print(*_globs_for("in", "", ["a/_1.jpg", "_2.nef"], []))
    'in/**/_*.jpg', 'in/**/_*.nef' 'in/**/[!_]*'
    >>> _globs_for("*.py", "*.py", ["_utils.py"], ["__init__.py"])
    ("'_*.py'", '')
    """
    path, *outer = links(input_path) if is_url(input_path) else [input_path]
    typed = pattern.removesuffix("**") if path.endswith("/") else pattern
    root = path[: -len(typed)] if typed else posixpath.join(path, "")
    folder, slash, last = path.rpartition("/")
    folder += slash
    is_mixed = False
    if pattern and last in ("*", "**"):
        folder = folder.removesuffix("**/") + "**/"
        last = "*"
    else:
        names_folder = _is_in_named_folder(names[0], pattern)
        is_mixed = any(_is_in_named_folder(name, pattern) != names_folder for name in visible)
        if names_folder:
            folder = posixpath.join(path, "**/")
            last = "*"
    rest = re.sub(r"^(\?|_|\[.*?\])", "", last)
    is_recursive = "**/" in folder
    globs = set()
    for name in names:
        ending = posixpath.splitext(name)[1] if rest.endswith("*") else ""
        if looks_like_data(posixpath.basename(name)):
            globs.add(f"{folder}_{rest}{ending}")
        else:
            hidden = re.sub(r"(.*(^|/)_[^/]*)/.*", r"\1", name)
            start = f"{hidden}/**" if is_recursive else posixpath.dirname(name)
            globs.add(f"{root}{start}/{last}{ending}")

    def quoted(pattern: str) -> str:
        return repr("::".join([pattern, *outer]))

    excluding = f"{_WITHOUT}]{rest}"
    is_exact = not (is_mixed or last.startswith("[")) and all(
        fnmatchcase(posixpath.basename(name), excluding) for name in visible
    )
    return ", ".join(map(quoted, sorted(globs))), quoted(folder + excluding) if is_exact else ""
