"""Rules for which files an input path selects, in the store, on local disk and at URLs.

    a file      that file, whatever its name is
    a folder    all files below it that are not hidden
    a glob      the files that match, and the files of the folders that match

An existing file or folder takes precedence over a glob, so names may contain any characters. A glob
that ends with a slash matches only folders, and [^a] means [!a], as in a shell.

Names that begin with . or _ are hidden, and so is everything in folders with such names: markers
and unfinished output of jobs (`_SUCCESS`, `_temporary`), and files of editors and systems
(`.ipynb_checkpoints`, `._a.txt`). A glob matches a hidden name only if it contains the first
character: `/out/_*`. Partition folders (`_year=2024`, as in Spark) and Python's special modules
(`__init__.py`) are not hidden. A job refuses to skip a hidden file or folder that looks like data
(`hidden_files`).

Hadoop's placeholders for folders, which are named `NAME_$folder$`, are hidden too.
"""

import contextlib
import re
from collections.abc import Callable, Iterable, Iterator, Sequence
from contextvars import ContextVar
from fnmatch import fnmatchcase

import mapreduce.data.inputs.hidden_files as hidden_files
from mapreduce.data.locations import SUCCESS
from mapreduce.data.slices import InputSpec
from mapreduce.errors import InputMissing

WILDCARDS = "*?["
Fits = Callable[[str, str], bool]
"""A function that tests whether a name matches one component of a glob."""
_HIDDEN = re.compile(r"(^|/)(\.|_(?!_\w+__\.py$|[^/]*=))")
_MARKER = "_$folder$"
"""The suffix of the empty objects with which Hadoop marks folders in a bucket.

Only files with this suffix are hidden, because a partition folder's name may end with it too.
"""
_reads_folders = ContextVar("globs read folders", default=True)
_predates_version_6 = ContextVar("listings follow a plan version below 6", default=False)
_BRACKETS = re.compile(r"\[(\^?)(!?\]?[^]/]*\])")


def reads_folders() -> bool:
    """Return whether a glob selects the files in the folders that it matches."""
    return _reads_folders.get()


@contextlib.contextmanager
def reading_folders(is_on: bool) -> Iterator[None]:
    """Set `reads_folders` during the block. It is off for plan versions before 5."""
    token = _reads_folders.set(is_on)
    try:
        yield
    finally:
        _reads_folders.reset(token)


@contextlib.contextmanager
def rules_of(spec: InputSpec) -> Iterator[None]:
    """List files during the block as the plan version of an input's job does."""
    token = _predates_version_6.set(spec.predates_version_6)
    try:
        with reading_folders(not spec.has_old_rules):
            yield
    finally:
        _predates_version_6.reset(token)


def for_fnmatch(pattern: str) -> str:
    """Respell a glob's negations for `fnmatch`, which takes ^ for an ordinary character.

    >>> for_fnmatch("[^_]*/[a[^]/^[^")
    '[!_]*/[a[^]/^[^'
    """
    if "[^" not in pattern or _predates_version_6.get():
        return pattern
    return _BRACKETS.sub(lambda match: f"[!{match[2]}" if match[1] else match[0], pattern)


def is_hidden(path: str) -> bool:
    """Return whether the file, or any folder in its path, is hidden.

    >>> [is_hidden(name) for name in ("a/_SUCCESS", ".x/a", "a_b", "_year=2024/a", "__init__.py")]
    [True, True, False, False, False]
    """
    return _HIDDEN.search(path) is not None or path.endswith(_MARKER)


