"""Copies, moves and deletes files among which may be the outputs of jobs.

Wherever one of these calls stops, no `_SUCCESS` is left beside only some of its parts: it comes
after them, and goes before them. An output that is moved is whole in at least one place.
"""

import time
from collections.abc import Iterable
from typing import TypeVar

from dynamo.files.catalog import calls, moves, naming
from dynamo.files.catalog.moves import Link, Progress
from dynamo.files.catalog.spool import ByPath, Spool, batches_of
from dynamo.files.publishing import SUCCESS, outdated_successes
from dynamo.store import Reading, Store

Value = TypeVar("Value")


def copy(store: Store, links: ByPath[Link], progress: Progress) -> None:
    """Make `links`, which are given by target."""
    successes, others = successes_first(links)
    remove_outdated(store, links)
    moves.link(store, others, progress)
    moves.link(store, successes, progress)


def move(store: Store, links: ByPath[Link], progress: Progress) -> None:
    """Like `copy`, and delete the sources."""
    successes, others = successes_first(links)
    if successes and others:
        copy(store, links, progress)
        moves.delete_sources(store, successes)
        moves.delete_sources(store, others)
    else:
        moves.link(store, links, progress, moving=True)


def remove(store: Store, readings: ByPath[Reading], *, purge: bool = False) -> None:
    """Delete the files that were read."""
    now = time.time()  # with one time, they are one state of their folder for `undelete`
    for group in successes_first(readings):
        failed: calls.Errors = {}
        for batch in batches_of(group):
            failed |= naming.remove(store, batch, purge=purge, deleted_at=now)[1]
        calls.raise_failed("delete", list(group), failed)


def remove_outdated(store: Store, targets: Iterable[str]) -> None:
    """Delete the `outdated_successes` of files that are about to be written."""
    remove(store, dict(calls.read_all(store, outdated_successes(targets))))


def successes_first(by_path: ByPath[Value]) -> tuple[ByPath[Value], ByPath[Value]]:
    """The entries of all `_SUCCESS`, and the others."""
    end = f"/{SUCCESS}"
    successes = Spool(item for item in by_path.items() if item[0].endswith(end))
    others = (item for item in by_path.items() if not item[0].endswith(end))
    return successes, Spool(others) if successes else by_path
