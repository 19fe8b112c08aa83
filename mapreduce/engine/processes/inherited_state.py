"""Snapshots of the state that a new process would inherit from this process."""

import os
import resource
import signal
import sys
import tempfile
from pathlib import Path

_LIMITS = [number for name, number in vars(resource).items() if name.startswith("RLIMIT_")]


def surroundings() -> dict[str, object]:
    """Return the inheritable state. Processes started with equal state are interchangeable."""
    return {
        "python": (sys.executable, [*map(str, sys.path)]),
        "variables": dict(os.environb),
        "temporary folder": tempfile.gettempdir(),
        **settings(),
    }


def settings() -> dict[str, object]:
    """Return the inheritable state that the kernel keeps, such as the umask and rlimits."""
    return {
        "folder": _current_folder(),
        "umask": _umask(),
        "limits": [*map(resource.getrlimit, _LIMITS)],
        "user": (os.getuid(), os.geteuid(), os.getgid(), os.getegid(), os.getgroups()),
        "priority": os.getpriority(os.PRIO_PROCESS, 0),
        "cpus": os.sched_getaffinity(0) if hasattr(os, "sched_getaffinity") else None,
        "ignored": [sig for sig in signal.Signals if signal.getsignal(sig) is signal.SIG_IGN],
    }


def _current_folder() -> object:
    """Identify the current folder by path and inode, as it may be recreated under one name."""
    try:
        status = Path().stat()
        return str(Path.cwd()), status.st_dev, status.st_ino
    except OSError:
        return object()  # never equal to another snapshot


def _umask() -> int:
    """Return the umask, from /proc if possible.

    The only other way to read it is to set it briefly, which could affect other threads.
    """
    try:
        return int(Path("/proc/self/status").read_bytes().partition(b"Umask:")[2].split()[0], 8)
    except (OSError, IndexError):
        mask = os.umask(0o077)
        os.umask(mask)
        return mask
