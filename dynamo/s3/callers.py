"""Who has an access key, and a client of the store with that person's own key."""

import threading
import time
from collections.abc import Callable
from pathlib import Path
from typing import NamedTuple

from dynamo import keyfiles, people
from dynamo.keyfiles import KeyFile, Role
from dynamo.net.client import Client
from dynamo.s3 import credentials
from dynamo.s3.credentials import Grant
from dynamo.s3.errors import S3Error
from dynamo.store import Store

FRESH_S = 2.0
"""How soon a revoked key is refused."""
UNKNOWN_S = 0.2
"""How soon a new one is accepted. Strangers can't make the gateway read the list more often."""

Connect = Callable[[KeyFile | str], Client]


class Caller(NamedTuple):
    may_write: bool
    store: Store
    buckets: tuple[str, ...]
    """As in `Grant`."""


class Callers:
    """Thread-safe. The servers' key, at `path`, only reads the list of people. None is for a
    cluster without keys."""

    def __init__(self, path: Path | None, connect: Connect) -> None:
        self._path = path
        self._connect = connect
        self.own = connect(str(path or ""))
        """The client with the servers' key."""
        self._servers: KeyFile | None = None
        self._grants: dict[str, Grant] = {}
        self._clients: dict[str, Client] = {}
        """Both by access key."""
        self._read_at = -FRESH_S
        self._lock = threading.Lock()
        self._reading = threading.Lock()

    def close(self) -> None:
        for client in (self.own, *self._clients.values()):
            client.close()

    def secret_of(self, access_key: str) -> str:
        if self._path is None:
            if access_key != credentials.OPEN.access_key:
                raise _unknown("this cluster has no keys: use `anyone` as access key and secret")
            return credentials.OPEN.secret
        self._refresh(self._path, FRESH_S if access_key in self._grants else UNKNOWN_S)
        self._grant_of(access_key)
        assert self._servers
        return credentials.of(self._servers, access_key).secret

    def caller(self, access_key: str) -> Caller:
        """Call it when the signature is checked: it connects."""
        if self._path is None:
            return Caller(True, self.own, ())
        with self._lock:
            key, buckets = self._grant_of(access_key)
            if access_key not in self._clients:
                self._clients[access_key] = self._connect(key)
            return Caller(key.role.includes(Role.USER), self._clients[access_key], buckets)

    def _grant_of(self, access_key: str) -> Grant:
        if grant := self._grants.get(access_key):
            return grant
        raise _unknown("it may be revoked; `mapreduce keys s3 NAME` prints the valid one")

    def _refresh(self, path: Path, age_s: float) -> None:
        """While one thread reads the list, the others use the last one: the store may be slow."""
        if not self._reading.acquire(blocking=age_s == UNKNOWN_S):
            return
        try:
            if time.monotonic() - self._read_at >= age_s:
                servers = keyfiles.read(path)  # again: its key may have been changed
                self._use(servers, credentials.valid(servers, people.everyone(self.own)))
                self._read_at = time.monotonic()
        finally:
            self._reading.release()

    def _use(self, servers: KeyFile, grants: dict[str, Grant]) -> None:
        with self._lock:
            self._servers = servers
            self._grants = grants
            revoked = [self._clients.pop(one) for one in self._clients.keys() - grants.keys()]
        for client in revoked:
            client.close()


def _unknown(remedy: str) -> S3Error:
    return S3Error("InvalidAccessKeyId", f"the access key is not known; {remedy}")
