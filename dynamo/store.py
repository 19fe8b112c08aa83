"""The `Store` interface, and an in-memory implementation of it.

Everything built on the store uses only `Store`: files, MapReduce, commands.
`dynamo.net.client.Client` implements it for a running cluster; `MemoryStore` implements it in one
process, for tests and for jobs without a cluster. The same tests run over both.
"""

import time
import warnings
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from itertools import count, islice
from threading import Lock
from typing import Any, TypeVar, cast

import msgspec

from dynamo.errors import BatchFailed, Conflict, DynamoError, Overtaken, RequestError, TooLarge
from dynamo.interrupts import RemoteResult
from dynamo.options import PAGE_KEYS, Listing, PutOptions, ReadOptions, Resolver, check_resolver
from dynamo.own_keys import is_own
from dynamo.values import register, versions
from dynamo.values.groups import end_of
from dynamo.values.lifetimes import UpdateContext
from dynamo.values.versions import Context, Siblings

_PUBLIC = ["Current", "MemoryStore", "Reading", "Store", "Written"]
"""Not `__all__`, which would take names away from programs that `import *`."""

KEY_LIMIT_BYTES = 1024
VALUE_LIMIT_BYTES = 8 << 20

_DEFAULTS = ReadOptions()
_Result = TypeVar("_Result")


class Reading(msgspec.Struct, frozen=True):
    """The result of a get: live values, newest first, their context, and the nodes that answered.

    `values` is empty if the key was never written, or was deleted. Several values are siblings,
    from concurrent writes. Put a value with `context` to replace them.

    A reading is true even if the key is missing, so `if store.get(key):` warns. Test `values`.
    """

    values: tuple[bytes, ...]
    context: Context
    nodes: tuple[str, ...] = ()

    @property
    def value(self) -> bytes | None:
        """The newest value, or None if there is none."""
        return self.values[0] if self.values else None

    def __bool__(self) -> bool:
        return _true_with_a_warning("get")


class Written(msgspec.Struct, frozen=True):
    """The result of a put or delete: the nodes known to have stored it.

    It has no context: that would also cover siblings which the writer has not read. Get the key
    before you write it again.
    """

    nodes: tuple[str, ...]


class Current(msgspec.Struct, frozen=True):
    """The result of `get_current`: the live values, and the version that `compare_and_set` takes.

    `version` is None if the key has no value. Only plain puts make several values. As with a
    `Reading`, test `values` to see whether the key exists.
    """

    values: tuple[bytes, ...]
    version: str | None

    @property
    def value(self) -> bytes | None:
        """The newest value, or None if there is none."""
        return self.values[0] if self.values else None

    def __bool__(self) -> bool:
        return _true_with_a_warning("get_current")


class Sightings(msgspec.Struct, frozen=True):
    """What the witnesses of uploading clients see."""

    witnesses: set[str]
    """Their ids. A node has a new one after each start, as it has lost its connections."""
    stopped: set[str]
    """The clients that are connected but don't call, as after Ctrl-Z or while a machine sleeps."""


class Dropped(msgspec.Struct, frozen=True):
    """The result of `drop_ephemeral`."""

    copies: int
    """On the members that have confirmed it."""
    is_confirmed: bool
    """True if all have."""


class Scanned(msgspec.Struct, frozen=True):
    """Some keys of a `scan`, each with its newest value."""

    pairs: list[tuple[str, bytes]]
    with_siblings: int = 0
    """How many of them have further values."""
    own_keys: int = 0
    """How many keys of the cluster itself were left out."""

    @classmethod
    def of(cls, read: Iterable[tuple[str, Sequence[bytes]]]) -> "Scanned":
        """From keys with the values that gets have returned."""
        live = [(key, values) for key, values in read if values]
        with_siblings = sum(len(values) > 1 for _, values in live)
        return cls([(key, values[0]) for key, values in live], with_siblings)


