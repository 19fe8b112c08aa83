"""Detects dead workers quickly, by noticing that their connections have closed.

The kernel closes a dead process's connections long before any timeout, and ZeroMQ reports that
to a monitor of the server's socket.

A live worker closes a connection to a master only after it has opened another. So a closed
connection without a further report means that the process has ended.
"""

import sys
from collections.abc import Callable
from itertools import count
from typing import Any

import gevent
from zmq.constants import PAIR, Event

from dynamo.net.transport.sockets import SocketContext

_numbers = count()


class Departures:
    """Calls `on_closed` from a greenlet whenever a connection to a server's `socket` closes.

    The argument is the id that `dynamo.net.transport.access.connection` holds during a call.
    """

    def __init__(
        self, socket: Any, context: SocketContext, on_closed: Callable[[int], None]
    ) -> None:
        self._monitored = socket
        monitor = f"inproc://departures-{next(_numbers)}"
        socket.monitor(monitor, Event.DISCONNECTED)
        self._events = context.socket(PAIR)
        self._events.linger = 0
        self._events.connect(monitor)
        self._reader = gevent.spawn(self._read, on_closed)

    def close(self) -> None:
        """Stop monitoring. Call this before closing the server's socket."""
        self._reader.kill()
        self._monitored.disable_monitor()
        self._events.close()

    def _read(self, on_closed: Callable[[int], None]) -> None:
        while True:
            event, _address = self._events.recv_multipart()
            # A monitor event is two bytes for its type, then four for the file descriptor.
            on_closed(int.from_bytes(event[2:6], sys.byteorder))
