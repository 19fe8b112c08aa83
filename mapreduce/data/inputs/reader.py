"""Reads slices of input files from any source, decompressing them and unpacking archives."""

from collections.abc import Iterable, Iterator, Mapping, Sequence

import msgspec

import mapreduce.data.inputs.seekable as seekable
from dynamo.store import Store
from mapreduce.data import formats
from mapreduce.data.codecs import Archive, archive_of, codec_of, decompress, decompressed
from mapreduce.data.formats import ReadFormat, hive
from mapreduce.data.formats.ranges import BlocksReader
from mapreduce.data.inputs.local_files import LocalSource, open_unchanged
from mapreduce.data.inputs.sources import BLOCK_BYTES, InputSource
from mapreduce.data.inputs.url_variables import UrlVariables
from mapreduce.data.locations import file_name, member_path
from mapreduce.data.slices import NUMBERED, Reader, Slice, Source
from mapreduce.errors import BadRecord

ARCHIVE_DEPTH = 16
"""The maximum nesting depth of archives. A limit is needed, as an archive can contain itself."""


def open_reader(store: Store, folder: str = "") -> "AnyReader":
    """Return a reader for slices of any source. Local paths are relative to `folder`."""
    return AnyReader(Sources(store, folder))


def reading(part: Slice, name: str) -> ReadFormat:
    """Return the `ReadFormat` for a slice, given the name of its input's format."""
    if part.source == "range":
        from mapreduce.data.inputs.numbers import ReadRange

        return ReadRange()
    read_format = formats.reading(name)
    adds_columns = getattr(read_format, "hive", False) and not name.startswith("parquet")
    return hive.WithColumns(read_format) if adds_columns else read_format


def files_of(
    part: Slice, reader: Reader, read_format: ReadFormat, folder: str = ""
) -> Iterator[tuple[Slice, Reader]]:
    """Yield a slice and reader for each file in an archive, or else the slice itself.

    Read each file before asking for the next. A member's path begins with the archive's.
    Local paths are relative to `folder`.
    """
    kind = None if part.source in NUMBERED else archive_of(file_name(part.path))
    if part.stand_in:
        path = f"{part.path}/empty.parquet"
        size_bytes = len(part.stand_in)
        empty = msgspec.structs.replace(part, path=path, stop=size_bytes, file_bytes=size_bytes)
        yield empty, _StandIn()
    elif kind is None or getattr(read_format, "keeps_archives", False):
        yield part, reader
    elif kind == "zip" and part.source == "local":
        with open_unchanged(part, folder) as local:
            yield from _files_in(kind, part, seekable.of_file(local))
    elif kind == "zip" and part.in_ranges:
        with seekable.of_slice(part, reader) as file:
            yield from _files_in(kind, part, file)
    else:
        yield from _files_in(kind, part, reader.read(part, 0, part.stop))


class _StandIn:
    def read(self, part: Slice, start: int, stop: int) -> Iterator[bytes]:
        yield part.stand_in[start:stop]


def _files_in(
    kind: Archive, part: Slice, content: Iterable[bytes], depth: int = 1
) -> Iterator[tuple[Slice, Reader]]:
    from mapreduce.data.inputs.archives import unpacked

    if depth > ARCHIVE_DEPTH:
        raise BadRecord(
            f"{part.path!r} is nested too deeply: the limit is {ARCHIVE_DEPTH} archives inside "
            "each other; unpack the outer ones"
        )
    has_url = depth == 1 and part.source in ("local", "url")
    members = unpacked(
        kind,
        part.path,
        content,
        has_url=has_url,
        is_literal=part.is_literal,
        checks_folders=not part.predates_version_6,
    )
    for name, stored in members:
        path = member_path(part.path, name)
        local_path = part.local_path and member_path(part.local_path, name)
        member = msgspec.structs.replace(
            part, path=path, local_path=local_path, start=0, stop=0, splittable=False
        )
        inner = archive_of(name)
        if inner == "zip":  # pass `stored` unwrapped, because it may be seekable
            yield from _files_in(inner, member, stored, depth + 1)
        elif inner:
            yield from _files_in(inner, member, decompressed(name, stored), depth + 1)
        else:
            yield member, BlocksReader(decompressed(name, stored))


