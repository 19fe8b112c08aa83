"""The interface of byte formats: they read records from slices and write pairs as bytes.

Several tasks may read byte ranges of one file. A record that crosses the boundary between two
ranges is read by the task whose range contains its first byte.
"""

import importlib.util
import operator
import reprlib
from abc import ABC, abstractmethod
from collections.abc import Callable, Iterable, Iterator, Sequence
from dataclasses import dataclass
from itertools import compress, islice
from typing import Any, ClassVar, Literal, Protocol

import msgspec

from mapreduce.api import Pair
from mapreduce.columns.known_types import NO_TYPES, ColumnTypes, unrepresentable_time
from mapreduce.data import codecs
from mapreduce.data.batching import Batcher, fitting
from mapreduce.data.codecs import Codec, Compressor
from mapreduce.data.formats.arrays import in_full
from mapreduce.data.formats.ranges import BlocksReader, whole_file
from mapreduce.data.slices import Reader, Slice
from mapreduce.errors import BadRecord, JobError, NotAPair, is_pair

Errors = Literal["strict", "replace", "ignore", "surrogateescape"]
"""How to handle what can't be decoded or encoded, as in `bytes.decode`."""
Splitting = bool | Literal["large"]
"""Which CSV files are split: all, none, or the large ones."""

BLOCK_PAIRS = 4096
BLOCK_BYTES = 4 << 20
"""The approximate size limit of an output block. `BLOCK_PAIRS` limits its number of pairs."""
FIRST_PAIRS = 64
"""The number of pairs in the first block of an encoder, when their size is unknown."""

_SHORT = reprlib.Repr()
_SHORT.maxstring = _SHORT.maxother = 80


class FileTooLarge(JobError):
    """A format would have to hold more of a file in memory than its limit allows."""


class RaggedRow(bytes):
    """A row whose number of fields differs from the header's, re-encoded as a CSV line."""


class Batch:
    """A group of records from one slice, which can be iterated once.

    The records are `values`, paired with the keys from `keys()`. Without `keys`, the values
    are already pairs. `make` converts raw values lazily during iteration, so that each result
    is still in the CPU cache when it is used.

    After a failure, `current` returns the record that was being processed. This costs nothing for
    each record, because an iterator over a list knows how many items are left.

    >>> batch = Batch(["to", "be"], lambda: iter([0, 3]))
    >>> next(batch.pairs), batch.current(), batch.size, batch.done
    ((0, 'to'), (0, 'to'), 2, 0)
    """

    __slots__ = ("_keys", "_make", "_pairs", "_unread", "_values", "column_types", "size")

    def __init__(
        self,
        values: Sequence[Any],
        keys: Callable[[], Iterable[Any]] | None = None,
        make: Callable[[Iterable[Any]], Iterator[Any]] = iter,
    ) -> None:
        self._make = make
        self._values = values
        self._keys = keys
        self._unread: Iterator[Any] | None = None
        self._pairs: Iterator[Pair] | None = None
        self.size = len(values)
        """The number of records."""
        self.column_types = NO_TYPES
        """The records' column types.

        A file without records may yield an empty batch only to report its types.
        """

    @property
    def pairs(self) -> Iterator[Pair]:
        """An iterator over the records as (key, value) pairs."""
        if self._pairs is None:
            self._unread = iter(self._values)
            self._pairs = self._with_keys(self._unread)
        return self._pairs

    @property
    def values(self) -> Iterator[Any]:
        """An iterator over the records' values. Use either this or `pairs`, not both."""
        self._unread = iter(self._values)
        values = self._make(self._unread)
        return map(operator.itemgetter(1), values) if self._keys is None else values

    def with_types(self, column_types: ColumnTypes) -> "Batch":
        self.column_types = column_types
        return self

    def part(self, start: int, stop: int) -> "Batch":
        """Return a batch of the records from index `start` up to `stop`, as in a list slice."""
        keys = self._keys
        part = None if keys is None else lambda: islice(keys(), start, stop)
        return Batch(self._values[start:stop], part if start else keys, self._make)

    def chosen(self, places: Sequence[int]) -> Iterator[Pair]:
        """Return the records at the indexes `places`, which must be ascending and not empty."""
        return _items_at(places, self.pairs)

    def current(self) -> Pair | None:
        """Return the record most recently taken from `pairs`, or None before the first."""
        if self._taken == 0:
            return None
        key, value = next(islice(self._with_keys(self._values), self._taken - 1, None))
        return key, value

    @property
    def done(self) -> int:
        """The number of records before the current one. Other threads may read it."""
        return max(0, self._taken - 1)

    @property
    def _taken(self) -> int:
        unread = self._unread
        return 0 if unread is None else self.size - operator.length_hint(unread)

    def _with_keys(self, values: Iterable[Any]) -> Iterator[Pair]:
        made = self._make(values)
        return made if self._keys is None else zip(self._keys(), made)


