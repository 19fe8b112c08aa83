"""Conditional writes of files, by a compare-and-set of the manifest.

    success        the new file is at the path, and the replaced file is in the trash
    `Unmet`        the write can no longer take effect, so the caller may delete its chunks
    other errors   the write may still take effect, so its chunks are left to the collector

A writer that loses the race removes the trash record of the file that it meant to replace.
If it is killed before that, the file appears one extra time among the deleted files.
"""

import time
from collections.abc import Callable
from functools import partial
from typing import NamedTuple

import msgspec

from dynamo.errors import Conflict, Overloaded, RequestError
from dynamo.files.catalog import calls, trash
from dynamo.files.manifest import Manifest, manifests_in
from dynamo.store import Reading, Store


class Condition(NamedTuple):
    """A condition that the current file at a path must meet for a write to happen.

    `holds` is called with the current manifest, or with None if there is no file.
    `patience_s` limits the retries after conflicts, and is also each request's timeout.
    `complaint` replaces the usual explanation if the condition does not hold.
    """

    holds: Callable[[Manifest | None], bool]
    patience_s: float = 10.0
    complaint: str = ""


ABSENT = Condition(lambda file: file is None)


def unchanged(before: Manifest | None) -> Condition:
    """Return the condition that the path still has the file `before`, or still has none."""
    complaint = "another writer changed it while it was open; open it again"
    return Condition(lambda file: file == before, complaint=complaint)


class Unmet(RequestError, FileExistsError):
    """A write was skipped because its condition does not hold for the current file, `found`."""

    def __init__(self, message: str, found: Manifest | None = None) -> None:
        super().__init__(message)
        self.found = found


def check(store: Store, path: str, condition: Condition) -> tuple[list[Manifest], str | None]:
    """Return the manifests at `path` and their version, or raise `Unmet` if `condition` fails."""
    current = store.get_current(path, timeout_s=condition.patience_s)
    present = manifests_in(path, Reading(current.values, {}))
    newest = next(iter(present), None)
    if not condition.holds(newest):
        why = "another writer's file exists there" if newest else "there is no file to replace"
        raise Unmet(f"{path!r} was not written: {condition.complaint or why}", newest)
    return present, current.version


def put(store: Store, path: str, manifest: Manifest, condition: Condition) -> None:
    """Store `manifest` at `path` if `condition` holds, and raise `Unmet` otherwise.

    A conflict is retried, because the condition may also hold for the other writer's file.
    """
    deadline = time.monotonic() + condition.patience_s
    while not _try(store, path, manifest, condition):
        if time.monotonic() >= deadline:
            raise Overloaded(
                f"{path!r} was not written: other writers have kept changing it for "
                f"{condition.patience_s:g} s; write it again"
            )


def _try(store: Store, path: str, manifest: Manifest, condition: Condition) -> bool:
    """Try the conditional write once, and return False if another writer came first.

    The old file is recorded in the trash first, so that its chunks are always referenced.

    The compare-and-set receives the whole timeout instead of being called again after a short
    one. A single call knows whether its own earlier attempt succeeded, whereas a second call
    could not tell a failure from a success that has since been overwritten.
    """
    replaced, version = check(store, path, condition)
    records, failed = trash.keep(store, {path: replaced})
    calls.raise_failed("put", [path], failed)
    value = msgspec.msgpack.encode(manifest)
    try:
        store.compare_and_set(path, version, value, timeout_s=condition.patience_s)
    except Conflict:
        # Remove the needless trash records. If this fails, they expire like any others.
        calls.attempt(partial(store.multi_delete, records), records)
        return False
    trash.settle(store, records, [path])
    return True
