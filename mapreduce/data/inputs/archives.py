"""Reads the files in an archive, one after the other.

    .zip                                            PKWARE's APPNOTE 6.3
    .tar .tar.gz .tgz .tar.bz2 .tar.xz .tar.zst     POSIX pax, ustar and GNU's format

A tar archive is read as a stream. A zip archive has its index at the end, so it is first copied to
a temporary file, unless its source can read ranges. A large one that is stored in another zip
archive without compression is read in place.

Hidden members are skipped, but the job fails if they look like data, or if a member is a link.
Where a slash would be ambiguous in a URL, `#!/` precedes the member's name, as in
`old.zip?dl=1#!/c.txt`.
"""

import contextlib
import functools
import itertools
import stat
import tarfile
import tempfile
import zipfile
import zlib
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from lzma import LZMAError
from pathlib import Path
from typing import IO, Any, cast

import mapreduce.data.inputs.hidden_files as hidden_files
import mapreduce.data.inputs.seekable as seekable
from mapreduce.data.codecs import SHORT_TARS, Archive, archive_of, decompress
from mapreduce.data.inputs.naming import in_data_folders, is_hidden, may_be_overlooked
from mapreduce.data.inputs.seekable import SeekableFile, Window
from mapreduce.data.locations import file_name
from mapreduce.errors import BadRecord

Contents = Iterator[tuple[str, Iterable[bytes]]]
"""The path and the bytes of each file in an archive. Read the bytes before the next file."""

BLOCK_BYTES = 1 << 20
COPIED_BYTES = 4 << 20
"""A nested zip archive up to this size is copied, which is cheaper than seeking to its index."""
errors: Any = tarfile
"""`tarfile` without its type hints, which lack some error classes."""
_UNREADABLE = (
    *(tarfile.TarError, zipfile.BadZipFile, zlib.error, LZMAError, EOFError),
    *(RuntimeError, NotImplementedError),  # an archive with a password or an unknown codec
)


def unpacked(
    kind: Archive,
    path: str,
    content: Iterable[bytes],
    *,
    has_url: bool,
    is_literal: bool,
    checks_folders: bool,
) -> Contents:
    """Yield the path and content of each file in an archive, except hidden files.

    `content` is a `SeekableFile` or an iterable of blocks. It is already decompressed, except
    for short suffixes such as .tgz. `has_url` says whether a chained URL can name the members.

    Raises `BadRecord` if the archive is corrupt or truncated, or contains only hidden files.
    Without `is_literal`, a repeated name (as after `tar --update`) is an error too, and so is a
    hidden file that looks like data. `checks_folders` extends that check to hidden folders.
    An empty file is an empty archive.
    """
    if codec := SHORT_TARS.get(Path(file_name(path).lower()).suffix):
        content = decompress(codec, content, path)
    hidden = []
    special = []  # members such as `__init__.py`, which begin with _ but are not hidden
    root = ""
    extensions: set[str] = set()
    of_descriptions: set[str] = set()
    seen: set[int] = set()  # hashes of names, which take less memory than the names
    with _unpack_errors(path):
        for name, opened in _READERS[kind](content):
            if is_hidden(inside := _normalized(name)):
                hidden.append(inside)
                root = "./" * name.startswith("./")  # fsspec keeps this prefix
                continue
            is_description = checks_folders and hidden_files.is_description(inside)
            (of_descriptions if is_description else extensions).add(hidden_files.extension(inside))
            if Path(inside).name.startswith("_"):
                special.append(inside)
            if hash(inside) in seen and not is_literal:
                raise BadRecord(
                    f"the archive {path!r} contains {inside!r} more than once, so its old records "
                    "would be read too: unpack the archive first"
                )
            seen.add(hash(inside))
            yield inside, _read(f"{path}/{inside}", opened) if callable(opened) else opened
    extensions = extensions or of_descriptions
    if hidden and not extensions:
        raise BadRecord(
            f"everything in {path!r} is hidden, such as {hidden[-1]!r}: names that begin with . or "
            "_ are skipped; rename the files and pack them again"
        )
    hidden_data = hidden_files.without_notes([*filter(may_be_overlooked, hidden)], extensions)
    hidden_data += in_data_folders(hidden, extensions) if checks_folders else ()
    if hidden_data and not is_literal:
        url = f"{kind}://{root}::{path}" if has_url and not codec else ""  # fsspec knows no .tgz
        raise BadRecord(hidden_files.refusal_of_archive(path, url, hidden_data, special))


