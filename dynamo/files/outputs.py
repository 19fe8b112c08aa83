"""Copies, moves and deletes files in an order that is safe for job outputs.

`_SUCCESS` is written after the parts and deleted before them, so an interrupted call never
leaves it beside an incomplete output. A moved output is always complete in at least one place.
"""

import time
from collections.abc import Iterable
from typing import TypeVar

from dynamo.files.catalog import calls, moves, naming, trash
from dynamo.files.catalog.moves import Link, Progress
from dynamo.files.catalog.spool import ByPath, Spool, batches_of
from dynamo.files.publishing import outdated_successes
from dynamo.markers import SUCCESS
from dynamo.store import Reading, Store

Value = TypeVar("Value")


def copy(store: Store, links: ByPath[Link], progress: Progress) -> None:
    """Copy the files in `links`, which is keyed by target, writing `_SUCCESS` files last."""
    successes, others = successes_first(links)
    remove_outdated(store, links)
    moves.link(store, others, progress)
    moves.link(store, successes, progress)


def move(store: Store, links: ByPath[Link], progress: Progress) -> None:
    """Move the files in `links`. A job's output is fully copied before any of it is deleted."""
    successes, others = successes_first(links)
    if successes and others:
        copy(store, links, progress)
        moves.delete_sources(store, successes)
        moves.delete_sources(store, others)
    else:
        moves.link(store, links, progress, moving=True)


def remove(
    store: Store, readings: ByPath[Reading], *, purge: bool = False, folders: Iterable[str] = ()
) -> None:
    """Delete the files in `readings`, beginning with the `_SUCCESS` files.

    `folders` are the folders that this deletes completely.
    """
    checksums = trash.checksums_of(folders, readings.items())
    now = time.time()  # a shared deletion time lets `undelete` restore the files together
    for group in successes_first(readings):
        failed: calls.Errors = {}
        for batch in batches_of(group):
            _, errors = naming.remove(
                store, batch, purge=purge, deleted_at=now, checksums=checksums
            )
            failed |= errors
        calls.raise_failed("delete", list(group), failed)


def remove_outdated(store: Store, targets: Iterable[str]) -> None:
    """Delete the old `_SUCCESS` files of the job outputs that writing `targets` will replace."""
    remove(store, dict(calls.read_all(store, outdated_successes(targets))))


def successes_first(by_path: ByPath[Value]) -> tuple[ByPath[Value], ByPath[Value]]:
    """Split the entries into those of `_SUCCESS` files and all others."""
    end = f"/{SUCCESS}"
    successes = Spool(item for item in by_path.items() if item[0].endswith(end))
    others = (item for item in by_path.items() if not item[0].endswith(end))
    return successes, Spool(others) if successes else by_path
