"""The common base of the SFTP and FTP file systems.

These connections serve one request at a time, and servers limit how many a client may open.
So a process keeps one connection per server, and its threads take turns. Servers also close
idle connections, so no file stays open between requests, and any request can reconnect.
"""

import io
import posixpath
import threading
from collections.abc import Callable
from typing import Any, TypeVar

from fsspec import AbstractFileSystem, get_filesystem_class
from fsspec.spec import AbstractBufferedFile

Result = TypeVar("Result")
Connection = Any
"""An fsspec FTP or SFTP file system. Its `ftp` attribute is the ftplib or paramiko client."""


class Login(AbstractFileSystem):  # type: ignore[misc]
    """A thread-safe file system for one user at one server. Its methods raise `OSError`."""

    cachable = False
    root_marker = "/"

    def __init__(self, url: str, **configured: Any) -> None:
        # `configured` is ignored, because fsspec passes the same options to each connection.
        super().__init__()
        self._kind = get_filesystem_class(self.protocol)
        self._options = self._kind._get_kwargs_from_urls(url) | self.own_options(url)
        self._turn = threading.Lock()
        self._connection: Connection | None = None

    def ls(self, path: str, detail: bool = True, **_: Any) -> list[Any]:
        entries = self._request(path, lambda connection: self._list(connection, path))
        return entries if detail else sorted(entry["name"] for entry in entries)

    def exists(self, path: str, **_: Any) -> bool:
        """Return whether a path exists. Unlike fsspec's method, raise if the lookup fails."""
        try:
            self.info(path)
        except FileNotFoundError:
            return False
        return True

    def makedirs(self, path: str, exist_ok: bool = True) -> None:
        if self.exists(path):
            return
        folder = posixpath.dirname(path)
        self.makedirs(folder)
        try:
            self._request(folder, lambda connection: connection.mkdir(path, create_parents=False))
        except OSError:
            if not self.exists(path):  # another task may have just created the folder
                raise

    def mv(self, path: str, to: str, **_: Any) -> None:
        self._request(path, lambda connection: connection.mv(path, to))

    def rm_file(self, path: str) -> None:
        self._request(path, lambda connection: connection.rm_file(path))

    def rmdir(self, path: str) -> None:
        self._request(path, lambda connection: connection.rmdir(path))

    def rm(self, path: str, recursive: bool = False, **_: Any) -> None:
        """Delete a file, or with `recursive` a folder. Wildcards in `path` are not expanded."""
        if not recursive or self.info(path)["type"] != "directory":
            self.rm_file(path)
            return
        for entry in self.ls(path):
            self.rm(entry["name"], recursive=entry["type"] == "directory")
        self.rmdir(path)

    def cat_file(self, path: str, start: int | None = None, end: int | None = None) -> bytes:
        with self.open(path, "rb") as file:
            file.seek(start or 0)
            return bytes(file.read(-1 if end is None else end - (start or 0)))

    def write_at(self, path: str, offset: int, data: bytes) -> None:
        """Append `data` at `offset`, the file's current size. Offset 0 replaces the file."""
        folder = posixpath.dirname(path)
        self._request(folder, lambda connection: self._write(connection, path, offset, data))

    def _open(self, path: str, mode: str = "rb", block_size: int | None = None, **_: Any) -> Any:
        return self._download(path) if mode == "rb" else _Upload(self, path, mode, block_size)

    def _request(self, path: str, perform: Callable[[Connection], Result]) -> Result:
        """Call `perform` on the shared connection, retrying once if an old connection is dead.

        `path` is named in the error if the server refuses the request.
        """
        with self._turn:
            while True:
                is_new = self._connection is None
                connection = self._connection or self._connect()
                self._connection = None
                try:
                    result = perform(connection)
                except BaseException as error:
                    if self._is_refusal(connection, error):
                        self._connection = connection
                        raise self._refusal(connection, error, path) from None
                    self._disconnect(connection)  # a late reply would answer the next request
                    if not isinstance(error, Exception):
                        raise
                    if is_new or isinstance(error, TimeoutError):
                        raise self._failure(error) from error
                else:
                    self._connection = connection
                    return result

    def _connect(self) -> Connection:
        try:
            return self._kind(**self._options, skip_instance_cache=True)
        except Exception as error:
            raise self._failure(error) from error

    def _failure(self, error: BaseException) -> ConnectionError:
        reason = str(error) or type(error).__name__
        return ConnectionError(f"the connection to {self._options['host']} failed: {reason}")

    # Methods that each protocol implements -------------------------------------------------------

    @staticmethod
    def own_options(url: str) -> dict[str, Any]:
        """Return extra options for the fsspec file system that connects to `url`."""
        return {}

    def _disconnect(self, connection: Connection) -> None:
        raise NotImplementedError

    def _is_refusal(self, connection: Connection, error: BaseException) -> bool:
        """Return whether the error is a reply from the server, so the connection still works."""
        raise NotImplementedError

    def _refusal(self, connection: Connection, error: BaseException, path: str) -> OSError:
        """Convert a server's error reply to `OSError`; `FileNotFoundError` if `path` is missing."""
        raise NotImplementedError

    def _list(self, connection: Connection, path: str) -> list[dict[str, Any]]:
        raise NotImplementedError

    def _write(self, connection: Connection, path: str, offset: int, data: bytes) -> None:
        raise NotImplementedError

    def _download(self, path: str) -> "Download":
        raise NotImplementedError


class _Upload(AbstractBufferedFile):  # type: ignore[misc]
    def _upload_chunk(self, final: bool = False) -> bool:
        data = self.buffer.getvalue()
        if data or not self.offset:
            self.fs.write_at(self.path, self.offset, data)
        return True


class Download(io.RawIOBase):
    """A file that is read up to its real end, whatever size its server has reported."""

    position = 0

    def seek(self, offset: int, whence: int = io.SEEK_SET) -> int:
        """Set the absolute start position. Call this only before the first read."""
        self.position = offset
        return offset