def split_glob(path: str, exists: Callable[[str], bool]) -> tuple[str, str]:
    """Split `path` into a literal prefix and the glob after it, if any.

    A component with wildcard characters is taken literally if `exists` finds that path.

    >>> split_glob("/logs/year [2024]/*.txt", {"/logs/year [2024]"}.__contains__)
    ('/logs/year [2024]', '*.txt')
    >>> split_glob("/logs/[ab].txt", {"/logs/[ab].txt"}.__contains__)
    ('/logs/[ab].txt', '')
    >>> split_glob("/logs/*/", lambda path: False)
    ('/logs', '*/**')
    """
    parts = path.split("/")
    for count, part in enumerate(parts):
        if set(part) & set(WILDCARDS) and not exists("/".join(parts[: count + 1])):
            pattern = for_fnmatch("/".join(parts[count:]))
            if pattern.endswith("/"):
                pattern = pattern.rstrip("/") + "/**" * reads_folders()
            return "/".join(parts[:count]), pattern
    return path, ""


def glob_in(path: str, folder: str) -> str:
    """Return the glob in an input's path, given the folder in which its listing has begun.

    >>> glob_in("./year [2024]/*.txt", "year [2024]/"), glob_in("year [2024]", "year [2024]/")
    ('*.txt', '')
    """
    literal_names = folder.split("/")
    return split_glob(path, lambda prefix: prefix.rpartition("/")[2] in literal_names)[1]


def select(
    path: str,
    names: Iterable[str],
    pattern: str,
    remedy: str = "give a file, a folder that holds files, or a glob that matches",
) -> list[str]:
    """Return the sorted `names` that the input `path` selects.

    `names` are all files in the input's folder, relative to it. An empty `pattern` selects
    every file that is not hidden.

    Raises `InputMissing` with a remedy if there are none, unless the folder is the complete output
    of a job that had no rows.

    >>> names = ["a.txt", "b/_temporary/a.txt", "b/c.txt", "_SUCCESS"]
    >>> select("/out", names, ""), select("/out/*", names, "*"), select("/out/_*", names, "_*")
    (['a.txt', 'b/c.txt'], ['a.txt', 'b/c.txt'], ['_SUCCESS'])
    """
    names = sorted(names)
    parts = (pattern or "**").split("/")
    if pattern:
        selected = [name for name in names if matches(pattern, name)]
        if not pattern.endswith(_MARKER):
            selected = [name for name in selected if not name.endswith(_MARKER)]
    else:
        selected = [name for name in names if not is_hidden(name)]
    is_empty_output = SUCCESS in names and all(map(_is_metadata, names))
    if selected or (is_empty_output and not pattern) or _matches_empty_output(pattern, names):
        left_out = sorted(set(names).difference(selected))
        data = [name for name in left_out if may_be_overlooked(name, parts)]
        read = selected
        if not _predates_version_6.get():
            read = [name for name in selected if not hidden_files.is_description(name)] or selected
        data = hidden_files.without_notes(data, map(hidden_files.extension, read))
        data += in_data_folders(left_out, map(hidden_files.extension, read), parts)
        hidden_files.note(pattern, data)
        return selected
    if hidden := next((n for n in names if _matches(n.split("/"), parts, fnmatchcase)), None):
        raise InputMissing(
            path,
            f"everything there is hidden, such as {hidden!r}: names that begin with . or _ are "
            "read only if the input names them, as in /out/_*",
        )
    raise InputMissing(path, remedy)


def _matches_empty_output(pattern: str, names: Iterable[str]) -> bool:
    markers = (name for name in names if name.endswith(f"/{SUCCESS}"))
    outputs = (marker.removesuffix(f"/{SUCCESS}") for marker in markers)
    return bool(pattern) and reads_folders() and any(matches(pattern, name) for name in outputs)


def _is_metadata(name: str) -> bool:
    """Return whether an output without rows may contain this file, such as `._SUCCESS.crc`."""
    return name.startswith("_") or (name.startswith(".") and "/" not in name)


def may_be_overlooked(path: str, pattern: Sequence[str] = ("**",)) -> bool:
    """Return whether a hidden file looks like data and would match the glob if not hidden."""
    names = path.split("/")
    return hidden_files.looks_like_data(names[-1]) and _matches(names, pattern, fits_as_data)


def may_be_data_folder(name: str) -> bool:
    """Return whether a listing must look into a hidden folder, for `in_data_folders`."""
    return hidden_files.may_hold_data(name) and not _predates_version_6.get()


