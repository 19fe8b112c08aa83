"""Tells the temporary files of a dead run from those of a living one, in a local output folder.

    _temporary/TAG/        the unfinished files of one run
    _temporary/TAG.lock    its claim: locked by the program that waits for the run

A claim is made before the run's first file and deleted after its last. The lock ends with its
process, so a claim that is not locked proves that the run is dead. Without a claim nobody knows:
a standing cluster and earlier releases make none, and some file systems have no locks.
"""

import contextlib
import fcntl
import re
from collections.abc import Iterator
from pathlib import Path

from mapreduce.data.outputs.folder_lock import locked_file

SUFFIX = ".lock"
TAG = re.compile("u[0-9a-f]{16}")


@contextlib.contextmanager
def held(temporary: Path, tag: str) -> Iterator[None]:
    """Hold the claim of a run during the block, if the file system allows that."""
    with contextlib.ExitStack() as stack:
        try:
            temporary.mkdir(parents=True, exist_ok=True)
            claim = temporary / (tag + SUFFIX)
            stack.enter_context(locked_file(claim, lambda file: fcntl.flock(file, fcntl.LOCK_EX)))
        except OSError:
            with contextlib.suppress(OSError):
                temporary.rmdir()
        yield


def tag_of(entry: str) -> str:
    """The run to which an entry of a temporary folder belongs."""
    return entry.removesuffix(SUFFIX)


def is_dead(entry: Path) -> bool:
    """True for the folder and the claim of a run that is known to be dead."""
    if not TAG.fullmatch(tag := tag_of(entry.name)):
        return False
    try:
        with entry.with_name(tag + SUFFIX).open("rb") as claim:
            fcntl.flock(claim, fcntl.LOCK_SH | fcntl.LOCK_NB)
    except OSError:
        return False
    return True
