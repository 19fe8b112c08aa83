"""Finds the local files that a folder or a glob names.

Links to folders are followed. Each folder is read once, by the path with the fewest links, so that
neither a cycle nor a link such as `latest -> 2024-05` repeats records.
"""

import os
from collections import deque
from collections.abc import Callable, Iterator
from fnmatch import fnmatchcase
from pathlib import Path
from typing import TypeVar

from dynamo.files.publishing import enclosing_outputs
from mapreduce.data.inputs.naming import WILDCARDS, Fits, fits_as_data, fits_unless_hidden, select
from mapreduce.data.inputs.publishing import watching
from mapreduce.errors import JobError

File = TypeVar("File")
_Parts = tuple[str, ...]
"""The parts of a glob that have not been matched yet."""


def files_below(
    input_path: str, root: Path, pattern: str, look_up: Callable[[Path], File]
) -> list[File]:
    """Return `look_up(file)` for each file below `root` that matches `pattern`, in path order.

    An empty pattern matches all files that are not hidden. `input_path` is used in messages.

    Raises `InputMissing` if nothing matches, and `JobError` if a folder or link can't be read
    or a job commits to one of the folders meanwhile.
    """
    parts = tuple((pattern or "**").split("/"))
    if parts[-1] == "**":
        parts += ("*",)
    with watching(input_path) as enter:
        for output in enclosing_outputs(os.path.realpath(root)):
            enter(output)
        # If nothing matches, look for hidden files too, so that the error can mention them.
        names = _walk(root, parts, fits_unless_hidden, enter)
        names = names or _walk(root, parts, fnmatchcase, enter)
        return [look_up(root / name) for name in select(input_path, names, pattern)]


def real_path(file: Path) -> str:
    """Return a file's path with the symbolic links among its folders resolved."""
    return f"{os.path.realpath(file.parent)}/{file.name}"


def _walk(root: Path, pattern: _Parts, fits: Fits, enter: Callable[[str], None]) -> list[str]:
    """Return the paths of the matching files, relative to `root`.

    Hidden files that look like data are included, so that `select` can warn about them.
    """
    files: list[str] = []
    seen: set[tuple[str, _Parts]] = set()
    waiting = deque([("", pattern)])
    while waiting:
        prefix, parts = waiting.popleft()
        folder = root / prefix
        if (visit := (os.path.realpath(folder), parts)) in seen:
            continue
        seen.add(visit)
        enter(str(folder))
        first = parts[0]
        rest = parts[1:]
        if first == "**":
            waiting.appendleft((prefix, rest))  # ** also matches zero folders
            first = "*"
            rest = parts
        for name in _matching(folder, first, fnmatchcase):
            if not fits(name, first):
                if not rest and fits_as_data(name, first):
                    files.append(prefix + name)
                continue
            path = folder / name
            if is_link := path.is_symlink():
                _check_link(path, root, is_recursive="**" in rest)
            if not rest and path.is_file():
                files.append(prefix + name)
            elif rest and path.is_dir():
                enqueue = waiting.append if is_link else waiting.appendleft
                enqueue((f"{prefix}{name}/", rest))
    return files


def _matching(folder: Path, part: str, fits: Fits) -> Iterator[str]:
    """Yield the names in a folder that match one component of a glob."""
    try:
        if set(part).isdisjoint(WILDCARDS):
            (folder / part).lstat()
            yield part
        else:
            yield from sorted(path.name for path in folder.iterdir() if fits(path.name, part))
    except (FileNotFoundError, NotADirectoryError):
        return
    except OSError as error:
        raise JobError(
            f"the folder {str(folder)!r} can't be read ({error.strerror}): change its "
            "permissions, or name only the other files"
        ) from error


def _check_link(link: Path, root: Path, *, is_recursive: bool) -> None:
    """Raise `JobError` for a broken link, or for a link that would recurse into a parent of `root`.

    A broken link is not skipped, because it may point to data on an unmounted disk.
    """
    try:
        link.stat()
    except OSError as error:
        raise _bad_link(link, f"can't be read ({error.strerror})") from error
    if is_recursive and link.is_dir() and link.resolve() in root.resolve().parents:
        raise _bad_link(link, "contains the input itself")


def _bad_link(link: Path, reason: str) -> JobError:
    return JobError(
        f"the link {str(link)!r} leads to {str(link.readlink())!r}, which {reason}: correct or "
        "remove the link, or name only the other files"
    )
