"""Leases keep the collector from deleting the chunks of uploads that have no path yet.

The uploader writes its lease once, before the first chunk, and then heartbeats under another
key. The collector deletes a lease whose heartbeat has stopped. A late heartbeat can't restore
the lease, so an uploader that still finds its lease knows that it never expired.

A paused process sends no heartbeat, but its connections stay open. So an uploader connects to
a few nodes, its *witnesses*, which tell the collector which clients are paused. Leases and
heartbeats identify the client and its witnesses.

An uploader normally connects to its witnesses before writing its lease. For a file smaller
than a chunk it connects only if the upload lasts long enough for a heartbeat, because such a
file is still in memory and can be uploaded again if its lease expires.
"""

import os
import secrets
import socket
import threading
import time
import weakref
from collections.abc import Collection, Iterable
from contextlib import suppress
from dataclasses import dataclass
from functools import partial

import msgspec

from dynamo.errors import UNDECODABLE, DynamoError
from dynamo.files.catalog import calls, keys
from dynamo.store import Reading, Store

BEAT_S = 2.0
MIN_LEASE_S = 10.0
"""The minimum duration of a lease, regardless of the settings in cluster.ini."""
PATIENCE = 24
"""The factor by which a lease is extended if no node can tell whether the uploader has died.

That happens if its machine is silent, or all nodes that watched its connections have restarted.
"""


class Holder(msgspec.Struct, frozen=True):
    """Identifies the uploading process. This is the stored value of a lease and its heartbeats."""

    host: str = ""
    pid: int = 0
    client: str = ""
    """The id under which nodes watch the uploader's connections; see `Store._stay_connected`."""
    witnesses: tuple[str, ...] = ()
    nonce: str = ""
    """A random string that makes each heartbeat differ from the previous heartbeat."""


@dataclass
class _Held:
    store: "weakref.ref[Store]"
    taken_at: tuple[float, float]
    client: str | None = None
    """The client id from `Store._stay_connected`, or None until that call has returned."""
    has_beat: bool = False

    @property
    def age_s(self) -> float:
        """The seconds since the lease was taken.

        The wall clock is consulted too, because the monotonic clock stops during system sleep.
        """
        return max(time.monotonic() - self.taken_at[0], time.time() - self.taken_at[1])


class _Process:
    """The leases of this process, and the thread that sends their heartbeats."""

    def __init__(self) -> None:
        self.reset()

    def reset(self) -> None:
        self.held: dict[str, _Held] = {}
        self._lock = threading.Lock()
        self._is_beating = False

    def start_beating(self) -> None:
        with self._lock:
            if self._is_beating:
                return
            self._is_beating = True
        # Start the thread outside the lock. In a program patched by gevent, starting a thread
        # switches greenlets, and a lock created before the patching would block all of them.
        try:
            threading.Thread(target=self._run, name="leases", daemon=True).start()
        except RuntimeError:  # threads can't be started during interpreter shutdown
            self._is_beating = False

    def _run(self) -> None:
        while self._is_needed():
            threading.Event().wait(BEAT_S)
            beat(self.held.copy())

    def _is_needed(self) -> bool:
        with self._lock:
            self._is_beating = bool(self.held)
            return self._is_beating


_process = _Process()
os.register_at_fork(after_in_child=_process.reset)


def take(store: Store, lease: str, *, wait: bool = True) -> None:
    """Store a new lease, and keep it alive until `release` or `abandon`.

    With `wait`, first open the connections that keep the lease while this process is paused.
    Small uploads that can be repeated skip that, because it takes as long as the upload itself.
    """
    held = _process.held[lease] = _Held(weakref.ref(store), (time.monotonic(), time.time()))
    try:
        held.client = store._stay_connected(partial(_has_leases, held.store), wait=wait)
        store.put(keys.LEASES + lease, _encode_holder(store, held.client))
    except BaseException:
        abandon([lease])
        raise
    _process.start_beating()


def _has_leases(store: "weakref.ref[Store]") -> bool:
    return any(held.store == store for held in _process.held.copy().values())


def _encode_holder(store: Store, client: str) -> bytes:
    me = Holder(socket.gethostname(), os.getpid(), client, store._witnesses(), secrets.token_hex(8))
    return msgspec.json.encode(me)


def holder_of(record: Reading) -> Holder:
    """Decode a lease or a heartbeat. Return an empty `Holder` if it can't be decoded."""
    with suppress(*UNDECODABLE):
        return msgspec.json.decode(record.values[0], type=Holder)
    return Holder()


def is_held(lease: str) -> bool:
    """Return whether this process keeps the lease alive."""
    return lease in _process.held


def beat(leases: Iterable[str]) -> None:
    """Send a heartbeat for those of `leases` that are old enough to need one."""
    beats: dict[Store, dict[str, bytes]] = {}
    for lease in leases:
        held = _process.held.get(lease)
        if held and held.client is not None and held.age_s >= BEAT_S and (store := held.store()):
            held.has_beat = True
            beats.setdefault(store, {})[keys.BEATS + lease] = _encode_holder(store, held.client)
    for store, items in beats.items():
        with suppress(DynamoError):  # the next heartbeat may succeed
            store.multi_put(items, durable=False)


def ended(store: Store, leases: Collection[str]) -> set[str]:
    """Return those of `leases` that have expired and were deleted by the collector."""
    young = {lease for lease in leases if _is_young(lease)}
    absent = {keys.LEASES + lease for lease in leases if lease not in young}
    absent -= dict(calls.read_all(store, sorted(absent))).keys()
    if absent:  # a lease that was written while nodes were down may be on one owner only
        absent -= dict(calls.read_all(store, sorted(absent), calls.replicas(store))).keys()
    return {key.removeprefix(keys.LEASES) for key in absent}


def _is_young(lease: str) -> bool:
    held = _process.held.get(lease)
    return held is not None and held.age_s < MIN_LEASE_S / 2


def release(store: Store, leases: Iterable[str]) -> None:
    """Delete leases whose uploads have been published or are no longer needed."""
    unneeded = []
    for lease in leases:
        if held := _process.held.pop(lease, None):
            unneeded.append(keys.LEASES + lease)
            if held.has_beat:
                unneeded.append(keys.BEATS + lease)
    if unneeded:
        with suppress(DynamoError):  # the collector deletes the leases when they expire
            store.multi_delete(unneeded, durable=False)


def abandon(leases: Iterable[str]) -> None:
    """Stop the heartbeats of `leases`. Their chunks are kept until the leases expire."""
    for lease in leases:
        _process.held.pop(lease, None)
