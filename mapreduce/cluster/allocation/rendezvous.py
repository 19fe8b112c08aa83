"""The rendezvous folder, through which Slurm tasks (members) and user programs exchange messages.

It is a private folder on the shared disk, and contains:

    TOPIC/NAME      a JSON message, written atomically. A member uses its rank as NAME
    cluster.ini, keys/, worker-RANK.ini, logs/
    mapreduce-*/    temporary files that tasks on all hosts need; a local run would use TMPDIR

NFS caches failed name lookups for a while, so readers find new messages by listing the folder.
"""

import contextlib
import json
import os
import secrets
import stat
from pathlib import Path
from typing import Any, Literal

from dynamo import keyfiles
from dynamo.errors import RequestError

Topic = Literal[
    "hosts",  # each member's host name
    "shares",  # each member's `Share`
    "cards",  # each member's `Card`
    "stages",  # rank 0 posts "layout", "servers", "workers" and "command"; any rank posts "end"
    "heartbeats",
    "failures",  # posted by each member that has failed
    "left",  # posted by each member once its servers have stopped
    "questions",  # paths that a user's program asks all members to check
    "answers",  # named QUESTION-RANK: the `version_of` each such path on that member's host
    "programs",  # by job name: the process that waits for the job
    "outputs",  # by job name: the local output folder that the job's program has claimed
    "leftovers",  # by job name: the output of a failed job, which needs cleaning up
    "inheritances",
]
SILENCE_S = 120.0
"""How long to wait for another Slurm task. Shared disks can stall, and slow Python's startup."""


class Rendezvous:
    """A rendezvous folder, in which processes post and read small messages by topic."""

    def __init__(self, folder: Path) -> None:
        self.folder = folder
        self.config = folder / "cluster.ini"
        self.key = folder / "keys" / keyfiles.SERVER_KEY
        self.logs = folder / "logs"

    def post(self, topic: Topic, name: object, message: object = None) -> Path:
        folder = self.folder / topic
        folder.mkdir(exist_ok=True)
        partial = folder / f".{secrets.token_hex(8)}"
        partial.write_text(json.dumps(message))
        return partial.replace(folder / str(name))

    def names(self, topic: Topic) -> list[str]:
        listed = _listed(self.folder / topic) if topic in _listed(self.folder) else []
        return sorted(name for name in listed if not name.startswith("."))

    def read(self, topic: Topic, name: object) -> Any:
        """Return a message, or None if it is missing or is just being replaced on NFS."""
        try:
            return json.loads((self.folder / topic / str(name)).read_text())
        except OSError:
            return None

    def remove(self, topic: Topic, name: object) -> None:
        (self.folder / topic / str(name)).unlink(missing_ok=True)


def is_visible(path: Path) -> bool:
    """Return whether this host can see `path`, even if another host has only just created it."""
    return os.path.lexists(path) or path.name in _listed(path.parent)


def version_of(path: Path) -> str | None:
    """Return a file's size and modification time, by which tasks recognize their input.

    Return "" for a folder or a broken link, and None if this host can't see the path.
    """
    if not is_visible(path):
        return None
    with contextlib.suppress(OSError):
        status = path.stat()
        if stat.S_ISREG(status.st_mode):
            return f"{status.st_size}:{status.st_mtime_ns}"
    return ""


def _listed(folder: Path) -> list[str]:
    try:
        return [path.name for path in folder.iterdir()]
    except OSError:
        return []


def make_private(folder: Path) -> None:
    """Create a folder that only this user can access, or check that an existing folder is so.

    Raise `RequestError` otherwise, because the cluster reads keys and code from the folder.
    """
    try:
        with contextlib.suppress(FileExistsError):
            folder.mkdir(0o700, parents=True)
        status = folder.lstat()
    except OSError as error:
        raise RequestError(
            f"{folder} can't be created ({error.strerror}): use a writable folder on a shared disk"
        ) from error
    if not stat.S_ISDIR(status.st_mode):
        fault = "is a link" if stat.S_ISLNK(status.st_mode) else "is a file"
    elif status.st_uid != os.geteuid():
        fault = f"belongs to user {status.st_uid}"
    elif (mode := status.st_mode & 0o777) != 0o700:
        fault = f"has mode {mode:o}"
    else:
        return
    raise RequestError(
        f"{folder} {fault}, but the cluster runs code from there: it must be a folder of your own "
        "with mode 700, or not exist yet"
    )