class Store:
    """The interface of the key-value store. `dynamo.Client` implements it for a cluster, and
    `MemoryStore` for tests. All methods are thread-safe.

    A key is a string of 1 to 1,024 bytes in UTF-8, and a value has at most 8 MiB; `dynamo.files`
    stores larger ones. `n`, `r` and `w` default to the cluster's number of replicas, read quorum
    and write quorum (or `n` if that is less), and `timeout_s` to the cluster's timeout. Every call
    may raise the errors of `dynamo.errors`. docs/reference/consistency.md says what each call
    promises.
    """

    # An implementation has `_read`, `_write`, `_list` and `locate`. They get valid arguments. A
    # call with many keys makes one call for each, unless `_read_many` and `_write_many` do better.
    # A listing reads all keys that it passes, unless `_entries` replaces `_list`. Only backups need
    # `_read_versions`. `update` keeps a time to live only with `_read_with_versions`.

    @property
    def person(self) -> str:
        """The name in the client's key, which is recorded as the writer of files; "" without
        one."""
        return ""

    def get(
        self,
        key: str,
        *,
        n: int | None = None,
        r: int | None = None,
        timeout_s: float | None = None,
        resolver: Resolver = "siblings",
    ) -> Reading:
        """Read one key. The reading of a missing key has no values.

        `resolver` decides how siblings are returned: "siblings" returns all, "last_write" the
        newest, and a function gets their values and returns one. The context always covers all of
        them, so a put of the resolved value with this context replaces them all.
        """
        check_key(key)
        check_resolver(resolver)
        return resolved(self._read(key, ReadOptions(n, r, timeout_s)), resolver)

    def put(
        self,
        key: str,
        value: bytes,
        *,
        context: Context | None = None,
        n: int | None = None,
        w: int | None = None,
        timeout_s: float | None = None,
        durable: bool | None = None,
        ttl_s: float | None = None,
        ephemeral: bool = False,
        if_absent: bool = False,
        if_context: Context | None = None,
    ) -> Written:
        """Write one key; returns when `w` replicas have stored it.

        With the context of a get, the put replaces the values which that get returned; concurrent
        writes remain as siblings. Without a context it replaces all values with an older timestamp,
        by the writers' clocks. `durable=False` does not wait for fsync: use it for data that can be
        recomputed.

        The value expires `ttl_s` seconds after the put, by the writer's clock. With
        `ephemeral=True` as well, nodes then drop the key without a tombstone. An ephemeral put
        waits for fsync only with `durable=True`, and is refused if the key has, or had, a value
        that is not ephemeral. A key put with an `n` other than the default must be read and deleted
        with the same `n`, and may be missing from lists.

        `if_absent=True` puts only if the key has no value, `if_context` only if the key has not
        been written since the get that returned this context. Otherwise the put raises `Conflict`.
        Conditions are best effort: see docs/reference/consistency.md.
        """
        check_key(key)
        check_value(value)
        if isinstance(if_context, UpdateContext):
            copy = if_context.seen or self._read_with_versions(key)[1]
            ttl_s, was_ephemeral = if_context.lifetime(copy, ttl_s, self._now())
            if_context = dict(if_context)
            ephemeral = ephemeral or was_ephemeral
        options = PutOptions(
            context, n, w, timeout_s, durable, ttl_s, ephemeral, if_absent, if_context
        )
        return self._write(key, value, options)

    def delete(
        self,
        key: str,
        *,
        context: Context | None = None,
        n: int | None = None,
        w: int | None = None,
        timeout_s: float | None = None,
        durable: bool = True,
    ) -> Written:
        """Delete one key by writing a tombstone. Deleting a missing key is not an error."""
        check_key(key)
        return self._write(key, None, PutOptions(context, n, w, timeout_s, durable))

    def get_current(
        self, key: str, *, settle: bool = False, timeout_s: float | None = None
    ) -> Current:
        """Read one key for `compare_and_set`. Unlike a get, this never returns a state that an
        earlier call has already seen replaced. It needs a majority of the key's owners.

        It settles this client's own unknown outcomes. With `settle` it also settles those of
        others, such as a process that has crashed, and takes as long as a compare-and-set.
        """
        check_key(key)
        values, version = self._read_current(key, settle, timeout_s)
        return Current(values, version or None)

    def compare_and_set(
        self,
        key: str,
        version: str | None,
        value: bytes | None,
        *,
        ttl_s: float | None = None,
        timeout_s: float | None = None,
    ) -> str | None:
        """Write `value` if the key still has `version`; returns the new version. None stands for no
        value in all three, so `version=None` creates a key, and `value=None` deletes it.

        Of several callers that expect the same version, at most one succeeds, whatever fails. The
        others get `Conflict`, and have written nothing. Without a majority of the key's owners the
        call raises `OutcomeUnknown`. Don't put a key while others compare and set it: see
        docs/reference/consistency.md.

        >>> store = MemoryStore()
        >>> mine = store.compare_and_set("lock", None, b"ann", ttl_s=30)
        >>> store.get_current("lock") == Current((b"ann",), mine)
        True
        >>> store.compare_and_set("lock", mine, None)
        """
        check_key(key)
        if value is not None:
            check_value(value)
        if version is not None and not register.is_version(version):
            raise RequestError(
                f"a version is None, or a result of get_current or compare_and_set, not {version!r}"
            )
        options = PutOptions(timeout_s=timeout_s, ttl_s=ttl_s)
        return self._swap(key, version or register.ABSENT, value, options) or None

    def multi_get(
        self,
        keys: Iterable[str],
        *,
        n: int | None = None,
        r: int | None = None,
        timeout_s: float | None = None,
        resolver: Resolver = "siblings",
    ) -> dict[str, Reading]:
        """Read many keys in few round trips; `timeout_s` is for each of them.

        If some keys can't be read, raises `BatchFailed` with the readings of the others and the
        errors of these.
        """
        check_resolver(resolver)
        keys = _distinct_keys("multi_get", keys)
        readings = self._read_many(keys, ReadOptions(n, r, timeout_s))
        return {key: resolved(reading, resolver) for key, reading in readings.items()}

    def multi_get_versions(
        self, keys: Iterable[str], *, r: int | None = None, timeout_s: float | None = None
    ) -> dict[str, Siblings]:
        """Like `multi_get`, with the time at which each value was written and expires. Deleted and
        expired versions have the value None."""
        keys = _distinct_keys("multi_get_versions", keys)
        return self._read_versions(keys, ReadOptions(None, r, timeout_s))

    def multi_put(
        self,
        items: Mapping[str, bytes],
        *,
        n: int | None = None,
        w: int | None = None,
        timeout_s: float | None = None,
        durable: bool | None = None,
        ttl_s: float | None = None,
        ephemeral: bool = False,
    ) -> dict[str, Written]:
        """Write many keys, each like `put` without a context.

        The keys are independent: if some can't be written, the others are, and `BatchFailed` names
        the failed ones. All keys and values are checked before the first is written.
        """
        for key, value in items.items():
            check_key(key)
            check_value(value)
        options = PutOptions(None, n, w, timeout_s, durable, ttl_s, ephemeral)
        return self._write_many(items, options)

    def multi_delete(
        self,
        keys: Iterable[str],
        *,
        n: int | None = None,
        w: int | None = None,
        timeout_s: float | None = None,
        durable: bool = True,
    ) -> dict[str, Written]:
        """Delete many keys, each like `delete` without a context; see `multi_put`."""
        items = dict.fromkeys(_distinct_keys("multi_delete", keys))
        return self._write_many(items, PutOptions(None, n, w, timeout_s, durable))

    def list(
        self,
        prefix: str,
        *,
        after: str = "",
        limit: int | None = None,
        delimiter: str = "",
        n: int | None = None,
        r: int | None = None,
        timeout_s: float | None = None,
    ) -> Iterator[str]:
        """The live keys that begin with `prefix` and sort after `after`, in order of code points.

        Keys are fetched page by page. A key that is written or deleted during the listing may or
        may not be included. Give a `limit` if you need only the first few: nodes then read no more.

        Keys that have the `delimiter` after the prefix are listed once for each *group*, by their
        beginning up to that delimiter. Nodes skip the rest of a group. If `after` is in a group,
        the listing begins behind it.

        >>> store = MemoryStore()
        >>> _ = store.multi_put(dict.fromkeys(["/a", "/b/c", "/b/d", "/e"], b""))
        >>> list(store.list("/", delimiter="/")), list(store.list("/b/", limit=1))
        (['/a', '/b/', '/e'], ['/b/c'])
        """
        if limit is not None and not (isinstance(limit, int) and limit >= 0):
            raise RequestError(f"limit is a number of keys, 0 or more, not {limit!r}")
        listing = Listing(prefix, after, delimiter, limit or PAGE_KEYS)
        entries = entries_of(self, listing, ReadOptions(n, r, timeout_s))
        return (name for name, _ in islice(entries, limit))

    def locate(
        self, key: str, *, n: int | None = None, timeout_s: float | None = None
    ) -> tuple[str, ...]:
        """The names of the nodes on `key`'s preference list, the owner of its partition first."""
        raise NotImplementedError

    def stay_connected(self, is_needed: Callable[[], bool], *, wait: bool) -> str:
        """Internal: let some nodes see that this process exists, for as long as `is_needed`, which
        must not block. With `wait` they do before it returns, else in a few seconds. Returns the id
        that `Sightings` has while the process is stopped; "" if the store has no connections."""
        return ""

    def witnesses(self) -> tuple[str, ...]:
        """Internal: the ids of the node processes to which `stay_connected` has connected last."""
        return ()

    def sightings(self) -> Sightings:
        """Internal: what the nodes know of the clients that `stay_connected`. Raises `Unreachable`
        unless all nodes answer that this store was given."""
        return Sightings(set(), set())

    def corrupt_keys(self) -> set[str]:
        """Internal: the keys of which a node that answers has found a corrupt copy, and not
        repaired it yet. Other replicas may be intact."""
        return set()

    def _start_threads(self) -> None:
        pass

    def _proposed_values(self, prefix: str) -> Iterator[bytes]:
        return iter(())

    def _drop_ephemeral(self, prefix: str) -> Dropped | None:
        return None

    def _read(self, key: str, options: ReadOptions) -> Reading:
        raise NotImplementedError

    def _write(self, key: str, value: bytes | None, options: PutOptions) -> Written:
        """Put `value`, or delete the key if it is None."""
        raise NotImplementedError

    def _list(self, prefix: str, after: str, options: ReadOptions) -> Iterator[str]:
        raise NotImplementedError

    def _entries(self, listing: Listing, options: ReadOptions) -> Iterator[tuple[str, bytes]]:
        """A group may come several times in a row."""
        keys = self._list(listing.prefix, listing.after, options)
        return ((listing.group_of(key) or key, b"") for key in keys)

    def _partition_owners(self) -> Sequence[tuple[str, ...]]:
        """A store without a ring is one partition."""
        return [()]

    def _scan(self, prefix: str, partition: int) -> Iterator[Scanned]:
        for key in self.list(prefix):
            yield (
                Scanned([], own_keys=1)
                if is_own(key)
                else Scanned.of([(key, self.get(key).values)])
            )

    def _read_current(
        self, key: str, settle: bool, timeout_s: float | None
    ) -> tuple[tuple[bytes, ...], str]:
        """The values and the version, as in `dynamo.values.register`."""
        raise RequestError(f"{type(self).__name__} has no compare-and-set")

    def _swap(self, key: str, version: str, value: bytes | None, options: PutOptions) -> str:
        raise RequestError(f"{type(self).__name__} has no compare-and-set")

    def _read_many(self, keys: Sequence[str], options: ReadOptions) -> dict[str, Reading]:
        return {key: self.get(key) for key in keys}

    def _read_versions(self, keys: Sequence[str], options: ReadOptions) -> dict[str, Siblings]:
        raise NotImplementedError

    def _now(self) -> float:
        """By the clock with which values expire."""
        return time.time()

    def _read_with_versions(self, key: str) -> tuple[Reading, Siblings]:
        reading = self._read(key, _DEFAULTS)
        return reading, Siblings(reading.context, ())

    def _write_many(
        self, items: Mapping[str, bytes | None], options: PutOptions
    ) -> dict[str, Written]:
        if options.written_at:
            return self._write_each(items, options)
        return {
            key: self.delete(key)
            if value is None
            else self.put(key, value, ttl_s=options.ttl_s, ephemeral=options.ephemeral)
            for key, value in items.items()
        }

    def _write_each(
        self, items: Mapping[str, bytes | None], options: PutOptions
    ) -> dict[str, Written]:
        """Write all keys that are not overtaken, as a cluster does."""
        done = {}
        overtaken = {}
        for key, value in items.items():
            try:
                done[key] = self._write(key, value, options)
            except Overtaken as error:
                overtaken[key] = error
        if overtaken:
            raise BatchFailed("put", done, overtaken)
        return done


