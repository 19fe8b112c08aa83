"""Raises the open file limit to fit the pipes and sockets of an executor's processes.

Each process needs eight open files. If the hard limit is too low, a local run or a worker warns and
uses fewer processes.
"""

import os
import sys

from dynamo.system import open_files

FILES_PER_PROCESS = 8
"""File descriptors per task process: six stay open, and more are needed to start or end it."""
OTHER_FILES = 64


def slots_that_fit(wanted: int) -> int:
    """Return how many of `wanted` processes fit the open file limit, raising it if necessary.

    Prints a warning if the hard limit is too low for all of them. The limit is raised only
    when needed, because the program and its children may rely on a low limit for `select`.
    """
    if is_too_low(wanted):
        open_files.allow_many_files()
    slots = min(wanted, max(1, (open_files.limit() - OTHER_FILES) // FILES_PER_PROCESS))
    if slots < wanted:
        needed = _needed_files(wanted)
        print(
            f"warning: using {slots} of {wanted} processes, because only {open_files.limit():,} "
            f"files may be open; raise the hard limit (`ulimit -Hn`) to {needed:,} or more",
            file=sys.stderr,
        )
    return slots


def is_too_low(processes: int) -> bool:
    """Return whether the open file limit should be raised for this many processes."""
    # Leave a margin, because other threads may start runs too.
    return _needed_files(processes) > (open_files.limit() - _open_now()) // 2


def _needed_files(processes: int) -> int:
    return processes * FILES_PER_PROCESS + OTHER_FILES


def _open_now() -> int:
    try:
        return len(os.listdir("/dev/fd"))  # noqa: PTH208
    except OSError:
        return 0
