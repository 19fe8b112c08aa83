"""The ZeroMQ context of a hub: how its sockets reach servers, and with which key.

with a key       TCP with CURVE: encrypted, and each side proves that it has its key
without a key    plain TCP
with a relay     the Unix socket of a proxy (`dynamo.net.server.proxy`), for sandboxed tasks
"""

import functools
import logging
import secrets
import time
from collections import Counter
from collections.abc import Iterator
from contextlib import suppress
from itertools import count
from pathlib import Path
from typing import Any, Protocol

import zerorpc
from msgspec.structs import replace
from zmq import curve_keypair, curve_public
from zmq.error import ZMQError
from zmq.utils import z85

import dynamo.keyfiles as keyfiles
from dynamo.addresses import is_ipv6, with_host
from dynamo.errors import ConfigError
from dynamo.keyfiles import KeyFile, Role
from dynamo.net.identity import ANY_CLUSTER, Identity
from dynamo.net.transport.green_socket import GreenSocket

METADATA = 95
"""ZeroMQ's option for properties that a socket tells at the begin of each connection."""
SERVERS = "X-Servers-"
"""The property with the public keys of the cluster's servers. As ZeroMQ can't change a property, a
number follows the name; the highest one is valid."""

log = logging.getLogger("dynamo.access")

SOCKETS = 1 << 14
"""Maximum number of sockets of a context, enough for 5,000 links; ZeroMQ's default is 1,023."""


def new_key(
    name: str, role: Role = Role.SERVER, *, cluster: str, servers: tuple[str, ...] = ()
) -> KeyFile:
    """A new key pair. `servers` are the public keys of the cluster's servers; without them, it is
    their own first key."""
    public, secret = (key.decode() for key in curve_keypair())
    return KeyFile(
        cluster=cluster,
        name=name,
        role=role,
        public=public,
        secret=secret,
        servers=servers or (public,),
    )


def key_pair(seed: bytes) -> tuple[str, str]:
    """The public and the secret key that 32 secret bytes stand for."""
    secret = z85.encode(seed)
    return curve_public(secret).decode(), secret.decode()


def server_keys(key: KeyFile | None) -> tuple[str, ...]:
    """The public keys that servers may have, for someone with `key`; "" for none."""
    if key is None:
        return ("",)
    return (*key.servers, *([""] if time.time() < key.plain_until else []))


def secure_client(socket: Any, key: KeyFile, server: str) -> None:
    """Let `socket` connect only to a server with the public key `server`, and prove that it has
    `key`."""
    socket.curve_publickey = key.public.encode()
    socket.curve_secretkey = key.secret.encode()
    socket.curve_serverkey = server.encode()


def secure_server(socket: Any, key: KeyFile) -> None:
    """Let `socket` prove to callers that it has `key`, and accept only those that the ZAP handler
    of its context accepts."""
    socket.curve_publickey = key.public.encode()
    socket.curve_secretkey = key.secret.encode()
    socket.curve_server = True
    # Without these two, ZeroMQ accepts every key if nobody answers its questions.
    socket.zap_domain = b"dynamo"
    socket.zap_enforce_domain = True


class OpenConnection(Protocol):
    """See `dynamo.net.transport.connection.Connection`."""

    def close(self) -> None: ...

    def leave_to_parent(self) -> None: ...


