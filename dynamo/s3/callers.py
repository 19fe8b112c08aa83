"""Maps each S3 access key to its user, and to a store client with that user's permissions."""

import threading
import time
from collections.abc import Callable
from pathlib import Path
from typing import NamedTuple

from dynamo import keyfiles, users
from dynamo.keyfiles import KeyFile, Role
from dynamo.net.client import Client
from dynamo.s3 import credentials
from dynamo.s3.credentials import Grant
from dynamo.s3.errors import S3Error
from dynamo.store import Store

FRESH_S = 2.0
"""How long the list of users is cached, and so how long a revoked access key still works."""
UNKNOWN_S = 0.2
"""The age at which the list of users is read again when an access key is unknown.

New access keys work after this time, and made-up keys can't cause more frequent reads.
"""

Connect = Callable[[KeyFile | str], Client]


class Caller(NamedTuple):
    may_write: bool
    store: Store
    buckets: tuple[str, ...]
    """The only buckets that the caller may use, or empty if there is no such restriction."""


class Callers:
    """A thread-safe cache of the valid access keys and of their store clients.

    `path` is the servers' key file, or None in a cluster without keys. The servers' key is
    used to read the list of users, and never to act for a caller.
    """

    def __init__(self, path: Path | None, connect: Connect) -> None:
        self._path = path
        self._connect = connect
        self.own = connect(str(path or ""))
        """The gateway's own store client, which uses the servers' key."""
        self._servers: KeyFile | None = None
        self._grants: dict[str, Grant] = {}
        self._clients: dict[str, Client] = {}
        """The store clients of callers. Like `_grants`, they are indexed by access key."""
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
        self._grant_of(access_key)  # raises if the access key is unknown
        assert self._servers
        return credentials.derive(self._servers, access_key).secret

    def caller(self, access_key: str) -> Caller:
        """Return the permissions and the store client of an access key.

        Verify the request's signature first, because this method may open a connection.
        """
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
        """Read the list of users again if the cached list is at least `age_s` old."""
        # The store may be slow, so a request with a known access key uses the cached list
        # instead of waiting for another thread's read.
        if not self._reading.acquire(blocking=age_s == UNKNOWN_S):
            return
        try:
            if time.monotonic() - self._read_at >= age_s:
                servers = keyfiles.read(path)  # read each time, as the key may have changed
                self._use(servers, credentials.valid(servers, users.everyone(self.own)))
                self._read_at = time.monotonic()
        finally:
            self._reading.release()

    def _use(self, servers: KeyFile, grants: dict[str, Grant]) -> None:
        with self._lock:
            self._servers = servers
            self._grants = grants
            revoked = [self._clients.pop(key) for key in self._clients.keys() - grants.keys()]
        for client in revoked:
            client.close()


def _unknown(remedy: str) -> S3Error:
    return S3Error("InvalidAccessKeyId", f"the access key is not known; {remedy}")
