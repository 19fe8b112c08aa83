"""Connections by which nodes see that a client's process exists, even while it is stopped.

The collector keeps the chunks of such a client's upload. The connections carry only a periodic
call (`dynamo.net.server.client_liveness`). The client's ordinary links can't serve this purpose,
because they close their connection after each timeout.
"""

import os
import time
from collections.abc import Callable
from contextlib import ExitStack, closing, suppress
from functools import partial
from itertools import count

import gevent
import zerorpc
from gevent.event import Event
from gevent.pool import Group

from dynamo.errors import Unreachable
from dynamo.net.client.ring_refresh import RingRefresh
from dynamo.net.transport import tcp
from dynamo.net.transport.connection import Connection, HandshakeFailed
from dynamo.net.transport.sockets import SocketContext
from dynamo.net.transport.supervision import supervised

WITNESSES = 3
"""How many nodes to stay connected to. A stopped process can't reconnect if a node restarts."""
CALL_S = 2.0
"""The time between two calls on a connection."""
RETRY_S = 0.5
TIMEOUT_S = 10.0

_FAILURES = (Unreachable, zerorpc.TimeoutExpired, zerorpc.RemoteError)


class _Forks:
    """Closes the connections in a forked child, where they would outlive their process."""

    def __init__(self) -> None:
        self.count = 0
        self._ends: dict[int, object] = {}
        os.register_at_fork(after_in_parent=self._note, after_in_child=self._close_all)

    def close_in_children(self, fd: int) -> None:
        if ends := tcp.ends_of(fd):
            self._ends[fd] = ends

    def _note(self) -> None:
        self.count += 1

    def _close_all(self) -> None:
        while self._ends:
            fd, ends = self._ends.popitem()
            if tcp.ends_of(fd) == ends:  # else it was closed, and the number may be reused
                os.close(fd)


_forks = _Forks()


class Presence:
    """Keeps the client `me` connected to a few nodes, which then witness that it exists.

    It runs in the client's hub thread.
    """

    def __init__(
        self, me: str, ring_refresh: RingRefresh, context: SocketContext, relay: str
    ) -> None:
        self.witnesses: list[str] = []
        """The id of the node process behind each connection. Any thread may copy this list.

        A failed connection is included until it has been replaced.
        """
        self._me = me
        self._ring_refresh = ring_refresh
        self._context = context
        self._relay = relay
        self._numbers = count()
        self._is_needed: Callable[[], bool] = bool
        self._was_asked = Event()
        self._is_awaited = Event()
        self._is_ready = Event()
        self._first_tries: list[bool] = []
        """For each connection's greenlet, whether its first attempt to connect succeeded."""
        self._in_use: set[str] = set()
        self._failed_at: dict[str, float] = {}
        """When the connection to each address last failed."""
        self._keepers = Group()
        """A greenlet for each connection."""
        self._greenlet = supervised(self._run)

    def keep(self, is_needed: Callable[[], bool]) -> None:
        """Connect in the background, and stay connected while `is_needed()` is true."""
        self._is_needed = is_needed
        self._was_asked.set()

    def wait(self) -> None:
        """Connect now, and wait until all connections but one are open, or all were tried.

        Call this after `keep`, once the ring is known.
        """
        self._is_awaited.set()
        self._is_ready.wait(TIMEOUT_S)

    def close(self) -> None:
        self._greenlet.kill()
        self._keepers.kill()

    def _run(self) -> None:
        while True:
            self._was_asked.wait()
            self._is_awaited.wait(CALL_S)  # most small uploads end sooner, and need no connection
            self._first_tries.clear()
            while self._is_needed():
                while len(self._keepers) < min(WITNESSES, len(self._ring_refresh.links)):
                    self._keepers.spawn(self._keep_one)
                gevent.sleep(CALL_S)  # a series of uploads shares the connections
            for event in (self._was_asked, self._is_awaited, self._is_ready):
                event.clear()
            self._keepers.kill()

    def _keep_one(self) -> None:
        """Keep one connection open, moving to another node when it fails.

        A failed connection is closed only when its replacement is open. After this process was
        stopped for long, the node answers no calls on that connection, but still watches it.
        """
        with ExitStack() as kept:
            is_first = True
            while address := self._free_address():
                self._in_use.add(address)
                try:
                    call = self._replace(kept, address, is_first)
                    if is_first:
                        self._note_first_try(call is not None)
                    with suppress(*_FAILURES):
                        while call:
                            gevent.sleep(CALL_S)
                            call()
                finally:
                    self._in_use.remove(address)
                self._failed_at[address] = time.monotonic()
                is_first = False
                gevent.sleep(RETRY_S)

    def _free_address(self) -> str:
        """Return an unconnected node's address, or "". Prefer live nodes that never failed."""
        links = map(self._ring_refresh.links.__getitem__, self._ring_refresh.favourites)
        free = [link for link in links if link.address not in self._in_use]
        free.sort(key=lambda link: (self._failed_at.get(link.address, 0.0), not link.up))
        return free[0].address if free else ""

    def _replace(
        self, kept: ExitStack, address: str, is_awaited: bool
    ) -> Callable[[], object] | None:
        """Replace the connection in `kept` with a new connection to `address`.

        Returns the function that makes the periodic call, or None if connecting failed.
        """
        with suppress(*_FAILURES):
            while True:
                # After a failed handshake, the next connection tries the next server key.
                with suppress(HandshakeFailed), ExitStack() as new:
                    forks = _forks.count
                    connection = Connection(address, TIMEOUT_S, self._context, self._relay)
                    new.enter_context(closing(connection))
                    if is_awaited:
                        connection.reach(self._ring_refresh.reach_s)
                    call = partial(connection, "witness", self._me, next(self._numbers))
                    call()
                    _forks.close_in_children(connection.fd)
                    if forks == _forks.count:  # otherwise a forked child inherited the socket
                        witness = call()  # the second call confirms the connection to the node
                        self.witnesses.append(witness)
                        new.callback(self.witnesses.remove, witness)
                        kept.close()
                        kept.push(new.pop_all())
                        return call
        return None

    def _note_first_try(self, has_succeeded: bool) -> None:
        self._first_tries.append(has_succeeded)
        keepers = len(self._keepers)
        if sum(self._first_tries) >= max(keepers - 1, 1) or len(self._first_tries) >= keepers:
            self._is_ready.set()
