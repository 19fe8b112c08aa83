"""Tells stopped clients from dead ones, by their connections.

A client with an upload calls a few nodes regularly (`dynamo.net.client.presence`). If the calls end
and the connection stays open, its process is stopped, or its machine sleeps or is dead: the kernel
closes the connections of a process that ends. Keepalive probes end those of a machine that has
restarted, or that stays silent for very long.

ZeroMQ closes its handle of a connection that answers no pings, which a stopped process can't. So
the witness has a handle of its own.
"""

import secrets
import socket
import time
from dataclasses import dataclass

import gevent

from dynamo.net.client.presence import CALL_S
from dynamo.net.transport import tcp

QUIET_S = 2 * CALL_S
"""A client that has not called for so long does not run. It is less than half of the shortest
lease, so the collector hears of the stop in time."""
CONFIRM_S = 30.0
"""How long the first call on a connection waits for the second."""


@dataclass
class _Watched:
    client: str
    number: int
    """The client's number for this connection."""
    connection: socket.socket
    heard_at: float
    is_confirmed: bool = False
    """True after a second call. A call names its connection by the number of a file, which another
    connection may have by the time that it is handled; but then no second call follows."""


class Witness:
    """The watched connections of one node, in its hub. A client's machine counts as dead when it
    has not answered for `timeout_s`."""

    def __init__(self, timeout_s: float) -> None:
        self.id = secrets.token_hex(8)
        self._timeout_s = timeout_s
        self._watched: dict[object, _Watched] = {}
        """By the addresses of the connection."""
        self._greenlet = gevent.spawn(self._run)

    def heard(self, client: str, number: int, fd: int) -> None:
        """`client` has called on the connection `fd`. Raises `OSError` if that is gone."""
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
        """The clients that are connected, and don't call."""
        self._forget_closed()
        since = time.monotonic() - QUIET_S
        watched = [one for one in self._watched.values() if one.is_confirmed]
        running = {one.client for one in watched if one.heard_at >= since}
        return sorted({one.client for one in watched} - running)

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
        for ends, one in list(self._watched.items()):
            is_wanted = one.is_confirmed or one.heard_at >= since
            if not (is_wanted and tcp.is_open(one.connection)):
                self._watched.pop(ends).connection.close()
