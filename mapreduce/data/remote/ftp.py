"""FTP servers, through ftplib."""

import contextlib
import errno
import ftplib
import io
import os
import posixpath
from collections.abc import Iterator
from typing import Any

import mapreduce.data.remote.ftp_listings as ftp_listings
from mapreduce.data.remote.logins import Connection, Download, Login

_SEND_BYTES = 64 << 10


class FtpLogin(Login):
    protocol = "ftp"

    def info(self, path: str, **_: Any) -> dict[str, Any]:
        if path == "/":
            return {"name": path, "size": 0, "type": "directory"}
        file = self._request(path, lambda connection: ftp_listings.file_entry(connection.ftp, path))
        if file:
            return file
        for entry in self.ls(posixpath.dirname(path)):
            if entry["name"] == path:
                return dict(entry)
        raise _missing(path)

    def cat_file(self, path: str, start: int | None = None, end: int | None = None) -> bytes:
        if start or end is not None:
            return super().cat_file(path, start, end)

        def read(connection: Connection) -> bytes:  # uses the shared connection, saving a login
            blocks: list[bytes] = []
            connection.ftp.retrbinary(f"RETR {path}", blocks.append)
            return b"".join(blocks)

        return self._request(path, read)

    def _disconnect(self, connection: Connection) -> None:
        connection.ftp.close()

    def _is_refusal(self, connection: Connection, error: BaseException) -> bool:
        return _is_refusal(error)

    def _refusal(self, connection: Connection, error: BaseException, path: str) -> OSError:
        return _refusal(connection, error, path)

    def _list(self, connection: Connection, path: str) -> list[dict[str, Any]]:
        return ftp_listings.entries_in(connection.ftp, path)

    def _write(self, connection: Connection, path: str, offset: int, data: bytes) -> None:
        source = io.BytesIO(data)
        connection.ftp.storbinary(f"STOR {path}", source, _SEND_BYTES, rest=offset or None)

    def _download(self, path: str) -> Download:
        return _Download(self._connect(), path)


class _Download(Download):
    """An FTP download on a dedicated connection.

    A transfer blocks its connection, and servers differ in how they reply if it is aborted.
    """

    def __init__(self, connection: Connection, path: str) -> None:
        self._connection = connection
        self._path = path
        self._data: io.BufferedReader | None = None
        self._has_ended = False

    def read(self, size: int = -1) -> bytes:
        if self._has_ended or not size:
            return b""
        with self._os_errors():
            self._data = self._data or self._begin()
            block = self._data.read(size)
            if size < 0 or len(block) < size:
                self._data.close()
                self._connection.ftp.voidresp()  # raises if the data ended because of a failure
                self._has_ended = True
        return block

    def close(self) -> None:
        if self._data:
            self._data.close()
        self._connection.ftp.close()
        super().close()

    def _begin(self) -> io.BufferedReader:
        client: ftplib.FTP = self._connection.ftp
        client.voidcmd("TYPE I")
        with client.transfercmd(f"RETR {self._path}", self.position or None) as data:
            return data.makefile("rb")

    @contextlib.contextmanager
    def _os_errors(self) -> Iterator[None]:
        try:
            yield
        except ftplib.error_perm as error:
            raise _refusal(self._connection, error, self._path) from None
        except (ftplib.Error, EOFError) as error:
            raise ConnectionError(f"the transfer of {self._path!r} broke off: {error}") from error


def _is_refusal(error: BaseException) -> bool:
    """Return whether the server's reply may mean that a path is missing or forbidden."""
    # ProFTPD answers 450, a temporary error, if it is asked to list a missing folder.
    is_unavailable = isinstance(error, ftplib.error_temp) and str(error).startswith("450")
    return is_unavailable or isinstance(error, ftplib.error_perm)


def _refusal(connection: Connection, error: BaseException, path: str) -> OSError:
    """Convert an FTP error to `OSError`, checking whether the file is missing or forbidden."""
    message = f"the server refused {path!r}: {error}"
    try:
        if _is_missing(connection.ftp, path):  # the reply code is the same in both cases
            return _missing(path)
    except ftplib.all_errors as failure:
        connection.ftp.close()  # a late reply would answer the next request
        return OSError(f"{message}; the lookup of that path then failed: {failure}")
    return PermissionError(message) if str(error).startswith("550") else OSError(message)


def _is_missing(client: ftplib.FTP, path: str) -> bool:
    """Return whether the listing of a folder above `path` shows that the path does not exist."""
    if path == "/":
        return False
    folder = posixpath.dirname(path)
    try:
        return all(entry["name"] != path for entry in ftp_listings.entries_in(client, folder))
    except ftplib.Error as error:
        if not _is_refusal(error):
            raise
        return _is_missing(client, folder)


def _missing(path: str) -> FileNotFoundError:
    return FileNotFoundError(errno.ENOENT, os.strerror(errno.ENOENT), path)
