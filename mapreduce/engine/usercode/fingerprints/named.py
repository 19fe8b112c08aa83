"""Finding the files and environment variables that string literals in the code refer to.

They cannot all be observed at run time: C libraries open files without telling Python, and
reading a variable raises no audit event.

To find the files that a job mentions, reuse examines:

- The strings in the code (including SQL queries), the job's parameters, and the values of the
  environment variables whose names appear in the code. A local URL, such as `sqlite:///rates.db`,
  mentions its file. In a list, set or dict of 32 or more items, only strings with `.` or `/` among
  the first 1,000 elements are examined, counting keys and values separately.
- Paths that the code builds from several strings, as in `root / "data" / "rates.db"` or
  `f"{root}/rates.db"`, provided that the file name has an extension. Reuse does not know the value
  of `root`, so it looks for `rates.db` in the likely folders: the current folder and the code's
  folder, their parents and grandparents, and the home folder. In each of these folders, it also
  searches subfolders whose names appear in the code, such as `data`, up to three levels deep. It
  looks only at the first 10,000 entries of each folder.
- The contents of SQL files and configuration files (such as JSON, YAML or TOML) of up to 64 KiB, if
  the job mentions these files. For example, if the code mentions `query.sql`, and that file
  mentions `rates.parquet`, both files are checked for changes. A path inside an SQL or
  configuration file is ignored if it has no extension or ends with `.log`, because output folders
  and logs change all the time.
- The commands and scripts of executables, with the same exceptions. Reuse can't tell which files an
  executable writes, so a script that changes a file that it mentions always runs again.

The answers of remembered functions are ignored, because each run changes them. So is a `.log` file
that the program has open for writing. Any other log may be data that a compiled library reads.

A mentioned folder is ignored if it is or contains the job's input, output or code, the current
folder, the temporary folder or the home folder. In such a folder, the `**` of a glob matches only
one level. If the files of a folder or glob add up to more than 16 MiB, only their metadata is
compared.
"""

import contextlib
import functools
import glob
import hashlib
import itertools
import os
import re
import tempfile
from collections.abc import Collection, Iterable, Iterator
from pathlib import Path
from typing import NamedTuple

from mapreduce.data.held_files import identity, read_safely
from mapreduce.data.locations import cache_home
from mapreduce.engine.plan.specs import JobSpec
from mapreduce.engine.usercode.file_use import files
from mapreduce.engine.usercode.fingerprints.mentions import words_in
from mapreduce.engine.usercode.fingerprints.prints import ANSWERS_SUFFIX, VARIABLE

MAX_FILES = 1000
"""A folder or glob pattern with more files than this is left out of the fingerprint."""
_LEVELS = 3
"""How many folder levels of a path may be separate string literals, as in `root / "a" / "b"`."""
_PATH = re.compile(r"(?<![\w*./-])[\w~*./-]*[./][\w*./-]*\w")
"""Matches a path inside a longer string, such as an SQL query."""
_FILE = re.compile(r"(\.\.?/)*[\w*][\w*./-]*\.\w+")
_AFTER_PLACEHOLDER = re.compile(r"(?:%s|\$\w+)(/[\w*./-]*\w)")
"""Matches the rest of a path whose folder is filled in later, as in "$HERE/rates.db"."""
_QUOTED = re.compile(r"""(?<=['"])[^'"\n./]*[./][^'"\n]*(?=['"])""")
"""Matches a path between quotes, which may contain characters that would end a `_PATH`."""
_LOCAL_URL = re.compile(r"""(?<=\w:///)[^\s'"?]+""")
"""Matches the path in a URL without a host, such as "sqlite:///rates.db"."""
_PATTERN = re.compile(r"(?=.*[*?[])(.*\.\w+|[^*?[]*(\w/|/\w).*)")
"""Matches a glob pattern that ends with a file extension or begins with a folder."""
_SETTINGS = (".sql", ".json", ".yaml", ".yml", ".toml", ".ini", ".cfg")
_LOG = ".log"
_SETTINGS_BYTES = 64 << 10
_BEGINNING = re.compile(r"[\w./-]*\w[\w./-]*[/_=.-]$|[\w.-]*/[\w./-]*\w$")
_ENDING = re.compile(r"[\w-]*\.[a-z]\w*")
_NUMBERED = re.compile(r"([\w./-]+)($|[{%])")
"""Matches a path prefix that a number may follow, as in `f"ck{n}"` or `"ck%d"`."""
_EXPANDED = re.compile(r"\$\{?(\w+)")


