"""FTP servers, through ftplib."""

import contextlib
import errno
import ftplib
import io
import os
import posixpath
import re
from collections.abc import Iterator
from typing import Any

from mapreduce.data.remote.logins import Connection, Download, Login

_SEND_BYTES = 64 << 10
_DOS_ENTRY = re.compile(r"\d\d-\d\d-\d+ +\d\d:\d\d")


class FtpLogin(Login):
    protocol = "ftp"

    def info(self, path: str, **_: Any) -> dict[str, Any]:
        if path == "/":
            return {"name": path, "size": 0, "type": "directory"}
        if file_entry := self._request(path, lambda connection: _file_entry(connection, path)):
            return file_entry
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
        return isinstance(error, ftplib.error_perm | FileNotFoundError)

    def _refusal(self, connection: Connection, error: BaseException, path: str) -> OSError:
        return _refusal(connection, error, path)

    def _list(self, connection: Connection, path: str) -> list[dict[str, Any]]:
        connection.invalidate_cache()
        entries = connection.ls(path, detail=True)
        if not entries:  # fsspec also returns an empty list when the listing failed
            lines: list[str] = []
            connection.ftp.dir(path, lines.append)
            if any(map(_DOS_ENTRY.match, lines)):  # fsspec silently skips lines in this style
                raise OSError(
                    "it lists folders in the style of MS-DOS, which can't be read: set the server "
                    "to the style of UNIX, or download the files first"
                )
        return [{**e, "type": "link", "size": 0} if _is_link(e) else e for e in entries]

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


def _file_entry(connection: Connection, path: str) -> dict[str, Any] | None:
    """Look up a regular file without listing its folder; return None if that is inconclusive."""
    try:
        entries = _entries_by_mlst(connection, path)
    except ftplib.error_perm as error:
        is_unknown_command = str(error).startswith(("500", "502"))
        entries = _entries_by_list(connection, path) if is_unknown_command else []
    if len(entries) != 1 or entries[0].get("type") != "file" or _is_link(entries[0]):
        return None
    size = str(entries[0].get("size"))
    return {**entries[0], "name": path, "size": int(size)} if size.isdecimal() else None


def _entries_by_mlst(connection: Connection, path: str) -> list[dict[str, Any]]:
    """Look up a path with MLST, which replies " NAME=VALUE;NAME=VALUE; PATH" (RFC 3659, 7.2)."""
    lines = connection.ftp.sendcmd(f"MLST {path}").splitlines()[1:-1]
    facts = ([e.partition("=") for e in line.split()[0].split(";")] for line in lines if line)
    return [{name.lower(): value for name, _, value in entry if name} for entry in facts]


def _entries_by_list(connection: Connection, path: str) -> list[dict[str, Any]]:
    try:
        connection.ftp.voidcmd("TYPE I")
        connection.ftp.size(path)  # rules out a folder, whose contents LIST would return
        connection.invalidate_cache()
        entries = connection.ls(path, detail=True)
    except (ftplib.error_perm, FileNotFoundError):
        return []
    # Some servers treat the name as a glob, so keep only exact matches.
    return [e for e in entries if posixpath.basename(e["name"]) == posixpath.basename(path)]


def _is_link(entry: dict[str, Any]) -> bool:
    """Return whether a listing entry is a symbolic link, whose size is not its target's."""
    return "link" in entry["type"].lower() or entry.get("unix.mode", "").startswith("l")


def _refusal(connection: Connection, error: BaseException, path: str) -> OSError:
    """Convert an FTP error to `OSError`, checking whether the file is missing or forbidden."""
    # The reply code is 550 in both cases.
    connection.invalidate_cache()
    try:
        connection.info(path)
    except FileNotFoundError:
        return _missing(path)
    except ftplib.all_errors:
        pass
    return OSError(f"the server refused {path!r}: {error}")


def _missing(path: str) -> FileNotFoundError:
    return FileNotFoundError(errno.ENOENT, os.strerror(errno.ENOENT), path)
