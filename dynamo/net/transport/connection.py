"""A zerorpc connection to a node that detects immediately when the node's process has exited.

A zerorpc call to a killed process waits for its full timeout, because ZeroMQ reconnects silently.
But ZeroMQ reports to a socket monitor. When a process exits, the kernel closes its connections, and
refuses new ones, within a millisecond. A slow or stopped process keeps its connections; only a
timeout detects that. The monitor also shows how long the handshake takes, and so the link's delay.
"""

import sys
import time
from collections.abc import Callable, Collection, Mapping
from contextlib import closing, suppress
from itertools import count
from typing import Any, TypeVar

import gevent
import gevent.event
import zerorpc
from gevent.hub import get_hub
from zmq.constants import NOBLOCK, PAIR, Event
from zmq.error import Again, ZMQError
from zmq.sugar.socket import Socket

import dynamo.release as release
from dynamo.addresses import host_of, ip_of
from dynamo.errors import Unreachable
from dynamo.host_names import look_up, problems
from dynamo.net.identity import Identity, Incompatible, refusal
from dynamo.net.transport.parts import Pace
from dynamo.net.transport.rpc_client import ROUND_TRIPS, Client, no_socket
from dynamo.net.transport.sockets import SocketContext

GONE = Event.DISCONNECTED | Event.CLOSED
"""The socket events for a closed connection and for a failed attempt to connect."""
REFUSED = Event.HANDSHAKE_FAILED_AUTH
"""The socket event for a server that does not accept the client's key."""
OTHER_KEY = Event.HANDSHAKE_FAILED_NO_DETAIL | Event.HANDSHAKE_FAILED_PROTOCOL
"""The socket events for a failed handshake, as when the server has a different key or none."""
SET_UP = Event.CONNECTED | Event.HANDSHAKE_SUCCEEDED
LOOKUP_POLL_S = (0.001, 0.05)
"""The initial and maximum interval for polling a DNS lookup.

The lookup's thread can't notify the gevent hub instead, because the hub may be gone by then.
"""

_numbers = count()

Result = TypeVar("Result")


class ConnectionLost(Unreachable):
    """The other end closed the connection; calls on it get no answer."""


class HandshakeFailed(ConnectionLost):
    """The connection was closed during the handshake.

    The server may use a different key, so the next connection tries the next known server key.
    """


class KeyRefused(ConnectionLost):
    """The server refuses the client's key, or uses no server key that the client knows."""


class Unresolved(ConnectionLost):
    """The name of the server's host is unknown, or its lookup takes too long."""


def resolve(address: str, timeout_s: float) -> str:
    """Return the IP address of the host in "host:port", or raise `Unresolved`.

    Only the calling greenlet is blocked.
    """
    ip = look_up(address)
    deadline = time.monotonic() + timeout_s
    wait_s, max_wait_s = LOOKUP_POLL_S
    while not ip.done() and time.monotonic() < deadline:
        gevent.sleep(wait_s)
        wait_s = min(2 * wait_s, max_wait_s)
    if not (ip.done() and ip.result()):
        raise Unresolved(problems([address]) or f"{address} was not resolved in time")
    return ip.result()


def version_in(status: Mapping[str, Any]) -> str:
    """Return the version in a node's status, or "" if it has none."""
    return str(status.get("process", {}).get("version", ""))


def on_connection(
    address: str,
    timeout_s: float,
    context: SocketContext,
    work: "Callable[[Connection], Result]",
    relay: str = "",
) -> Result:
    """Call `work` with a temporary connection, trying each known server key until one fits."""
    while True:
        with closing(Connection(address, timeout_s, context, relay)) as connection:
            try:
                return work(connection)
            except HandshakeFailed:
                continue