def variables(texts: Collection[str], scripts: str) -> dict[str, str]:
    """Return a digest of each environment variable that is set and that the code names.

    `texts` are the string literals of Python code, and `scripts` is the source of executables.
    """
    values = _values(texts, scripts)
    return {VARIABLE + name: _digest(value) for name, value in values.items()}


def _values(texts: Collection[str], scripts: str = "") -> dict[str, str]:
    names = {*texts, *_EXPANDED.findall(" ".join(texts)), *words_in([scripts])} - {"_"}
    return {name: os.environ[name] for name in sorted(names.intersection(os.environ))}


def _digest(value: object) -> str:
    return hashlib.sha256(ascii(value).encode()).hexdigest()[:32]


class Mentioned(NamedTuple):
    """The files that code mentions. The fields become `CodePrint.named` and `.mentions`."""

    versions: dict[str, str]
    by_string: dict[str, tuple[str, ...]]


class Files:
    """Finds the files that the code of a job names."""

    def __init__(self, spec: JobSpec) -> None:
        self._sent = {file.path for file in spec.files}
        self._written = spec.code.written_files
        own = (spec.output, *(source.path for source in spec.inputs))
        self._busy = [str(Path.cwd()), tempfile.gettempdir(), str(cache_home())]
        self._busy.append(os.path.expanduser("~"))  # noqa: PTH111
        self._busy += [files.absolute(path.removeprefix("file://")) for path in own]
        """Working paths. A folder that contains one is treated as a path prefix, not as data."""
        self._version = functools.cache(files.version)

    def mentioned(
        self,
        texts: Collection[str],
        code: Iterable[str],
        scripts: str = "",
        side_files: Iterable[Path] = (),
    ) -> Mentioned:
        """Return the existing files that the string literals `texts` refer to.

        Paths are also taken from the environment variables, SQL files and configuration files
        that the strings name, from such files among `side_files`, and from the source `scripts` of
        executables. `code` lists the job's source files, which are left out.
        """
        code = {files.absolute(path) for path in code}
        direct = self._named([*texts, *filter(_is_location, _values(texts).values())], code)
        contents = [scripts, *map(_read_settings, [*map(Path, direct.versions), *side_files])]
        quoted = [path for content in contents for path in _data_paths_in(content)]
        indirect = self._named(quoted, code)
        return Mentioned(indirect.versions | direct.versions, indirect.by_string | direct.by_string)

    def _named(self, texts: Collection[str], code: Collection[str]) -> Mentioned:
        names = {*texts, *(path for text in texts for path in _paths_in(text))}
        paths = [os.path.expanduser(name) for name in sorted(names) if _may_be_path(name)]  # noqa: PTH111
        starts = {*_origins(code), *_folders(paths, code)}
        starts = {start for start in starts if files.absolute(start) != self._busy[0]}
        mentioned = Mentioned({}, {})
        for path in paths:
            candidates = [files.normalized(path)]
            # A path that begins with a slash may follow a folder, as in `f"{HERE}/rates.db"`.
            if is_file_name := _FILE.fullmatch(end := path.lstrip("/")):
                candidates.append(files.normalized(end))
                candidates += (os.path.normpath(f"{start}/{end}") for start in sorted(starts))
            versions: dict[str, str] = {}
            for candidate in dict.fromkeys(candidates):
                versions |= self._versions(candidate, code)
            mentioned.versions.update(versions)
            may_match_later = is_file_name or _PATTERN.fullmatch(path) or os.path.isdir(path)  # noqa: PTH112
            if versions or may_match_later:
                mentioned.by_string[_digest(path)] = tuple(versions)
        return mentioned

    def _versions(self, path: str, code: Collection[str]) -> dict[str, str]:
        inside = [file for file in self._files(path, code) if self._counts(file, code)]
        is_small = sum(map(os.path.getsize, inside)) <= files.COMPARED_BYTES
        version = self._version if is_small else files.stamp
        return {file: version(file) for file in inside if files.is_printable(file)}

    def _files(self, path: str, code: Collection[str]) -> list[str]:
        """Expand a file, folder or glob pattern into a list of data files."""
        if os.path.isfile(path):  # noqa: PTH113 - it raises nothing
            return files.with_logs(path)
        if os.path.isdir(path) and self._is_data(files.absolute(path), code):  # noqa: PTH112
            matches = _below(path)
        elif _PATTERN.fullmatch(path):
            # Only data folders are searched recursively, because a home folder may be huge.
            top = files.absolute(re.split(r"[^/]*[*?[]", path, maxsplit=1)[0])
            matches = glob.iglob(path, recursive=self._is_data(top, code))  # noqa: PTH207
        else:
            return []
        others = itertools.filterfalse(_is_in_answers, matches)
        paths = list(itertools.islice(others, MAX_FILES + 1))
        data = (file for file in paths if not file.endswith((".py", ".pyc")))
        return sorted(filter(os.path.isfile, data)) if len(paths) <= MAX_FILES else []

    def _is_data(self, folder: str, code: Collection[str]) -> bool:
        is_busy = any(files.is_within(path, folder) for path in (*self._busy, *code))
        return not is_busy and files.is_data(folder)

    def _counts(self, file: str, code: Collection[str]) -> bool:
        path = files.absolute(file)
        is_known = path in code or str(Path(path).resolve()) in self._sent
        return not is_known and files.is_data(path) and not self._is_programs_log(path)

    def _is_programs_log(self, path: str) -> bool:
        status = files.visible_status(path) if path.endswith(_LOG) else None
        return status is not None and identity(status) in self._written


