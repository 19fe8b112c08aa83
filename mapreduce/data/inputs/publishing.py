"""Prevents a job from reading an incomplete set of files while another job commits them.

This applies the rule in `dynamo.markers` to inputs on any file system. A listing
is not atomic, so it may miss both the `_PUBLISHING` marker and some parts. Readers therefore
check afterwards whether a commit happened meanwhile, and list again if so.
"""

import contextlib
import posixpath
import time
from collections.abc import Callable, Collection, Iterable, Iterator
from pathlib import Path
from typing import TypeVar

from dynamo.errors import BeingPublished
from dynamo.markers import (
    POLL_S,
    PUBLISHING,
    SUCCESS,
    WAIT_S,
    enclosing_outputs,
    is_unfinished,
    refusal,
)
from dynamo.system import lookup
from mapreduce.data.inputs.naming import may_name, reads_folders
from mapreduce.data.outputs.appends import Appends
from mapreduce.data.outputs.parts import is_part
from mapreduce.errors import JobError

MIN_TRIES = 3
"""Listings are tried at least this often, because a single slow one may use up `WAIT_S`."""

Listing = TypeVar("Listing")


class InCommit(JobError):
    """Raised when a listing overlaps a commit to the listed folder."""


def between_commits(list_once: Callable[[], Listing]) -> Listing:
    """Retry a listing until no commit overlaps it; raise `JobError` after a short time."""
    deadline = time.monotonic() + WAIT_S
    tries = 0
    while True:
        try:
            return list_once()
        except (InCommit, BeingPublished) as error:
            tries += 1
            if tries >= MIN_TRIES and time.monotonic() >= deadline:
                raise JobError(str(error)) from None
        time.sleep(POLL_S)


@contextlib.contextmanager
def watching(input_path: str, appends: Appends | None = None) -> Iterator[Callable[[str], None]]:
    """Detect commits to the local folders that are listed during the block.

    Yields a function to call before listing each folder. If a job committed to any of them,
    `InCommit` is raised on exit, replacing any other exception. With `appends`, folders that are
    tables are passed to that object, and appends to them are no error.
    """
    seen: dict[str, object] = {}

    def enter(folder: str) -> None:
        if folder in seen or (appends and folder in appends.tables):
            return
        if not (appends and appends.watch(folder)):
            seen[folder] = _last_commit(folder)

    try:
        yield enter
    finally:
        if any(_last_commit(folder) != before for folder, before in seen.items()):
            raise _changed(input_path)
        if appends:
            appends.check()


def _last_commit(folder: str) -> object:
    """Return a value that changes with each commit to a local folder."""
    # A rolled-back commit restores the old `_SUCCESS`: the same inode, but with a new ctime.
    try:
        check_folder(folder, lookup.exists)
        status = lookup.status(Path(folder, SUCCESS))
    except PermissionError:  # the walk fails too if it needs a file in this folder
        return None
    return status and (status.st_ino, status.st_ctime_ns)


def check_folder(folder: str, exists: Callable[[str], bool]) -> None:
    """Raise `JobError` if `folder` is being published. `exists` is called with paths in it."""
    if is_unfinished(folder, exists):
        raise InCommit(refusal(folder))


def check_above(folder: str, exists: Callable[[str], bool]) -> None:
    """Raise `JobError` if `folder` is a partition folder of an output that is being published."""
    for output in enclosing_outputs(folder):
        check_folder(output, exists)


def check_listing(folder: str, names: Collection[str], pattern: str = "") -> None:
    """Raise `JobError` if `folder`, or a subfolder that `pattern` reaches, is being published.

    `names` are all files in the listing, relative to `folder`.
    """
    is_recursive = not pattern or "**" in pattern or reads_folders()
    for below in (posixpath.dirname(name) for name in names if name.endswith(PUBLISHING)):
        is_reached = is_recursive or below.count("/") < pattern.count("/")
        if not below or (is_reached and may_name(pattern, below)):
            paths = {f"{folder}/{name}" for name in names}
            check_folder(f"{folder}/{below}".removesuffix("/") or "/", paths.__contains__)


def check_same(
    input_path: str, first: Iterable[str], second: Iterable[str], listed: Iterable[str] = ()
) -> None:
    """Raise `InCommit` if two listings of an input contain different part files.

    In the folders `listed`, parts may have any name, so every file is compared.
    """
    differing = set(first) ^ set(second)
    folders = tuple(f"{folder}/" for folder in listed)
    if parts_among(differing) or any(path.startswith(folders) for path in differing):
        raise _changed(input_path)


def _changed(input_path: str) -> InCommit:
    return InCommit(
        f"the parts in {input_path!r} changed while they were listed: try again when the job that "
        "writes them has ended"
    )


def parts_among(paths: Iterable[str]) -> set[str]:
    return {path for path in paths if is_part(posixpath.basename(path))}
