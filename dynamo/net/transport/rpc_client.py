"""A zerorpc client whose calls time out after a period without progress.

It replaces zerorpc's own client, which starts two greenlets for each call and leaks them if the
call is aborted by anything but zerorpc's timeout.
"""

import time
from collections.abc import Callable, Iterable
from contextlib import suppress
from typing import Any

import gevent
import msgspec
import zerorpc
from gevent.event import AsyncResult
from zmq.constants import DEALER, LINGER, SRCFD
from zmq.error import ZMQError

import dynamo.release as release
from dynamo.errors import UNDECODABLE, Unreachable
from dynamo.net.identity import ANY_CLUSTER
from dynamo.net.transport import events, parts, tcp
from dynamo.net.transport.events import Event
from dynamo.net.transport.sockets import SocketContext, shared
from dynamo.net.transport.waiting import wait_for
from dynamo.net.transport.zero_copy import needs_copy

ROUND_TRIPS = 5
"""The approximate number of network round trips in a handshake.

The time for this many round trips is added to each call's timeout, for TCP's retransmissions.
"""
MAX_DELAY_S = 5.0
"""The maximum time that is added to a call's timeout to allow for network latency."""
COUNT_S = 0.25
"""How often a slow call asks the kernel whether its bytes are moving."""


def no_socket(error: ZMQError) -> Unreachable:
    """Return the error for a process that can't open another socket."""
    return Unreachable(f"this process can open no further connection: {error}")


