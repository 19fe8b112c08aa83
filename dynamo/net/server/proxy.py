"""A proxy through which sandboxed processes reach the nodes of a cluster, and nothing else.

These processes run in their own network namespace, without TCP, but can use a folder that is
mounted for them. The proxy runs in a trusted process and opens endpoints. An endpoint is a folder
with a Unix socket for each member, named by its address ("host:port"). The socket serves zerorpc's
`exchange` as a node does; permitted requests (`dynamo.net.server.permissions`) are forwarded to the
node over TCP.
"""

import os
from collections import OrderedDict
from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import Any

import gevent
from gevent.lock import BoundedSemaphore
from msgspec.structs import replace
from zmq.error import ZMQError

import dynamo.keyfiles as keyfiles
from dynamo import release
from dynamo.errors import Overloaded
from dynamo.net import wire
from dynamo.net.client.ring_refresh import REFRESH_S, REQUEST_ID
from dynamo.net.identity import Identity
from dynamo.net.server.permissions import filter_frame, refusal_for_task
from dynamo.net.transport.connection import Connection
from dynamo.net.transport.hub import HubThread
from dynamo.net.transport.link import HOLD_S, SILENCE_S
from dynamo.net.transport.probe import ask
from dynamo.net.transport.rpc import Server
from dynamo.net.transport.sockets import SocketContext
from dynamo.protocol.messages import GetRing, GetRingReply

CALLERS = 16
"""Maximum number of connections from one endpoint to one node; each caller has its own."""
_FRAMES = 4
"""Maximum number of frames that a socket forwards at the same time; each may be large."""
_FRAME_BYTES = wire.FRAME_LIMIT_BYTES + (1 << 20)
"""Maximum size of a frame. Clients send at most the frame limit, or one value."""
_WAITING = 2
"""Maximum number of frames queued in the proxy per connection; the rest wait at the sender."""


class Proxy:
    """Opens endpoints to the members of the cluster that the nodes at `seeds` belong to.

    The proxy runs in its own thread and refreshes the list of members until it is closed.
    `cluster` is the required cluster name, as in `dynamo.net.client.Client`.
    """

    def __init__(self, seeds: Sequence[str], cluster: str = "") -> None:
        self._context = SocketContext(keyfiles.chosen(), Identity(cluster))
        self._members = frozenset(seeds)
        self._endpoints: set[ProxyEndpoint] = set()
        self._hub = HubThread("store-relay")
        self._refresher = self._hub.call(lambda: gevent.spawn(self._refresh, seeds))

    def __enter__(self) -> "Proxy":
        return self

    def __exit__(self, *error: object) -> None:
        self.close()

    def endpoint(self, folder: str | Path) -> "ProxyEndpoint":
        """Open an endpoint with its sockets in the new folder `folder`. Thread-safe.

        Raises OSError if the folder or a socket can't be created.
        """
        endpoint = ProxyEndpoint(Path(folder), self._context, self._close_endpoint)
        self._hub.call(lambda: self._open(endpoint))
        return endpoint

    def close(self) -> None:
        self._hub.call(self._stop)
        self._hub.close()
        self._context.destroy(linger=0)

    def _stop(self) -> None:
        self._refresher.kill()
        for endpoint in list(self._endpoints):
            self._remove(endpoint)

    def _open(self, endpoint: "ProxyEndpoint") -> None:
        Path(endpoint.folder).mkdir(mode=0o700)
        self._endpoints.add(endpoint)
        try:
            endpoint.serve(self._members)
        except OSError:
            self._remove(endpoint)
            raise

    def _close_endpoint(self, endpoint: "ProxyEndpoint") -> None:
        self._hub.call(lambda: self._remove(endpoint))

    def _remove(self, endpoint: "ProxyEndpoint") -> None:
        self._endpoints.discard(endpoint)
        endpoint.serve([])
        with suppress(FileNotFoundError):
            Path(endpoint.folder).rmdir()

    def _refresh(self, seeds: Sequence[str]) -> None:
        while True:
            for address in list(dict.fromkeys([*self._members, *seeds])):
                reply = ask(address, GetRing(REQUEST_ID), SILENCE_S, self._context, pin=True)
                if isinstance(reply, GetRingReply):
                    self._members = frozenset(reply.addresses.values())
                    for endpoint in list(self._endpoints):
                        with suppress(OSError):  # the next refresh tries again
                            endpoint.serve(self._members)
                    break
            gevent.sleep(REFRESH_S)


