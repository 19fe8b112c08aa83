"""Keeps the log files of the servers that `up` starts private, and limits their size.

A server's log file is its stdout and stderr, so that the file also receives the messages of
libraries and of a crash. No other process remains after `up`, so the server rotates the file
itself.
"""

import contextlib
import os
import threading
import time
from pathlib import Path
from typing import BinaryIO

from dynamo.system import lookup, private

ENVIRONMENT = "DYNAMO_LOG_FILE"
"""The variable in which `up` tells a server the path of its log file."""
MAX_BYTES = 10 << 20
OLDER_FILES = 3
"""The number of older files that are kept: NAME.log.1 (the newest) to NAME.log.3."""
CHECK_S = 1.0
_STDOUT, _STDERR = 1, 2


def rotate_in_background() -> None:
    """Start a thread that rotates this process's log file, if `up` has started the process."""
    # The variable is removed, because tasks and their programs must not inherit it.
    if path := os.environ.pop(ENVIRONMENT, ""):
        threading.Thread(target=_watch, args=[Path(path)], name="log", daemon=True).start()


def _watch(path: Path) -> None:
    while True:
        time.sleep(CHECK_S)
        with contextlib.suppress(OSError):  # the disk may be full, so try again later
            _continue_in_new_file_if_full(path)


def _continue_in_new_file_if_full(path: Path) -> None:
    if os.fstat(_STDERR).st_size < MAX_BYTES:
        return
    rotate_if_full(path)
    with open_private(path) as log:
        os.dup2(log.fileno(), _STDOUT)
        os.dup2(log.fileno(), _STDERR)


def open_private(path: Path) -> BinaryIO:
    """Open a log file for appending, and keep other accounts from reading it or its older files."""
    for name in _with_older_files(path):
        private.restrict(name)
    return os.fdopen(os.open(path, os.O_WRONLY | os.O_APPEND | os.O_CREAT, 0o600), "ab")


def _with_older_files(path: Path) -> list[Path]:
    path = Path(lookup.real_path(path))  # the log may be a symbolic link to another disk
    return [path, *(Path(f"{path}.{number}") for number in range(1, OLDER_FILES + 1))]


def rotate_if_full(path: Path) -> None:
    """If a log file has reached `MAX_BYTES`, rename it to PATH.1, PATH.1 to PATH.2, and so on."""
    if size_bytes(path) < MAX_BYTES:
        return
    names = _with_older_files(path)
    for number in reversed(range(OLDER_FILES)):
        with contextlib.suppress(FileNotFoundError):
            names[number].replace(names[number + 1])


def size_bytes(path: Path) -> int:
    """Return the size of a log file, or 0 if it is missing."""
    status = lookup.status(path)
    return status.st_size if status else 0
