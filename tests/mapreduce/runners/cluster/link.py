"""A TCP proxy that lets a test cut a client's connection to an unencrypted master."""

import contextlib
import select
import socket
import threading

from dynamo.addresses import split
from mapreduce.cluster.launch.ports import free_ports


class Link:
    """A proxy that forwards connections from `address` to the master at `target`."""

    def __init__(self, target: str) -> None:
        self.address = f"127.0.0.1:{free_ports(1)[0]}"
        self.fails_after = b""
        """The name of a call. The link fails once, instead of delivering that call's reply."""
        self.has_failed = threading.Event()
        self._target = target
        self._thread: threading.Thread | None = None
        self.restore()

    def restore(self) -> None:
        self.cut()
        self._is_cut = False
        listener = socket.create_server(split(self.address))
        self._thread = threading.Thread(target=self._serve, args=[listener])
        self._thread.start()

    def cut(self) -> None:
        self._is_cut = True
        if self._thread:
            self._thread.join()

    def _serve(self, listener: socket.socket) -> None:
        peers: dict[socket.socket, socket.socket] = {}
        doomed = None
        while not self._is_cut:
            for ready in select.select([listener, *peers], [], [], 0.05)[0]:
                if ready is listener:
                    near, far = listener.accept()[0], socket.create_connection(split(self._target))
                    peers |= {near: far, far: near}
                elif ready in peers:
                    data = _received(ready)
                    if ready is doomed and b"response_to" in data:
                        self._is_cut, self.fails_after = True, b""
                        break
                    if self.fails_after and self.fails_after in data:
                        doomed = peers[ready]
                    _forward(peers, ready, data)
        for one in (listener, *peers):
            one.close()
        if doomed:
            self.has_failed.set()


def _received(source: socket.socket) -> bytes:
    try:
        return source.recv(1 << 20)
    except ConnectionError:
        return b""


def _forward(peers: dict[socket.socket, socket.socket], source: socket.socket, data: bytes) -> None:
    if data:
        with contextlib.suppress(ConnectionError):
            peers[source].sendall(data)
    else:
        for one in (source, peers[source]):
            del peers[one]
            one.close()