class Client:
    """A zerorpc client for one server, which the greenlets of one thread may share.

    A call raises `zerorpc.TimeoutExpired` after making no progress for its `timeout` (by default
    `timeout_s`), and `zerorpc.RemoteError` if the server raises. Replace the client after a
    timeout, because it may hang. `close` drops unsent messages.
    """

    def __init__(self, timeout_s: float, context: SocketContext | None = None) -> None:
        self._timeout_s = timeout_s
        self._context = context or shared()
        try:
            self.socket = self._context.socket(DEALER)
        except ZMQError as error:
            raise no_socket(error) from error
        self.socket.setsockopt(LINGER, 0)
        self._answers: dict[bytes, AsyncResult] = {}
        """The results that greenlets wait for, by call id."""
        self.server_key = ""
        """The server key that `SocketContext.connect` has chosen for this connection."""
        self._has_answered = False
        self.cluster = ANY_CLUSTER
        """The identity of the server's cluster, from its latest answer."""
        self.release = ""
        """The server's version from its latest answer, or "" if the answer has none."""
        self.fd = -1
        """The file descriptor of the connection on which the first answer arrived, or -1."""
        self.pace = parts.Pace()
        self.on_progress: Callable[[], None] | None = None
        """A callback for each part of a large message that is received or acknowledged."""
        self._assembly = parts.Assembly()
        self._moved_at = 0.0
        self._called_at = 0.0
        self._delay_s = 0.0
        self._reader = gevent.spawn(self._read)

    def connect(self, address: str, relay: str = "", ip: str = "") -> None:
        self.server_key = self._context.connect(self.socket, address, relay, ip)

    def allow_delay(self, delay_s: float) -> None:
        """Extend call timeouts to allow for `delay_s`, the time of `ROUND_TRIPS` round trips."""
        self._delay_s = min(max(self._delay_s, delay_s), MAX_DELAY_S)

    def __call__(
        self,
        method: str,
        *args: object,
        timeout: float | None = None,
        protocols: Iterable[str] = (),
    ) -> Any:
        id = msgspec.Raw(msgspec.msgpack.encode(self._context.new_msgid()))
        # Split messages only if no other call is in progress, because the server reassembles
        # one message at a time per connection.
        part_bytes = 0 if self._answers else self.pace.part_bytes
        header = {
            "message_id": id,
            "v": 3,
            "cluster": self._context.cluster,
            "part_bytes": part_bytes,
            "release": release.VERSION,
            "protocols": release.numbers(protocols),
            "reads_zstd": True,
        }
        message = events.encode(header, method, args)
        limit_s = timeout or self._timeout_s
        began_at = self._called_at = time.monotonic()
        answer = self._answers[bytes(id)] = AsyncResult()
        try:
            self._send(id, message, part_bytes, limit_s)
            self._await(answer, began_at, limit_s)
        except TimeoutError:
            raise zerorpc.TimeoutExpired(limit_s, f"calling {method}") from None
        finally:
            del self._answers[bytes(id)]
        event: Event = answer.get()
        self._learn(time.monotonic() - began_at, len(message) + len(event.args))
        self.cluster = event.header.cluster
        self.release = event.header.release
        if event.name == "ERR":
            raise zerorpc.RemoteError(*events.unpacked("", event.args))
        return events.unpacked(method, event.args)[0]

    def close(self) -> None:
        """Close the connection; never blocks."""
        self.on_progress = None
        self._reader.kill(block=False)
        self.socket.close()

    def _await(self, answer: AsyncResult, began_at: float, limit_s: float) -> None:
        """Wait for an answer, and raise `TimeoutError` after `limit_s` without progress.

        The kernel's byte counts show progress too. A message is not split if the connection was
        fast before, but may be slow now because many hosts send at once.
        """
        counted_bytes = 0
        while not answer.ready():
            left_s = max(began_at, self._moved_at) + limit_s + self._delay_s - time.monotonic()
            if left_s <= 0:
                raise TimeoutError
            wait_for(answer, min(left_s, COUNT_S))
            is_alone = len(self._answers) == 1 and self._called_at == began_at
            if answer.ready() or not is_alone:  # the bytes may be another call's
                continue
            moved_bytes = tcp.moved_bytes(self.fd)
            counted_bytes = counted_bytes or moved_bytes
            if moved_bytes >= counted_bytes + parts.MIN_PART_BYTES:
                counted_bytes = moved_bytes
                self._note_progress()

    def _note_progress(self) -> None:
        self._moved_at = time.monotonic()
        if self.on_progress is not None:
            self.on_progress()

    def _learn(self, took_s: float, size_bytes: int) -> None:
        self.pace.took(took_s, size_bytes)
        # A quick call corrects a latency that was overestimated because this process was busy.
        self._delay_s = min(self._delay_s, ROUND_TRIPS * took_s)

    def _send(self, id: msgspec.Raw, message: bytes, part_bytes: int, timeout_s: float) -> None:
        if not parts.needs_parts(message, part_bytes):
            self.socket.send_multipart(
                [b"", message], copy=needs_copy(message), timeout_s=timeout_s
            )
            return
        for part in parts.cut(message, part_bytes):
            encoded = events.encode({"message_id": id, "v": 3}, events.PART, part)
            self.socket.send_multipart(
                [b"", encoded], copy=needs_copy(encoded), timeout_s=timeout_s
            )

    def _read(self) -> None:
        with events.until_closed(self.socket):
            while True:
                self._receive(self.socket.recv_multipart(copy=False))

    def _receive(self, frames: list[Any]) -> None:
        if not self._has_answered:
            self._has_answered = True
            self._context.learn_servers(frames[0])
            with suppress(ZMQError):  # some systems report no descriptor for a Unix socket
                self.fd = frames[0].get(SRCFD)
        event = events.decode(frames[-1].buffer)
        if event and event.name in (events.PART, events.PART_ARRIVED):
            event = self._on_part(event)
        if event and event.name in ("OK", "ERR"):
            answer = self._answers.get(bytes(event.header.response_to))
            if answer is not None:  # else the call has timed out
                answer.set(event)

    def _on_part(self, event: Event) -> Event | None:
        """Handle a message part or its acknowledgement, and return the answer once complete."""
        self._note_progress()
        with suppress(ValueError, *UNDECODABLE):  # ignore an invalid part; its call will time out
            if event.name == events.PART and (whole := self._assembly.add(*events.part_in(event))):
                return events.decode(whole)
        return None