_OWN_GET = Store.get
"""A test may patch the class itself."""


def entries_of(
    store: Store, listing: Listing, options: ReadOptions = _DEFAULTS
) -> Iterator[tuple[str, bytes]]:
    """The names that `Store.list` returns, each with the summary that nodes have made of its value;
    b"" if they have not. `dynamo.files.listing` reads summaries."""
    last = listing.group_of(listing.after)
    if last:
        listing = msgspec.structs.replace(listing, after=max(listing.after, end_of(last)))
    entries = store._entries(listing, options)
    return _each_once(entries, last) if listing.delimiter else entries


def start_threads(store: Store) -> None:
    """Start the threads that the store would otherwise start at its first use."""
    store._start_threads()


def partition_owners(store: Store) -> Sequence[tuple[str, ...]]:
    """The preference list of each partition of the ring."""
    return store._partition_owners()


def scan(store: Store, prefix: str, partition: int) -> Iterator[Scanned]:
    """The keys with `prefix` in one partition, except the cluster's own; in no order.

    A key that a get would find throughout comes once, with a value that a get could have returned
    meanwhile. Any other key comes at most once.
    """
    return store._scan(prefix, partition)


def read_with_versions(store: Store, key: str) -> tuple[Reading, Siblings | None]:
    """One get: its reading, and its versions unless a program has replaced the store's `get`."""
    get: Any = store.get
    if getattr(get, "__func__", None) is not _OWN_GET:
        return get(key), None
    check_key(key)
    return cast(Store, get.__self__)._read_with_versions(key)


