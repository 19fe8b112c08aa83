"""Lock files that show whether temporary files in a local output belong to a live run.

    _temporary/TAG/        the unfinished files of one run
    _temporary/TAG.lock    the run's *claim*: its program locks it and writes its host name

A claim is created before the run's first file and deleted after its last. The lock is
released when the process dies, but a shared disk may not show locks to other hosts, as with
Lustre's `localflock`.

    the claim is              the run is    its files
    locked                    alive         are kept, and the folder is considered in use
    unlocked, of this host    dead          are deleted
    unlocked, of another      unknown       are kept but ignored, so a requeued job can start
    missing                   unknown       are kept, and the folder is considered in use

A stored claim that names no host is treated as this host's. Standing clusters create no claims,
and some file systems have no locks.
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
    """Hold a run's lock file during the block, if the file system supports locks."""
    with contextlib.ExitStack() as stack:
        try:
            temporary.mkdir(parents=True, exist_ok=True)
            stack.enter_context(locked_file(temporary / (tag + SUFFIX), _take))
        except OSError:
            with contextlib.suppress(OSError):
                temporary.rmdir()
        yield


def _take(claim: int) -> None:
    fcntl.flock(claim, fcntl.LOCK_EX)  # lock before writing, so that the run does not look dead
    os.ftruncate(claim, 0)
    os.write(claim, _this_host())
    os.close(os.dup(claim))  # NFS shows a write to other hosts only after a close


def tag_of(entry: str) -> str:
    """Return the run's tag, given the name of its temporary folder or lock file."""
    return entry.removesuffix(SUFFIX)


def is_free(entry: Path) -> bool:
    """Return whether an entry of `_temporary` belongs to a run whose lock file is unlocked."""
    return _host_if_free(entry) is not None


def is_dead(entry: Path) -> bool:
    """Return whether an entry of `_temporary` belongs to a run that died on this host."""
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
