"""Finds the local files that a folder or a glob names.

Links to folders are followed. Each folder is read once, by the path with the fewest links, so that
neither a cycle nor a link such as `latest -> 2024-05` repeats records.
"""

import contextlib
import itertools
import stat
from collections import defaultdict, deque
from collections.abc import Callable, Iterator
from fnmatch import fnmatchcase
from pathlib import Path
from typing import NamedTuple, TypeVar

from dynamo.markers import enclosing_outputs
from dynamo.system import lookup
from mapreduce.data.inputs.naming import (
    WILDCARDS,
    Fits,
    fits_as_data,
    fits_unless_hidden,
    may_be_data_folder,
    reads_folders,
    select,
)
from mapreduce.data.inputs.publishing import between_commits, check_same, watching
from mapreduce.data.locations import SUCCESS
from mapreduce.data.outputs.appends import Appends
from mapreduce.errors import JobError

File = TypeVar("File")
_Parts = tuple[str, ...]
"""The parts of a glob that have not been matched yet."""
_ALL_FILES = "**", "*"


class WalkedFile(NamedTuple):
    """A file below an input's folder. `InputFile` describes the fields."""

    name: str
    real_path: str
    aliases: tuple[str, ...]


def files_below(
    input_path: str, root: Path, pattern: str, look_up: Callable[[WalkedFile], File]
) -> list[File]:
    """Return `look_up(file)` for each file below `root` that matches `pattern`, in path order.

    An empty pattern matches all files that are not hidden. `input_path` is used in messages.

    Raises `InputMissing` if nothing matches, and `JobError` if a file, folder or link can't be
    read or a job's commit to one of the folders does not end soon.
    """
    tries = itertools.count()

    def list_once() -> list[File]:
        # Reading the markers of every folder is worthwhile only after a commit has interfered.
        appends = Appends(_content) if next(tries) else None
        return _list_once(input_path, root, pattern, look_up, appends)

    return between_commits(list_once)


def _list_once(
    input_path: str,
    root: Path,
    pattern: str,
    look_up: Callable[[WalkedFile], File],
    appends: Appends | None,
) -> list[File]:
    parts = tuple((pattern or "**").split("/"))
    if parts[-1] == "**":
        parts += ("*",)
    with job_errors(), watching(input_path, appends) as enter:
        walk = _Walk(root, enter)

        def committed_names() -> list[str]:
            # If nothing matches, look for hidden files too, so that the error can mention them.
            names = walk.names(parts, fits_unless_hidden) or walk.names(parts, fnmatchcase)
            return appends.committed(str(root), names, pattern) if appends else names

        names = committed_names()
        if appends and appends.tables:
            check_same(input_path, names, committed_names())
        return [look_up(walk.file(name)) for name in select(input_path, names, pattern)]


def _content(marker: str) -> bytes | None:
    with contextlib.suppress(FileNotFoundError, PermissionError):
        if lookup.is_file(marker):
            return Path(marker).read_bytes()
    return None


def real_path(file: Path) -> str:
    """Return a file's path with the symbolic links among its folders resolved."""
    return f"{lookup.real_path(file.parent)}/{file.name}"


@contextlib.contextmanager
def job_errors() -> Iterator[None]:
    """Convert the errors of local lookups to `JobError`, unless a file is missing."""
    try:
        yield
    except FileNotFoundError:
        raise
    except OSError as error:
        raise unreadable(error) from error


def unreadable(error: OSError) -> JobError:
    is_refused = isinstance(error, PermissionError)
    remedy = "change the permissions of it and its folder" if is_refused else "check its disk"
    return JobError(
        f"{str(error.filename)!r} can't be read ({error.strerror}): {remedy}, or name only the "
        "other files"
    )