def proposed_values(store: Store, prefix: str) -> Iterator[bytes]:
    """The values that unfinished compare-and-sets may still give to keys with `prefix`. Raises
    `Unreachable` unless all nodes answer that the store was given."""
    return store._proposed_values(prefix)


def drop_ephemeral(store: Store, prefix: str) -> Dropped | None:
    """Remove the ephemeral values of all keys with `prefix`, without tombstones. Only servers may.
    Returns None, and removes nothing, if the store or a node that answers can't do that.

    A drop is not ordered with writes: it may take a later put, and miss an earlier one that is
    still in flight. Use it only for keys that will never be needed again.
    """
    check_key(prefix)
    return store._drop_ephemeral(prefix)


def _each_once(entries: Iterable[tuple[str, bytes]], last: str) -> Iterator[tuple[str, bytes]]:
    for entry in entries:
        if entry[0] != last:
            last = entry[0]
            yield entry


def _true_with_a_warning(call: str) -> bool:
    """Programs may rely on the truth, as in `reading and reading.context`. The text of a warning
    never varies, so Python shows it once for each line that causes it."""
    warnings.warn(
        f"the result of {call} is always true, even for a missing key: to see whether the key "
        f"exists, write `if store.{call}(key).values:`; to rule out None, write `is not None`",
        RuntimeWarning,
        stacklevel=3,
    )
    return True


