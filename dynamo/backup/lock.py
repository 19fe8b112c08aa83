"""Lets one process at a time change a folder of backups.

A backup reuses files of earlier backups, so nobody may delete them while it runs. Each process
writes its own file in locks/ and then looks for others, so if two start together, at least one
sees the other. A lock file left by a dead process indicates an unfinished backup, and the next
process removes it.

A full disk must not prevent dropping a backup. So if a local lock file can't be written, an empty
file takes its place, whose modification time is the time of its renewal.
"""

import os
import secrets
import socket
import sys
import threading
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from pathlib import Path

import msgspec

from dynamo.backup.folder import LOCKS, PARTIAL, Folder
from dynamo.errors import UNDECODABLE, DynamoError

RENEW_S = 20.0
STALE_S = 180.0
"""How long a lock lasts without renewal. The clocks of the machines must differ by less."""
REREAD_S = 1.0


class Holder(msgspec.Struct, frozen=True):
    host: str
    pid: int
    renewed_at: float
    """The Unix time of the lock's last renewal, or 0 if the holder has stopped with an error."""
    pid_namespace: str = ""
    """Identifies the PID namespace in which `pid` is valid, or "" if that is unknown.

    The host name is not enough, because a container may share it without seeing the host's
    processes.
    """

    @property
    def is_active(self) -> bool:
        is_visible = self.pid_namespace and self.pid_namespace == _pid_namespace()
        has_ended = is_visible and not _exists(self.pid)
        return not has_ended and time.time() - self.renewed_at < STALE_S


@contextmanager
def locked(folder: Folder) -> Iterator[Callable[[], None]]:
    """Hold the backup folder's lock during the `with` block.

    Yields a function that raises if the lock was lost, for example after a long pause. Call it
    before each step that relies on the lock.
    """
    name = f"{LOCKS}/{secrets.token_hex(16)}"
    ended = threading.Event()

    def write(renewed_at: float) -> None:
        holder = Holder(socket.gethostname(), os.getpid(), renewed_at, _pid_namespace())
        folder.write(name, msgspec.json.encode(holder))

    def hold() -> None:
        try:
            write(time.time())
        except DynamoError:
            if not folder.is_local:
                raise
            folder.write(name, b"")

    def confirm() -> None:
        if name not in folder.names(LOCKS):
            raise DynamoError(
                f"another process has taken over {folder.url}, because this process did not renew "
                f"its lock for {STALE_S:g} s; run the command again"
            )

    def renew() -> None:
        while not ended.wait(RENEW_S):
            with suppress(DynamoError):  # the main thread will run into the same error
                confirm()
                hold()

    hold()
    _take_over(folder, name)
    renewer = threading.Thread(target=renew, name="backup-lock")
    renewer.start()
    try:
        try:
            yield confirm
        finally:
            ended.set()
            renewer.join()
    except BaseException:
        try:
            write(0.0)
        except DynamoError:  # the disk may be full, but deleting the lock file still works
            with suppress(DynamoError):  # a cleanup error must not hide the original error
                folder.delete([name])
        raise
    folder.delete([name])


def _take_over(folder: Folder, own: str) -> None:
    """Remove stale lock files. If another lock is active, remove the lock `own` and raise."""
    locks = folder.deletable_names(LOCKS)
    others = [name for name in locks if name != own and not name.endswith(PARTIAL)]
    for name in others:
        if (holder := _holder_of(folder, name)) and holder.is_active:
            folder.delete([own])
            process = f"process {holder.pid} on {holder.host}" if holder.pid else "another process"
            raise DynamoError(
                f"{process} is writing to {folder.url}; wait until it has finished. "
                f"If it was killed, its lock expires after {STALE_S:g} s"
            )
    folder.delete(others)


def _holder_of(folder: Folder, name: str) -> Holder | None:
    """Read a lock file, and return None if it is missing, or is remote and can't be decoded.

    Decoding is retried once, because on some file systems the file is incomplete during renewal.
    """
    for is_retry in False, True:
        if is_retry:
            time.sleep(REREAD_S)
        try:
            return msgspec.json.decode(folder.read(name), type=Holder)
        except FileNotFoundError:
            return None
        except UNDECODABLE:
            continue
    return Holder("", 0, folder.written_at(name)) if folder.is_local else None


def _pid_namespace() -> str:
    if sys.platform != "linux":
        return socket.gethostname()
    try:
        boot = Path("/proc/sys/kernel/random/boot_id").read_text().strip()
        return f"{boot} {Path('/proc/self/ns/pid').readlink()}"
    except OSError:
        return ""


def _exists(pid: int) -> bool:
    """Return whether a process exists. Uses signal 0, as /proc may hide other users' processes."""
    try:
        os.kill(pid, 0)
    except OSError as error:
        return not isinstance(error, ProcessLookupError)
    return True
