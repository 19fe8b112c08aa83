"""The private folder on the shared disk through which members and the command's programs talk.

    TOPIC/NAME      a message, as JSON; it appears complete. A member's NAME is its rank
    cluster.ini, keys/, worker-RANK.ini, logs/
    mapreduce-*/    what a local run would keep in TMPDIR, and tasks on all hosts need

NFS remembers for a while that a name is absent, so readers find messages by listing.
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
    "stages",  # from the first member: "layout", "servers", "workers", "command"; from any: "end"
    "heartbeats",
    "failures",  # the members that have given up
    "left",  # the members whose servers have ended
    "questions",  # from a program: paths that all hosts must see
    "answers",  # QUESTION-RANK: the `version_of` each path on a member's host
    "programs",  # JOB: the process that waits for it
    "outputs",  # JOB: the local folder that its program has claimed
    "leftovers",  # JOB: the output of a job that has failed
    "inheritances",
]
SILENCE_S = 120.0
"""How long anyone waits for a member. Shared disks stall, and Python starts slowly from them."""


class Meeting:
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
        """None if the message is missing, or is just being replaced on NFS."""
        try:
            return json.loads((self.folder / topic / str(name)).read_text())
        except OSError:
            return None

    def remove(self, topic: Topic, name: object) -> None:
        (self.folder / topic / str(name)).unlink(missing_ok=True)


def is_visible(path: Path) -> bool:
    """True if this host has a path, which another may just have made."""
    return os.path.lexists(path) or path.name in _listed(path.parent)


def version_of(path: Path) -> str | None:
    """The size and time of a file, by which tasks know their input. "" for a folder or a broken
    link, and None unless the path `is_visible`."""
    if not is_visible(path):
        return None
    with contextlib.suppress(OSError):
        if stat.S_ISREG((status := path.stat()).st_mode):
            return f"{status.st_size}:{status.st_mtime_ns}"
    return ""


def _listed(folder: Path) -> list[str]:
    try:
        return [path.name for path in folder.iterdir()]
    except OSError:
        return []


def make_private(folder: Path) -> None:
    """Create a folder, or accept one that nobody else can have written: its files are keys and
    code. Raises `RequestError`."""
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
