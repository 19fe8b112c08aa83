"""Warns about *foreign* data: files or keys that a cleanup finds among ours, and does not delete.

Cleanups repeat for as long as a server runs, so a process warns only once about each place.
"""

import functools
import itertools
import logging
import posixpath
from collections.abc import Callable, Iterable, Iterator

log = logging.getLogger("dynamo.cleanup")

_MAX_REMEMBERED_PLACES = 4096


def skip(place: str, names: Iterable[str], is_own: Callable[[str], object]) -> Iterator[str]:
    """Yield the `names` that satisfy `is_own`, and `report` the others."""
    for name in names:
        if is_own(name):
            yield name
        else:
            report(place, name)


def report(place: str, name: str) -> None:
    """Warn that `name` is kept in `place`, which is a folder or a key prefix.

    Hidden files are not reported, because NFS and file managers create them unasked.
    """
    if not posixpath.basename(name).startswith(".") and next(_report_counter(place)) == 0:
        log.warning("unrecognized data in %s is not deleted, such as %r", place, name)


@functools.lru_cache(_MAX_REMEMBERED_PLACES)
def _report_counter(place: str) -> Iterator[int]:
    return itertools.count()
