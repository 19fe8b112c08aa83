"""Distinguishes paused clients from dead clients by watching their TCP connections.

An uploading client calls a few nodes regularly (`dynamo.net.client.presence`). The kernel
closes the connections of a process that ends. So if the calls cease but the connection stays
open, the process is paused, or its machine is asleep or dead. TCP keepalive closes the
connections of a machine that has restarted or stays silent for very long.

ZeroMQ closes a connection whose peer answers no pings, and a paused process can't answer.
So the witness keeps the connection open through a duplicate file descriptor.
"""

import secrets
import socket
import time
from dataclasses import dataclass

import gevent

from dynamo.net.client.presence import CALL_S
from dynamo.net.transport import tcp

QUIET_S = 2 * CALL_S
"""How long a connected client must be silent to be considered paused.

This is less than half of the shortest upload lease, so the collector learns of the pause
before the lease expires.
"""
CONFIRM_S = 30.0
"""How long a new connection is watched if no second call confirms which client it belongs to."""


@dataclass
class _Watched:
    client: str
    number: int
    """The client's number for this connection."""
    connection: socket.socket
    heard_at: float
    is_confirmed: bool = False
    """Whether a second call has confirmed that the connection belongs to `client`.

    A call identifies its connection by a file descriptor, which may have been reused by the
    time the call is handled. In that case no second call from this client follows on it.
    """


class Witness:
    """Watches the connections of uploading clients to one node, to find paused clients.

    It runs in the node's gevent hub. A client's machine is considered dead when it has not
    answered keepalive probes for `timeout_s`.
    """

    def __init__(self, timeout_s: float) -> None:
        self.id = secrets.token_hex(8)
        self._timeout_s = timeout_s
        self._watched: dict[object, _Watched] = {}
        """The watched connections, by the addresses of their two ends."""
        self._greenlet = gevent.spawn(self._run)

    def heard(self, client: str, number: int, fd: int) -> None:
        """Record a call from `client` on the connection `fd`. Raises `OSError` if it is closed."""
        ends = tcp.ends_of(fd)
        if ends is None:
            raise ConnectionError("the connection is closed")
        watched = self._watched.get(ends)
        if watched is None:
            self._watched[ends] = _Watched(client, number, tcp.duplicate(fd), time.monotonic())
        elif (watched.client, watched.number) == (client, number):
            if not watched.is_confirmed:
                tcp.keep_alive(watched.connection, self._timeout_s)
            watched.heard_at = time.monotonic()
            watched.is_confirmed = True
        else:
            raise ConnectionError("the connection stands for another client")

    def stopped(self) -> list[str]:
        """Return the clients that are still connected but have not called for `QUIET_S`."""
        self._forget_closed()
        since = time.monotonic() - QUIET_S
        watched = [entry for entry in self._watched.values() if entry.is_confirmed]
        running = {entry.client for entry in watched if entry.heard_at >= since}
        return sorted({entry.client for entry in watched} - running)

    def close(self) -> None:
        self._greenlet.kill()
        while self._watched:
            self._watched.popitem()[1].connection.close()

    def _run(self) -> None:
        while True:
            gevent.sleep(CALL_S)
            self._forget_closed()

    def _forget_closed(self) -> None:
        since = time.monotonic() - CONFIRM_S
        for ends, watched in list(self._watched.items()):
            is_wanted = watched.is_confirmed or watched.heard_at >= since
            if not (is_wanted and tcp.is_open(watched.connection)):
                self._watched.pop(ends).connection.close()