class ProxyEndpoint:
    """A folder of Unix sockets through which a task may read all keys and write some."""

    def __init__(
        self, folder: Path, context: SocketContext, close: Callable[["ProxyEndpoint"], None]
    ) -> None:
        self.folder = str(folder)
        self._context = context
        self._close = close
        self._writable: tuple[str, ...] = ()
        self._sockets: dict[str, _NodeSocket] = {}

    def allow(self, prefixes: Iterable[str]) -> None:
        """Allow writes only to keys with one of `prefixes`. A new endpoint allows no writes."""
        self._writable = tuple(prefixes)

    def close(self) -> None:
        """Close all connections and remove the folder. Thread-safe."""
        self._close(self)

    def serve(self, addresses: Iterable[str]) -> None:
        """Open and close sockets so that there is exactly one for each node address.

        Must be called in the proxy's thread.
        """
        wanted = set(addresses)
        for address in self._sockets.keys() - wanted:
            self._sockets.pop(address).close()
            Path(self.folder, address).unlink(missing_ok=True)
        for address in wanted - self._sockets.keys():
            path = Path(self.folder, address)
            try:
                socket = _NodeSocket(path, address, lambda: self._writable, self._context)
            except ZMQError as error:
                reason = os.strerror(error.errno)
                raise OSError(error.errno, f"can't create the socket {path}: {reason}") from error
            self._sockets[address] = socket


class _NodeSocket:
    """A Unix socket that forwards a sandboxed task's requests to one node."""

    def __init__(
        self,
        path: Path,
        address: str,
        writable: Callable[[], tuple[str, ...]],
        context: SocketContext,
    ) -> None:
        self._connections = _Connections(address, context)
        service = _Service(self._connections, writable)
        self._rpc = Server(
            service, _FRAME_BYTES, calls_at_once=_FRAMES, waiting=_WAITING, context=context
        )
        try:
            self._rpc.bind(f"ipc://{path}")
        except ZMQError:
            self._rpc.close()
            raise
        self._greenlet = gevent.spawn(self._rpc.run)

    def close(self) -> None:
        self._greenlet.kill()
        self._rpc.close()
        self._connections.close()


class _Service:
    """The calls that a proxy socket serves. zerorpc publishes every public method."""

    def __init__(
        self, connections: "_Connections", writable: Callable[[], tuple[str, ...]]
    ) -> None:
        self._connections = connections
        self._writable = writable

    def exchange(self, frame: bytes) -> Any:
        """Forward the permitted requests of a frame, and return the replies; refuse the others.

        See `dynamo.net.wire`.
        """
        permitted, refusals = filter_frame(wire.decode(frame), refusal_for_task(self._writable()))
        # A client reconnects after reaching the wrong node. Including its connection id in
        # the name makes the proxy open a new connection too.
        with self._connections.acquire(f"{permitted.address} {permitted.connection}") as connection:
            sent = wire.encode(permitted) if refusals else frame
            answer = connection("exchange", sent, protocols=release.CLIENT_TO_NODE)
        if not refusals:
            return answer
        replies = wire.decode(answer)
        return wire.encode(replace(replies, envelopes=[*replies.envelopes, *refusals]))


class _Connections:
    """The proxy's TCP connections to one node, one for each caller."""

    def __init__(self, address: str, context: SocketContext) -> None:
        self._address = address
        self._context = context
        self._by_caller: OrderedDict[str, tuple[Connection, BoundedSemaphore]] = OrderedDict()
        """Each caller's connection and the lock held while using it, least recently used first."""

    @contextmanager
    def acquire(self, caller: str) -> Iterator[Connection]:
        """Lock and yield the caller's connection for one exchange.

        An error closes the connection, and the next call opens a new one.
        """
        if caller not in self._by_caller:
            self._close_one_if_full()
            connection = Connection(self._address, HOLD_S + SILENCE_S, self._context)
            self._by_caller[caller] = connection, BoundedSemaphore()
        self._by_caller.move_to_end(caller)
        connection, lock = self._by_caller[caller]
        with lock:
            try:
                yield connection
            except BaseException:
                if self._by_caller.get(caller, (None,))[0] is connection:
                    del self._by_caller[caller]
                connection.close()
                raise

    def _close_one_if_full(self) -> None:
        """Close the connection that has been idle longest if there are `CALLERS` of them."""
        if len(self._by_caller) < CALLERS:
            return
        idle = next(
            (caller for caller, (_, lock) in self._by_caller.items() if not lock.locked()), None
        )
        if idle is None:
            raise Overloaded(f"{CALLERS} callers are using {self._address} already")
        self._by_caller.pop(idle)[0].close()

    def close(self) -> None:
        while self._by_caller:
            self._by_caller.popitem()[1][0].close()
