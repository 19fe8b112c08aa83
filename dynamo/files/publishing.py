"""Detects partly published job output, for readers, copies, listings and backups.

`dynamo.markers` states the rule.
"""

import functools
import posixpath
import re
import time
from collections.abc import Callable, Collection, Iterable
from typing import TypeVar

from dynamo.errors import BeingPublished
from dynamo.files.catalog import calls
from dynamo.files.manifest import manifests_among
from dynamo.files.paths import is_path
from dynamo.markers import (
    POLL_S,
    PUBLISHING,
    SUCCESS,
    WAIT_S,
    enclosing_outputs,
    is_unfinished,
    refusal,
)
from dynamo.store import KEY_LIMIT_BYTES, Store

_PART = re.compile(
    r"([^/=]+=[^/]*/)*"
    r"((part|\w+(-\d+)?-[mr])-\d{5,}[^/]*|merged(\.(csv|tsv|jsonl))?(\.(gz|bz2|xz|zst|lz4))?)"
)
"""The names of our jobs' parts (`mapreduce.data.outputs.parts`), and of Hadoop's and Spark's."""

Item = TypeVar("Item")
Listing = TypeVar("Listing")


# In any file system ------------------------------------------------------------------------------


def successes_last(
    items: Iterable[Item], path_of: Callable[[Item], str] = str
) -> tuple[list[Item], list[Item]]:
    """Split files into ordinary files and `_SUCCESS` files.

    Write the two groups in this order, and delete them in reverse order.

    >>> successes_last(["/out/_SUCCESS", "/out/part-00000"])
    (['/out/part-00000'], ['/out/_SUCCESS'])
    """
    groups: tuple[list[Item], list[Item]] = [], []
    for item in items:
        groups[posixpath.basename(path_of(item)) == SUCCESS].append(item)
    return groups


def outdated_successes(targets: Iterable[str]) -> list[str]:
    """Return the `_SUCCESS` paths in `targets` whose outputs also receive other files.

    Delete these paths before the first write, because an old `_SUCCESS` would make a mix of old and
    new parts look complete.

    >>> outdated_successes(["/a/_SUCCESS", "/a/y=1/part-00000", "/b/_SUCCESS"])
    ['/a/_SUCCESS']
    """
    others, successes = successes_last(targets)
    changed = outputs_of(others) if successes else set()
    return [path for path in successes if posixpath.dirname(path) in changed]


def is_part(name: str) -> bool:
    """Return whether a path, relative to an output folder, is named like a part of that output.

    >>> [is_part(name) for name in ("y=1/part-00003.csv", "old/part-00003.csv", "notes.txt")]
    [True, False, False]
    """
    return _PART.fullmatch(name) is not None


def outputs_of(paths: Iterable[str]) -> set[str]:
    """Return the job output folders that these files may belong to."""
    folders = set(map(posixpath.dirname, paths))
    return folders.union(*map(enclosing_outputs, folders))


def marked(paths: Iterable[str], *names: str) -> set[str]:
    """Return the possible output folders in which `paths` lists a file with one of `names`."""
    endings = tuple(f"/{name}" for name in names)
    folders = (path.rpartition("/")[0] for path in paths if path.endswith(endings))
    return set(filter(_may_be_output, folders))


# In a store --------------------------------------------------------------------------------------


