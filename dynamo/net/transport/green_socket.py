"""A ZeroMQ socket for greenlets.

zerorpc has one too, but there a message costs more processor time for timers and for questions to
ZeroMQ than for the message itself.
"""

from collections.abc import Sequence
from typing import Any

import gevent
from gevent.hub import Waiter, get_hub
from zmq.backend import Socket as Backend
from zmq.constants import DONTWAIT, EVENTS, FD, POLLIN, POLLOUT, SNDMORE
from zmq.error import Again
from zmq.sugar.socket import Socket

# As plain numbers: an operator of pyzmq's enumerations takes longer than a call of ZeroMQ.
_IN = int(POLLIN)
_OUT = int(POLLOUT)
_NOW = int(DONTWAIT)
_MORE = int(DONTWAIT | SNDMORE)


class GreenSocket(Socket):  # type: ignore[misc]
    """`recv_multipart` and `send_multipart` block only the greenlet that calls them. They raise
    `ZMQError` when the socket is closed.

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
        if self.get(EVENTS) & _IN:
            gevent.sleep(0)  # or one busy socket could occupy the hub
        if not self.get(EVENTS) & _IN:
            _wait(self._receivers)
        parts = [Backend.recv(self, _NOW, copy=False)]
        while parts[-1].more:
            parts.append(Backend.recv(self, _NOW, copy=False))
        self._check()
        return [part.bytes for part in parts] if copy else parts

    def send_multipart(
        self, parts: Sequence[Any], flags: int = 0, copy: bool = True, track: bool = False
    ) -> None:
        first, *others = parts
        while True:
            try:
                Backend.send(self, first, _MORE if others else _NOW, copy=copy)
                for number, part in enumerate(others, 1):
                    Backend.send(self, part, _MORE if number < len(others) else _NOW, copy=copy)
                break
            except Again:  # or the connection has ended before the last part: then none was sent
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
        """Continue greenlets that can receive or send. ZeroMQ signals each change only once, and
        any call may have consumed the signal."""
        if self._receivers or self._senders:
            events = self.get(EVENTS)
            if (events & _IN and self._receivers) or (events & _OUT and self._senders):
                get_hub().loop.run_callback(self._wake)

    def _wake(self) -> None:
        """Continue one greenlet that can receive, and one that can send; runs in the hub."""
        if not (self._receivers or self._senders or self.closed):
            self.get(EVENTS)  # consumes the signal, or the hub would call this without a pause
        for event, waiting in (_IN, self._receivers), (_OUT, self._senders):
            if waiting and not self.closed and self.get(EVENTS) & event:
                waiting.pop().switch(None)


def _wait(waiting: list[Waiter]) -> None:
    waiter = Waiter()
    waiting.append(waiter)
    try:
        waiter.get()
    finally:
        if waiter in waiting:  # else it was woken
            waiting.remove(waiter)
