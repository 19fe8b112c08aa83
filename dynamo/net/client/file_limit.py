"""Checks that the process has enough free file descriptors for another client.

ZeroMQ and libev abort the whole process if they can't open theirs.
"""

import gc
import os

import dynamo.system.open_files as open_files
from dynamo.errors import Unreachable

CLIENT_FILES = 12
"""The number of file descriptors that a client with one connection uses."""


def ensure_free_descriptors() -> None:
    """Raise `Unreachable` if this process has too few free file descriptors for a client.

    If over half are in use, collect garbage. Reference cycles, as in a traceback, may keep
    forgotten clients open, and a shortage of descriptors does not trigger Python's collector.
    """
    limit = open_files.limit()
    try:
        if _open_with_a_client() > limit // 2:
            gc.collect()
    except OSError as error:
        gc.collect()  # for the next try
        raise Unreachable(
            f"this process can't create another client ({error.strerror}; its limit is {limit:,}): "
            "share one client between all threads and requests, or raise `ulimit -n`"
        ) from None


def _open_with_a_client() -> int:
    """Return a lower bound on the number of open files if another client were created.

    Each new descriptor has the lowest free number, so all numbers below it are in use.
    """
    numbers: list[int] = []
    try:
        while len(numbers) < CLIENT_FILES:
            numbers += os.pipe()
        return max(numbers)
    finally:
        for number in numbers:
            os.closerange(number, number + 1)  # gevent's patched `os.close` may close it later
