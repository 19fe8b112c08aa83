"""The cache of the libraries that jobs require: one installation for each key, on each machine.

    CACHE/KEY/site-packages     the libraries; the folder KEY appears when they are complete
    CACHE/KEY.building          an installation that runs, was killed, or is being deleted
    CACHE/KEY.lock              locked by the process that installs, and by its installer
    CACHE/KEY.used              has a shared lock of each user; its time is that of the last use

Nothing here runs or opens what an installation contains.
"""

import contextlib
import fcntl
import hashlib
import os
import sys
import time
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import BinaryIO

from mapreduce.data.locations import cache_home
from mapreduce.engine.plan.specs import JobSpec
from mapreduce.engine.processes import scratch
from mapreduce.features.environments import requirements, variables

LIBRARIES = "site-packages"
WAITING = "waiting for another process that installs them"
KEPT_S = 30 * 24 * 3600.0
KEPT = 20
"""Installations are deleted after this time without use, or when this many were used later."""
_POLL_S = 0.1


def cache_folder() -> Path:
    return cache_home() / "requirements"


def key_of(spec: JobSpec, *, is_sandboxed: bool = False) -> str:
    """The name of the job's libraries in the cache. Whoever builds them can put anything there, so
    what a sandbox has built serves only sandboxes, and only jobs of the same owner."""
    settings = {
        name: value
        for name, value in spec.env.items()
        if name.startswith(("PIP_", "UV_")) or f"${{{name}}}" in spec.requirements
    }
    content = requirements.with_files_at(spec.requirements, lambda name: name)
    # Installed scripts name the interpreter in their first line.
    parts = content, sys.version, sys.executable, variables.fingerprint(settings)
    owner = spec.owner if is_sandboxed else None
    return hashlib.sha256(repr((owner, parts)).encode()).hexdigest()[:32]


def no_room(error: OSError) -> str:
    return (
        f"the job's requirements can't be installed in {cache_folder()}: {error}; make room there, "
        "or name another folder in XDG_CACHE_HOME"
    )


class Installation:
    """The place of one installation, which is not deleted before `close`. Raises OSError."""

    def __init__(self, key: str) -> None:
        self.folder = cache_folder() / key
        self.folder.parent.mkdir(mode=0o700, parents=True, exist_ok=True)
        self._use = _locked(self.folder.with_suffix(".used"), fcntl.LOCK_SH)
        os.utime(self._use.fileno())
        trim(self.folder.parent)

    @contextlib.contextmanager
    def turn_to_build(self, waiting: Callable[[], None]) -> Iterator[int | None]:
        """Wait until it is complete, and yield None; or until no other process builds it, and yield
        the file descriptor of the lock for that. `waiting` is called again and again meanwhile."""
        while not self.folder.exists():
            try:
                lock = _locked(self.folder.with_suffix(".lock"), fcntl.LOCK_EX | fcntl.LOCK_NB)
            except BlockingIOError:
                waiting()
                time.sleep(_POLL_S)
                continue
            with lock:
                yield None if self.folder.exists() else lock.fileno()
            return
        yield None

    def close(self) -> None:
        with self._use, contextlib.suppress(OSError):
            os.utime(self._use.fileno())


def trim(cache: Path) -> None:
    """Delete the installations that are old or incomplete, unless they are in use."""
    with contextlib.suppress(OSError):  # another process is trimming
        uses = sorted(cache.glob("*.used"), key=lambda use: -use.stat().st_mtime)
        complete = [use for use in uses if use.with_suffix("").exists()]
        kept = [use for use in complete[:KEPT] if use.stat().st_mtime > time.time() - KEPT_S]
        for use in set(uses).difference(kept):
            with contextlib.suppress(OSError):  # it is in use
                _remove(use.with_suffix(""))
    scratch.remove_abandoned(str(cache))


def _remove(folder: Path) -> None:
    use, lock, building = map(folder.with_suffix, (".used", ".lock", ".building"))
    at_once = fcntl.LOCK_EX | fcntl.LOCK_NB
    with _locked(use, at_once), _locked(lock, at_once):
        scratch.remove(str(building))
        if folder.exists():
            folder.rename(building)  # half of it must never look complete
            scratch.remove(str(building))
        lock.unlink()
        use.unlink()


def _locked(path: Path, kind: int) -> BinaryIO:
    """The file, locked with flock(2). If it was deleted meanwhile, that lock is worth nothing, and
    a new file is made. On NFS a shared lock needs a file that is open for reading, and an exclusive
    one a file that is open for writing."""
    while True:
        with contextlib.ExitStack() as closing:
            file = closing.enter_context(path.open("a+b"))
            fcntl.flock(file, kind)
            with contextlib.suppress(FileNotFoundError):
                if os.path.samestat(os.fstat(file.fileno()), path.stat()):
                    closing.pop_all()
                    return file
