"""The executor's handle to a task process that was forked from a template process.

The fork is the template's child, so only the template can wait for it. The template reports
the exit status on a socket.
"""

import contextlib
import os
import select
import signal
import socket
import threading
from typing import TYPE_CHECKING, Protocol

import msgspec

from mapreduce.engine.processes import killing
from mapreduce.engine.processes.launched import Ending
from mapreduce.executor.templates.messages import PACKET_BYTES

if TYPE_CHECKING:
    import _socket

_KILLED = Ending(-signal.SIGKILL)
_POLL_S = 0.5


class Parent(Protocol):
    """The operations that a `Fork` needs from its template process."""

    def resume(self) -> None:
        """Continue the template if it was stopped."""

    def clean_up(self) -> Ending:
        """Kill the forks of a template that has died, and return the template's exit status."""

    def release(self, fork: "Fork") -> None:
        """Forget a fork whose handle has been closed."""


class Fork:
    """A `Launched` process that starts once its template process has finished importing.

    Only `wait` blocks indefinitely on the template, because a worker must keep reporting to
    the master meanwhile.
    """

    def __init__(self, parent: Parent, status: "_socket.socket", output: int) -> None:
        self.output = output
        self.has_failed_to_start = False
        self._parent = parent
        self._status = status
        self._lock = threading.RLock()
        self._pid = 0
        self._ending: Ending | None = None

    @property
    def pid(self) -> int:
        return self._pid if self.poll() is None else 0

    def poll(self) -> Ending | None:
        with self._lock:
            while self._ending is None and (packet := self._receive()) is not None:
                self._handle(packet)
            return self._ending

    def _receive(self) -> bytes | None:
        """Return the next status packet, None if none has arrived, or b"" if the socket closed."""
        try:
            return self._status.recv(PACKET_BYTES)
        except BlockingIOError:
            return None
        except OSError:
            return b""

    def _handle(self, packet: bytes) -> None:
        if packet and not self._pid:
            self._pid = msgspec.msgpack.decode(packet, type=int)
        elif packet:
            self._ending = msgspec.msgpack.decode(packet, type=Ending)
        elif self._pid:
            self._ending = self._parent.clean_up()
        else:
            self._ending = _KILLED
            self.has_failed_to_start = True

    def kill(self) -> None:
        """Kill the fork's process group. The template kills descendants that left the group."""
        with self._lock:
            if self.poll() is not None:
                return
            if not self._pid:
                # After this shutdown the fork can't send its process ID, and exits instead.
                # Read once more, in case it has just sent the ID.
                self._status.shutdown(socket.SHUT_RD)
                self._handle(self._receive() or b"")
                self._ending = _KILLED
                self.has_failed_to_start = False
            if self._pid:
                killing.kill_group(self._pid)

    def await_exit(self, most_s: float) -> None:
        if self.poll() is None:
            self._await_packet(most_s)

    def wait(self) -> Ending:
        while (ending := self.poll()) is None:
            if not self._await_packet(_POLL_S):
                self._parent.resume()
        return ending

    def _await_packet(self, most_s: float) -> bool:
        readable = select.poll()
        readable.register(self._status.fileno(), select.POLLIN)
        return bool(readable.poll(most_s * 1000))

    def close(self) -> None:
        with self._lock:
            self._ending = self._ending or _KILLED
            self._status.close()
        with contextlib.suppress(OSError):
            os.close(self.output)
        self._parent.release(self)

    def disown(self) -> None:
        self._lock = threading.RLock()
        self.close()