def _distinct_keys(call: str, keys: Iterable[str]) -> list[str]:
    """The checked keys of a multi-key call."""
    if isinstance(keys, str):
        warnings.warn(
            f"{call} got one string, and takes each of its characters as a key: for one key, "
            f"write `{call}([key])`",
            RuntimeWarning,
            stacklevel=3,
        )
    distinct = list(dict.fromkeys(keys))
    for key in distinct:
        check_key(key)
    return distinct


def check_key(key: str) -> None:
    """Raise `RequestError` if `key` is not a valid key."""
    if not isinstance(key, str) or not key:
        raise RequestError(f"a key is a string of 1 to {KEY_LIMIT_BYTES:,} bytes, not {key!r}")
    try:
        size_bytes = len(key) if key.isascii() else len(key.encode())
    except UnicodeEncodeError as error:
        raise RequestError(f"the key {key!r} can't be written as UTF-8: {error.reason}") from None
    if size_bytes > KEY_LIMIT_BYTES:
        raise TooLarge("key", size_bytes, KEY_LIMIT_BYTES)


def check_value(value: bytes) -> None:
    """Raise `RequestError` if `value` is not bytes within the limit."""
    if not isinstance(value, bytes):
        raise RequestError(f"a value is bytes, not {type(value).__name__}; encode it first")
    if len(value) > VALUE_LIMIT_BYTES:
        raise TooLarge("value", len(value), VALUE_LIMIT_BYTES)