class Sources(dict[Source, InputSource]):
    """The sources of input, each opened at its first use.

    `env` contains the values of `${NAME}` in URLs. By default, `url_variables.using_env` sets them.
    """

    def __init__(self, store: Store, folder: str = "", env: Mapping[str, str] | None = None):
        self._store = store
        self._folder = folder
        self._variables = UrlVariables(env)

    def __missing__(self, source: Source) -> InputSource:
        opened = self[source] = _open_source(source, self._store, self._folder, self._variables)
        return opened


def _open_source(source: Source, store: Store, folder: str, variables: UrlVariables) -> InputSource:
    # Imported at first use, because importing fsspec takes longer than a small task.
    match source:
        case "store":
            from mapreduce.data.inputs.store import StoreSource

            return StoreSource(store)
        case "key":
            from mapreduce.data.inputs.keys import KeySource

            return KeySource(store)
        case "local":
            return LocalSource(folder)
        case "range":
            from mapreduce.data.inputs.numbers import RangeSource

            return RangeSource()
        case "scan":
            from mapreduce.data.inputs.scan import ScanSource

            return ScanSource(store)
        case "url":
            from mapreduce.data.inputs.url import UrlSource

            return UrlSource(folder, variables)


class AnyReader:
    """Reads each slice from its source, and decompresses compressed files."""

    def __init__(self, sources: Sources) -> None:
        self._sources = sources
        self.read_bytes = 0
        """Bytes read from the sources so far, before decompression."""

    def prepare(self, slices: Sequence[Slice]) -> None:
        for source in {part.source for part in slices}:
            self._sources[source].prepare([part for part in slices if part.source == source])

    def read(self, part: Slice, start: int, stop: int) -> Iterator[bytes]:
        codec = codec_of(file_name(part.path))
        if codec is None or part.name:
            return self._read(part, start, stop)
        # A compressed file is returned completely for `start` 0: see `Reader.read`.
        return iter(()) if start else decompress(codec, self._read(part, 0, part.stop), part.path)

    def _read(self, part: Slice, start: int, stop: int) -> Iterator[bytes]:
        for block in _even_blocks(self._sources[part.source].read(part, start, stop)):
            self.read_bytes += len(block)
            yield block


def _even_blocks(blocks: Iterable[bytes]) -> Iterator[bytes]:
    """Regroup a byte stream into blocks of `BLOCK_BYTES`.

    Blocks become the batches of `map_batch` and `map_table`, so their sizes must not depend
    on how a source has stored a file.
    """
    held: list[memoryview] = []
    missing = BLOCK_BYTES
    for block in blocks:
        if not held and len(block) == BLOCK_BYTES:
            yield block
            continue
        rest = memoryview(block)
        while len(rest) >= missing:
            yield b"".join([*held, rest[:missing]])
            held = []
            rest = rest[missing:]
            missing = BLOCK_BYTES
        if rest:
            held.append(rest)
            missing -= len(rest)
    if held:
        yield b"".join(held)


class Fetched:
    """A reader that caches one whole slice at a time, to serve small reads from memory.

    The store always transfers chunks of 1 MiB, so small reads would be wasteful. The
    beginnings of files are cached too, as formats read headers and byte-order marks there.
    """

    def __init__(self, reader: Reader, slices: Sequence[Slice]) -> None:
        self._reader = reader
        self._slices = slices
        self._cached: tuple[Slice | None, bytes] = None, b""
        self._beginnings: dict[tuple[str, int], bytes] = {}

    def read(self, part: Slice, start: int, stop: int) -> Iterator[bytes]:
        if start == 0:
            return iter([self._beginning(part, stop)])
        for whole in self._slices:
            if whole.path == part.path and whole.start <= start and stop <= whole.stop:
                return iter([self._content(whole)[start - whole.start : stop - whole.start]])
        return self._reader.read(part, start, stop)

    def _beginning(self, part: Slice, stop: int) -> bytes:
        if (part.path, stop) not in self._beginnings:
            beginning = b"".join(self._reader.read(part, 0, stop))
            self._beginnings[part.path, stop] = beginning
        return self._beginnings[part.path, stop]

    def _content(self, whole: Slice) -> bytes:
        if whole != self._cached[0]:
            self._cached = None, b""  # free the old slice before fetching the new one
            content = b"".join(self._reader.read(whole, whole.start, whole.stop))
            self._cached = whole, content
        return self._cached[1]
