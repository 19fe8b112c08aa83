"""A ZeroMQ socket for greenlets.

It replaces zerorpc's own socket class, which spends more CPU time on timers and on polling
ZeroMQ than on the message itself.
"""

from collections.abc import Sequence
from typing import Any

import gevent
from gevent.hub import Waiter, get_hub
from zmq.backend import Socket as Backend
from zmq.constants import DONTWAIT, EVENTS, FD, POLLIN, POLLOUT, SNDMORE
from zmq.error import Again
from zmq.sugar.socket import Socket

# Use plain ints, because an operation on pyzmq's enums takes longer than a call to ZeroMQ.
_IN = int(POLLIN)
_OUT = int(POLLOUT)
_NOW = int(DONTWAIT)
_MORE = int(DONTWAIT | SNDMORE)


class GreenSocket(Socket):  # type: ignore[misc]
    """A socket whose `recv_multipart` and `send_multipart` block only the calling greenlet.

    Both raise `ZMQError` when the socket is closed.

    Several greenlets may wait for messages: the next one goes to the greenlet that began to wait
    last.
    """

    # pyzmq permits only attributes that the class declares.
    _receivers: list[Waiter]
    _senders: list[Waiter]
    _signal: Any

    def __init__(self, context: Any, kind: int) -> None:
        super().__init__(context, kind)
        self._receivers = []
        self._senders = []
        self._signal = get_hub().loop.io(self.get(FD), 1)
        self._signal.start(self._wake)

    def recv_multipart(self, flags: int = 0, copy: bool = True, track: bool = False) -> Any:
        has_message = self.get(EVENTS) & _IN
        if has_message:
            gevent.sleep(0)  # yield, so that one busy socket can't starve other greenlets
            has_message = self.get(EVENTS) & _IN
        if not has_message:
            _wait(self._receivers)
        parts = [Backend.recv(self, _NOW, copy=False)]
        while parts[-1].more:
            parts.append(Backend.recv(self, _NOW, copy=False))
        self._check()
        return [part.bytes for part in parts] if copy else parts

    def send_multipart(
        self,
        parts: Sequence[Any],
        flags: int = 0,
        copy: bool = True,
        track: bool = False,
        timeout_s: float | None = None,
    ) -> None:
        """Send a message. Raise `TimeoutError` if the send queue stays full for `timeout_s`."""
        first, *others = parts
        while True:
            try:
                Backend.send(self, first, _MORE if others else _NOW, copy=copy)
                for number, part in enumerate(others, 1):
                    Backend.send(self, part, _MORE if number < len(others) else _NOW, copy=copy)
                break
            except Again:
                # The send queue is full, or the connection ended before the last frame. Either
                # way nothing was sent, so retry the whole message.
                with gevent.Timeout(timeout_s, TimeoutError):
                    _wait(self._senders)
        self._check()

    def close(self, linger: int | None = None) -> None:
        if not self.closed:
            self._signal.stop()
            self._signal.close()
            super().close(linger)
            for waiter in (*self._receivers, *self._senders):
                get_hub().loop.run_callback(waiter.switch, None)

    def _check(self) -> None:
        """Schedule a wake-up if a waiting greenlet can now receive or send.

        ZeroMQ's notification is edge-triggered, and any call on the socket may have consumed it.
        """
        if self._receivers or self._senders:
            events = self.get(EVENTS)
            if (events & _IN and self._receivers) or (events & _OUT and self._senders):
                get_hub().loop.run_callback(self._wake)

    def _wake(self) -> None:
        """Resume one greenlet that can receive and one that can send. Runs in the event loop."""
        if not (self._receivers or self._senders or self.closed):
            self.get(EVENTS)  # clear the notification, or the event loop would spin on it
        for event, waiting in (_IN, self._receivers), (_OUT, self._senders):
            if waiting and not self.closed and self.get(EVENTS) & event:
                waiting.pop().switch(None)


def _wait(waiting: list[Waiter]) -> None:
    waiter = Waiter()
    waiting.append(waiter)
    try:
        waiter.get()
    finally:
        if waiter in waiting:  # `_wake` removes the waiters that it resumes
            waiting.remove(waiter)