def resolved(reading: Reading, resolver: Resolver) -> Reading:
    """`reading` with its siblings resolved into one value; the context still covers them all.

    >>> both = Reading((b"milk", b"eggs"), {"a": 2})
    >>> resolved(both, lambda values: b" ".join(sorted(values))).values
    (b'eggs milk',)
    """
    if len(reading.values) < 2 or resolver == "siblings":
        return reading
    value = reading.values[0] if resolver == "last_write" else resolver(reading.values)
    check_value(value)
    return Reading((value,), reading.context, reading.nodes)


def _completed(call: Callable[[], _Result]) -> RemoteResult[_Result]:
    """Return a future that already contains the result or the error of `call`."""
    future: RemoteResult[_Result] = RemoteResult()
    try:
        future.set_result(call())
    except DynamoError as error:
        future.set_exception(error)
    return future


class MemoryStore(Store):
    """A `Store` in memory, for tests: one replica, with the versions and errors of a cluster.

    `clock` returns the time in seconds, by which values expire. There is no collector, so the
    contents of removed files stay in memory.

    >>> store = MemoryStore()
    >>> written = store.put("colour", b"green")
    >>> store.get("colour").value
    b'green'
    """

    def __init__(self, clock: Callable[[], float] = time.time) -> None:
        self._copies: dict[str, Siblings] = {}
        self._lock = Lock()
        self._clock = clock
        self._actor_numbers = count(1)

    def locate(
        self, key: str, *, n: int | None = None, timeout_s: float | None = None
    ) -> tuple[str, ...]:
        check_key(key)
        return ("memory",)

    def get_async(
        self,
        key: str,
        *,
        n: int | None = None,
        r: int | None = None,
        timeout_s: float | None = None,
    ) -> RemoteResult[Reading]:
        """Read a key like `Client.get_async`. The returned future is already complete."""
        check_key(key)
        return _completed(lambda: self._read(key, ReadOptions(n, r, timeout_s)))

    def put_async(
        self,
        key: str,
        value: bytes,
        *,
        context: Context | None = None,
        n: int | None = None,
        w: int | None = None,
        timeout_s: float | None = None,
        durable: bool | None = None,
        ttl_s: float | None = None,
        ephemeral: bool = False,
        if_absent: bool = False,
        if_context: Context | None = None,
    ) -> RemoteResult[Written]:
        """Write a key like `Client.put_async`. The returned future is already complete."""
        check_key(key)
        check_value(value)
        options = PutOptions(
            context, n, w, timeout_s, durable, ttl_s, ephemeral, if_absent, if_context
        )
        return _completed(lambda: self._write(key, value, options))

    def _read(self, key: str, options: ReadOptions) -> Reading:
        copy = self._read_versions([key], options)[key]
        return Reading(copy.values, copy.context, ("memory",))

    def _now(self) -> float:
        return self._clock()

    def _read_with_versions(self, key: str) -> tuple[Reading, Siblings]:
        copy = self._read_versions([key], _DEFAULTS)[key]
        return Reading(copy.values, copy.context, ("memory",)), copy

    def _read_versions(self, keys: Sequence[str], options: ReadOptions) -> dict[str, Siblings]:
        with self._lock:
            now = self._clock()
            return {key: versions.as_of(self._copy(key, now), now) for key in keys}

    def _list(self, prefix: str, after: str, options: ReadOptions) -> Iterator[str]:
        with self._lock:
            now = self._clock()
            live = [key for key, copy in self._copies.items() if not versions.is_deleted(copy, now)]
        return iter(sorted(key for key in live if key.startswith(prefix) and key > after))

    def _write(self, key: str, value: bytes | None, options: PutOptions) -> Written:
        with self._lock:
            now = self._clock()
            copy = self._copy(key, now)
            self._check_condition(key, copy, options, now)
            actor = self._actor(copy, options.ephemeral, value)
            context = copy.context if options.if_absent else options.seen
            written_at = options.written_at or now
            if newest := versions.overtaken_by(copy, context, value, written_at):
                if options.written_at:
                    raise Overtaken(key, newest)
                written_at = newest + 2e-6  # the clock was set back
            self._copies[key] = versions.update(
                copy, context, actor, value, written_at, options.expires_at(now)
            )
        return Written(("memory",))

    def _drop_ephemeral(self, prefix: str) -> Dropped | None:
        with self._lock:
            keys = [key for key in self._copies if key.startswith(prefix)]
            ephemeral = [key for key in keys if versions.is_ephemeral(self._copies[key])]
            for key in ephemeral:
                del self._copies[key]
        return Dropped(len(ephemeral), is_confirmed=True)

    def _read_current(
        self, key: str, settle: bool, timeout_s: float | None
    ) -> tuple[tuple[bytes, ...], str]:
        with self._lock:
            copy = self._register(key, self._clock())
        return copy.values, register.version_of(copy)

    def _swap(self, key: str, version: str, value: bytes | None, options: PutOptions) -> str:
        with self._lock:
            now = self._clock()
            copy = self._register(key, now)
            if register.version_of(copy) != version:
                raise Conflict(key, copy.context, len(copy.values))
            copy = self._copies[key] = register.written(copy, value, now, options.expires_at(now))
        return register.version_of(copy)

    def _register(self, key: str, now: float) -> Siblings:
        copy = self._copy(key, now)
        if versions.is_ephemeral(copy):
            raise RequestError(f"{key!r} was refused: {register.NOT_EPHEMERAL}")
        return register.without_expired(copy, now)

    def _copy(self, key: str, now: float) -> Siblings:
        copy = self._copies.get(key, versions.EMPTY)
        if versions.droppable_at(copy) > now:
            return copy
        del self._copies[key]
        return versions.EMPTY

    def _actor(self, copy: Siblings, ephemeral: bool, value: bytes | None) -> str:
        """The actor of a write. Each ephemeral copy has its own, because it leaves no tombstone and
        the next copy of the key counts from one again. Deleting such a copy uses its actor too.
        """
        if not (ephemeral or (value is None and versions.is_ephemeral(copy))):
            return "memory"
        actors = [name for name in copy.context if name.startswith("memory-")]
        return actors[0] if actors else f"memory-{next(self._actor_numbers)}{versions.EPHEMERAL}"

    def _check_condition(self, key: str, copy: Siblings, options: PutOptions, now: float) -> None:
        if options.ephemeral and copy.context and not versions.is_ephemeral(copy):
            raise RequestError(
                f"ephemeral put of {key!r} refused: the key has or had a value that isn't ephemeral"
            )
        live = versions.as_of(copy, now)
        unseen = [v for v in live.versions if not versions.knows(options.if_context or {}, v)]
        if (options.if_absent and live.values) or (options.if_context is not None and unseen):
            raise Conflict(key, copy.context, len(live.values))
