"""Codecs: compressed files, read and written as streams.

The suffix of a file's name determines its codec:

    .gz   gzip    RFC 1952        .xz   xz      the .xz file format 1.2.1
    .bz2  bzip2                   .zst  zstd    RFC 8878
    .lz4  lz4     LZ4 frame format 1.6

A file may hold several members (streams, frames) back to back, as `cat a.gz b.gz` and parallel
compressors produce; its content is that of all members, concatenated. Zero bytes between and after
members are padding, as gzip and xz allow, but a file of only zeros is damaged. Files that we write
have checksums and no timestamp, so equal content gives equal bytes.
"""

import bz2
import itertools
import lzma
import zlib
from collections.abc import Callable, Iterable, Iterator, Mapping
from typing import Any, Literal

import lz4.frame
import zstandard
from zlib_ng import zlib_ng

from mapreduce.errors import BadRecord

Codec = Literal["gzip", "bzip2", "xz", "zstd", "lz4"]
Archive = Literal["tar", "zip"]
"""The supported archive types, which `mapreduce.data.inputs.archives` unpacks."""

SUFFIXES: Mapping[str, Codec] = {
    ".gz": "gzip",
    ".bz2": "bzip2",
    ".xz": "xz",
    ".zst": "zstd",
    ".lz4": "lz4",
}
"""File name suffix -> codec."""

SHORT_TARS: Mapping[str, Codec] = {
    ".tgz": "gzip",
    ".tbz": "bzip2",
    ".tbz2": "bzip2",
    ".txz": "xz",
    ".tzst": "zstd",
}
"""The codec for each abbreviated tar suffix. Used only for reading archives."""
_ARCHIVES: Mapping[Archive, tuple[str, ...]] = {
    "zip": (".zip",),
    "tar": (".tar", *(f".tar{suffix}" for suffix in SUFFIXES), *SHORT_TARS),
}
_MAGIC = {
    b"\x1f\x8b\x08": ".gz",
    b"BZh91AY&SY": ".bz2",
    b"\xfd7zXZ\0": ".xz",
    b"\x28\xb5\x2f\xfd": ".zst",
    b"\x04\x22\x4d\x18": ".lz4",
    b"PK\x03\x04": ".zip",
}
PARQUET_MAGIC = b"PAR1\x15"
"""The start of a Parquet file: "PAR1" and a Thrift header byte that does not occur in text."""
_USTAR = 257
"""The offset of the magic bytes in a tar archive."""
_TAR_MAGIC = (b"ustar\0", b"ustar  \0")
"""The magic bytes of POSIX and GNU. The zero byte tells them from a word such as "mustard"."""

INPUT_BYTES = 1 << 10
"""The maximum input for one call of a decompressor.

It is small so that the output fits in memory even if zstd expands four bytes to 128 KiB.
"""
GZIP_INPUT_BYTES = 16 << 10
"""The maximum input for one call of the gzip decompressor.

It exceeds `INPUT_BYTES` because gzip expands at most 1,032-fold and is slow on small inputs.
"""
OUTPUT_BYTES = 1 << 20
"""The minimum size of decompressed blocks, except the last."""
ZSTD_WINDOW_BYTES = 1 << 31
"""The largest window that zstd writes (`--long=31`). Its library accepts 128 MiB by default."""

_GzipError: Any = zlib_ng.error  # its stub declares an instance, not a class
_CORRUPT = (_GzipError, OSError, EOFError, lzma.LZMAError, zstandard.ZstdError, RuntimeError)
"""The errors that decompressors raise for corrupt data and for other formats."""


def codec_of(path: str) -> Codec | None:
    """Return the codec that a file name indicates, or None for an uncompressed file.

    >>> codec_of("/logs/2024.TXT.GZ"), codec_of("/logs/2024.txt")
    ('gzip', None)
    """
    name = path.lower()
    return next((codec for suffix, codec in SUFFIXES.items() if name.endswith(suffix)), None)


def archive_of(path: str) -> Archive | None:
    """Return the archive type that a file name indicates, or None if it is not an archive.

    >>> archive_of("/logs/may.TAR.gz"), archive_of("all.zip"), archive_of("a.txt.gz")
    ('tar', 'zip', None)
    """
    name = path.lower()
    return next((kind for kind, suffixes in _ARCHIVES.items() if name.endswith(suffixes)), None)


def packed_as(beginning: bytes) -> str:
    """Detect compression or an archive from a file's first bytes; return its suffix, or "".

    >>> packed_as(b"PK\\x03\\x04..."), packed_as(b"to be")
    ('.zip', '')
    """
    if beginning.startswith(_TAR_MAGIC, _USTAR):
        return ".tar"
    return next((end for magic, end in _MAGIC.items() if beginning.startswith(magic)), "")


# Reading -----------------------------------------------------------------------------------------


def decompressed(path: str, blocks: Iterable[bytes]) -> Iterator[bytes]:
    """Decompress the content of the file at `path` into blocks of about 1 MiB.

    The blocks of an uncompressed file are returned unchanged. Raises `BadRecord` if the file
    is corrupt or truncated.

    >>> import gzip
    >>> list(decompressed("a.gz", [gzip.compress(b"to be "), gzip.compress(b"or not")]))
    [b'to be or not']
    """
    codec = codec_of(path)
    return iter(blocks) if codec is None else decompress(codec, blocks, path)


