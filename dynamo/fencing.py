"""Fenced writes, for a writer that may be replaced at any moment, such as an elected leader.

Checking the leadership before a put is not enough, because the writer may be paused between
the check and the put. So each write first receives its timestamp, then the leadership is
confirmed, and then the write is sent *with that timestamp*:

    former leader   time t, confirmed ........ paused ........ the put arrives, and loses
    successor                           elected, writes after t

A confirmed write is therefore older than all writes of the successors, however late it arrives,
and was decided without knowledge of them. The store orders writes by timestamp, so a late write
can't change a key that a successor has put or deleted without a context. It can still change
any other key, so a successor must write every key that it wants to be sure of.
"""

import threading
import time
from collections.abc import Callable, Iterator, Mapping, Sequence
from functools import partial
from typing import NamedTuple

from msgspec.structs import replace

from dynamo.errors import BatchFailed, OutcomeUnknown, Overtaken, RequestError
from dynamo.files.catalog import calls
from dynamo.options import Listing, PutOptions, ReadOptions
from dynamo.store import Dropped, Reading, Scanned, Store, Written
from dynamo.values.versions import Siblings

STEP_S = 2e-6
"""A timestamp increment that is large enough for the store to distinguish two writes."""
SKEW_LIMIT_S = 60.0
"""How far ahead of its own clock a writer may start, to follow its predecessor's timestamps.

Without a limit, one wrong clock would shift the timestamps of all later writers.
"""
TRIES = 4
"""How often a write is tried if its key keeps turning out to have a newer write.

After that, others are evidently writing the key all the time. The write is then reported as
successful, as the earlier of two concurrent writes.
"""


