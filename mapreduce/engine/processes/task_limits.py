"""The time and memory limits that a job sets for its tasks.

The executor enforces the time limit, and the kernel enforces the memory limit.

The memory limit is the soft RLIMIT_DATA (setrlimit(2)): the memory that the process has when the
task begins, plus `memory_limit_bytes`. A soft limit can be raised again for the next task. Linux
counts all private memory for it. macOS refuses any useful value, so no limit is set there.
"""

import contextlib
import resource
import shutil
import sys
from collections.abc import Iterator
from pathlib import Path

MIB = 1 << 20
CAN_LIMIT_MEMORY = sys.platform == "linux"
MEMORY_NOT_LIMITED = "memory_limit_bytes (--memory-limit) is ignored, because it needs Linux"


def too_slow(limit_s: float) -> str:
    """Return the error message for an attempt that reached its time limit.

    >>> print(too_slow(2.5))
    it took longer than its time limit of 2.5 s and was killed: give the job a larger time_limit_s (--time-limit), or 0 for none
    """  # noqa: E501
    return (
        f"it took longer than its time limit of {limit_s:g} s and was killed: give the job a "
        "larger time_limit_s (--time-limit), or 0 for none"
    )


def too_large(limit_bytes: int) -> str:
    """Return a note for errors that the job's memory limit may have caused."""
    return (
        f"the task has a memory limit of {limit_bytes // MIB:,} MiB: give the job a larger "
        "memory_limit_bytes (--memory-limit), or 0 for none"
    )


def room(place: str, folder: Path) -> str:
    """Return a note for disk errors that names the machine and its free disk space."""
    try:
        return f"on {place}: {shutil.disk_usage(folder).free:,} bytes are free in {folder}"
    except OSError as error:
        return f"on {place}: {error}"


def memory(limit_bytes: int) -> contextlib.AbstractContextManager[None]:
    """Return a context in which this process may allocate at most `limit_bytes` more memory.

    0 means no limit. A note about the limit is added to any `MemoryError`.
    """
    return _limited(limit_bytes) if limit_bytes and CAN_LIMIT_MEMORY else contextlib.nullcontext()


@contextlib.contextmanager
def _limited(limit_bytes: int) -> Iterator[None]:
    before, hard = resource.getrlimit(resource.RLIMIT_DATA)
    soft = _data_bytes() + limit_bytes
    owner_allows_less = hard != resource.RLIM_INFINITY and hard < soft
    if owner_allows_less:
        soft = hard
    resource.setrlimit(resource.RLIMIT_DATA, (soft, hard))
    try:
        yield
    except MemoryError as error:
        if not owner_allows_less:  # else `WorkerLimits.explained` adds a note
            error.add_note(too_large(limit_bytes))
        raise
    finally:
        resource.setrlimit(resource.RLIMIT_DATA, (before, hard))


def _data_bytes() -> int:
    """Return this process's memory as RLIMIT_DATA counts it, or 0 outside Linux."""
    import psutil  # imported lazily, so that tasks without a limit start sooner

    return getattr(psutil.Process().memory_info(), "data", 0)
