"""A zerorpc server with limits. Any zerorpc client can call it.

It replaces zerorpc's layers between the socket and the called method, for two reasons. zerorpc's
own server decodes every message, and some messages make it stop. And its heartbeats abort the
calls of busy clients, but if they are turned off it no longer answers clients' heartbeats, so
standard clients abandon every call that takes longer than 15 s.
"""

import sys
import time
from collections.abc import Callable, Sequence
from contextlib import suppress
from typing import Any

import gevent
import msgspec
import zerorpc
from zmq.constants import HEARTBEAT_IVL, HEARTBEAT_TIMEOUT, MAXMSGSIZE, RCVHWM, SRCFD, TCP_MAXRT
from zmq.error import ZMQError

import dynamo.release as release
from dynamo.errors import UNDECODABLE, TooLarge
from dynamo.net import identity
from dynamo.net.transport import events, parts
from dynamo.net.transport.access import ANYONE, AccessControl, Caller, caller, connection
from dynamo.net.transport.events import Event
from dynamo.net.transport.sockets import SocketContext, shared

PING_S = 10.0
SILENCE_S = 30.0
"""How long a server keeps an unresponsive connection, whose buffered messages use memory.

The connection is closed if no complete message arrives for this long after a ping, or if the
caller reads no answers. A busy caller is not affected, because ZeroMQ answers pings and reads
in its own thread.
"""
WAITING = 16
"""The maximum number of calls that a server queues per connection; the rest wait at the caller."""
SPARE = 16
"""The maximum number of idle greenlets that a server keeps for handling calls."""


