"""Leases name the chunks of uploads that have no path yet.

The uploader writes its lease once, before the first chunk, and then a heartbeat under another key.
The collector deletes a lease whose heartbeat has stopped. A late heartbeat can't bring the lease
back, so an uploader that finds its lease knows that it has had it all the time.

A stopped process sends no heartbeat, but its connections stay open. Leases and heartbeats name
their client and its witnesses, and the collector asks the nodes which clients are stopped.

An upload connects to its witnesses before it writes its lease. One of less than a chunk connects
only if it lasts for a heartbeat: it is still in memory, and is repeated if its lease has ended.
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
SHORTEST_S = 10.0
"""No collector ends a lease sooner, whatever cluster.ini says."""
PATIENCE = 24
"""A lease lasts so many times as long if no node can tell whether its process has ended: its
machine is silent, or all its witnesses have restarted."""


class Holder(msgspec.Struct, frozen=True):
    """The value of a lease and of its heartbeats: the process that uploads."""

    host: str = ""
    pid: int = 0
    client: str = ""
    """See `Store.stay_connected`."""
    witnesses: tuple[str, ...] = ()
    nonce: str = ""
    """Makes each heartbeat differ from the last."""


@dataclass
class _Held:
    store: "weakref.ref[Store]"
    taken_at: tuple[float, float]
    client: str | None = None
    """None while it connects."""
    has_beat: bool = False

    @property
    def age_s(self) -> float:
        """By both clocks: the monotonic one stands still while the machine sleeps."""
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
        try:  # without the lock, which may predate gevent's patches: the start switches greenlets
            threading.Thread(target=self._run, name="leases", daemon=True).start()
        except RuntimeError:  # no thread starts while Python ends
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

    A small upload that can be repeated need not `wait` for the connections that protect the lease
    during a stop: they would take as long as the upload itself.
    """
    held = _process.held[lease] = _Held(weakref.ref(store), (time.monotonic(), time.time()))
    try:
        held.client = store.stay_connected(partial(_has_leases, held.store), wait=wait)
        store.put(keys.LEASES + lease, _sign_of_life(store, held.client))
    except BaseException:
        abandon([lease])
        raise
    _process.start_beating()


def _has_leases(store: "weakref.ref[Store]") -> bool:
    return any(held.store == store for held in _process.held.copy().values())


def _sign_of_life(store: Store, client: str) -> bytes:
    me = Holder(socket.gethostname(), os.getpid(), client, store.witnesses(), secrets.token_hex(8))
    return msgspec.json.encode(me)


def holder_of(record: Reading) -> Holder:
    """The process that has written a lease or a heartbeat; an empty one if that is unreadable."""
    with suppress(*UNDECODABLE):
        return msgspec.json.decode(record.values[0], type=Holder)
    return Holder()


def is_held(lease: str) -> bool:
    """True if this process keeps the lease alive."""
    return lease in _process.held


def beat(leases: Iterable[str]) -> None:
    """Send a heartbeat for those of `leases` that are old enough to need one."""
    beats: dict[Store, dict[str, bytes]] = {}
    for lease in leases:
        held = _process.held.get(lease)
        if held and held.client is not None and held.age_s >= BEAT_S and (store := held.store()):
            held.has_beat = True
            beats.setdefault(store, {})[keys.BEATS + lease] = _sign_of_life(store, held.client)
    for store, items in beats.items():
        with suppress(DynamoError):  # the next one may arrive
            store.multi_put(items, durable=False)


def ended(store: Store, leases: Collection[str]) -> set[str]:
    """Those of `leases` that the collector has ended."""
    young = {lease for lease in leases if _is_young(lease)}
    absent = {keys.LEASES + lease for lease in leases if lease not in young}
    absent -= dict(calls.read_all(store, sorted(absent))).keys()
    if absent:  # a lease that was written while nodes were down may be on one owner only
        absent -= dict(calls.read_all(store, sorted(absent), calls.replicas(store))).keys()
    return {key.removeprefix(keys.LEASES) for key in absent}


def _is_young(lease: str) -> bool:
    held = _process.held.get(lease)
    return held is not None and held.age_s < SHORTEST_S / 2


def release(store: Store, leases: Iterable[str]) -> None:
    """Delete leases whose chunks have other names now, or are not needed."""
    unneeded = []
    for lease in leases:
        if held := _process.held.pop(lease, None):
            unneeded += [keys.LEASES + lease, *[keys.BEATS + lease] * held.has_beat]
    if unneeded:
        with suppress(DynamoError):  # the collector ends them
            store.multi_delete(unneeded, durable=False)


def abandon(leases: Iterable[str]) -> None:
    """Stop the heartbeats. The chunks stay until the collector ends the leases."""
    for lease in leases:
        _process.held.pop(lease, None)
