"""SFTP servers, through paramiko."""

import contextlib
import socket
from functools import partial
from typing import Any

from fsspec.config import conf
from fsspec.utils import infer_storage_options

import mapreduce.data.remote.known_hosts as known_hosts
from mapreduce.data.remote.logins import Connection, Download, Login
from mapreduce.data.remote.timeouts import SILENCE_S

_BLOCK_BYTES = 4 << 20


class SftpLogin(Login):
    protocol = "sftp"

    @staticmethod
    def own_options(url: str) -> dict[str, Any]:
        from mapreduce.data.remote.ssh_transport import CheckedTransport  # it needs paramiko

        options = conf.get("ssh", {}) | conf.get("sftp", {}) | infer_storage_options(url)
        port = int(options.get("port", known_hosts.SSH_PORT))
        server = known_hosts.name_of(options.get("host", ""), port)
        return {"transport_factory": partial(CheckedTransport, server)}

    def info(self, path: str, **_: Any) -> dict[str, Any]:
        return dict(self._request(path, lambda connection: connection.info(path)))

    def mv(self, path: str, to: str, **_: Any) -> None:
        self._request(path, lambda connection: _rename(connection.ftp, path, to))

    def _connect(self) -> Connection:
        connection = super()._connect()
        connection.ftp.get_channel().settimeout(SILENCE_S)
        with contextlib.suppress(AttributeError, OSError):  # the transport may not be a TCP socket
            transport = connection.client.get_transport()
            # Disable Nagle's algorithm, which would delay each request by about 40 ms.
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
        # SFTP version 3 has a single status code for most failures, so the cause is unknown.
        return OSError(f"the server refused {path!r}: {error}; its disk may be full")

    def _list(self, connection: Connection, path: str) -> list[dict[str, Any]]:
        # Avoid fsspec's `ls`, which pipelines requests and leaves replies unread after an error.
        entries = connection.ftp.listdir_attr(path)
        return [connection._decode_stat(entry, path) for entry in entries]

    def _write(self, connection: Connection, path: str, offset: int, data: bytes) -> None:
        with connection.ftp.open(path, "r+b" if offset else "wb", bufsize=0) as file:
            file.seek(offset)
            file.set_pipelined(True)
            file.write(memoryview(data)[:-1])
            file.set_pipelined(False)  # makes the last write check all outstanding replies
            file.write(data[-1:])
        size_bytes = connection.ftp.stat(path).st_size  # paramiko ignores an error of `close`
        if size_bytes != offset + len(data):
            raise OSError(f"it has stored {size_bytes:,} of {offset + len(data):,} bytes")

    def _download(self, path: str) -> Download:
        return _Download(self, path)


def _rename(client: Any, path: str, to: str) -> None:
    """Rename a file, replacing any file at the destination.

    The standard request refuses to replace a file, and many servers lack OpenSSH's extension.
    """
    # paramiko hides the status code of most failures, so "unsupported" can't be recognized.
    for rename in client.posix_rename, client.rename:
        try:
            rename(path, to)
            return
        except (FileNotFoundError, TimeoutError):
            raise
        except OSError as error:
            failure = error
    if failure.errno:  # a lack of permission
        raise failure
    client.stat(path)  # never delete the destination unless its replacement exists
    with contextlib.suppress(FileNotFoundError):
        client.remove(to)
    client.rename(path, to)


class _Download(Download):
    def __init__(self, login: SftpLogin, path: str) -> None:
        self._login = login
        self._path = path
        self._reported_bytes: int | None = None
        self._has_ended = False

    def read(self, size: int = -1) -> bytes:
        if size < 0:
            return b"".join(iter(lambda: self.read(_BLOCK_BYTES), b""))
        if self._has_ended:
            return b""
        data = self._login._request(self._path, partial(self._read, size))
        self.position += len(data)
        self._has_ended = len(data) < size
        return data

    def _read(self, size_bytes: int, connection: Connection) -> bytes:
        with connection.ftp.open(self._path, "rb") as file:
            file.seek(self.position)
            if size_bytes > file.MAX_REQUEST_SIZE:  # prefetch, to avoid a round trip per 32 KiB
                self._reported_bytes = self._reported_bytes or file.stat().st_size or 0
                file.prefetch(min(self.position + size_bytes, self._reported_bytes))
            data = bytes(file.read(size_bytes))
        if len(data) < size_bytes:
            # paramiko may report a lost connection as the end of the file; then this raises.
            connection.ftp.stat(self._path)
        return data
