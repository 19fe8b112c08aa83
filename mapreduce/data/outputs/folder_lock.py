"""The commit lock of a local output folder, which is released if its process dies.

NFS shares only the locks on files that are open for writing. So the lock is not on the folder
itself, but on the file `_LOCK`, which is deleted on release.
"""

import contextlib
import errno
import fcntl
import os
from collections.abc import Callable, Iterator
from pathlib import Path

from dynamo.system import lookup

LOCK = "_LOCK"


@contextlib.contextmanager
def held(folder: Path, on_wait: Callable[[str], object]) -> Iterator[bool]:
    """Lock a folder during the block; yield False if the file system has no locks.

    See `Output.on_wait` for `on_wait`.
    """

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
        if not lookup.exists(folder):
            folder.mkdir(parents=True, exist_ok=True)
            stack.callback(_try, folder.rmdir)
        yield _try(lambda: stack.enter_context(locked_file(folder / LOCK, take)))


@contextlib.contextmanager
def locked_file(path: Path, take: Callable[[int], None]) -> Iterator[None]:
    """Create a file, lock it with `take`, and delete it after the block. May raise `OSError`."""
    while True:
        with path.open("ab") as file:
            _try(lambda: os.fchmod(file.fileno(), 0o666))  # other users may need to lock it too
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
