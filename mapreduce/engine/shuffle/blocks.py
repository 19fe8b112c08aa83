"""Encodes runs as blocks: the format of pieces in the store and of runs on the local disk.

A block is

    4 bytes  CRC-32 of the rest, big-endian
    zstd     pickle, protocol 5: (keys, counts, values), or `Packed`, or `Lines`
             or a table of `map_table`: see `mapreduce.engine.shuffle.tables.blocks`
             or an `ItemTable` of pairs: see `mapreduce.data.columnar.arrays`

`keys` is sorted. `counts` contains the number of values of each key, or is None if each key
has one value. A key with its values is an *entry*. The values of a key may continue in
another entry, possibly in the next block. `Packed` contains the same columns, encoded as
bytes. `Lines` contains the output lines of an executable, sorted by key.
"""

import bisect
import contextlib
import itertools
import pickle
import struct
import threading
from collections.abc import Callable, Iterable, Iterator, Sequence
from typing import Any, NamedTuple

import zstandard

import mapreduce.engine.shuffle.codes as codes
from dynamo.crc import crc32
from dynamo.store import VALUE_LIMIT_BYTES
from mapreduce.api import Pair
from mapreduce.data import columnar
from mapreduce.data.columnar.tables import MARK, ItemTable
from mapreduce.engine.shuffle.lines.text import Lines
from mapreduce.engine.shuffle.sizes import deep_size, sampled_size
from mapreduce.errors import BadPair

BLOCK_BYTES = 1 << 20
"""The target size of a block before compression."""
MAX_BLOCK_BYTES = 4 << 20
"""The maximum compressed size of a block with several values. Larger blocks are halved."""
CUT_VALUES = 1024
"""The maximum number of values per entry. A key's entries may span several blocks."""