class _Walk:
    """A search below `root`, which calls `enter` before it lists a folder.

    A *prefix* is the path of a folder relative to `root`, with a final slash, or "" for `root`.
    """

    def __init__(self, root: Path, enter: Callable[[str], None]) -> None:
        self._root = root
        self._enter = enter
        self._real_paths: dict[str, str] = {}
        self._aliases: dict[str, set[str]] = defaultdict(set)
        """For a visited prefix, the other prefixes of that folder that name a partition."""

    def names(self, pattern: _Parts, fits: Fits) -> list[str]:
        """Return the paths of the matching files, relative to `root`.

        Hidden files that look like data are included, so that `select` can report them.
        """
        files: list[str] = []
        seen: dict[tuple[str, _Parts], str] = {}
        waiting = deque([("", pattern)])
        self._enter_outputs_around("")
        while waiting:
            prefix, parts = waiting.popleft()
            if (visit := (self._real_path(prefix), parts)) in seen:
                if "=" in prefix and not prefix.startswith(seen[visit]):
                    self._aliases[seen[visit]].add(prefix)
                continue
            seen[visit] = prefix
            folder = self._root / prefix
            self._enter(str(folder))
            first = parts[0]
            rest = parts[1:]
            if first == "**":
                waiting.appendleft((prefix, rest))  # ** also matches zero folders
                first = "*"
                rest = parts
            # Below **, a recursion that is already under way reaches the folders that * matches.
            is_covered = not rest and first == "*" and (visit[0], _ALL_FILES) in seen
            below = rest or (_ALL_FILES if reads_folders() and not is_covered else ())
            for name in _matching(folder, first):
                if not fits(name, first):
                    if not rest and fits_as_data(name, first) and lookup.is_file(folder / name):
                        files.append(prefix + name)
                    elif below and may_be_data_folder(name):
                        files += (f"{prefix}{name}/{f}" for f in _hidden_in(folder / name, below))
                    continue
                mode, is_link = self._mode(folder / name, is_recursive="**" in below)
                if not rest and stat.S_ISREG(mode):
                    files.append(prefix + name)
                elif below and stat.S_ISDIR(mode) and is_link:
                    self._enter_outputs_around(f"{prefix}{name}/")
                    waiting.append((f"{prefix}{name}/", below))
                elif below and stat.S_ISDIR(mode):
                    waiting.appendleft((f"{prefix}{name}/", below))
        return list(dict.fromkeys(files))  # a glob may match both a file and its folder

    def _enter_outputs_around(self, prefix: str) -> None:
        """Watch the outputs of which a folder, or the target of a link, may be a partition."""
        for output in enclosing_outputs(self._real_path(prefix)):
            self._enter(output)

    def file(self, name: str) -> WalkedFile:
        """Describe one of the files that `names` has returned."""
        prefix = name[: name.rfind("/") + 1]
        real = f"{self._real_path(prefix)}/{name.removeprefix(prefix)}"
        names = [name]
        while prefix and self._aliases:
            aliases = sorted(self._aliases.get(prefix, ()))
            below = [path.removeprefix(prefix) for path in names if path.startswith(prefix)]
            names += [alias + path for alias in aliases for path in below]
            prefix = prefix[: prefix.rfind("/", 0, -1) + 1]
        return WalkedFile(name, real, tuple(names[1:]))

    def _real_path(self, prefix: str) -> str:
        if prefix not in self._real_paths:
            self._real_paths[prefix] = lookup.real_path(self._root / prefix)
        return self._real_paths[prefix]

    def _mode(self, path: Path, *, is_recursive: bool) -> tuple[int, bool]:
        """Return the file mode of a path or its target, and whether the path is a link.

        The mode is 0 if the path has just been deleted. Raises `JobError` for a link that would
        recurse into a parent of `root`, and for a broken link, which may point to an unmounted
        disk.
        """
        status = lookup.status(path, follow_links=False)
        if status is None or not stat.S_ISLNK(status.st_mode):
            return (status.st_mode if status else 0), False
        try:
            mode = path.stat().st_mode
        except OSError as error:
            raise _bad_link(path, f"can't be read ({error.strerror})") from error
        is_entered = is_recursive and stat.S_ISDIR(mode)
        if is_entered and Path(lookup.real_path(path)) in Path(self._real_path("")).parents:
            raise _bad_link(path, "contains the input itself")
        return mode, True


def _hidden_in(folder: Path, pattern: _Parts) -> list[str]:
    """Return the files in a hidden folder that would match, unless the folder belongs to an output.

    The job does not read this folder, so it need not be readable.
    """
    with contextlib.suppress(PermissionError, JobError):
        if not any(lookup.lexists(place / SUCCESS) for place in (folder.parent, folder)):
            status = lookup.status(folder, follow_links=False)
            if status and stat.S_ISDIR(status.st_mode):
                return _Walk(folder, lambda path: None).names(pattern, fits_unless_hidden)
    return []


def _matching(folder: Path, part: str) -> list[str]:
    """Return the names in a folder that match one component of a glob."""
    if set(part).isdisjoint(WILDCARDS):
        return [part] if lookup.lexists(folder / part) else []
    try:
        return sorted(path.name for path in folder.iterdir() if fnmatchcase(path.name, part))
    except (FileNotFoundError, NotADirectoryError):
        return []


def _bad_link(link: Path, reason: str) -> JobError:
    return JobError(
        f"the link {str(link)!r} leads to {str(link.readlink())!r}, which {reason}: correct or "
        "remove the link, or name only the other files"
    )
