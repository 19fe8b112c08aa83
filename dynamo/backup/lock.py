"""Lets one process at a time change a folder of backups.

A backup relies on objects that are there already, so nobody may drop them meanwhile. Each process
writes its own file in locks/, and then looks for others: of two that start together, at least one
sees the other. The file of a process that has ended is a sign of an unfinished backup; the next
process removes it.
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
"""A lock that was not renewed for this long is free. Clocks must differ by less."""
REREAD_S = 1.0


class Holder(msgspec.Struct, frozen=True):
    host: str
    pid: int
    renewed_at: float
    """Seconds since 1970; 0 after the holder has given up."""
    pid_namespace: str = ""
    """Where `pid` has its meaning; "" if that is unknown. A container may have the name of its
    host, and not see the host's processes."""

    @property
    def is_active(self) -> bool:
        is_visible = self.pid_namespace and self.pid_namespace == _pid_namespace()
        has_ended = is_visible and not _exists(self.pid)
        return not has_ended and time.time() - self.renewed_at < STALE_S


@contextmanager
def locked(folder: Folder) -> Iterator[Callable[[], None]]:
    """Hold the lock. Yields a function that raises if the lock was lost, as after a long pause:
    call it before a step that relies on the lock."""
    name = f"{LOCKS}/{secrets.token_hex(16)}"
    ended = threading.Event()

    def write(renewed_at: float) -> None:
        holder = Holder(socket.gethostname(), os.getpid(), renewed_at, _pid_namespace())
        folder.write(name, msgspec.json.encode(holder))

    def confirm() -> None:
        if name not in folder.names(LOCKS):
            raise DynamoError(
                f"another process has taken over {folder.url}, as this one was silent for "
                f"{STALE_S:g} s; run the command again"
            )

    def renew() -> None:
        while not ended.wait(RENEW_S):
            with suppress(DynamoError):  # the work itself will meet it too
                confirm()
                write(time.time())

    write(time.time())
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
        except DynamoError:  # a full disk can still delete
            with suppress(DynamoError):  # it would hide the first error
                folder.delete([name])
        raise
    folder.delete([name])


def _take_over(folder: Folder, own: str) -> None:
    """Remove the other locks, or if one is active the own one, and raise."""
    others = [name for name in folder.names(LOCKS) if name != own and not name.endswith(PARTIAL)]
    for name in others:
        if (holder := _holder_of(folder, name)) and holder.is_active:
            folder.delete([own])
            raise DynamoError(
                f"process {holder.pid} on {holder.host} is writing to {folder.url}; wait for "
                f"its end. If it was killed, the folder is free after {STALE_S:g} s"
            )
    folder.delete(others)


def _holder_of(folder: Folder, name: str) -> Holder | None:
    """None if the lock is gone, or stays unreadable: on some file systems a lock is incomplete
    while it is renewed."""
    for wait_s in (0.0, REREAD_S):
        time.sleep(wait_s)
        try:
            return msgspec.json.decode(folder.read(name), type=Holder)
        except FileNotFoundError:
            return None
        except UNDECODABLE:
            continue
    return None


def _pid_namespace() -> str:
    if sys.platform != "linux":
        return socket.gethostname()
    try:
        boot = Path("/proc/sys/kernel/random/boot_id").read_text().strip()
        return f"{boot} {Path('/proc/self/ns/pid').readlink()}"
    except OSError:
        return ""


def _exists(pid: int) -> bool:
    """Asks the kernel: /proc may hide the processes of other users."""
    try:
        os.kill(pid, 0)
    except OSError as error:
        return not isinstance(error, ProcessLookupError)
    return True