class TableBatch(Batch):
    """A batch of records held as a `pyarrow.Table`, for mappers with `map_table`.

    In `pairs`, each record is represented by its key and its row number.
    """

    __slots__ = ("keys", "table")

    def __init__(self, table: Any, keys: Callable[[], Iterable[Any]]) -> None:
        super().__init__(range(len(table)), keys)
        self.keys = keys
        self.table = table

    def part(self, start: int, stop: int) -> "TableBatch":
        rows = self.table.slice(start, stop - start)
        return TableBatch(rows, lambda: islice(self.keys(), start, stop))

    def chosen(self, places: Sequence[int]) -> Iterator[Pair]:
        """Return (key, one-row table) for each index in `places`.

        The rows are copied so that they do not keep the whole table in memory.
        """
        from mapreduce.data.formats.arrow.copies import rows_at  # pyarrow is optional

        rows = rows_at(self.table, places)
        return ((key, rows.slice(at, 1)) for at, key in enumerate(_items_at(places, self.keys())))


def _items_at(places: Sequence[int], items: Iterable[Any]) -> Iterator[Any]:
    flags = bytearray(places[-1] + 1)
    for place in places:
        flags[place] = True
    return compress(items, flags)


class ReadFormat(ABC):
    """An input format with its options."""

    has_untyped_fields: ClassVar[bool] = False
    """True if records have fields, but the file does not say their types."""

    @property
    def splittable(self) -> bool:
        """False if a file can only be read from its beginning."""
        return True

    def divides(self, size_bytes: int) -> bool:
        """Return whether tasks can share a file of this size although it is not `splittable`.

        The format must then find each slice's records itself, using `Slice.file_bytes`.
        """
        return False

    def sections(self, part: Slice, reader: Reader) -> list[tuple[int, int]]:
        """Return (start, stop) for the smallest independently readable ranges of a slice.

        This applies to files that the format `divides`. Together the ranges contain the
        slice's records.
        """
        return [(part.start, part.stop)]

    def of_file(self, path: str) -> "ReadFormat":
        """Return the format to use for the file `path`; by default, this format."""
        return self

    @abstractmethod
    def read(self, part: Slice, reader: Reader) -> Iterator[Batch]:
        """Yield batches of the records that begin in a slice.

        Raises `BadRecord` with the file and position if the data is not in this format.
        Positions in a compressed file refer to the decompressed content.
        """


class Encoder(Protocol):
    """Encodes pairs as the bytes of one file."""

    next_pairs: int
    """The best number of pairs for the next call of `add`, from the size of earlier pairs."""

    @property
    def schema(self) -> str:
        """The names and types of the finished file's columns; "" if the format stores none."""

    def add(self, pairs: list[Pair]) -> bytes:
        """Encode pairs, and return the output that is ready, which may be empty.

        Raises `BadRecord` for an object that is not a pair or that the format can't write.
        """

    def finish(self) -> bytes:
        """Return the remaining bytes of the file. No pairs can be added afterwards."""


class WriteFormat(ABC):
    """An output format with its options."""

    mergeable: ClassVar[bool] = True
    """True if concatenated files are a valid file."""

    @property
    @abstractmethod
    def extension(self) -> str:
        """The extension of this format's files, such as ".csv.gz"."""

    @property
    def line_separator(self) -> bytes | None:
        """The separator if pairs of bytes are written verbatim as key, separator, value, LF.

        Executables write such lines. None if this format encodes pairs in another way.
        """
        return None

    @abstractmethod
    def encoder(self, first_part: bool = True) -> Encoder:
        """Return an encoder for one file; if not `first_part`, for appending to another."""

    @abstractmethod
    def reads_back(self) -> ReadFormat:
        """Return the input format that reads these files as pairs, or raise JobError."""

    def decode(self, blocks: Iterable[bytes], name: str) -> Iterator[Pair]:
        """Yield the pairs of a file in this format. `name` is used in error messages."""
        file = msgspec.structs.replace(whole_file(name), is_output=True)
        for batch in self.reads_back().read(file, BlocksReader(iter(blocks))):
            for column in batch.column_types.time_strings:
                raise unrepresentable_time(column)
            yield from batch.pairs