_TABLE = b"\xff\xff\xff\xff"
"""The first bytes of a serialized table. Every pickle begins with 0x80."""
_CHECKSUM = struct.Struct(">I")
_FAST_COMPRESSION_BYTES = range(128 << 10, MAX_BLOCK_BYTES // 2)
"""The block sizes that `for_one_machine` compresses with a faster level.

Smaller blocks would save little time. Larger blocks always use the normal level, because
whether a block fits into the store must not depend on the runner.
"""
_FIRST_KEYS = 256
_are_scalars = {type(None), bool, int, float, str, bytes}.issuperset
_MAX_MEMORY_FACTOR = 8
"""The approximate limit on the memory of a block's objects, as a multiple of the block size."""

Values = tuple[list[int] | None, Sequence[Any]]
"""The value count of each key (None if all counts are 1), and all values in one sequence."""
Columns = tuple[list[Any], list[int] | None, Sequence[Any]]
"""A decoded block: the keys, the value count of each key, and all values in one sequence."""
Entry = tuple[Any, list[Any]]
"""A key with some or all of its values."""


class _Zstd(threading.local):
    """Per-thread zstd compressors and a decompressor, reused because they are slow to create."""

    def __init__(self) -> None:
        self.compress = zstandard.ZstdCompressor(level=1).compress
        self.compress_quickly = zstandard.ZstdCompressor(level=-5).compress
        self.wrap = zstandard.ZstdCompressor(level=-10_000).compress  # almost no compression
        self.is_for_one_machine = False
        self.uncompressed_bytes = 0
        self.decompress = zstandard.ZstdDecompressor().decompress


_zstd = _Zstd()


@contextlib.contextmanager
def for_one_machine(uncompressed_bytes: int = 0) -> Iterator[None]:
    """Make this thread favour speed over size when it compresses large blocks.

    Use this context for blocks that will not cross a network. Large blocks up to a total of
    `uncompressed_bytes` are merely wrapped in the zstd format.
    """
    before = _zstd.is_for_one_machine, _zstd.uncompressed_bytes
    _zstd.is_for_one_machine = True
    _zstd.uncompressed_bytes = uncompressed_bytes
    try:
        yield
    finally:
        _zstd.is_for_one_machine, _zstd.uncompressed_bytes = before


class Block(NamedTuple):
    """An encoded block; `size_bytes` is its size before compression."""

    data: bytes
    records: int
    size_bytes: int


class CorruptBlock(Exception):
    """A block has a wrong checksum or an invalid format."""


PackedColumns = tuple[bytes, bytes, bytes, bytes]
"""The fields of `Packed`."""


class Packed(NamedTuple):
    """The columns of a block, encoded as bytes. Map tasks write this form.

    `keys` and `values` are sequences of pickle opcodes (see `codes`). The other two fields
    use 4-byte little-endian integers:

        sizes   for each entry: the number of its values, and their size
        orders  empty in pieces. In spilled runs, for each entry: the sizes of its key, of its
                group's order and of its order, then the order (pairs/core/sorting.pxi)
    """

    keys: bytes
    sizes: bytes
    values: bytes
    orders: bytes

    def columns(self) -> Columns:
        """Decode the columns in plain Python, without the compiled core.

        >>> Packed(b"\\x8c\\x02to", struct.pack("<II", 2, 3), b"K\\x07N", b"").columns()
        (['to'], [2], [7, None])
        """
        counts = list(struct.unpack(f"<{len(self.sizes) // 4}I", self.sizes)[::2])
        keys = codes.decoded(self.keys)
        values = codes.decoded(self.values)
        return keys, None if len(keys) == len(values) else counts, values


def encoded(
    keys: Sequence[Any],
    values_of: Callable[[Sequence[Any]], Values],
    block_bytes: int = BLOCK_BYTES,
) -> Iterator[Block]:
    """Encode a sorted run as blocks of about `block_bytes`.

    `values_of` returns the values for a batch of keys. The encoded size of each batch
    determines the number of keys in the next. Raises `BadPair` for a pair that can't be
    pickled.
    """
    start = 0
    step = _FIRST_KEYS
    while start < len(keys):
        batch = list(keys[start : start + step])
        start += step
        counts, values = values_of(batch)
        size_bytes = 0
        for block in _blocks(batch, counts, values, block_bytes):
            yield block
            size_bytes += block.size_bytes
        # At most double the batch, because the following pairs may be much larger.
        step = max(1, min(2 * step, block_bytes * len(batch) // max(size_bytes, 1)))


def encoded_entries(entries: Iterable[Entry], block_bytes: int) -> Iterator[Block]:
    """Encode a stream of entries, each with at most `CUT_VALUES` values, as blocks."""
    limit = CUT_VALUES
    held: list[Entry] = []
    count = held_bytes = 0
    for entry in entries:
        held.append(entry)
        count += len(entry[1])
        held_bytes += deep_size(entry[0]) + sampled_size(entry[1], 1)
        if count >= limit or held_bytes > _MAX_MEMORY_FACTOR * block_bytes:
            size_bytes = 0
            for block in _joined(held):
                yield block
                size_bytes += block.size_bytes
            limit = max(1, min(2 * limit, block_bytes * count // size_bytes))
            held = []
            count = 0
            held_bytes = 0
    if held:
        yield from _joined(held)


def encoded_lines(lines: Iterable[Lines], block_bytes: int = BLOCK_BYTES) -> Iterator[Block]:
    """Encode a sorted run of lines as blocks."""
    held: list[Lines] = []
    held_bytes = 0
    for batch in lines:
        held.append(batch)
        held_bytes += len(batch.text)
        if held_bytes >= block_bytes:
            yield from _encoded_lines(_concatenated(held))
            held = []
            held_bytes = 0
    if held:
        yield from _encoded_lines(_concatenated(held))


def decoded(data: bytes) -> Columns:
    """Decode a block of any kind into keys, counts and values. Raises `CorruptBlock`."""
    return columns_of(unpacked(data))


def columns_of(content: Any) -> Columns:
    """Convert a block's content, as returned by `unpacked`, into keys, counts and values."""
    if isinstance(content, Packed):
        return content.columns()
    if isinstance(content, ItemTable):
        return list(content.keys), None, list(content.values)
    if isinstance(content, bytes):
        import mapreduce.engine.shuffle.tables.blocks as table_blocks  # it needs pyarrow

        return table_blocks.as_objects(table_blocks.read(content))
    if isinstance(content, Lines):
        keys, values = content.columns()
        return list(keys), None, values
    return content  # type: ignore[no-any-return]


def separate_columns_of(content: Any) -> Columns:
    """Return `columns_of(content)`, with values copied so that they share no objects.

    This matches the compiled core, which encodes each value separately.
    """
    keys, counts, values = columns_of(content)
    if isinstance(content, Packed) or (type(values) is list and _are_scalars(map(type, values))):
        return keys, counts, values
    return keys, counts, codes.decoded(b"".join(map(codes.code_of, values)))


def unpacked(data: bytes) -> Any:
    """Verify and decompress a block, and return its content.

    The content is `Columns`, `Packed`, `Lines`, an `ItemTable` or a serialized Arrow table.
    Raises `CorruptBlock` if the checksum is wrong.
    """
    if not is_intact(data):
        raise CorruptBlock
    content = _zstd.decompress(memoryview(data)[_CHECKSUM.size :])
    if content.startswith(MARK):
        return columnar.arrays.decode(content)
    return content if content.startswith(_TABLE) else pickle.loads(content)


def checksum_in(data: bytes) -> bytes:
    """Return the checksum that is stored in a block."""
    return data[: _CHECKSUM.size]


def is_intact(data: bytes) -> bool:
    """Return True if the checksum of a block is correct."""
    size = _CHECKSUM.size
    return len(data) >= size and _CHECKSUM.unpack_from(data)[0] == crc32(memoryview(data)[size:])


def lists(columns: Columns) -> Iterator[list[Any]]:
    """Return an iterator with one list of values for each entry of a decoded block."""
    _, counts, values = columns
    if counts is None:
        return ([value] for value in values)
    rest = iter(values)
    return (list(itertools.islice(rest, count)) for count in counts)


def pairs_of(columns: Columns) -> Iterator[Pair]:
    """Return an iterator over the (key, value) pairs of a decoded block."""
    keys, counts, values = columns
    if counts is None:
        return zip(keys, values)
    return zip(itertools.chain.from_iterable(map(itertools.repeat, keys, counts)), values)


def _blocks(
    keys: list[Any], counts: list[int] | None, values: Sequence[Any], block_bytes: int
) -> Iterable[Block]:
    is_large = sampled_size(keys) + sampled_size(values) > _MAX_MEMORY_FACTOR * block_bytes
    if counts is None:
        if not is_large:
            return _encoded(keys, counts, values)
        counts = [1] * len(keys)
    if 0 in counts:  # the combiner dropped these keys
        keys = list(itertools.compress(keys, counts))
        counts = list(filter(None, counts))
    if not keys:
        return ()
    if max(counts) <= CUT_VALUES and not is_large:
        return _encoded(keys, counts, values)
    return _encode_large(keys, counts, values, block_bytes)


def _cut_counts(keys: list[Any], counts: list[int], limit: int) -> tuple[list[Any], list[int]]:
    """Divide keys with more than `limit` values into several entries.

    >>> _cut_counts(["a", "b"], [7, 2], 4)
    (['a', 'a', 'b'], [4, 3, 2])
    """
    if max(counts) <= limit:
        return keys, counts
    cut = [
        (key, min(limit, count - start))
        for key, count in zip(keys, counts)
        for start in range(0, count, limit)
    ]
    return [key for key, _ in cut], [count for _, count in cut]


def flattened(lists: Iterable[list[Any]]) -> Values:
    """Concatenate the lists of values of some keys.

    >>> flattened([[1], [2]]), flattened([[1, 2], [3]])
    ((None, [1, 2]), ([2, 1], [1, 2, 3]))
    """
    lists = list(lists)
    counts = list(map(len, lists))
    values = list(itertools.chain.from_iterable(lists))
    return (None if len(values) == len(counts) and min(counts, default=1) else counts), values


def _encode_large(
    keys: list[Any], counts: list[int], values: Sequence[Any], block_bytes: int
) -> Iterator[Block]:
    """Encode large columns as several blocks.

    The size of each block determines the number of values in the next.
    """
    limit = max(1, block_bytes * len(values) // sampled_size(values))
    keys, counts = _cut_counts(keys, counts, min(limit, CUT_VALUES))
    ends = list(itertools.accumulate(counts, initial=0))
    # Measure one value of every entry, because a sample could miss a few large entries.
    sizes = (deep_size(k) + n * deep_size(values[at]) for k, n, at in zip(keys, counts, ends))
    held_bytes = list(itertools.accumulate(sizes, initial=0))
    start = 0
    while start < len(keys):
        stop = min(
            bisect.bisect_right(ends, ends[start] + limit),
            bisect.bisect_right(held_bytes, held_bytes[start] + _MAX_MEMORY_FACTOR * block_bytes),
        )
        stop = max(start + 1, stop - 1)
        part = values[ends[start] : ends[stop]]
        size_bytes = 0
        for block in _encoded(keys[start:stop], counts[start:stop], part):
            yield block
            size_bytes += block.size_bytes
        limit = max(1, min(2 * limit, block_bytes * len(part) // size_bytes))
        start = stop


def _joined(entries: Sequence[Entry]) -> list[Block]:
    counts, values = flattened(values for _, values in entries)
    return _encoded([key for key, _ in entries], counts, values)


def _encoded(keys: list[Any], counts: list[int] | None, values: Sequence[Any]) -> list[Block]:
    """Encode one block, or several if one would be too large for the store."""
    if block := encoded_content(pickled((keys, counts, values)), len(values), keys[0]):
        return [block]
    return [block for half in _halves(keys, counts, values) for block in _encoded(*half)]


def _halves(keys: list[Any], counts: list[int] | None, values: Sequence[Any]) -> Iterator[Columns]:
    middle = max(1, len(keys) // 2)
    if len(keys) > 1:
        cut = middle if counts is None else sum(counts[:middle])
        yield keys[:middle], counts and counts[:middle], values[:cut]
        yield keys[middle:], counts and counts[middle:], values[cut:]
    else:
        half = len(values) // 2
        yield keys, [half], values[:half]
        yield keys, [len(values) - half], values[half:]


def _concatenated(batches: Sequence[Lines]) -> Lines:
    return Lines(b"".join(lines.text for lines in batches), batches[0].form)


def _encoded_lines(lines: Lines) -> list[Block]:
    """Encode lines as one block, or as several if one would be too large for the store."""
    records = lines.records
    key = lines.keys()[0] if records == 1 else None  # only needed for an error message
    if block := encoded_content(pickle.dumps(lines, protocol=5), records, key):
        return [block]
    text, form = lines
    middle = text.find(b"\n", len(text) // 2, -1) + 1 or text.rfind(b"\n", 0, -1) + 1
    halves = Lines(text[:middle], form), Lines(text[middle:], form)
    return [block for half in halves for block in _encoded_lines(half)]


def encoded_content(content: bytes, records: int, key: Any) -> Block | None:
    """Compress serialized records into a block.

    Returns None if the block is too large, so the caller must divide the records. A single
    record that is too large for the store raises a `BadPair` that names `key`.
    """
    packed = _compressed(content)
    if len(packed) > MAX_BLOCK_BYTES:
        if records > 1:
            return None
        _check_fits(packed, key)
    return Block(_CHECKSUM.pack(crc32(packed)) + packed, records, len(content))


def _compressed(content: bytes) -> bytes:
    if not (_zstd.is_for_one_machine and len(content) in _FAST_COMPRESSION_BYTES):
        return _zstd.compress(content)
    if len(content) > _zstd.uncompressed_bytes:
        return _zstd.compress_quickly(content)
    _zstd.uncompressed_bytes -= len(content)
    return _zstd.wrap(content)


def without_pairs() -> Block:
    """Return an empty placeholder block for a piece that carries only column types.

    The block is never decoded.
    """
    return Block(_CHECKSUM.pack(crc32(b"")), 0, 0)


def spilled_content(content: bytes, records: int) -> Block:
    """Compress serialized records into a block for the local disk, without a size limit.

    A spilled block is read only once, so it uses a fast compression level.
    """
    packed = _zstd.compress_quickly(content)
    return Block(_CHECKSUM.pack(crc32(packed)) + packed, records, len(content))


def _check_fits(packed: bytes, key: Any) -> None:
    """Raise `BadPair` for a single pair that is too large for the store."""
    if len(packed) > VALUE_LIMIT_BYTES - _CHECKSUM.size:
        raise BadPair(
            f"a single pair of {len(packed):,} bytes, compressed, is over the limit of "
            f"{VALUE_LIMIT_BYTES:,}; its key is {str(key)[:60]!r}: write large values to "
            "files, and yield their names"
        )._late(lambda pair: len(pickle.dumps(pair, protocol=5)) > VALUE_LIMIT_BYTES)


def pickled(columns: Columns) -> bytes:
    """Pickle the columns. If that fails, raises a `BadPair` that names the pair."""
    try:
        return pickle.dumps(columns, protocol=5)
    except Exception as error:  # an object's __reduce__ may raise anything
        bad = (pair for pair in pairs_of(columns) if not _is_picklable(pair))
        raise unpicklable(*next(bad, (None, None))) from error


def unpicklable(key: Any, value: Any) -> BadPair:
    """Return the `BadPair` error for a pair that can't be encoded."""
    reason = "it is too large"
    try:
        pickle.dumps((key, value), protocol=5)
    except Exception as error:
        reason = str(error)
    return BadPair(
        f"the pair ({repr(key)[:60]}, {repr(value)[:60]}) can't be sent to its reducer: "
        f"{reason}; keys and values have to be picklable: yield plain data, or objects of "
        "classes at the top level of a module"
    )._late(lambda pair: not _is_picklable(pair))


def _is_picklable(value: Any) -> bool:
    try:
        pickle.dumps(value, protocol=5)
    except Exception:
        return False
    return True
