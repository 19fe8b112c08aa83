"""A per-machine cache of installed job requirements, keyed by `key_of`.

    CACHE/KEY/site-packages     the libraries; the folder KEY appears when they are complete
    CACHE/KEY.building          an installation that is in progress, was killed, or is being deleted
    CACHE/KEY.lock              locked by the installing process, and by its pip or uv
    CACHE/KEY.used              share-locked by each process that uses KEY; mtime is the last use

Nothing here runs or opens what an installation contains.
"""

import contextlib
import fcntl
import hashlib
import os
import re
import sys
import time
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import BinaryIO

from dynamo import foreign
from dynamo.system import lookup
from mapreduce.data.locations import cache_home
from mapreduce.engine.plan.specs import JobSpec
from mapreduce.engine.processes import scratch
from mapreduce.features.environments import requirements, variables

LIBRARIES = "site-packages"
WAITING = "waiting for another process that installs them"
KEPT_S = 30 * 24 * 3600.0
"""The time after which an unused installation is deleted."""
KEPT = 20
"""The number of most recently used installations that the cache keeps."""
_POLL_S = 0.1
_OWN_NAME = re.compile(rf"[0-9a-f]{{32}}(\.(building|lock|used))?|{scratch.PREFIX}.*")


def cache_folder() -> Path:
    return cache_home() / "requirements"


def key_of(spec: JobSpec, *, is_sandboxed: bool = False) -> str:
    """Return the cache key for a job's requirements.

    Installing runs arbitrary code, which can put anything into the result. So an installation
    built in a sandbox is used only by sandboxes, and only for jobs of the same owner.
    """
    settings = {
        name: value
        for name, value in spec.env.items()
        if name.startswith(("PIP_", "UV_")) or f"${{{name}}}" in spec.requirements
    }
    content = requirements.with_files_at(spec.requirements, lambda name: name)
    # Include the interpreter's path, because installed scripts contain it in their shebang line.
    parts = content, sys.version, sys.executable, variables.fingerprint(settings)
    owner = spec.owner if is_sandboxed else None
    return hashlib.sha256(repr((owner, parts)).encode()).hexdigest()[:32]


def cache_error(error: OSError) -> str:
    return (
        f"the job's requirements can't be installed in {cache_folder()}: {error}; free some space "
        "there, or name another folder in XDG_CACHE_HOME"
    )


class Installation:
    """A cache entry for one set of requirements, protected from deletion until `close`.

    The libraries may not be installed yet. The constructor can raise OSError.
    """

    def __init__(self, key: str) -> None:
        self.folder = cache_folder() / key
        self.folder.parent.mkdir(mode=0o700, parents=True, exist_ok=True)
        self._use = _locked(self.folder.with_suffix(".used"), fcntl.LOCK_SH)
        os.utime(self._use.fileno())
        trim(self.folder.parent)

    @contextlib.contextmanager
    def turn_to_build(self, waiting: Callable[[], None]) -> Iterator[int | None]:
        """Wait until the installation is complete, or this process may build it.

        Yields None if it is complete, and otherwise the file descriptor of the build lock.
        `waiting` is called repeatedly while another process holds that lock.
        """
        while not lookup.exists(self.folder):
            try:
                lock = _locked(self.folder.with_suffix(".lock"), fcntl.LOCK_EX | fcntl.LOCK_NB)
            except BlockingIOError:
                waiting()
                time.sleep(_POLL_S)
                continue
            with lock:
                yield None if lookup.exists(self.folder) else lock.fileno()
            return
        yield None

    def close(self) -> None:
        with self._use, contextlib.suppress(OSError):
            os.utime(self._use.fileno())


def trim(cache: Path) -> None:
    """Delete the installations that are old or incomplete, unless they are in use."""
    with contextlib.suppress(OSError):  # another process is trimming
        uses = sorted(cache.glob("*.used"), key=lambda use: -use.stat().st_mtime)
        complete = [use for use in uses if lookup.exists(use.with_suffix(""))]
        kept = [use for use in complete[:KEPT] if use.stat().st_mtime > time.time() - KEPT_S]
        for use in set(uses).difference(kept):
            with contextlib.suppress(OSError):  # the installation is in use
                _remove(use.with_suffix(""))
        for path in cache.iterdir():
            if not _OWN_NAME.fullmatch(path.name):
                foreign.report(str(cache), path.name)
    scratch.remove_abandoned(str(cache))


def _remove(folder: Path) -> None:
    use, lock, building = map(folder.with_suffix, (".used", ".lock", ".building"))
    at_once = fcntl.LOCK_EX | fcntl.LOCK_NB
    with _locked(use, at_once), _locked(lock, at_once):
        scratch.remove(str(building))
        if lookup.exists(folder):
            folder.rename(building)  # so a half-deleted installation never looks complete
            scratch.remove(str(building))
        lock.unlink()
        use.unlink()


def _locked(path: Path, kind: int) -> BinaryIO:
    """Open a file and lock it with flock(2), retrying if it was deleted in between.

    The file is opened for reading and writing, because NFS needs read access for a shared
    lock and write access for an exclusive lock.
    """
    while True:
        with contextlib.ExitStack() as closing:
            file = closing.enter_context(path.open("a+b"))
            fcntl.flock(file, kind)
            with contextlib.suppress(FileNotFoundError):
                if os.path.samestat(os.fstat(file.fileno()), path.stat()):
                    closing.pop_all()
                    return file