class SocketContext(zerorpc.Context):  # type: ignore[misc]
    """A context whose connections use `key`. When the key file changes, new connections use its new
    contents."""

    # pyzmq permits only attributes that the class declares.
    key: KeyFile | None
    cluster: Identity
    """The cluster that its servers belong to, and that its calls are meant for."""
    handshakes_failed: Counter[str]
    """By address, since the last call that had an answer."""
    handshake_s: dict[str, float]
    """By address, how long the last one took."""
    connections: set[OpenConnection]
    _next_key: Counter[str]
    _read_at: int
    _listened: int
    _id_prefix: bytes
    _id_numbers: Iterator[int]

    def __init__(self, key: KeyFile | None, cluster: Identity = ANY_CLUSTER) -> None:
        super().__init__()
        self.max_sockets = SOCKETS
        self.key = key
        self.cluster = cluster
        self.handshakes_failed = Counter()
        self.handshake_s = {}
        self.connections = set()
        self._next_key = Counter()
        self._listened = 0
        self._id_prefix = secrets.token_hex(8).encode()
        self._id_numbers = count()
        self._read_at = _modified_at(key)

    def socket(self, kind: int) -> GreenSocket:
        return GreenSocket(self, kind)

    def close(self) -> None:
        """End the context, in its hub. ZeroMQ would wait for ever for a connection that is open."""
        for connection in list(self.connections):
            connection.close()
        self.term()

    def leave_to_parent(self) -> None:
        """`close` in a forked child, where pyzmq only marks a socket or a context as closed."""
        for connection in list(self.connections):
            connection.leave_to_parent()
        self.term()

    def new_msgid(self) -> bytes:
        """The id of a message of zerorpc; every message needs one."""
        return b"%s%x" % (self._id_prefix, next(self._id_numbers))

    def connect(self, socket: Any, address: str, relay: str = "", ip: str = "") -> None:
        """Connect `socket` to the server at `address` ("host:port"), or to its socket in the folder
        `relay`. A host that has a name needs its `ip`: see `dynamo.host_names`."""
        if relay:
            socket.connect(f"ipc://{relay}/{address}")
            return
        self.reload_key()
        # ZeroMQ would report a silent server after 30 s just like one with another key. Calls have
        # timeouts of their own.
        socket.handshake_ivl = 0
        servers = server_keys(self.key)
        if self.key and (server := servers[self._next_key[address] % len(servers)]):
            secure_client(socket, self.key, server)
        socket.ipv6 = is_ipv6(address)
        socket.connect(f"tcp://{with_host(address, ip) if ip else address}")

    def listen(self, socket: Any, address: str) -> None:
        """Bind `socket` at `address`. With a key it serves only callers whose key is accepted
        (`dynamo.net.transport.access`)."""
        if self.key is not None and not self.key.accepts_plain:
            secure_server(socket, self.key)
            self._listened += 1
            told = f"{SERVERS}{self._listened}:{','.join(self.key.servers)}"
            socket.setsockopt(METADATA, told.encode())
        socket.ipv6 = is_ipv6(address)
        socket.bind(f"tcp://{address}")

    def learn_servers(self, frame: Any) -> None:
        """Store the servers' current keys, with which they begin each connection, in a person's key
        file: they are changing them. `frame` is of the connection's first message."""
        if self.key is None or self.key.role is Role.SERVER:
            return
        servers = self.key.servers
        with suppress(ZMQError):  # there is no further one
            for number in count(1):
                servers = tuple(frame.get(f"{SERVERS}{number}").split(","))
        if servers != self.key.servers:
            self.key = replace(self.key, servers=servers)
            if self.key.path:
                with suppress(OSError):  # the file may be read-only
                    keyfiles.replace(Path(self.key.path), self.key)
            self._read_at = _modified_at(self.key)

    def has_other_key(self, address: str) -> bool:
        """The server at `address` has closed a connection during the handshake. True if it has none
        of the keys that this context knows. If it has just ended, or changes its key, the next
        attempt shows that, with the next key."""
        self._next_key[address] += 1
        self.handshakes_failed[address] += 1
        return self.handshakes_failed[address] > len(server_keys(self.key))

    def reload_key(self) -> None:
        """Read the key file again if it has changed."""
        if self.key is None or self._read_at == (modified_at := _modified_at(self.key)):
            return
        self._read_at = modified_at
        try:
            self.key = keyfiles.read(self.key.path)
        except ConfigError as error:
            log.warning("the previous key stays in use: %s", error)


def _modified_at(key: KeyFile | None) -> int:
    """When the key file was changed; 0 if it is gone, or if there is none."""
    try:
        return Path(key.path).stat().st_mtime_ns if key and key.path else 0
    except OSError:
        return 0


@functools.cache
def shared() -> SocketContext:
    """The context of a server process, which has one hub."""
    return SocketContext(keyfiles.chosen())