@dataclass(frozen=True, kw_only=True)
class BlockFormat(WriteFormat):
    """Base class of output formats that encode each block of pairs independently.

    Blocks, and therefore files, can be concatenated. Files may be compressed.
    """

    compress: Literal["no"] | Codec = "no"

    suffix: ClassVar[str] = ""

    @property
    def extension(self) -> str:
        ends = (end for end, codec in codecs.SUFFIXES.items() if codec == self.compress)
        return self.suffix + next(ends, "")

    def encoder(self, first_part: bool = True) -> Encoder:
        compressor = None if self.compress == "no" else Compressor(self.compress)
        return BlockEncoder(self.write, self.head() if first_part else b"", compressor)

    def decode(self, blocks: Iterable[bytes], name: str) -> Iterator[Pair]:
        if self.compress != "no":
            blocks = codecs.decompress(self.compress, blocks, name)
        return super().decode(blocks, name)

    def head(self) -> bytes:
        """Return the header to write at the start of a file."""
        return b""

    @abstractmethod
    def write(self, pairs: list[Pair]) -> bytes:
        """Encode pairs as one block."""


class BlockEncoder:
    """Encodes pairs in blocks, and compresses the output if there is a compressor."""

    schema = ""

    def __init__(
        self, write: Callable[[list[Pair]], bytes], head: bytes, compressor: Compressor | None
    ) -> None:
        self._write = write
        self._head = head
        self._compressor = compressor
        self.next_pairs = FIRST_PAIRS

    def add(self, pairs: list[Pair]) -> bytes:
        with in_full():
            data = self._write(check_pairs(pairs))
        self.next_pairs = fitting_pairs(len(pairs), len(data))
        return self._compress(self._with_head(data))

    def add_lines(self, text: bytes) -> bytes:
        """Add pairs that are already encoded as lines; see `WriteFormat.line_separator`."""
        return self._compress(self._with_head(text))

    def finish(self) -> bytes:
        last = self._compress(self._with_head(b""))
        return last + self._compressor.finish() if self._compressor else last

    def _with_head(self, data: bytes) -> bytes:
        head = self._head
        self._head = b""
        return head + data if head else data

    def _compress(self, data: bytes) -> bytes:
        return self._compressor.add(data) if self._compressor else data


def fitting_pairs(added: int, size_bytes: int) -> int:
    """Return the pair count for the next block, given that `added` pairs took `size_bytes`."""
    return max(1, min(fitting(added, size_bytes, BLOCK_BYTES), added * 8, BLOCK_PAIRS))


def blocks_for(encoder: Encoder, pairs: Iterable[Pair]) -> Iterator[list[Pair]]:
    """Yield lists of pairs of the size that `encoder` asks for.

    Pass each list to `encoder.add` before taking the next, because that call updates the size.
    """
    batcher = Batcher()
    rest = iter(pairs)
    while block := batcher.take(rest, encoder.next_pairs):
        yield block


is_pyarrow_needed = False
"""True once this program has chosen a format that needs pyarrow."""


def check_pyarrow(what: str) -> None:
    """Raise JobError if `what` can't be used because pyarrow, which is optional, is missing."""
    global is_pyarrow_needed
    if importlib.util.find_spec("pyarrow") is None:
        raise JobError(f"{what} needs pyarrow, which is not installed here: pip install pyarrow")
    is_pyarrow_needed = True


# Pairs -------------------------------------------------------------------------------------------


def check_pairs(pairs: list[Any]) -> list[Pair]:
    """Return the output of user code as 2-tuples. Raises `NotAPair` for any other object."""
    if set(map(type, pairs)) <= {tuple} and set(map(len, pairs)) <= {2}:
        return pairs
    return [_pair(item) for item in pairs]


def _pair(item: Any) -> Pair:
    if not is_pair(item):
        # Pairs are checked in bulk, so the user code that emitted this item has moved on.
        raise NotAPair(item)._late()
    return item[0], item[1]


def fields_of_key(pair: Pair, count: int) -> tuple[Any, ...]:
    """Return a pair's key as a tuple of `count` fields.

    If `count` is 1, the whole key is the field. Otherwise raises `BadRecord` unless the key
    is a tuple or list of that length.
    """
    key = pair[0]
    if count == 1:
        return (key,)
    if isinstance(key, tuple | list) and len(key) == count:
        return tuple(key)
    raise BadRecord(
        f"the key of the pair {shown(pair)} is not a tuple of {count}, as key_fields={count} "
        "requires"
    )


def as_pair(fields: Sequence[Any], count: int) -> Pair:
    """Convert a row to a pair whose key is the first `count` fields."""
    key = fields[0] if count == 1 else tuple(fields[:count])
    return key, fields[count] if len(fields) == count + 1 else list(fields[count:])


def shown(value: Any) -> str:
    """Return a shortened `repr` of a value, for error messages."""
    text = _SHORT.repr(value)
    return text if len(text) <= 100 else text[:97] + "..."