class Connection:
    """A connection to the server at `address` ("host:port"), which greenlets may share.

    If the host is a name rather than an IP address, connecting is deferred until the first use.
    `on_progress` is called in the gevent hub whenever a part of a large call or answer has
    arrived. Raises `Unreachable` if this process can't open another socket.
    """

    def __init__(
        self,
        address: str,
        timeout_s: float,
        context: SocketContext,
        relay: str = "",
        on_progress: Callable[[], None] | None = None,
    ) -> None:
        self._address = address
        self._relay = relay
        self._timeout_s = timeout_s
        self._context = context
        self._rpc = Client(timeout_s, context)
        self._rpc.on_progress = on_progress
        # Estimate the latency from the previous handshake with this address. The time to connect
        # may be misleading, because a tunnel accepts connections at once.
        self._rpc.allow_delay(context.handshake_s.pop(address, 0.0))
        self._began_at = 0.0
        """The monotonic time at which connecting began, or 0 before that."""
        self._is_reached = gevent.event.Event()
        """Set when the other machine has accepted or refused the connection."""
        self._node_version: str | None = None
        """The version in the node's status, once `_check_node_release` has asked for it."""
        self._callers: set[gevent.Greenlet] = set()
        """The greenlets that wait for an answer."""
        self.lost: tuple[type[ConnectionLost], str] | None = None
        """The error class and message for all further calls, once the connection is lost.

        Storing an exception object instead would create a reference cycle.
        """
        self._monitored = self._rpc.socket
        # Use a new name each time, because ZeroMQ does not release a closed name at once.
        monitor = f"inproc://connection-{next(_numbers)}"
        try:
            self._monitored.monitor(monitor, GONE | REFUSED | OTHER_KEY | SET_UP)
            self._events = Socket(context, PAIR)
        except ZMQError as error:
            self._monitored.disable_monitor()
            self._rpc.close()
            raise no_socket(error) from error
        # Don't limit the event queue: a full queue would block ZeroMQ's I/O thread, and with it
        # all sockets of the context.
        self._events.rcvhwm = 0
        self._events.connect(monitor)
        self._ready = get_hub().loop.io(self._events.FD, 1)
        self._ready.start(self._read_events)
        context.connections.add(self)
        self._read_events()  # ZeroMQ signals new events only after a read that found none
        if relay or ip_of(host_of(address)):
            self._connect(timeout_s)

    @property
    def cluster(self) -> Identity:
        """The server's cluster, once it has answered."""
        return self._rpc.cluster

    @property
    def fd(self) -> int:
        """The connection's file descriptor, or -1 until the server has answered."""
        return self._rpc.fd

    @property
    def pace(self) -> Pace:
        return self._rpc.pace

    def reach(self, timeout_s: float) -> None:
        """Raise `Unreachable` unless the other machine accepts or refuses the connection in time.

        Its kernel does that within one round trip, however busy the server process is.
        """
        self._connect(timeout_s)
        if not self._is_reached.wait(timeout_s) and self.lost is None:
            self._read_events()  # this process may have been too busy to notice the event
        if not self._is_reached.is_set():
            raise Unreachable(f"{self._address} can't be reached from here")

    def __call__(
        self,
        method: str,
        *args: object,
        timeout_s: float | None = None,
        protocols: Collection[str] = (),
    ) -> Any:
        """Call a method of the server, which must use the same versions of `protocols`.

        Raises `ConnectionLost` as soon as the connection is closed, `zerorpc.TimeoutExpired` after
        a silence of `timeout_s` (default: that of the connection), `Incompatible`, and
        `zerorpc.RemoteError`.
        """
        self._connect(timeout_s or self._timeout_s)
        if self.lost is not None:
            raise _error(self.lost)
        caller = gevent.getcurrent()
        self._callers.add(caller)
        try:
            answer = self._rpc(method, *args, timeout=timeout_s, protocols=protocols)
            self._context.handshakes_failed.pop(self._address, None)
            if "client" in protocols and not self._rpc.release:
                self._check_node_release(timeout_s)
            return answer
        except zerorpc.RemoteError as error:
            raise refusal(self._address, error.name, error.msg) or error from None
        finally:
            self._callers.discard(caller)

    def _check_node_release(self, timeout_s: float | None) -> None:
        """Raise `Incompatible` if the node is too old, which its protocol numbers don't show.

        A client's first request to a cluster only reads the ring, so it has changed nothing.
        """
        if self._node_version is None:
            self._node_version = version_in(self._rpc("status", timeout=timeout_s))
        if reason := release.too_old(f"the node at {self._address}", self._node_version):
            raise Incompatible(reason)

    def close(self) -> None:
        """Close the connection. Never blocks, and may be called twice.

        The monitor is closed first, because a context waits for all its sockets when it ends.
        """
        if not self._monitored.closed:
            self._monitored.disable_monitor()
            self._close_sockets()

    def leave_to_parent(self) -> None:
        """Close the connection in a forked child, without touching the socket monitor.

        ZeroMQ's I/O thread may have held the monitor's lock at the time of the fork.
        """
        self.lost = (
            ConnectionLost,
            f"the connection to {self._address} belongs to the parent process",
        )
        self._close_sockets()

    def _close_sockets(self) -> None:
        self._context.connections.discard(self)
        self._ready.stop()
        self._ready.close()
        self._events.close(linger=0)
        self._rpc.close()

    def _connect(self, timeout_s: float) -> None:
        if self._began_at:
            return
        ip = "" if self._relay else resolve(self._address, timeout_s)
        if self._monitored.closed:
            raise ConnectionLost(f"the connection to {self._address} was closed")
        if not self._began_at:  # else another greenlet was faster
            self._began_at = time.monotonic()
            self._rpc.connect(self._address, self._relay, ip)

    def _read_events(self) -> None:
        """Process the socket monitor's events.

        If the connection is lost, raise the error in all greenlets that wait for an answer.
        """
        with suppress(Again):
            while self.lost is None:
                event, _ = self._events.recv_multipart(NOBLOCK)
                self._on_event(Event(int.from_bytes(event[:2], sys.byteorder)))
        if self.lost is not None:
            self._ready.stop()
            self._monitored.disable_monitor()  # each attempt to connect again would add an event
            for caller in list(self._callers):
                caller.throw(_error(self.lost))

    def _on_event(self, event: Event) -> None:
        self._is_reached.set()
        if event not in SET_UP:
            self.lost = self._reason(event)
            return
        took_s = time.monotonic() - self._began_at
        if event is Event.CONNECTED:
            self._rpc.allow_delay(ROUND_TRIPS * took_s)
        else:
            self._rpc.allow_delay(took_s)
            self._context.handshake_s[self._address] = took_s

    def _reason(self, event: Event) -> tuple[type[ConnectionLost], str]:
        key = self._context.key
        if event in REFUSED and key is not None:
            return KeyRefused, (
                f"the server at {self._address} does not accept {key}: it was revoked, or is for "
                "another cluster; ask an administrator of the cluster for a key"
            )
        tried = self._rpc.server_key
        if event in OTHER_KEY and not self._context.has_other_key(self._address, tried):
            return HandshakeFailed, f"the server at {self._address} closed the connection at once"
        if event in OTHER_KEY and key is None:
            return KeyRefused, (
                f"the server at {self._address} needs a key: name a key file with DYNAMO_KEY"
            )
        if event in OTHER_KEY:
            return KeyRefused, (
                f"the server at {self._address} has no keys, or its key is not listed in {key}; "
                "use this cluster's key file, or unset DYNAMO_KEY if the cluster has no keys"
            )
        self._context.handshakes_failed.pop(self._address, None)
        if event is Event.CLOSED:
            return ConnectionLost, f"nothing listens at {self._address}"
        return ConnectionLost, f"the server at {self._address} has ended"


def _error(lost: tuple[type[ConnectionLost], str]) -> ConnectionLost:
    kind, reason = lost
    return kind(reason)
