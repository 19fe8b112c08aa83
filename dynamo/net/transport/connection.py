"""A zerorpc connection to a node that detects immediately when the node's process has exited.

A zerorpc call to a killed process waits for its full timeout, because ZeroMQ reconnects silently.
But ZeroMQ reports to a socket monitor. When a process exits, the kernel closes its connections, and
refuses new ones, within a millisecond. A slow or stopped process keeps its connections; only a
timeout detects that. The monitor also shows how long the handshake takes, and so the link's delay.
"""

import sys
import time
from collections.abc import Callable, Iterable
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

from dynamo.addresses import host_of, ip_of
from dynamo.errors import Unreachable
from dynamo.host_names import look_up, problems
from dynamo.net.identity import Identity, refusal
from dynamo.net.transport.parts import Pace
from dynamo.net.transport.rpc_client import ROUND_TRIPS, Client, no_socket
from dynamo.net.transport.sockets import SocketContext

GONE = Event.DISCONNECTED | Event.CLOSED
"""A connection was closed, or an attempt to connect failed."""
REFUSED = Event.HANDSHAKE_FAILED_AUTH
"""The server does not accept the key."""
OTHER_KEY = Event.HANDSHAKE_FAILED_NO_DETAIL | Event.HANDSHAKE_FAILED_PROTOCOL
"""The connection was closed during the handshake: the server has another key, or no key."""
SET_UP = Event.CONNECTED | Event.HANDSHAKE_SUCCEEDED
LOOKUP_POLL_S = (0.001, 0.05)
"""First and longest interval. A lookup's thread can't wake a hub, which may be gone by then."""

_numbers = count()

Result = TypeVar("Result")


class ConnectionLost(Unreachable):
    """The other end closed the connection; calls on it get no answer."""


class HandshakeFailed(ConnectionLost):
    """The connection was closed before any call: the server may have another key, and the next
    connection tries that."""


class KeyRefused(ConnectionLost):
    """The server does not accept the key of this connection, or has none that it knows."""


class Unresolved(ConnectionLost):
    """The name of the server's host is unknown, or its lookup takes too long."""


def resolve(address: str, timeout_s: float) -> str:
    """The IP address of the host in "host:port". Blocks only its greenlet. Raises `Unresolved`."""
    ip = look_up(address)
    deadline = time.monotonic() + timeout_s
    wait_s, longest_s = LOOKUP_POLL_S
    while not ip.done() and time.monotonic() < deadline:
        gevent.sleep(wait_s)
        wait_s = min(2 * wait_s, longest_s)
    if not (ip.done() and ip.result()):
        raise Unresolved(problems([address]) or f"{address} was not resolved in time")
    return ip.result()


def on_connection(
    address: str,
    timeout_s: float,
    context: SocketContext,
    work: "Callable[[Connection], Result]",
    relay: str = "",
) -> Result:
    """Call `work` with a new connection, for which it tries all keys that the server may have."""
    while True:
        with closing(Connection(address, timeout_s, context, relay)) as connection:
            try:
                return work(connection)
            except HandshakeFailed:
                continue


class Connection:
    """A connection to the server at `address` ("host:port"), for any number of greenlets.
    If the host has a name, it connects at its first use.

    `on_progress` is called in the hub whenever a part of a large call or answer has arrived. Raises
    `Unreachable` if this process can have no further socket.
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
        # A tunnel accepts connections at once, so only an earlier handshake tells its delay.
        self._rpc.allow_delay(context.handshake_s.pop(address, 0.0))
        self._began_at = 0.0
        """When it began to connect."""
        self._is_reached = gevent.event.Event()
        """Set when the other machine has accepted or refused the connection."""
        self._callers: set[gevent.Greenlet] = set()
        """The greenlets that wait for an answer."""
        self.lost: tuple[type[ConnectionLost], str] | None = None
        """The error of all further calls, once the other end has closed the connection. It is not
        kept as an exception: that would be a reference cycle."""
        self._monitored = self._rpc.socket
        monitor = f"inproc://connection-{next(_numbers)}"  # names stay in use for a while
        try:
            self._monitored.monitor(monitor, GONE | REFUSED | OTHER_KEY | SET_UP)
            self._events = Socket(context, PAIR)
        except ZMQError as error:
            self._monitored.disable_monitor()
            self._rpc.close()
            raise no_socket(error) from error
        # No limit: a full queue would block ZeroMQ's thread, and so all sockets of the context.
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
        """The number of its file, once the server has answered."""
        return self._rpc.fd

    @property
    def pace(self) -> Pace:
        return self._rpc.pace

    def reach(self, timeout_s: float) -> None:
        """Raise `Unreachable` unless the other machine reacts in time. That takes one round trip,
        however busy its server is."""
        self._connect(timeout_s)
        if not self._is_reached.wait(timeout_s) and self.lost is None:
            self._read_events()  # this process may have been busy
        if not self._is_reached.is_set():
            raise Unreachable(f"{self._address} can't be reached from here")

    def __call__(
        self,
        method: str,
        *args: object,
        timeout_s: float | None = None,
        protocols: Iterable[str] = (),
    ) -> Any:
        """Call a method of the server, which must have our numbers for `protocols`.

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
            return answer
        except zerorpc.RemoteError as error:
            raise refusal(self._address, error.name, error.msg) or error from None
        finally:
            self._callers.discard(caller)

    def close(self) -> None:
        """Close the connection. Never blocks, and may be called twice.

        The monitor is closed first, because a context waits for all its sockets when it ends.
        """
        if not self._monitored.closed:
            self._monitored.disable_monitor()
            self._close_sockets()

    def leave_to_parent(self) -> None:
        """`close` in a forked child, which must not touch the monitor: ZeroMQ's thread may have
        held its lock at the fork."""
        self.lost = ConnectionLost, f"the connection to {self._address} is of the parent process"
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
        """Read the monitor's events, in the hub. If the connection is closed, interrupt the callers
        that wait for an answer, as a timeout would."""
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
        if event in OTHER_KEY and not self._context.has_other_key(self._address):
            return HandshakeFailed, f"the server at {self._address} closed the connection at once"
        if event in OTHER_KEY:
            return KeyRefused, (
                f"the server at {self._address} needs a key: name a key file with DYNAMO_KEY"
                if key is None
                else f"the server at {self._address} has no keys, or other ones than {key} names; "
                "name the right key file, or for a cluster without keys unset DYNAMO_KEY"
            )
        self._context.handshakes_failed.pop(self._address, None)
        if event is Event.CLOSED:
            return ConnectionLost, f"nothing listens at {self._address}"
        return ConnectionLost, f"the server at {self._address} has ended"


def _error(lost: tuple[type[ConnectionLost], str]) -> ConnectionLost:
    kind, reason = lost
    return kind(reason)
