"""A loopback port forwarder that simulates `ssh -L` over a slow link."""

import socket
import time
from contextlib import suppress
from threading import Event, Thread

from dynamo.addresses import split


class Tunnel:
    """A TCP forwarder that limits each connection to `bytes_per_s` in each direction.

    As with ssh, the caller's kernel accepts megabytes at once.
    """

    def __init__(self, target, bytes_per_s=1e9, delay_s=0.0):
        self._delay_s = delay_s
        self.bytes_per_s = bytes_per_s
        self.is_open = Event()
        """Clear this event to block all traffic."""
        self.is_open.set()
        self.carried_bytes = 0
        self.target = target
        """The address to which new connections are forwarded."""
        self._listener = socket.create_server(("127.0.0.1", 0))
        self.address = f"127.0.0.1:{self._listener.getsockname()[1]}"
        self._sockets = []
        self._threads = []
        self._start(self._accept)

    def __enter__(self):
        return self

    def __exit__(self, *error):
        self._listener.shutdown(socket.SHUT_RDWR)
        self._threads[0].join()
        self.is_open.set()
        _shut_down(*self._sockets)
        for thread in self._threads:
            thread.join()
        for each in (self._listener, *self._sockets):
            each.close()

    def cut(self):
        """Shut down all current connections."""
        _shut_down(*self._sockets)

    def _start(self, work, *arguments):
        self._threads.append(thread := Thread(target=work, args=arguments))
        thread.start()

    def _accept(self):
        with suppress(OSError):
            while True:
                self._sockets.append(near := self._listener.accept()[0])
                try:
                    self._sockets.append(far := socket.create_connection(split(self.target)))
                except ConnectionRefusedError:
                    near.close()
                    continue
                self._start(self._carry, near, far)
                self._start(self._carry, far, near)

    def _carry(self, source, target):
        with suppress(OSError):
            while data := source.recv(1 << 14):
                time.sleep(self._delay_s + len(data) / self.bytes_per_s)
                self.is_open.wait()
                target.sendall(data)
                self.carried_bytes += len(data)
        _shut_down(source, target)


def _shut_down(*sockets):
    for each in sockets:
        with suppress(OSError):
            each.shutdown(socket.SHUT_RDWR)
