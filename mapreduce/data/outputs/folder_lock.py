"""The lock of a local output folder, which ends with its process.

It has two halves. The lock of the folder itself is all that earlier releases take. NFS keeps that
one on its own host, and shares only locks of files that are open for writing, so the file `_LOCK`
is locked too. Its holder deletes it.
"""

import contextlib
import errno
import fcntl
import os
from collections.abc import Callable, Iterator
from pathlib import Path

LOCK = "_LOCK"


@contextlib.contextmanager
def held(folder: Path, on_wait: Callable[[str], object]) -> Iterator[bool]:
    """Wait for the lock. Gives False if the file system has no locks. See `Output.on_wait`."""

    def take(descriptor: int) -> None:
        try:
            fcntl.flock(descriptor, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except BlockingIOError:
            on_wait(f"the lock of {folder}: continue or end the process that commits there")
            try:
                fcntl.flock(descriptor, fcntl.LOCK_EX)
            finally:
                on_wait("")

    with contextlib.ExitStack() as stack:
        if not folder.exists():
            folder.mkdir(parents=True, exist_ok=True)
            stack.callback(_try, folder.rmdir)
        descriptor = os.open(folder, os.O_RDONLY)
        stack.callback(os.close, descriptor)
        _try(lambda: take(descriptor))
        yield _try(lambda: stack.enter_context(locked_file(folder / LOCK, take)))


@contextlib.contextmanager
def locked_file(path: Path, take: Callable[[int], None]) -> Iterator[None]:
    """A file that exists, and is locked by `take`, during the block. Raises `OSError`."""
    while True:
        with path.open("ab") as file:
            _try(lambda: os.fchmod(file.fileno(), 0o666))  # the table may have other writers
            try:
                take(file.fileno())
                if not os.path.samestat(os.fstat(file.fileno()), path.stat()):
                    continue
            except OSError as error:
                if error.errno in (errno.ENOENT, errno.ESTALE):  # its last holder has deleted it
                    continue
                _try(path.unlink)
                raise
            try:
                yield
            finally:
                _try(path.unlink)
            return


def _try(call: Callable[[], object]) -> bool:
    try:
        call()
    except OSError:
        return False
    return True
