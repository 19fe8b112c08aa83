"""The interface of byte formats: they read records from slices and write pairs as bytes."""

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
"""A block is limited to this many pairs and to about this many bytes."""
FIRST_PAIRS = 64
"""The number of pairs in the first block of an encoder, when their size is unknown."""

_SHORT = reprlib.Repr()
_SHORT.maxstring = _SHORT.maxother = 80


class Batch:
    """Some records of one slice, to be read once. The records are `values` with the keys from
    `keys()`. Without `keys` the values are already pairs. With `make` they are raw material:
    it makes a value of each while they are read, so these stay in the processor's cache.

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
        self.column_types = ""
        """See `mapreduce.api.known_types`. A file without records may have a batch for them."""

    @property
    def pairs(self) -> Iterator[Pair]:
        """The records."""
        if self._pairs is None:
            self._unread = iter(self._values)
            self._pairs = self._with_keys(self._unread)
        return self._pairs

    @property
    def values(self) -> Iterator[Any]:
        """The records without their keys, instead of `pairs`."""
        self._unread = iter(self._values)
        values = self._make(self._unread)
        return map(operator.itemgetter(1), values) if self._keys is None else values

    def with_types(self, column_types: str) -> "Batch":
        self.column_types = column_types
        return self

    def part(self, start: int, stop: int) -> "Batch":
        """The records from `start` up to `stop`, or to the last one if there are fewer."""
        keys = self._keys
        part = None if keys is None else lambda: islice(keys(), start, stop)
        return Batch(self._values[start:stop], part if start else keys, self._make)

    def chosen(self, places: Sequence[int]) -> Iterator[Pair]:
        """The records at some ascending places; at least one."""
        return _at(places, self.pairs)

    def current(self) -> Pair | None:
        """The record that was last taken from `pairs`, None before the first."""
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
    """Some records of one slice as a `pyarrow.Table`, for mappers with `map_table`. In `pairs` a
    record is its key and the number of its row."""

    __slots__ = ("keys", "table")

    def __init__(self, table: Any, keys: Callable[[], Iterable[Any]]) -> None:
        super().__init__(range(len(table)), keys)
        self.keys = keys
        self.table = table

    def part(self, start: int, stop: int) -> "TableBatch":
        rows = self.table.slice(start, stop - start)
        return TableBatch(rows, lambda: islice(self.keys(), start, stop))

    def chosen(self, places: Sequence[int]) -> Iterator[Pair]:
        """Each is a key and a table of one row, which does not keep the whole table in memory."""
        from mapreduce.data.formats.arrow.copies import rows_at  # it needs pyarrow

        rows = rows_at(self.table, places)
        return ((key, rows.slice(at, 1)) for at, key in enumerate(_at(places, self.keys())))


def _at(places: Sequence[int], items: Iterable[Any]) -> Iterator[Any]:
    flags = bytearray(places[-1] + 1)
    for place in places:
        flags[place] = True
    return compress(items, flags)


class ReadFormat(ABC):
    """An input format with its options."""

    @property
    def splittable(self) -> bool:
        """False if a file can only be read from its beginning."""
        return True

    def divides(self, size_bytes: int) -> bool:
        """True if tasks can share a file of this size although it is not `splittable`, because the
        format finds their records in its own way. The slices then have `file_bytes`."""
        return False

    def sections(self, part: Slice, reader: Reader) -> list[tuple[int, int]]:
        """The start and stop of the smallest ranges that can be read on their own, for a slice of a
        file that the format `divides`. Together they have the records of the slice."""
        return [(part.start, part.stop)]

    def of_file(self, path: str) -> "ReadFormat":
        """The format that reads the file `path`."""
        return self

    @abstractmethod
    def read(self, part: Slice, reader: Reader) -> Iterator[Batch]:
        """The records that begin in a slice. Raises `BadRecord` with the file and the position if
        the data is not in this format. Positions in a compressed file are those of its content."""


class Encoder(Protocol):
    """Encodes pairs as the bytes of one file."""

    next_pairs: int
    """The best number of pairs for the next call of `add`, from the size of earlier pairs."""

    @property
    def schema(self) -> str:
        """The names and types of the finished file's columns; "" if the format stores none."""

    def add(self, pairs: list[Pair]) -> bytes:
        """Encode pairs. Returns the output that is ready, maybe none. Raises `BadRecord` for an
        object that is not a pair or that the format can't write."""

    def finish(self) -> bytes:
        """The rest of the file. Nothing can be added after it."""


class WriteFormat(ABC):
    """An output format with its options."""

    mergeable: ClassVar[bool] = True
    """True if concatenated files are a valid file."""

    @property
    @abstractmethod
    def extension(self) -> str:
        """The suffix of its files, such as ".csv.gz"."""

    @property
    def line_separator(self) -> bytes | None:
        """The separator between key and value, if a pair of bytes is written as one line of these
        bytes, as executables write it. None if pairs are written in another way."""
        return None

    @abstractmethod
    def encoder(self, first_part: bool = True) -> Encoder:
        """An encoder for one file. `first_part` is False if it will be appended to another."""

    @abstractmethod
    def reads_back(self) -> ReadFormat:
        """The input format that reads its files as pairs. Raises JobError if there is none."""

    def decode(self, blocks: Iterable[bytes], name: str) -> Iterator[Pair]:
        """The pairs of a file. Errors call it `name`, whose suffix does not matter."""
        file = msgspec.structs.replace(whole_file(name), is_output=True)
        for batch in self.reads_back().read(file, BlocksReader(iter(blocks))):
            yield from batch.pairs


@dataclass(frozen=True, kw_only=True)
class BlockFormat(WriteFormat):
    """Base of formats that write each block of pairs independently. Blocks, and therefore files,
    can be concatenated. Files may be compressed."""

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
        """The header of a file."""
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
        """Like `add`, for pairs that are already lines as described at `line_separator`."""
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
    """The number of pairs for the next block, if the last `added` pairs took `size_bytes`."""
    return max(1, min(fitting(added, size_bytes, BLOCK_BYTES), added * 8, BLOCK_PAIRS))


def blocks_for(encoder: Encoder, pairs: Iterable[Pair]) -> Iterator[list[Pair]]:
    """The pairs in lists for `encoder.add`. Add each list before you take the next."""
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
    """The output of user code as pairs. Raises `NotAPair` if an object is not a pair."""
    if set(map(type, pairs)) <= {tuple} and set(map(len, pairs)) <= {2}:
        return pairs
    return [_pair(item) for item in pairs]


def _pair(item: Any) -> Pair:
    if not is_pair(item):
        raise NotAPair(item).late()  # many pairs are written together, after user code has run
    return item[0], item[1]


def fields_of_key(pair: Pair, count: int) -> tuple[Any, ...]:
    """The `count` fields of a key: the key itself if it is one, else the items of the tuple. Raises
    `BadRecord` if the key has another number of fields."""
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
    """A row as a pair. The first `count` fields are the key."""
    key = fields[0] if count == 1 else tuple(fields[:count])
    return key, fields[count] if len(fields) == count + 1 else list(fields[count:])


def shown(value: Any) -> str:
    """The shortened `repr` of a value, for messages."""
    text = _SHORT.repr(value)
    return text if len(text) <= 100 else text[:97] + "..."
