"""Tells half the output of a job from a whole one, for readers, copies, listings and backups.

A commit puts the mark `_PUBLISHING` into its folder, removes the old `_SUCCESS`, changes the parts,
writes the new `_SUCCESS`, and removes the mark (`mapreduce.data.outputs.contract`). So a folder is
*unfinished* while it has the mark and no `_SUCCESS`.

Reading takes time, and a commit may come in between. What was read is of one run if the folder was
not unfinished before and after, and had the same `_SUCCESS` both times.
"""

import functools
import posixpath
import time
from collections.abc import Callable, Collection, Iterable, Iterator
from typing import TypeVar

from dynamo.errors import BeingPublished
from dynamo.files.catalog import calls
from dynamo.files.paths import is_path
from dynamo.store import KEY_LIMIT_BYTES, Store

SUCCESS = "_SUCCESS"
PUBLISHING = "_PUBLISHING"
WAIT_S = 2.0
"""How long a process waits for one commit, in all its calls together: the commit may have died, or
be the caller's own."""
POLL_S = 0.05

Item = TypeVar("Item")
Listing = TypeVar("Listing")


# In any file system ------------------------------------------------------------------------------


def successes_last(
    items: Iterable[Item], path_of: Callable[[Item], str] = str
) -> tuple[list[Item], list[Item]]:
    """Two groups of files in the order in which to write them, or in reverse to delete them.

    >>> successes_last(["/out/_SUCCESS", "/out/part-00000"])
    (['/out/part-00000'], ['/out/_SUCCESS'])
    """
    groups: tuple[list[Item], list[Item]] = [], []
    for item in items:
        groups[posixpath.basename(path_of(item)) == SUCCESS].append(item)
    return groups


def outdated_successes(targets: Iterable[str]) -> list[str]:
    """The `_SUCCESS` among `targets` whose outputs get other files too. Delete them before the
    first write: an older one would vouch for a mix of old and new parts.

    >>> outdated_successes(["/a/_SUCCESS", "/a/y=1/part-00000", "/b/_SUCCESS"])
    ['/a/_SUCCESS']
    """
    others, successes = successes_last(targets)
    changed = outputs_of(others) if successes else set()
    return [path for path in successes if posixpath.dirname(path) in changed]


def is_unfinished(folder: str, exists: Callable[[str], bool]) -> bool:
    """`exists` is called with paths in `folder`."""
    mark = posixpath.join(folder, PUBLISHING)
    success = posixpath.join(folder, SUCCESS)
    return exists(mark) and not exists(success)


def refusal(folder: str) -> str:
    """The error for a reader of an unfinished folder."""
    return (
        f"a job is publishing its output in {folder!r}, so files may be missing there: try again "
        "when it has ended. If it has died, run it again. Outside the store, its old files are in "
        f"{posixpath.join(folder, '_backup-*')!r} (docs/guides/tables.md#after-a-killed-commit)"
    )


def above(folder: str) -> Iterator[str]:
    """If `folder` is a partition folder, the folders that may be its output.

    >>> list(above("/out/y=1/m=2")), list(above("/out/other"))
    (['/out/y=1', '/out'], [])
    """
    while "=" in posixpath.basename(folder):
        folder = posixpath.dirname(folder)
        yield folder


def outputs_of(paths: Iterable[str]) -> set[str]:
    """The folders that may be the outputs to which these files belong."""
    folders = set(map(posixpath.dirname, paths))
    return folders.union(*map(above, folders))


def marked(paths: Iterable[str], *names: str) -> set[str]:
    """The folders in a store that have a file with one of the `names` among `paths`."""
    endings = tuple(f"/{name}" for name in names)
    folders = (path.rpartition("/")[0] for path in paths if path.endswith(endings))
    return set(filter(_may_be_output, folders))


# In a store --------------------------------------------------------------------------------------


class Marks:
    """The marks and the `_SUCCESS` that `folders` have now. No job writes to the root."""

    def __init__(self, store: Store, folders: Iterable[str], r: int | None = None) -> None:
        self.folders = set(filter(_may_be_output, folders))
        self.values: dict[str, bytes] = {}
        """Those of these files, by path."""
        # `_SUCCESS` is written before the mark goes, so one of them is found at the commit's end.
        for name in (PUBLISHING, SUCCESS):
            for paths in calls.in_batches(f"{folder}/{name}" for folder in self.folders):
                readings = store.multi_get(paths, r=r).items()
                self.values |= {path: one.values[0] for path, one in readings if one.values}

    @property
    def unfinished(self) -> set[str]:
        return {one for one in self.folders if is_unfinished(one, self.values.__contains__)}

    def changed_since(self, earlier: "Marks") -> set[str]:
        """The folders that have another `_SUCCESS` than at an `earlier` time, or none any more."""
        differing = (path for path, _ in self.values.items() ^ earlier.values.items())
        return marked(differing, SUCCESS)

    def check(self) -> None:
        """Raise `BeingPublished` if a folder is unfinished."""
        if unfinished := self.unfinished:
            raise BeingPublished(refusal(min(unfinished)))

    def check_unchanged(self, store: Store, folders: Iterable[str]) -> None:
        """Raise `BeingPublished` unless what was read in `folders` since is of whole outputs."""
        now = Marks(store, self.folders.union(folders))
        now.check()
        if changed := now.changed_since(self):
            raise BeingPublished(
                f"the output in {min(changed)!r} changed while it was listed: try again"
            )


def _may_be_output(folder: str) -> bool:
    return is_path(folder) and len(f"{folder}/{PUBLISHING}".encode()) <= KEY_LIMIT_BYTES


def await_commits(store: Store, marks: Marks) -> None:
    """Wait briefly until no folder of `marks` is unfinished."""
    seen_at = (_first_seen_at(marks.values[f"{one}/{PUBLISHING}"]) for one in marks.unfinished)
    deadline = max(seen_at, default=0.0) + WAIT_S
    while marks.unfinished and time.monotonic() < deadline:
        time.sleep(POLL_S)
        marks = Marks(store, marks.unfinished)


@functools.lru_cache(1000)
def _first_seen_at(mark: bytes) -> float:
    """The manifest of a mark has its time, so each commit has another."""
    return time.monotonic()


def listed(
    store: Store,
    list_once: Callable[[], Listing],
    paths_in: Callable[[Listing], Collection[str]],
    outside: Iterable[str] = (),
    *,
    is_strict: bool = False,
) -> Listing:
    """A listing for other programs. If it meets a commit, it is made again after a brief wait.
    `outside` are the outputs that it may reach without their marks. If it `is_strict`, it raises
    `BeingPublished` instead of returning a part of an output."""
    outside = set(outside)
    listing = list_once()
    shown = marked(paths_in(listing), PUBLISHING)
    marks = Marks(store, shown | outside)
    if shown or marks.unfinished:
        await_commits(store, marks)
        listing = list_once()
        if is_strict:
            _check_listing(store, paths_in(listing), outside)
    return listing


def _check_listing(store: Store, paths: Collection[str], outside: set[str]) -> None:
    """A listing with the mark and without `_SUCCESS` is refused even if the commit has just
    ended."""
    if unfinished := marked(paths, PUBLISHING) - marked(paths, SUCCESS):
        raise BeingPublished(refusal(min(unfinished)))
    Marks(store, outside).check()
