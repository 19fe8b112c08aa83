"""The files that show whether a job's output folder is complete, in any file system.

A commit writes the marker `_PUBLISHING` to its folder, removes the old `_SUCCESS`, changes the
parts, writes the new `_SUCCESS`, and removes the marker (`mapreduce.data.outputs.contract`). So a
folder is *unfinished* while it contains the marker but no `_SUCCESS`.

A commit may happen while a folder is being read. The data comes from a single run if the folder was
unfinished neither before nor after the read, and contained the same `_SUCCESS` both times.
"""

import posixpath
from collections.abc import Callable, Iterator

SUCCESS = "_SUCCESS"
PUBLISHING = "_PUBLISHING"
WAIT_S = 2.0
"""The total time that a process waits for one job's commit, across all calls.

The wait is limited because the commit may have died, or may be the caller's own.
"""
POLL_S = 0.05


def is_unfinished(folder: str, exists: Callable[[str], bool]) -> bool:
    """Return whether `folder` contains `_PUBLISHING` but no `_SUCCESS`."""
    marker = posixpath.join(folder, PUBLISHING)
    success = posixpath.join(folder, SUCCESS)
    return exists(marker) and not exists(success)


def refusal(folder: str) -> str:
    """Return the error message for reading a folder in which a job is publishing its output."""
    return (
        f"a job is publishing its output in {folder!r}, so files may be missing there: try again "
        "when it has ended. If it has died, run it again. Outside the store, its old files are in "
        f"{posixpath.join(folder, '_backup-*')!r} (docs/guides/tables.md#after-a-killed-commit)"
    )


def enclosing_outputs(folder: str) -> Iterator[str]:
    """Yield the ancestors of a partition folder that may be the job's output folder.

    >>> list(enclosing_outputs("/out/y=1/m=2")), list(enclosing_outputs("/out/other"))
    (['/out/y=1', '/out'], [])
    """
    while "=" in posixpath.basename(folder):
        folder = posixpath.dirname(folder)
        yield folder