class FencedStore(Store):
    """A wrapper of a store that confirms the writer's leadership before each write.

    `confirm(written_at)` must raise a `DynamoError` unless the writer was still the leader at
    some moment during that call. Pass the predecessor's latest confirmed timestamp as `after`,
    so that the writers' clocks need not agree.

    >>> from dynamo.store import MemoryStore
    >>> store = MemoryStore()
    >>> def confirm_and_pause(written_at):
    ...     if store.get("output").values:
    ...         raise PermissionError("there is a successor")
    ...     FencedStore(store, lambda _: None, after=written_at).put("output", b"new")
    >>> FencedStore(store, confirm_and_pause).put("output", b"old")
    Traceback (most recent call last):
    PermissionError: there is a successor
    >>> store.get("output").values
    (b'new',)
    """

    def __init__(
        self,
        store: Store,
        confirm: Callable[[float], None],
        after: float = 0.0,
        clock: Callable[[], float] = time.time,
    ) -> None:
        self._store = store
        self._confirm = confirm
        self._clock = clock
        self._latest_at = min(after, clock() + SKEW_LIMIT_S)
        self._lock = threading.Lock()

    @property
    def person(self) -> str:
        return self._store.person

    def confirmed_time(self, after: float = 0.0) -> float:
        """Return a write timestamp later than `after`, or raise if the leadership is lost."""
        with self._lock:
            self._latest_at = max(self._clock(), self._latest_at + STEP_S)
            written_at = max(self._latest_at, after + STEP_S)
        self._confirm(written_at)
        return written_at

    def _write(self, key: str, value: bytes | None, options: PutOptions) -> Written:
        return self._write_many({key: value}, options)[key]

    def _write_many(
        self, items: Mapping[str, bytes | None], options: PutOptions
    ) -> dict[str, Written]:
        """Write the items, retrying with a later timestamp where a key has a newer write.

        Each retry confirms the leadership again, because the newer write may come from a
        successor and not just from a user whose clock is ahead.
        """
        done: dict[str, Written] = {}
        failed: calls.Errors = {}
        left = items
        after = 0.0
        for _ in range(TRIES):
            if not left:
                break
            dated = replace(options, written_at=self.confirmed_time(after))
            written, errors = calls.attempt(partial(self._store._write_many, left, dated), left)
            newer = {
                key: error.newer_at for key, error in errors.items() if isinstance(error, Overtaken)
            }
            done |= written
            failed |= {key: error for key, error in errors.items() if key not in newer}
            left = {key: items[key] for key in newer}
            after = max(newer.values(), default=0.0)
        done |= dict.fromkeys(left, Written(()))
        if len(failed) == len(items) == 1:
            raise next(iter(failed.values()))
        if failed:
            raise BatchFailed("delete" if None in items.values() else "put", done, failed)
        return done

    def _drop_ephemeral(self, prefix: str) -> Dropped | None:
        """Confirm the leadership, and then drop the ephemeral values under `prefix`.

        A drop has no timestamp, so a delayed drop also removes a successor's values. The
        confirmation only ensures that successors see this writer's earlier writes. The caller
        must therefore first store a record that tells them not to use the prefix.
        """
        self.confirmed_time()
        return self._store._drop_ephemeral(prefix)

    def _swap(self, key: str, version: str, value: bytes | None, options: PutOptions) -> str:
        raise RequestError(
            f"can't compare-and-set {key!r} in a fenced store; use put instead. A compare-and-set "
            "can't be fenced, because its timestamp would be later than a successor's writes"
        )

    def _read_current(
        self, key: str, settle: bool, timeout_s: float | None
    ) -> tuple[tuple[bytes, ...], str]:
        return self._store._read_current(key, settle, timeout_s)

    def _proposed_values(self, prefix: str) -> Iterator[bytes]:
        return self._store._proposed_values(prefix)

    def _read(self, key: str, options: ReadOptions) -> Reading:
        return self._store._read(key, options)

    def _read_many(self, keys: Sequence[str], options: ReadOptions) -> dict[str, Reading]:
        return self._store._read_many(keys, options)

    def _read_versions(self, keys: Sequence[str], options: ReadOptions) -> dict[str, Siblings]:
        return self._store._read_versions(keys, options)

    def _read_with_versions(self, key: str) -> tuple[Reading, Siblings]:
        return self._store._read_with_versions(key)

    def _entries(self, listing: Listing, options: ReadOptions) -> Iterator[tuple[str, bytes]]:
        return self._store._entries(listing, options)

    def _partition_owners(self) -> Sequence[tuple[str, ...]]:
        return self._store._partition_owners()

    def _writes_zstd(self) -> bool:
        return self._store._writes_zstd()

    def _short_of_space(self) -> frozenset[str]:
        return self._store._short_of_space()

    def _scan(self, prefix: str, partition: int) -> Iterator[Scanned]:
        return self._store._scan(prefix, partition)

    def locate(
        self, key: str, *, n: int | None = None, timeout_s: float | None = None
    ) -> tuple[str, ...]:
        return self._store.locate(key, n=n, timeout_s=timeout_s)


class DatedWrites(NamedTuple):
    """The result of `write_at`. Each key is in exactly one of the fields."""

    done: dict[str, Written]
    newer_times: dict[str, float]
    """The keys that have a newer write, with the time of that write."""
    failed: calls.Errors

    def raise_failed(self, operation: str) -> None:
        if self.failed:
            raise BatchFailed(operation, self.done, self.failed)


def next_write_time(store: Store) -> float:
    """Return the time that `store` would give to a write now."""
    return store.confirmed_time() if isinstance(store, FencedStore) else store._now()


def write_at(store: Store, items: Mapping[str, bytes | None], written_at: float) -> DatedWrites:
    """Write `items` with a fixed time, so that a repetition is the same write. None deletes a key.

    A `FencedStore` first confirms the writer's right, and raises if the writer has lost it. Errors
    of the store are returned.
    """
    if isinstance(store, FencedStore):
        store.confirmed_time()
        store = store._store
    write = partial(store._write_many, items, PutOptions(written_at=written_at))
    done, errors = calls.attempt(write, items)
    result = DatedWrites(done, {}, {})
    for key, error in errors.items():
        if isinstance(error, Overtaken):
            result.newer_times[key] = error.newer_at
        elif isinstance(error, OutcomeUnknown):  # whichever write came first, the newer one stays
            result.newer_times[key] = written_at + error.later_s
        else:
            result.failed[key] = error
    return result
