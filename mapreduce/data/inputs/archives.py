"""Reads the files in an archive, one after the other.

    .zip                                            PKWARE's APPNOTE 6.3
    .tar .tar.gz .tgz .tar.bz2 .tar.xz .tar.zst     POSIX pax, ustar and GNU's format

A tar archive is read as a stream. A zip archive has its index at the end, so it is first copied to
a temporary file, unless its source can read ranges.
"""

import contextlib
import functools
import io
import os
import stat
import tarfile
import tempfile
import zipfile
import zlib
from collections.abc import Callable, Iterable, Iterator, Mapping
from lzma import LZMAError
from pathlib import Path
from typing import IO, Any, cast

from mapreduce.data.codecs import SHORT_TARS, Archive, decompress
from mapreduce.data.formats.ranges import SeekableFile
from mapreduce.data.inputs.naming import is_hidden
from mapreduce.errors import BadRecord

Contents = Iterator[tuple[str, Iterator[bytes]]]
"""The path and the bytes of each file in an archive. Read the bytes before the next file."""

BLOCK_BYTES = 1 << 20
errors: Any = tarfile
"""`tarfile` without its type hints, which lack some error classes."""
_UNREADABLE = (
    *(tarfile.TarError, zipfile.BadZipFile, zlib.error, LZMAError, EOFError),
    *(RuntimeError, NotImplementedError),  # an archive with a password or an unknown codec
)


def unpacked(kind: Archive, path: str, content: Iterable[bytes]) -> Contents:
    """The files in the archive at `path` that are not hidden. `content` is an open file or the
    blocks of one. It is already decompressed, except for short suffixes such as .tgz.

    Raises `BadRecord` if the archive is corrupt or cut off. An empty file counts as an archive
    without files.
    """
    if codec := SHORT_TARS.get(Path(path.lower()).suffix):
        content = decompress(codec, content, path)
    hidden, has_files = "", False
    with _unpack_errors(path):
        for name, opened in _READERS[kind](content):
            if is_hidden(inside := _normalized(name)):
                hidden = inside
                continue
            has_files = True
            yield inside, _read(f"{path}/{inside}", opened)
    if hidden and not has_files:
        raise BadRecord(
            f"everything in {path!r} is hidden, such as {hidden!r}: names that begin with . or _ "
            "are skipped; rename the files and pack them again"
        )


def _read(path: str, opened: Callable[[], IO[bytes]]) -> Iterator[bytes]:
    with _unpack_errors(path), opened() as content:
        while block := content.read(BLOCK_BYTES):
            yield block


@contextlib.contextmanager
def _unpack_errors(path: str) -> Iterator[None]:
    """Turn the errors of all libraries into `BadRecord`."""
    try:
        yield
    except _UNREADABLE as error:
        raise BadRecord(
            f"{path!r} can't be unpacked: {error}; unpack the archive yourself, or pack it again"
        ) from error


def _normalized(name: str) -> str:
    """
    >>> _normalized("./logs/a.txt")
    'logs/a.txt'
    """
    return "/".join(part for part in name.split("/") if part not in ("", ".", ".."))


Members = Iterator[tuple[str, Callable[[], IO[bytes]]]]
"""The name of each file, and a function that opens it."""


def _in_zip(content: Iterable[bytes]) -> Members:
    with _seekable(content) as file:
        if not file.seek(0, os.SEEK_END):
            return
        with zipfile.ZipFile(file) as archive:
            for member in archive.infolist():
                if stat.S_ISLNK(member.external_attr >> 16):
                    yield member.filename, functools.partial(_refuse_link, member.filename)
                elif not member.is_dir():
                    yield member.filename, functools.partial(archive.open, member)


@contextlib.contextmanager
def _seekable(content: Iterable[bytes]) -> Iterator[IO[bytes]]:
    if isinstance(content, io.BufferedReader):
        with content:
            yield content
    elif isinstance(content, SeekableFile) and _is_in_order(cast(IO[bytes], content)):
        yield cast(IO[bytes], content)
    else:
        with tempfile.TemporaryFile(prefix="archive-") as file:
            for block in content:
                file.write(block)
            yield file


def _is_in_order(file: IO[bytes]) -> bool:
    """False if the index of a zip archive jumps between its members, as each jump costs a block."""
    if not file.seek(0, os.SEEK_END):
        return True
    with zipfile.ZipFile(file) as archive:
        positions = [member.header_offset for member in archive.infolist()]
    return positions == sorted(positions)


def _in_tar(content: Iterable[bytes]) -> Members:
    stream: Any = _Stream(iter(content))
    archive: Any
    with tarfile.open(mode="r|", fileobj=stream, tarinfo=_Header) as archive:
        while member := archive.next():
            archive.members.clear()  # otherwise the list grows with the archive
            if member.islnk() or member.issym():
                yield member.name, functools.partial(_refuse_link, member.name)
            elif member.isfile():
                yield member.name, functools.partial(archive.extractfile, member)
        while block := archive.fileobj.read(BLOCK_BYTES):
            if block.strip(b"\0"):
                raise tarfile.ReadError("another archive follows its end")


def _refuse_link(name: str) -> IO[bytes]:
    raise tarfile.ReadError(f"{name!r} is a link to another file")


_READERS: Mapping[Archive, Callable[[Iterable[bytes]], Members]] = {"zip": _in_zip, "tar": _in_tar}


class _Header(tarfile.TarInfo):
    """Raises errors for headers that `tarfile` would take for the end: corrupt or missing ones."""

    @classmethod
    def fromtarfile(cls, archive: tarfile.TarFile) -> "_Header":
        try:
            return super().fromtarfile(archive)
        except errors.EOFHeaderError:
            raise
        except errors.EmptyHeaderError as error:
            if archive.offset == 0:
                raise errors.EOFHeaderError("empty file") from None
            raise tarfile.ReadError(f"cut off at byte {archive.offset:,}") from error
        except tarfile.HeaderError as error:
            raise tarfile.ReadError(f"{error} at byte {archive.offset:,}") from None


class _Stream:
    """A file object over blocks, for `tarfile`."""

    def __init__(self, blocks: Iterator[bytes]) -> None:
        self._blocks = blocks
        self._block = b""
        self._at = 0

    def read(self, size: int) -> bytes:
        if self._at >= len(self._block):
            self._block, self._at = next(self._blocks, b""), 0
        data = self._block[self._at : self._at + size]
        self._at += size
        return data