def decompress(codec: Codec, blocks: Iterable[bytes], name: str) -> Iterator[bytes]:
    """Decompress `blocks` with `codec`, using `name` for the file in error messages.

    A Parquet file is passed through unchanged, because the suffix in x.parquet.gz often
    refers to Parquet's internal compression.
    """
    first, blocks = peek(iter(blocks), len(PARQUET_MAGIC))
    if first.startswith(PARQUET_MAGIC):
        yield from blocks
        return
    ready: list[bytes] = []
    size_bytes = 0
    for data in _content(codec, blocks, name):
        ready.append(data)
        size_bytes += len(data)
        if size_bytes >= OUTPUT_BYTES:
            yield b"".join(ready)
            ready = []
            size_bytes = 0
    if size_bytes:
        yield b"".join(ready)


def peek(blocks: Iterator[bytes], count: int) -> tuple[bytes, Iterator[bytes]]:
    """Return the first bytes of a stream, and an iterator that still yields the whole stream.

    At least `count` bytes are returned unless the stream is shorter.
    """
    first = b""
    while len(first) < count and (block := next(blocks, None)) is not None:
        first += block
    return first, itertools.chain([first] if first else [], blocks)


def _content(codec: Codec, blocks: Iterable[bytes], name: str) -> Iterator[bytes]:
    """Yield the decompressed content of all members of a file, in chunks of any size."""
    member: Any = None
    position = members = 0
    for data in _small_chunks(blocks, GZIP_INPUT_BYTES if codec == "gzip" else INPUT_BYTES):
        position += len(data)
        while member is not None or (data := data.lstrip(b"\0")):
            if member is None:
                member = _DECOMPRESSORS[codec]()
                members += 1
            try:
                yield from _output(member, data)
            except _CORRUPT as error:
                raise _unreadable(codec, name, position - len(data), error) from None
            data = member.unused_data or b""
            if not member.eof:
                break
            member = None
    if member is not None:
        raise BadRecord(
            f"{name!r} is cut off: its last {codec} stream does not end within the "
            f"{position:,} bytes of the file; copy it again"
        )
    if position and not members:
        raise BadRecord(
            f"{name!r} is damaged: all its {position:,} bytes are zeros, as after a crash or an "
            "unfinished download; copy it again"
        )


def _unreadable(codec: Codec, name: str, position: int, error: Exception) -> BadRecord:
    if codec == "zstd" and "memory" in str(error):  # zstandard has one exception class
        return BadRecord(
            f"the zstd window of {name!r} is larger than the task's memory, or than the limit of "
            f"{ZSTD_WINDOW_BYTES >> 30} GiB ({error}): compress the file without --long"
        )
    return BadRecord(
        f"{name!r} is damaged, or not compressed with {codec}: {error} "
        f"(near byte {position:,} of the compressed file)"
    )


def _output(member: Any, data: bytes) -> Iterator[bytes]:
    """Decompress `data`; in chunks for bzip2 and xz, whose expansion has no limit."""
    if not isinstance(member, bz2.BZ2Decompressor | lzma.LZMADecompressor):
        yield member.decompress(data)
        return
    yield member.decompress(data, OUTPUT_BYTES)
    while not member.eof and not member.needs_input:
        yield member.decompress(b"", OUTPUT_BYTES)


def _small_chunks(blocks: Iterable[bytes], size_bytes: int) -> Iterator[bytes]:
    for block in blocks:
        for start in range(0, len(block), size_bytes):
            yield block[start : start + size_bytes]


_DECOMPRESSORS: Mapping[Codec, Callable[[], Any]] = {
    # Each object reads one member; it has decompress(data), eof and unused_data.
    "gzip": lambda: zlib_ng.decompressobj(wbits=16 + zlib.MAX_WBITS),
    "bzip2": bz2.BZ2Decompressor,
    "xz": lambda: lzma.LZMADecompressor(lzma.FORMAT_XZ),
    "zstd": lambda: zstandard.ZstdDecompressor(max_window_size=ZSTD_WINDOW_BYTES).decompressobj(),
    "lz4": lz4.frame.LZ4FrameDecompressor,
}


# Writing -----------------------------------------------------------------------------------------


class Compressor:
    """Compresses a stream of bytes into one member.

    >>> import gzip
    >>> gz = Compressor("gzip")
    >>> gzip.decompress(gz.add(b"to be") + gz.finish())
    b'to be'
    """

    def __init__(self, codec: Codec) -> None:
        self._stream = _COMPRESSORS[codec]()
        self._header: bytes = self._stream.begin() if codec == "lz4" else b""

    def add(self, data: bytes) -> bytes:
        """Compress `data`. Returns the output that is ready, maybe none."""
        return self._after_header(self._stream.compress(data))

    def finish(self) -> bytes:
        """End the member and return the rest of the output. Nothing can be added after it."""
        return self._after_header(self._stream.flush())

    def _after_header(self, compressed: bytes) -> bytes:
        header = self._header
        self._header = b""
        return header + compressed


_COMPRESSORS: Mapping[Codec, Callable[[], Any]] = {
    # zlib-ng is faster, but would change the bytes of a job's output.
    "gzip": lambda: zlib.compressobj(wbits=16 + zlib.MAX_WBITS),
    "bzip2": bz2.BZ2Compressor,
    "xz": lambda: lzma.LZMACompressor(lzma.FORMAT_XZ),
    "zstd": lambda: zstandard.ZstdCompressor(write_checksum=True).compressobj(),
    "lz4": lambda: lz4.frame.LZ4FrameCompressor(content_checksum=True),
}
