"""A ZeroMQ context that sets up the transport and the encryption of its sockets.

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
"""The socket option ZMQ_METADATA, which adds a property to each connection's handshake."""
SERVERS = "X-Servers-"
"""The name prefix of the handshake property that lists the public keys of the cluster's servers.

ZeroMQ can't change a property, so each update appends a higher number to the name.
"""

log = logging.getLogger("dynamo.access")

SOCKETS = 1 << 14
"""Maximum number of sockets of a context, enough for 5,000 links; ZeroMQ's default is 1,023."""


def new_key(
    name: str, role: Role = Role.SERVER, *, cluster: str, servers: tuple[str, ...] = ()
) -> KeyFile:
    """Generate a key pair, and return it as a key file's contents.

    `servers` are the public keys of the cluster's servers. Without them, the new key is the first
    server key of a new cluster.
    """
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
    """Derive a (public, secret) key pair from 32 secret bytes."""
    secret = z85.encode(seed)
    return curve_public(secret).decode(), secret.decode()


def server_keys(key: KeyFile | None) -> tuple[str, ...]:
    """Return the server public keys that the holder of `key` accepts; "" means no encryption."""
    if key is None:
        return ("",)
    return (*key.servers, *([""] if time.time() < key.plain_until else []))


def secure_client(socket: Any, key: KeyFile, server: str) -> None:
    """Make `socket` authenticate with `key`, and trust only the server public key `server`."""
    socket.curve_publickey = key.public.encode()
    socket.curve_secretkey = key.secret.encode()
    socket.curve_serverkey = server.encode()


def secure_server(socket: Any, key: KeyFile) -> None:
    """Make `socket` a CURVE server with `key`, whose callers the context's ZAP handler checks."""
    socket.curve_publickey = key.public.encode()
    socket.curve_secretkey = key.secret.encode()
    socket.curve_server = True
    # Without these two options, ZeroMQ accepts every key if no authentication handler is running.
    socket.zap_domain = b"dynamo"
    socket.zap_enforce_domain = True


class OpenConnection(Protocol):
    """The methods of `connection.Connection` that a context needs in order to close it."""

    def close(self) -> None: ...

    def leave_to_parent(self) -> None: ...


class SocketContext(zerorpc.Context):  # type: ignore[misc]
    """A ZeroMQ context whose connections are authenticated with `key`.

    If the key file changes, new connections use its new contents. `may_be_stale` says that the
    file may have changed since `key` was read, as for a client that connects again after a fork.
    """

    # pyzmq permits only attributes that the class declares.
    key: KeyFile | None
    cluster: Identity
    """The cluster that this context's servers belong to, and that its calls are meant for."""
    handshakes_failed: dict[str, Counter[str]]
    """The failed handshakes with each address since its last successful call, by server key."""
    handshake_s: dict[str, float]
    """The duration of the latest handshake with each address."""
    connections: set[OpenConnection]
    _next_key: dict[str, str]
    _read_at: int
    _listened: int
    _id_prefix: bytes
    _id_numbers: Iterator[int]

    def __init__(
        self, key: KeyFile | None, cluster: Identity = ANY_CLUSTER, *, may_be_stale: bool = False
    ) -> None:
        super().__init__()
        self.max_sockets = SOCKETS
        self.key = key
        self.cluster = cluster
        self.handshakes_failed = {}
        self.handshake_s = {}
        self.connections = set()
        self._next_key = {}
        self._listened = 0
        self._id_prefix = secrets.token_hex(8).encode()
        self._id_numbers = count()
        self._read_at = 0 if may_be_stale else _modified_at(key)

    def socket(self, kind: int) -> GreenSocket:
        return GreenSocket(self, kind)

    def close(self) -> None:
        """Close all connections and terminate the context. Call it in the sockets' own thread."""
        # ZeroMQ's `term` would wait forever for a connection that is still open.
        for connection in list(self.connections):
            connection.close()
        self.term()

    def leave_to_parent(self) -> None:
        """Close the context in a forked child, where pyzmq leaves the parent's sockets intact."""
        for connection in list(self.connections):
            connection.leave_to_parent()
        self.term()

    def _reset_msgid(self) -> None:
        """Replace zerorpc's method, which draws from the program's global random generator."""

    def new_msgid(self) -> bytes:
        """Return a new unique id for a zerorpc message."""
        return b"%s%x" % (self._id_prefix, next(self._id_numbers))

    def connect(self, socket: Any, address: str, relay: str = "", ip: str = "") -> str:
        """Connect `socket` to the server at `address`, or to its proxy in the folder `relay`.

        If `address` has a host name, pass the resolved `ip` too: see `dynamo.host_names`.
        Returns the server key to pass to `has_other_key` if the handshake fails.
        """
        self.reload_key()
        servers = server_keys(self.key)
        server = self._next_key[address] if self._next_key.get(address) in servers else servers[0]
        if relay:
            socket.connect(f"ipc://{relay}/{address}")
            return server
        # Disable the handshake timeout, because ZeroMQ reports it just like a key mismatch.
        # Calls have their own timeouts.
        socket.handshake_ivl = 0
        if self.key and server:
            secure_client(socket, self.key, server)
        socket.ipv6 = is_ipv6(address)
        socket.connect(f"tcp://{with_host(address, ip) if ip else address}")
        return server

    def listen(self, socket: Any, address: str) -> None:
        """Bind `socket` to `address`.

        If the context has a key, callers must authenticate (`dynamo.net.transport.access`).
        """
        if self.key is not None and not self.key.accepts_plain:
            secure_server(socket, self.key)
            self._listened += 1
            metadata = f"{SERVERS}{self._listened}:{','.join(self.key.servers)}"
            socket.setsockopt(METADATA, metadata.encode())
        socket.ipv6 = is_ipv6(address)
        socket.bind(f"tcp://{address}")

    def learn_servers(self, frame: Any) -> None:
        """Update a user's key file with the server keys that a connection's handshake announced.

        This lets users follow a rotation of the servers' keys. `frame` is a ZeroMQ frame of the
        connection's first message.
        """
        if self.key is None or self.key.role is Role.SERVER:
            return
        servers = self.key.servers
        with suppress(ZMQError):  # raised after the highest-numbered, and so latest, property
            for number in count(1):
                servers = tuple(frame.get(f"{SERVERS}{number}").split(","))
        if servers != self.key.servers:
            self.key = replace(self.key, servers=servers)
            if self.key.path:
                with suppress(OSError):  # the file may be read-only
                    keyfiles.replace(Path(self.key.path), self.key)
            self._read_at = _modified_at(self.key)

    def has_other_key(self, address: str, tried: str) -> bool:
        """Record a failed handshake, and return whether each known server key has failed twice.

        The next connection to `address` tries the key with the fewest failures. A single failure
        proves nothing, because the server may have just exited or be changing its key.
        """
        failures = self.handshakes_failed.setdefault(address, Counter())
        failures[tried] += 1
        self._next_key[address] = min(server_keys(self.key), key=failures.__getitem__)
        return failures[self._next_key[address]] >= 2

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
    """Return the key file's modification time in nanoseconds, or 0 if there is no file."""
    try:
        return Path(key.path).stat().st_mtime_ns if key and key.path else 0
    except OSError:
        return 0


@functools.cache
def shared() -> SocketContext:
    """Return the process-wide socket context, for servers, which have a single event loop."""
    return SocketContext(keyfiles.chosen())
