"""Sends messages to a child process through its socket.

A child that is busy or stopped does not read, and its socket holds only a few hundred small
messages before the sender blocks. Only the thread of the child's slot may block. Other threads
queue their messages here.
"""

import contextlib
import select
from collections import deque
from collections.abc import Sequence
from multiprocessing.connection import Connection
from threading import Lock

import msgspec

from mapreduce.engine.plan.specs import MapOutputUpdate, SubjobSpec, Task
from mapreduce.executor.messages import Rest, Resume

SMALL_BYTES = 64 << 10
"""A message of this size never blocks if poll(2) reports that the socket is writable."""


class ChildChannel:
    """The parent's end of a child's socket.

    Any thread may call `enqueue`. Only the slot's thread may call the other methods.
    """

    def __init__(self, connection: "Connection[bytes, bytes]") -> None:
        self._connection = connection
        self._sending = Lock()
        self._waiting: deque[bytes] = deque()
        self._writable = select.poll()
        self._writable.register(connection.fileno(), select.POLLOUT)

    @property
    def has_queued(self) -> bool:
        return bool(self._waiting)

    def send(self, messages: Sequence[SubjobSpec | Task | Rest | Resume]) -> None:
        """Send messages, blocking if necessary. Raises OSError if the child has died."""
        with self._sending:
            self._connection.send_bytes(msgspec.msgpack.encode(messages))

    def enqueue(self, message: MapOutputUpdate) -> None:
        """Send a message now if that does not block; otherwise `flush` sends it later."""
        self._waiting.append(msgspec.msgpack.encode([message]))
        if self._sending.acquire(blocking=False):
            try:
                self._send(SMALL_BYTES)
            finally:
                self._sending.release()

    def flush(self) -> None:
        """Send queued messages while the socket is writable. A large message may block."""
        if self._waiting:
            with self._sending:
                self._send(None)

    def clear(self) -> None:
        """Drop the queued messages, as their attempt has ended."""
        self._waiting.clear()

    def _send(self, max_bytes: int | None) -> None:
        with contextlib.suppress(OSError, IndexError):  # the child has died, or the queue is empty
            while self._writable.poll(0):
                if max_bytes is not None and len(self._waiting[0]) > max_bytes:
                    return
                self._connection.send_bytes(self._waiting.popleft())
