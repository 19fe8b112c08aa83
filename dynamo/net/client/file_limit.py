"""Checks that a process can open the files of another client. ZeroMQ and libev abort the process if
they can't open theirs."""

import gc
import os

import dynamo.open_files as open_files
from dynamo.errors import Unreachable

CLIENT_FILES = 12
"""The open files of a client with one connection."""


def make_room() -> None:
    """Raise `Unreachable` if this process has no files left for a client.

    Beyond half of the limit, collect garbage: reference cycles, as of a traceback, may hold
    forgotten clients, and Python's collector knows nothing of a shortage of files.
    """
    limit = open_files.limit()
    try:
        if _open_with_a_client() > limit // 2:
            gc.collect()
    except OSError as error:
        gc.collect()  # for the next try
        raise Unreachable(
            f"this process can make no further client ({error.strerror}; its limit is {limit:,}): "
            "share one client between all threads and requests, or raise `ulimit -n`"
        ) from None


def _open_with_a_client() -> int:
    """At least so many files would be open, because each new one gets the lowest free number."""
    numbers: list[int] = []
    try:
        while len(numbers) < CLIENT_FILES:
            numbers += os.pipe()
        return max(numbers)
    finally:
        for number in numbers:
            os.closerange(number, number + 1)  # gevent's `os.close` may defer it