def in_data_folders(
    hidden: Sequence[str], read: Iterable[str], pattern: Sequence[str] = ("**",)
) -> list[str]:
    """Return the files that are hidden only by folders such as `_posts`, and look like data.

    `read` are the extensions that the job reads. Folders that contain `_SUCCESS`, or are beside
    it, are ignored.

    >>> in_data_folders(["_a/1.md", "_a/2.js", "_a/.3.md", "b/_SUCCESS", "b/_c/4.md"], [".md"])
    ['_a/1.md']
    """

    def is_data(names: list[str]) -> bool:
        places = (at for at, name in enumerate(names) if hidden_files.may_hold_data(name))
        folders = ("".join(f"{name}/" for name in names[: at + n]) for at in places for n in (0, 1))
        return outputs.isdisjoint(folders) and _matches(names, pattern, _fits_as_data_folder)

    outputs = {name.removesuffix(SUCCESS) for name in hidden if name.endswith(SUCCESS)}
    inside = [name for name in hidden if is_hidden(name) and not is_hidden(name.rpartition("/")[2])]
    extensions = set(read if inside else ()) - {""}
    alike = (name for name in inside if hidden_files.extension(name) in extensions)
    return [name for name in alike if is_data(name.split("/"))]


def _fits_as_data_folder(name: str, part: str) -> bool:
    return (fnmatchcase if may_be_data_folder(name) else fits_unless_hidden)(name, part)


def may_match_data(pattern: str, folder: str) -> bool:
    """Return whether a glob matches a folder, or would if folders such as `_posts` were visible."""
    return _matches(folder.split("/"), for_fnmatch(pattern).split("/"), _fits_as_data_folder)


def fits_as_data(name: str, part: str) -> bool:
    """Match like `fits_unless_hidden`, but accept hidden names that look like data."""
    fits = fnmatchcase if hidden_files.looks_like_data(name) else fits_unless_hidden
    return fits(name, part)


def matches(pattern: str, name: str) -> bool:
    """Return whether a glob matches `name`, or a folder in which `name` is not hidden."""
    return _matches(name.split("/"), for_fnmatch(pattern).split("/"), fits_unless_hidden)


def may_name(pattern: str, name: str) -> bool:
    """Return whether a glob matches `name`, or could select a file below it.

    >>> may_name("*/*.txt", "may"), may_name("*.txt", "may"), may_name("", "may")
    (True, False, True)
    """
    parts = (pattern or "**").split("/")
    prefixes = (parts[: count + 1] for count in range(len(parts)))
    with reading_folders(False):
        is_on_way = any(
            _matches(name.split("/"), prefix, fits_unless_hidden) for prefix in prefixes
        )
    return is_on_way or matches(pattern or "**", name)


def _matches(names: Sequence[str], pattern: Sequence[str], fits: Fits) -> bool:
    """Return whether a path's components match a glob's; ** matches any number of folders."""
    if not names:
        return not pattern
    if not pattern:  # the glob has matched a folder
        return reads_folders() and all(fits(name, "*") for name in names)
    first = pattern[0]
    rest = pattern[1:]
    if first != "**":
        return fits(names[0], first) and _matches(names[1:], rest, fits)
    if rest and _matches(names, rest, fits):
        return True
    ends = len(names) == 1 and not rest
    return fits(names[0], "*") and (ends or _matches(names[1:], pattern, fits))


def fits_unless_hidden(name: str, part: str) -> bool:
    """Return whether a name matches one component of a glob.

    A hidden name matches only if the glob spells out its leading . or _.

    >>> [fits_unless_hidden("_logs", part) for part in ("_*", "[._]*", "*", "?logs", "[!a]*")]
    [True, True, False, False, False]
    """
    if not fnmatchcase(name, part):
        return False
    initials = part[1 : part.find("]", 2)] if part.startswith("[") else part[:1]
    return not _HIDDEN.search(name) or (name[0] in initials and not initials.startswith("!"))