def _read(path: str, opened: Callable[[], IO[bytes]]) -> Iterator[bytes]:
    with _unpack_errors(path), opened() as content:
        while block := content.read(BLOCK_BYTES):
            yield block


@contextlib.contextmanager
def _unpack_errors(path: str) -> Iterator[None]:
    """Convert the errors of the archive and compression libraries to `BadRecord`."""
    try:
        yield
    except _UNREADABLE as error:
        raise BadRecord(
            f"{path!r} can't be unpacked: {error}; unpack the archive yourself, or pack it again"
        ) from error


def _normalized(name: str) -> str:
    """Remove empty, "." and ".." components from an archive member's name.

    >>> _normalized("./logs/a.txt")
    'logs/a.txt'
    """
    return "/".join(part for part in name.split("/") if part not in ("", ".", ".."))


Members = Iterator[tuple[str, Callable[[], IO[bytes]] | Window]]
"""Each archive member's name, with a function that opens it or a `Window` on its bytes."""


def _in_zip(content: Iterable[bytes]) -> Members:
    with _seekable(content) as file:
        if not file.size_bytes:
            return
        with zipfile.ZipFile(cast(IO[bytes], file)) as archive:
            members = archive.infolist()
            for member, stop in zip(members, _stream_stops(members, file.size_bytes)):
                file.read_ahead_to(stop)
                if stat.S_ISLNK(member.external_attr >> 16):
                    yield member.filename, functools.partial(_refuse_link, member.filename)
                elif _is_read_in_place(member):
                    yield from _in_place(archive, member, file)
                elif not member.is_dir():
                    yield member.filename, functools.partial(archive.open, member)


@contextlib.contextmanager
def _seekable(content: Iterable[bytes]) -> Iterator[SeekableFile]:
    if isinstance(content, SeekableFile):
        yield content
        return
    with tempfile.TemporaryFile(prefix="archive-") as copy:
        copy.writelines(content)
        yield seekable.of_file(copy)


def _stream_stops(members: Sequence[zipfile.ZipInfo], size_bytes: int) -> list[int]:
    """Return, for each zip member, the offset up to which reading continues without a seek.

    This is usually the archive's end, but a zip index may list its members in any order.
    """
    starts = sorted(member.header_offset for member in members)
    ends = dict(itertools.pairwise([*starts, size_bytes]))
    stops = []
    next_start = size_bytes
    stop = size_bytes
    for member in reversed(members):
        start = member.header_offset
        if _is_read_in_place(member):
            stop = start  # reading jumps to the member's own index
        elif ends[start] != next_start:
            stop = ends[start]
        stops.append(stop)
        next_start = start
    return stops[::-1]


def _is_read_in_place(member: zipfile.ZipInfo) -> bool:
    if member.compress_type != zipfile.ZIP_STORED or member.compress_size <= COPIED_BYTES:
        return False
    return archive_of(member.filename) == "zip" and not is_hidden(_normalized(member.filename))


def _in_place(archive: zipfile.ZipFile, member: zipfile.ZipInfo, file: SeekableFile) -> Members:
    """Yield an uncompressed zip member as a seekable `Window`, then verify its checksum.

    `zipfile`'s own file object would seek by reading everything before the new position.
    """
    with archive.open(member):  # checks the header and leaves `file` at the member's content
        window = Window(file, member.compress_size)
    yield member.filename, window
    # The nested archive's files have their own checksums, but only this CRC covers its index.
    if window.crc32() != member.CRC:
        raise zipfile.BadZipFile(f"Bad CRC-32 for file {member.filename!r}")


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
    """A tar header that raises if it is corrupt or missing, where `tarfile` would just stop."""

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
            self._block = next(self._blocks, b"")
            self._at = 0
        data = self._block[self._at : self._at + size]
        self._at += size
        return data