class Markers:
    """A snapshot of the `_PUBLISHING` and `_SUCCESS` files in `folders`.

    The root is skipped because no job writes to it.
    """

    def __init__(self, store: Store, folders: Iterable[str], r: int | None = None) -> None:
        self.folders = set(filter(_may_be_output, folders))
        self.values: dict[str, bytes] = {}
        """The stored manifest of each `_PUBLISHING` and `_SUCCESS` file that exists, by path."""
        # A commit writes `_SUCCESS` before it removes `_PUBLISHING`, so reading in this order
        # finds at least one of the two files when a commit is just ending.
        for name in (PUBLISHING, SUCCESS):
            for paths in calls.in_batches(f"{folder}/{name}" for folder in self.folders):
                for path, reading in store.multi_get(paths, r=r).items():
                    if reading.values:
                        self.values[path] = reading.values[0]

    @property
    def unfinished(self) -> set[str]:
        return {path for path in self.folders if is_unfinished(path, self.values.__contains__)}

    def is_of_s3_client(self, folder: str) -> bool:
        """Return whether the folder's `_PUBLISHING` was written through an S3 gateway."""
        marker = self.values.get(f"{folder}/{PUBLISHING}")
        return marker is not None and any(file.etag for file in manifests_among([marker]))

    def changed_since(self, earlier: "Markers") -> set[str]:
        """Return the folders whose `_SUCCESS` was added, replaced or removed since `earlier`."""
        differing = (path for path, _ in self.values.items() ^ earlier.values.items())
        return marked(differing, SUCCESS)

    def check(self) -> None:
        """Raise `BeingPublished` if a folder contains `_PUBLISHING` but no `_SUCCESS`."""
        if unfinished := self.unfinished:
            raise BeingPublished(refusal(min(unfinished)))

    def check_unchanged(self, store: Store, folders: Iterable[str]) -> None:
        """Raise `BeingPublished` if an output is unfinished or has changed since this snapshot.

        Both `folders` and the snapshot's own folders are checked.
        """
        now = Markers(store, self.folders.union(folders))
        now.check()
        if changed := now.changed_since(self):
            raise BeingPublished(
                f"the output in {min(changed)!r} changed while it was listed: try again"
            )


def _may_be_output(folder: str) -> bool:
    return is_path(folder) and len(f"{folder}/{PUBLISHING}".encode()) <= KEY_LIMIT_BYTES


def await_commits(store: Store, markers: Markers) -> None:
    """Wait up to `WAIT_S` for the job commits in progress in the snapshot's folders to end."""
    seen_at = (
        _first_seen_at(markers.values[f"{folder}/{PUBLISHING}"]) for folder in markers.unfinished
    )
    deadline = max(seen_at, default=0.0) + WAIT_S
    while markers.unfinished and time.monotonic() < deadline:
        time.sleep(POLL_S)
        markers = Markers(store, markers.unfinished)


@functools.lru_cache(1000)
def _first_seen_at(manifest: bytes) -> float:
    """Return when this process first saw a `_PUBLISHING` marker."""
    # The marker's manifest contains a timestamp, so each commit creates a new cache entry.
    return time.monotonic()


def listed(
    store: Store,
    list_once: Callable[[], Listing],
    paths_in: Callable[[Listing], Collection[str]],
    outside: Iterable[str] = (),
    *,
    is_strict: bool = False,
    spares_s3_clients: bool = False,
) -> Listing:
    """Call `list_once`, and repeat it after a brief wait if a job's commit is in progress.

    `outside` names the output folders whose files may be listed without their markers. With
    `is_strict`, raise `BeingPublished` instead of returning a partial output. With
    `spares_s3_clients`, don't raise for a commit that goes through an S3 gateway, because the
    gateway can't tell that commit's own listings from a reader's.
    """
    outside = set(outside)

    def markers_after(paths: Collection[str]) -> Markers:
        # A listing is not atomic, so it may pass the marker's place just before a commit begins.
        parts = (path for path in paths if is_strict and is_part(posixpath.basename(path)))
        return Markers(store, marked(paths, PUBLISHING) | outputs_of(parts) | outside)

    listing = list_once()
    markers = markers_after(paths_in(listing))
    if not (marked(paths_in(listing), PUBLISHING) or markers.unfinished):
        return listing
    await_commits(store, markers)
    listing = list_once()
    if is_strict:
        paths = paths_in(listing)
        now = markers_after(paths)
        # A listing with `_PUBLISHING` but no `_SUCCESS` is refused even if the commit has ended.
        for folder in sorted(now.unfinished | (marked(paths, PUBLISHING) - marked(paths, SUCCESS))):
            is_of_s3_client = now.is_of_s3_client(folder) or markers.is_of_s3_client(folder)
            if not (spares_s3_clients and is_of_s3_client):
                raise BeingPublished(refusal(folder))
    return listing