def _below(folder: str) -> Iterator[str]:
    """Yield the paths in a folder at any depth, without listing folders of remembered answers."""
    if not _is_in_answers(f"{folder}/"):
        for path in glob.iglob(f"{glob.escape(folder)}/*"):  # noqa: PTH207
            yield path
            yield from _below(path)


def _is_in_answers(path: str) -> bool:
    return f"{ANSWERS_SUFFIX}/" in path


def _origins(code: Iterable[str]) -> list[str]:
    """Return the folders from which code may build a path without naming them.

    These are the current folder, the folders of the source files `code`, two levels above
    each, and the home folder. The root contains the system's folders, so it is included only
    if it is the current folder or directly contains a source file.

    >>> [("/" in _origins([file])) for file in ("/job.py", "/app/job.py")]
    [True, False]
    """
    paths = [Path(path) for path in sorted(code)]
    above = (str(folder) for path in paths for folder in path.parents[:3])
    folders = ["..", "../..", *above, os.path.expanduser("~")]  # noqa: PTH111
    below_root = (folder for folder in folders if files.absolute(folder) != "/")
    return _distinct([".", *below_root, *(str(path.parent) for path in paths)])


def _folders(texts: Collection[str], code: Iterable[str]) -> list[str]:
    """Return the folders that strings name, alone or joined as in `root / "data" / "rates"`."""
    names = {name for text in texts for name in text.split("/")}
    folders = sorted(filter(os.path.isdir, texts))
    level = [*folders, *_origins(code)]
    for _ in range(_LEVELS):
        level = _distinct(inner for folder in level for inner in _subfolders(folder, names))
        folders += level
    return _distinct(folders)


