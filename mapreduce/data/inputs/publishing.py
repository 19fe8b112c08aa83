"""Keeps readers away from an output that is being published, of which they would get only a part.

`dynamo.files.publishing` has the rule; here it is applied to the inputs of jobs, in any file
system. A listing takes time, so it may miss the mark and yet lack parts. Readers therefore look
afterwards whether a commit came in between, and list again if one did.
"""

import contextlib
import os
import posixpath
import time
from collections.abc import Callable, Collection, Iterable, Iterator
from pathlib import Path
from typing import TypeVar

from dynamo.errors import BeingPublished
from dynamo.files.publishing import (
    POLL_S,
    PUBLISHING,
    SUCCESS,
    WAIT_S,
    above,
    is_unfinished,
    refusal,
)
from mapreduce.data.inputs.naming import may_name
from mapreduce.data.outputs.parts import is_part
from mapreduce.errors import JobError

LEAST_TRIES = 3
"""One listing of a large table may take all of `WAIT_S`."""

Listing = TypeVar("Listing")


class InCommit(JobError):
    """A listing has met a commit."""


def between_commits(list_once: Callable[[], Listing]) -> Listing:
    """Repeat a listing for a short time while it meets commits. Then raise `JobError`."""
    deadline = time.monotonic() + WAIT_S
    tries = 0
    while True:
        try:
            return list_once()
        except (InCommit, BeingPublished) as error:
            tries += 1
            if tries >= LEAST_TRIES and time.monotonic() >= deadline:
                raise JobError(str(error)) from None
        time.sleep(POLL_S)


@contextlib.contextmanager
def watching(given: str) -> Iterator[Callable[[str], None]]:
    """A block that lists the local input `given`, and calls the function before it enters a folder.
    Raises `InCommit` if one of these folders had a commit, also in the place of another error."""
    seen: dict[str, object] = {}

    def enter(folder: str) -> None:
        if folder not in seen:
            seen[folder] = _last_commit(folder)

    try:
        yield enter
    finally:
        if any(_last_commit(folder) != before for folder, before in seen.items()):
            raise _changed(given)


def _last_commit(folder: str) -> object:
    """A commit that is undone moves the old `_SUCCESS` back, which changes its ctime."""
    check_folder(folder, os.path.exists)
    with contextlib.suppress(OSError):
        status = Path(folder, SUCCESS).stat()
        return status.st_ino, status.st_ctime_ns
    return None


def check_folder(folder: str, exists: Callable[[str], bool]) -> None:
    """Raise `JobError` if `folder` is being published. `exists` is called with paths in it."""
    if is_unfinished(folder, exists):
        raise InCommit(refusal(folder))


def check_above(folder: str, exists: Callable[[str], bool]) -> None:
    """The same for the output to which `folder` belongs, if it is a partition folder."""
    for output in above(folder):
        check_folder(output, exists)


def check_listing(folder: str, names: Collection[str], pattern: str = "") -> None:
    """The same for `folder`, and for those below it in which the glob `pattern` can match files.
    `names` are all files, relative to `folder`."""
    is_recursive = not pattern or "**" in pattern
    for below in (posixpath.dirname(name) for name in names if name.endswith(PUBLISHING)):
        is_reached = is_recursive or below.count("/") < pattern.count("/")
        if not below or (is_reached and may_name(pattern, below)):
            paths = {f"{folder}/{name}" for name in names}
            check_folder(f"{folder}/{below}".removesuffix("/") or "/", paths.__contains__)


def check_same(
    given: str, first: Iterable[str], second: Iterable[str], listed: Iterable[str] = ()
) -> None:
    """Raise `InCommit` if two listings of the input `given` have different parts, or different
    files in the folders `listed`, where any name may be that of a part."""
    differing = set(first) ^ set(second)
    folders = tuple(f"{one}/" for one in listed)
    if parts_among(differing) or any(path.startswith(folders) for path in differing):
        raise _changed(given)


def _changed(given: str) -> InCommit:
    return InCommit(
        f"the parts in {given!r} changed while they were listed: try again when the job that "
        "writes them has ended"
    )


def parts_among(paths: Iterable[str]) -> set[str]:
    return {path for path in paths if is_part(posixpath.basename(path))}
