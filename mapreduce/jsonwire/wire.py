"""Sends and receives messages: each on its own TCP connection, heartbeats as UDP datagrams.

`Inbox` receives, `Outbox` sends. A message ends when its JSON object is complete, or at the end of
the stream. It may arrive in many segments. Invalid messages are reported and ignored. A silent
connection does not block others.
"""

import asyncio
import contextlib
import math
import socket
from collections.abc import Callable
from typing import Any

from mapreduce.jsonwire import messages
from mapreduce.jsonwire.actions import Event, Report, Send, Undelivered

LIMIT_BYTES = 64 * 1024 * 1024
SILENCE_S = 10.0
"""A connection is closed if nothing arrives for this time and its message is incomplete."""
ORDER_S = 0.5
"""How long a message waits for those of earlier connections, to keep their order."""
RETRY_S = 0.1
"""The pause before a message is sent again."""
CONNECT_S = 2.0
"""How long a connection may take to be accepted, before a new one is tried."""
BACKLOG = 1024

Receiver = Callable[[messages.AnyMessage | Event | Report], None]
"""A callback for received messages, `Undelivered` events, and `Report` lines for the user."""


async def read_message(reader: asyncio.StreamReader) -> messages.AnyMessage:
    """Read the single message of a connection.

    Raise `NotAMessage` if it is invalid, and TimeoutError if nothing arrives for `SILENCE_S`.
    """
    data = bytearray()
    while True:
        segment = await asyncio.wait_for(reader.read(1 << 18), SILENCE_S)
        data += segment
        if len(data) > LIMIT_BYTES:
            raise messages.NotAMessage(f"more than {LIMIT_BYTES:,} bytes")
        if not segment:
            return messages.decode(data)
        if data[-256:].rstrip().endswith((b"}", b"]")):  # only parse JSON that may be complete
            with contextlib.suppress(messages.Incomplete):
                return messages.decode(data)


class Inbox:
    """Receives TCP messages, and passes them to `receiver` in the order of their connections."""

    def __init__(self, receiver: Receiver) -> None:
        self._receiver = receiver
        self._last = asyncio.Event()
        self._last.set()

    async def listen(self, listener: socket.socket) -> asyncio.Server:
        return await asyncio.start_server(self._serve, sock=listener, backlog=BACKLOG)

    async def _serve(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        previous = self._last
        current = asyncio.Event()
        self._last = current
        try:
            message = await read_message(reader)
            with contextlib.suppress(TimeoutError):
                await asyncio.wait_for(previous.wait(), ORDER_S)
            self._receiver(message)
        except (messages.NotAMessage, TimeoutError) as error:
            reason = str(error) or f"{SILENCE_S:g} s of silence"
            self._receiver(Report(f"ignored an invalid message: {reason}"))
        except (OSError, asyncio.CancelledError):
            # The sender has disconnected, or this process is exiting. Neither is worth the
            # traceback that asyncio would log.
            pass
        finally:
            current.set()
            writer.close()


class Heartbeats(asyncio.DatagramProtocol):
    """Receives heartbeats at a UDP port. Other datagrams are ignored silently."""

    def __init__(self, receiver: Receiver) -> None:
        self._receiver = receiver

    def datagram_received(self, data: bytes, address: Any) -> None:
        with contextlib.suppress(messages.NotAMessage):
            message = messages.decode(data)
            if isinstance(message, messages.Heartbeat):
                self._receiver(message)


class Outbox:
    """Sends each message on its own TCP connection, preserving the order for each address."""

    def __init__(self, receiver: Receiver) -> None:
        self._receiver = receiver
        self._queues: dict[tuple[str, int], tuple[asyncio.Queue[Send], asyncio.Task[None]]] = {}
        """The undelivered messages to each address, in order, and the task that sends them."""

    def send(self, action: Send) -> None:
        address = (action.host, action.port)
        if address not in self._queues:
            waiting = asyncio.Queue[Send]()
            self._queues[address] = waiting, asyncio.create_task(self._send_all(waiting))
        self._queues[address][0].put_nowait(action)

    def drop(self, host: str, port: int) -> None:
        """Discard the undelivered messages to an address."""
        if queue := self._queues.pop((host, port), None):
            queue[1].cancel()

    async def flush(self, timeout_s: float) -> None:
        """Wait until all messages are delivered or reported as undelivered, at most `timeout_s`."""
        queues = [waiting.join() for waiting, _ in self._queues.values()]
        with contextlib.suppress(TimeoutError):
            await asyncio.wait_for(asyncio.gather(*queues), timeout_s)

    def close(self) -> None:
        for address in list(self._queues):
            self.drop(*address)

    async def _send_all(self, waiting: asyncio.Queue[Send]) -> None:
        while True:
            await self._deliver(await waiting.get())
            waiting.task_done()

    async def _deliver(self, action: Send) -> None:
        now = asyncio.get_running_loop().time
        deadline = now() + action.timeout_s
        tried = False
        while True:
            try:
                await send_once(action)
                return
            except TimeoutError:  # the receiver is busy; missing heartbeats will show if it is dead
                deadline = now() + action.timeout_s
            except (OSError, ValueError) as error:  # ValueError: an invalid host name
                if math.isinf(deadline) and not tried:
                    self._receiver(Report(f"nothing listens at port {action.port} yet; retrying"))
                tried = True
                if now() >= deadline:
                    reason = str(error) or "no answer"
                    self._receiver(Undelivered(action.host, action.port, reason))
                    return
            await asyncio.sleep(RETRY_S)


async def send_once(action: Send) -> None:
    """Connect, write one message, and close the connection.

    Writing has no timeout, because the receiver may run earlier tasks before it reads.

    Raises:
        TimeoutError: The connection was not accepted within `CONNECT_S`.
        OSError: Nothing listens at the address, or the connection broke.
    """
    connecting = asyncio.open_connection(action.host, action.port)
    _, writer = await asyncio.wait_for(connecting, CONNECT_S)
    try:
        writer.write(messages.encode(action.message))
        await writer.drain()
        writer.close()
        with contextlib.suppress(OSError):  # the receiver may close once it has the message
            await writer.wait_closed()
    except BaseException:
        writer.transport.abort()  # the message is sent again, so the rest of it must not arrive
        raise


def bind(kind: socket.SocketKind, host: str, port: int) -> socket.socket:
    """Return a bound, non-blocking socket, or raise an OSError that names the port."""
    bound = socket.socket(socket.AF_INET, kind)
    try:
        if kind is socket.SOCK_STREAM:
            bound.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        bound.bind((host, port))
        bound.setblocking(False)
    except OSError as error:
        bound.close()
        protocol = "TCP" if kind is socket.SOCK_STREAM else "UDP"
        raise OSError(f"{error.strerror}: {protocol} port {port} of {host}") from None
    return bound
