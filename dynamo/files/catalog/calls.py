"""Helpers for reading and deleting many keys at once, and for majority quorums."""

from collections.abc import Callable, Collection, Iterable, Iterator, Mapping
from functools import partial
from itertools import islice
from typing import TypeVar, cast

from dynamo.errors import BatchFailed, DynamoError
from dynamo.files.catalog import keys
from dynamo.store import Reading, Store, Written
from dynamo.system.threads import ThreadPool

BATCH_KEYS = 1000
DELETES_AT_ONCE = 32
"""The number of concurrent deletes. Deletes with a context can't be sent as a batch."""

Result = TypeVar("Result")
Errors = dict[str, DynamoError]
"""The error of each path or key that has failed."""


def attempt(
    call: Callable[[], Mapping[str, Result]], names: Collection[str]
) -> tuple[dict[str, Result], Errors]:
    """Run a batch call for the keys `names`, and return its results and its errors by key."""
    try:
        return dict(call()) if names else {}, {}
    except BatchFailed as error:
        return cast(dict[str, Result], dict(error.done)), dict(error.failed)
    except DynamoError as error:
        return {}, dict.fromkeys(names, error)


def raise_failed(operation: str, paths: Collection[str], failed: Errors) -> None:
    """Raise if any path failed: the error itself for a single path, `BatchFailed` for several."""
    if len(paths) == len(failed) == 1:
        raise next(iter(failed.values()))
    if failed:
        done = dict.fromkeys(path for path in paths if path not in failed)
        raise BatchFailed(operation, done, failed, "files")


def in_batches(items: Iterable[Result]) -> Iterator[list[Result]]:
    rest = iter(items)
    return iter(lambda: list(islice(rest, BATCH_KEYS)), [])


def read_all(
    store: Store, names: Iterable[str], r: int | None = None
) -> Iterator[tuple[str, Reading]]:
    """Read the keys `names` in batches, and yield (key, reading) for each key that exists."""
    for batch in in_batches(names):
        for key, reading in store.multi_get(batch, r=r).items():
            if reading.values:
                yield key, reading


def delete_read(
    store: Store, readings: Mapping[str, Reading], w: int | None = None
) -> tuple[dict[str, Written], Errors]:
    """Delete exactly the values in `readings`, preserving any that were written since.

    Returns the results and the errors, both by key.
    """
    done: dict[str, Written] = {}
    failed: Errors = {}

    def delete(key: str) -> None:
        call = partial(store.delete, key, context=readings[key].context, w=w)
        written, errors = attempt(lambda: {key: call()}, [key])
        done.update(written)
        failed.update(errors)

    if len(readings) == 1:
        delete(*readings)
    else:
        with ThreadPool(DELETES_AT_ONCE, "delete") as threads:
            list(threads.map(delete, readings))
    return done, failed


def replicas(store: Store) -> int:
    return len(store.locate(keys.RECORDS))


def majority(store: Store) -> int:
    return replicas(store) // 2 + 1


def owners_in(store: Store, key: str, written: Written) -> int:
    """Return how many of the key's owners have stored a write.

    Fallback nodes are not counted, because reads don't see their copies.
    """
    return len(set(store.locate(key)).intersection(written.nodes))


def on_majority(store: Store, written: Mapping[str, Written]) -> set[str]:
    """Return the keys written to a majority of their owners, which any majority read will see."""
    needed = majority(store) if written else 0
    return {key for key, result in written.items() if owners_in(store, key, result) >= needed}