def _subfolders(folder: str, names: Collection[str]) -> list[str]:
    if files.is_data(files.absolute(folder)):
        with contextlib.suppress(OSError), os.scandir(folder) as entries:
            first = itertools.islice(entries, 10 * MAX_FILES)
            return sorted(entry.path for entry in first if entry.name in names and entry.is_dir())
    return []


def _distinct(paths: Iterable[str]) -> list[str]:
    """Remove duplicate paths, keeping the first spelling of each.

    Relative paths stay relative, so that they are also valid in a copy of the project.
    """
    first: dict[str, str] = {}
    for path in paths:
        first.setdefault(files.absolute(path), os.path.normpath(path))
    return list(first.values())


def completions(texts: Iterable[str], code: Iterable[str]) -> Iterator[str]:
    """Yield existing paths that code may build from `texts`, as in `f"rates_{year}.parquet"`."""
    texts = list(filter(_may_be_path, texts))
    yield from (folders := _folders(texts, map(files.absolute, code)))
    yield from itertools.islice(_numbered(texts, folders), 10 * MAX_FILES)
    for text, folder in itertools.product(texts, ["", *map(glob.escape, folders)]):
        if (start := _BEGINNING.search(text[-200:])) and not os.path.isfile(start[0]):  # noqa: PTH113
            yield from _matches(folder, f"{start[0]}*")
        if end := _ENDING.match(text):
            yield from filter(os.path.isfile, _matches(folder, f"*{end[0]}"))


def _numbered(texts: Iterable[str], folders: Iterable[str]) -> Iterator[str]:
    """Yield the existing paths that begin with one of `texts` followed by a digit.

    Each folder is listed only once, because every word of a long word list is a candidate.
    """
    stems = {os.path.split(match[1]) for match in map(_NUMBERED.match, texts) if match}
    for folder, inner in itertools.product(["", *folders], {inner for inner, _ in stems}):
        with contextlib.suppress(OSError):
            for path in Path(folder, inner).iterdir():
                starts = (path.name[: digit.start()] for digit in re.finditer("[0-9]", path.name))
                if any((inner, start) in stems for start in starts):
                    yield str(path)


def _matches(folder: str, pattern: str) -> Iterator[str]:
    return itertools.islice(glob.iglob(str(Path(folder, pattern))), MAX_FILES)  # noqa: PTH207


def _is_location(value: str) -> bool:
    """Return whether a variable's value is an existing path, a glob pattern or a local URL."""
    exists = os.path.exists(os.path.expanduser(value))  # noqa: PTH110, PTH111
    return exists or bool(_PATTERN.fullmatch(value) or _LOCAL_URL.search(value))


def _paths_in(text: str) -> list[str]:
    """Return the substrings that may be paths or glob patterns."""
    # After three slashes, a database URL contains a relative path, and a file URL an absolute path.
    in_urls = (root + path for path in _LOCAL_URL.findall(text) for root in ("", "/"))
    return [
        *_PATH.findall(text),
        *_QUOTED.findall(text),
        *_AFTER_PLACEHOLDER.findall(text),
        *in_urls,
    ]


def _data_paths_in(content: str) -> list[str]:
    """Return the data file paths in the content of a script, SQL file or configuration file.

    Paths with no suffix or with ".log" are skipped, because output folders and logs change
    all the time.
    """
    return [path for path in _paths_in(content) if Path(path).suffix not in ("", _LOG)]


def _read_settings(file: Path) -> str:
    """Return the content of a small SQL or configuration file, or "" for any other file."""
    with contextlib.suppress(OSError):
        if file.suffix in _SETTINGS and file.stat().st_size <= _SETTINGS_BYTES:
            return read_safely(file).decode(errors="replace")
    return ""


def _may_be_path(text: str) -> bool:
    is_line = 0 < len(text) < 4096 and text.isprintable()
    return is_line and bool(text.strip("./")) and not text.startswith("//")
