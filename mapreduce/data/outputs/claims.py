"""Tells the temporary files of a dead run from those of a living one, in a local output folder.

    _temporary/TAG/        the unfinished files of one run
    _temporary/TAG.lock    its claim: the host of the program that waits for the run, which locks it

A claim is made before the run's first file and deleted after its last. The lock ends with its
process, but a shared disk may not show it to other hosts, as Lustre with `localflock`.

    the claim is          the run is    its files
    locked                alive         stay, and occupy the folder
    free, of this host    dead          are deleted
    free, of another      either        stay, but block no run: a requeued job must start
    missing               either        stay, and occupy the folder

Claims of 0.4.0 name no host, and count as this host's, as they did then. A standing cluster and
earlier releases make none, and some file systems have no locks.
"""

import contextlib
import fcntl
import os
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
            stack.enter_context(locked_file(temporary / (tag + SUFFIX), _take))
        except OSError:
            with contextlib.suppress(OSError):
                temporary.rmdir()
        yield


def _take(claim: int) -> None:
    fcntl.flock(claim, fcntl.LOCK_EX)  # first, so that a new claim never looks dead
    os.ftruncate(claim, 0)
    os.write(claim, _this_host())
    os.close(os.dup(claim))  # NFS shows a write to other hosts only after a close


def tag_of(entry: str) -> str:
    """The run to which an entry of a temporary folder belongs."""
    return entry.removesuffix(SUFFIX)


def is_free(entry: Path) -> bool:
    """True for the folder and the claim of a run whose claim this host finds unlocked."""
    return _host_if_free(entry) is not None


def is_dead(entry: Path) -> bool:
    """True for the folder and the claim of a run that is known to be dead."""
    return _host_if_free(entry) in (_this_host(), b"")


def is_foreign(entry: Path) -> bool:
    """Return whether an entry belongs to a run of another host that may be dead or alive."""
    return _host_if_free(entry) not in (None, _this_host(), b"")


def _host_if_free(entry: Path) -> bytes | None:
    if not TAG.fullmatch(tag := tag_of(entry.name)):
        return None
    try:
        with entry.with_name(tag + SUFFIX).open("rb") as claim:
            fcntl.flock(claim, fcntl.LOCK_SH | fcntl.LOCK_NB)
            return claim.read()
    except OSError:
        return None


def _this_host() -> bytes:
    return os.fsencode(f"{os.uname().nodename}\n")
