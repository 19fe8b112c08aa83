"""SFTP servers, through paramiko."""

import contextlib
import socket
from collections.abc import Callable
from functools import partial
from typing import Any

from mapreduce.data.remote.logins import Connection, Download, Login
from mapreduce.data.remote.timeouts import SILENCE_S

_BLOCK_BYTES = 4 << 20


class SftpLogin(Login):
    protocol = "sftp"

    def info(self, path: str, **_: Any) -> dict[str, Any]:
        return dict(self._request(path, lambda connection: connection.info(path)))

    def _connect(self) -> Connection:
        connection = super()._connect()
        connection.ftp.get_channel().settimeout(SILENCE_S)
        with contextlib.suppress(AttributeError, OSError):  # the configuration may have no socket
            transport = connection.client.get_transport()
            # Otherwise the end of each request waits about 40 ms for an acknowledgement.
            transport.sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        return connection

    def _disconnect(self, connection: Connection) -> None:
        connection.client.close()

    def _is_refusal(self, connection: Connection, error: BaseException) -> bool:
        channel = connection.ftp.get_channel()
        is_open = not channel.closed and channel.get_transport().is_active()
        is_reply = isinstance(error, OSError) and not isinstance(error, TimeoutError)
        return is_open and is_reply

    def _refusal(self, connection: Connection, error: BaseException, path: str) -> OSError:
        if isinstance(error, OSError) and error.errno:
            return OSError(error.errno, error.strerror, path)
        # Version 3 of the protocol has one reply for most causes.
        return OSError(f"the server refused {path!r}: {error}; its disk may be full")

    def _list(self, connection: Connection, path: str) -> list[dict[str, Any]]:
        # fsspec's `ls` sends requests ahead, and leaves their replies unread after an error.
        entries = connection.ftp.listdir_attr(path)
        return [connection._decode_stat(entry, path) for entry in entries]

    def _write(self, connection: Connection, path: str, offset: int, data: bytes) -> None:
        with connection.ftp.open(path, "r+b" if offset else "wb", bufsize=0) as file:
            file.seek(offset)
            file.set_pipelined(True)
            file.write(memoryview(data)[:-1])
            file.set_pipelined(False)  # only such a write checks the replies to all before it
            file.write(data[-1:])
        size_bytes = connection.ftp.stat(path).st_size  # paramiko ignores an error of `close`
        if size_bytes != offset + len(data):
            raise OSError(f"it has stored {size_bytes:,} of {offset + len(data):,} bytes")

    def _download(self, path: str) -> Download:
        return _Download(partial(self._read, path))

    def _read(self, path: str, start: int, size_bytes: int) -> bytes:
        def read(connection: Connection) -> bytes:
            with connection.ftp.open(path, "rb") as file:
                file.seek(start)
                data = bytes(file.read(size_bytes))
            if len(data) < size_bytes:
                connection.ftp.stat(path)  # paramiko may take a lost connection for the file's end
            return data

        return self._request(path, read)


class _Download(Download):
    def __init__(self, read_range: Callable[[int, int], bytes]) -> None:
        self._read_range = read_range

    def read(self, size: int = -1) -> bytes:
        if size < 0:
            return b"".join(iter(lambda: self.read(_BLOCK_BYTES), b""))
        data = self._read_range(self.position, size)
        self.position += len(data)
        return data
