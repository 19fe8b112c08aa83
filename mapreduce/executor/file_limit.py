"""Makes room for the pipes and sockets that an executor has for its processes."""

import os
import sys

from dynamo import open_files

FILES_PER_PROCESS = 8
"""Six stay open; a few more are needed while a process starts or ends."""
OTHER_FILES = 64


def slots_that_fit(wanted: int) -> int:
    """Raise the limit on open files if `wanted` processes come near it. Returns fewer, with a
    warning, if the hard limit is too low.

    Otherwise the limit stays, since the program and its children may rely on it for `select`."""
    needed = wanted * FILES_PER_PROCESS + OTHER_FILES
    if needed > (open_files.limit() - _open_now()) // 2:  # other threads may start runs too
        open_files.allow_many_files()
    slots = min(wanted, max(1, (open_files.limit() - OTHER_FILES) // FILES_PER_PROCESS))
    if slots < wanted:
        print(
            f"warning: using {slots} of {wanted} processes, because only {open_files.limit():,} "
            f"files may be open; raise the hard limit (`ulimit -Hn`) to {needed:,} or more",
            file=sys.stderr,
        )
    return slots


def _open_now() -> int:
    try:
        return len(os.listdir("/dev/fd"))  # noqa: PTH208
    except OSError:
        return 0