class Server(zerorpc.Server):  # type: ignore[misc]
    """Answers calls of the public methods of `service`, each in a greenlet.

    A call over `limit_bytes` is refused with `TooLarge`, without being decoded. Above twice that
    size the caller gets no answer. At most `calls_at_once` calls run at the same time. Calls that
    are meant for another cluster, or require other protocol versions, are refused. While
    `requires_zstd()` is true, so are calls that name a protocol but don't announce zstd.
    """

    def __init__(
        self,
        service: object,
        limit_bytes: int,
        *,
        calls_at_once: int | None = None,
        waiting: int = WAITING,
        context: SocketContext | None = None,
        access: AccessControl | None = None,
        requires_zstd: Callable[[], bool] = bool,
    ) -> None:
        super().__init__(
            service, context=context or shared(), pool_size=calls_at_once, heartbeat=None
        )
        for reader_or_writer in self._multiplexer, self._events._recv, self._events._send:
            reader_or_writer.close()  # this class reads and writes the socket itself
        self._socket = self._events._socket
        self._limit_bytes = limit_bytes
        self._access = access
        self._requires_zstd = requires_zstd
        self._running: set[tuple[bytes, bytes]] = set()
        """Running calls: (caller, call id)."""
        self._reading: set[gevent.Greenlet] = set()
        """The greenlets that wait for a call."""
        self._assemblies: dict[bytes, parts.Assembly] = {}
        """The partly received large call of each caller."""
        self._is_stopping = False
        for option, value in (
            (MAXMSGSIZE, 2 * limit_bytes),
            (RCVHWM, waiting),
            (HEARTBEAT_IVL, int(PING_S * 1000)),
            (HEARTBEAT_TIMEOUT, int(SILENCE_S * 1000)),
            (TCP_MAXRT, int(SILENCE_S * 1000)),
        ):
            self._socket.setsockopt(option, value)

    def listen(self, address: str) -> None:
        """Listen at `address` ("host:port"), or raise `ZMQError`.

        With access control, the server listens again whenever its key changes.
        """
        self._context.listen(self._socket, address)
        if self._access is not None:
            self._access.on_new_key = lambda: self._listen_again(address)

    def _listen_again(self, address: str) -> None:
        """Bind the socket again, so that new connections use the server's new key."""
        self._socket.unbind(f"tcp://{address}")
        while True:
            try:
                self._context.listen(self._socket, address)
            except ZMQError:  # the port is still in use, because ZeroMQ closes it asynchronously
                gevent.sleep(0.01)
            else:
                return

    def run(self) -> None:
        """Serve until the server is closed or this greenlet killed, then wait for running calls."""
        self._task_pool.spawn(self._serve)
        try:
            self._task_pool.join(raise_error=True)
        finally:
            self._is_stopping = True
            gevent.killall(list(self._reading))
            self._task_pool.join()

    def _serve(self) -> None:
        """Read and answer calls, until the server stops or enough other greenlets are idle.

        Greenlets are reused because starting one takes longer than most calls.
        """
        with events.until_closed(self._socket):
            while not self._is_stopping and len(self._reading) < SPARE:
                self._receive(self._next_message())

    def _next_message(self) -> Sequence[Any]:
        """Receive a message, and start another reader greenlet if none is left waiting."""
        reader = gevent.getcurrent()
        self._reading.add(reader)
        try:
            message: Sequence[Any] = self._socket.recv_multipart(copy=False)
        finally:
            self._reading.discard(reader)
        if not self._reading and not self._task_pool.full():
            self._task_pool.spawn(self._serve)
        return message

    def _receive(self, message: Sequence[Any]) -> None:
        """Handle a message: a call, a part of a large call, or a heartbeat for a running call."""
        *route, data = message
        if self._assemblies:
            self._drop_abandoned_parts()
        event = events.decode(data.buffer)
        if event and event.name == events.PART:
            event = self._on_part(route, event)
        if event is None:
            return
        id = event.header.message_id
        call_id = event.header.response_to
        if call_id:
            if event.name == events.HEARTBEAT and (route[0].bytes, bytes(call_id)) in self._running:
                self._reply(route, call_id, events.HEARTBEAT, (0,))
        elif id:
            who = self._access.caller_of(route[0]) if self._access else ANYONE
            if who is not None:
                self._answer(route, event, who)

    def _on_part(self, route: Sequence[Any], event: Event) -> Event | None:
        """Store and acknowledge a part of a large call, and return the call once it is complete.

        An invalid part discards the call without an answer.
        """
        sender = route[0].bytes
        id = event.header.message_id
        assembly = self._assemblies.pop(sender, None) or parts.Assembly()
        with suppress(ValueError, *UNDECODABLE):
            offset, size_bytes, data = events.part_in(event)
            if id and size_bytes <= 2 * self._limit_bytes:
                whole = assembly.add(offset, size_bytes, data)
                self._reply(route, id, events.PART_ARRIVED, ())
                if whole is not None:
                    return events.decode(whole)
                self._assemblies[sender] = assembly
        return None

    def _drop_abandoned_parts(self) -> None:
        gone_at = time.monotonic() - SILENCE_S
        while self._assemblies:
            sender, oldest = next(iter(self._assemblies.items()))
            if oldest.added_at > gone_at:
                return
            del self._assemblies[sender]

    def _answer(self, route: Sequence[Any], event: Event, who: Caller) -> None:
        caller.set(who)
        connection.set(route[0].get(SRCFD))
        id = event.header.message_id
        call = route[0].bytes, bytes(id)
        self._running.add(call)
        try:
            identity.check(self._context.cluster, event.header.cluster)
            identity.check_release(event.header.release, event.header.protocols)
            if not event.header.reads_zstd and event.header.protocols and self._requires_zstd():
                raise identity.without_zstd(event.header.release)
            result = self(event.name, *self._args_of(event))
            self._reply(route, id, "OK", (result,), event.header.part_bytes)
        except Exception:
            texts = self._print_traceback(event.header.v < 2, sys.exc_info())
            self._reply(route, id, "ERR", [_encodable(text) for text in texts])
        finally:
            self._running.discard(call)

    def _args_of(self, event: Event) -> list[Any]:
        size_bytes = len(memoryview(event.args))
        if size_bytes > self._limit_bytes:
            raise TooLarge("call", size_bytes, self._limit_bytes)
        return events.unpacked(event.name, event.args)

    def _reply(
        self,
        route: Sequence[Any],
        id: msgspec.Raw,
        name: str,
        args: Sequence[Any],
        part_bytes: int = 0,
    ) -> None:
        header = {
            "message_id": self._context.new_msgid(),
            "v": 3,
            "response_to": id,
            "cluster": self._context.cluster,
            "release": release.VERSION,
        }
        message = events.encode(header, name, args)
        if parts.needs_parts(message, part_bytes):
            for part in parts.cut(message, part_bytes):
                self._reply(route, id, events.PART, part)
        else:
            self._socket.send_multipart([*route, message], copy=False)


def _encodable(text: str) -> str:
    """Escape characters that UTF-8 can't encode, such as surrogates from undecodable file names."""
    return text.encode(errors="backslashreplace").decode()
