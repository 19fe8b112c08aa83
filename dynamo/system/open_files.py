"""Reads and raises this process's limit on open files, which often starts at 1,024."""

import resource

MAX_FILES = 1 << 16


def limit() -> int:
    """Return the soft limit on open files, or `MAX_FILES` if it is unlimited."""
    soft, _ = resource.getrlimit(resource.RLIMIT_NOFILE)
    return MAX_FILES if soft == resource.RLIM_INFINITY else soft


def allow_many_files() -> None:
    """Raise the limit on open files to `MAX_FILES`, or as far as the hard limit allows.

    A server may have thousands of links, and needs four file descriptors for each.
    """
    _, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    wanted = MAX_FILES if hard == resource.RLIM_INFINITY else min(hard, MAX_FILES)
    if limit() < wanted:
        resource.setrlimit(resource.RLIMIT_NOFILE, (wanted, hard))
