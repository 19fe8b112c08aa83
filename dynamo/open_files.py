"""The limit on the open files of this process. Often it starts at 1,024, and may be raised."""

import resource

MOST = 1 << 16


def limit() -> int:
    """The soft limit; `MOST` if there is none."""
    soft, _ = resource.getrlimit(resource.RLIMIT_NOFILE)
    return MOST if soft == resource.RLIM_INFINITY else soft


def allow_many_files() -> None:
    """Raise the limit to `MOST`, or as far as the hard limit allows. A server needs four files for
    each of thousands of links."""
    _, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    wanted = MOST if hard == resource.RLIM_INFINITY else min(hard, MOST)
    if limit() < wanted:
        resource.setrlimit(resource.RLIMIT_NOFILE, (wanted, hard))
