"""The format "pickle": any Python objects, in frames that a reader can find from any position.

    file   = *frame
    frame  = magic (8 bytes)  CRC-32 of the body (4, big-endian)  length of the body (8)  body
    magic  = mark 00
    body   = ((pairs / rows / items) [types]) / table, with each `mark` replaced by `mark 01`
    pairs  = a pickled list of pairs, protocol 5, which ends with "."
    rows   = a pickled dict of columns, for pairs (`NO_KEY`, row); only in temporary results
    items  = pairs in columns (`columnar.arrays`); only between steps, and in temporary results
    types  = encoded `known_types.ColumnTypes`  its length (4)  "T"
    table  = a stream of Arrow's IPC format, which begins with FF; only between two steps

`mark` is seven bytes. In a body it is never followed by 00, so a body never contains the magic. A
reader that starts inside a frame therefore finds the next one by its magic, even if the pairs
contain files of this format.
"""

import contextlib
import functools
import io
import itertools
import pickle
import struct
from collections.abc import Iterable, Iterator
from dataclasses import dataclass
from typing import Any, NamedTuple

from dynamo.crc import crc32
from mapreduce.api import Pair
from mapreduce.columns.known_types import NO_TYPES, ColumnTypes, KnownTypes
from mapreduce.data import codecs, columnar
from mapreduce.data.columnar import tables
from mapreduce.data.columnar.tables import ItemTable
from mapreduce.data.dicts import dicts_of
from mapreduce.data.formats import plain_pickles, value_pickles
from mapreduce.data.formats.contract import (
    Batch,
    BlockEncoder,
    BlockFormat,
    ReadFormat,
    TableBatch,
    shown,
)
from mapreduce.data.formats.ranges import BlocksReader, bytes_from, stop_of, whole_file
from mapreduce.data.formats.text.textfile import place
from mapreduce.data.formats.wanted import ItemBatch, Wanted
from mapreduce.data.row_loops import alike_columns, classes_of
from mapreduce.data.slices import Reader, Slice
from mapreduce.errors import BadRecord
from mapreduce.moved_names import Unpickler
from mapreduce.values.snapshots import IMMUTABLE

MARK = b"\x93MRpair"  # no byte occurs twice, so it can't overlap with itself
MAGIC = MARK + b"\0"
ESCAPED = MARK + b"\1"
_HEAD = struct.Struct(">8sIQ")
_TABLE = b"\xff"
_TYPES = struct.Struct(">Ic")
NO_KEY = b"\0mapreduce item"
"""The placeholder key under which a dataset stores an item that is not a pair.

Pairs are stored unchanged, so that jobs and datasets can read each other's outputs.
"""
TABLE_BYTES = 4 << 20
"""The target size of a table frame.

A larger table is written as several frames so that several map tasks can read it. Frames of
pairs are joined to about this size before they are converted to a table.
"""


class Frame(NamedTuple):
    """A decoded frame, which starts at byte `position` of its file.

    `content` is a list of pairs, a dict of columns, an `ItemTable` of pairs, or a `pyarrow.Table`.
    """

    position: int
    size_bytes: int
    content: Any
    column_types: ColumnTypes = NO_TYPES


@dataclass(frozen=True, kw_only=True)
class ReadPickle(ReadFormat):
    """Reads the pairs that `WritePickle` wrote."""

    trust: bool | None = None
    """Whether to load arbitrary objects, which can run any code, or only plain data.

    None acts as True, unless `mapreduce.engine.tasks.pickled_input` overrides it.
    """

    def read(self, part: Slice, reader: Reader) -> Iterator[Batch]:
        return self.read_wanted(part, reader, Wanted())

    def read_wanted(self, part: Slice, reader: Reader, wanted: Wanted) -> Iterator[Batch]:
        for frame in self._frames(part, reader):
            if isinstance(frame.content, list):
                yield Batch(frame.content).with_types(frame.column_types)
            elif isinstance(frame.content, dict):
                yield _batch_of_rows(frame.content).with_types(frame.column_types)
            elif isinstance(frame.content, ItemTable) and wanted.as_tables:
                numbers = range(frame.content.size)
                yield ItemBatch(frame.content, numbers.__iter__).with_types(frame.column_types)
            elif isinstance(frame.content, ItemTable):
                for pairs in frame.content.portions():
                    yield Batch(list(pairs)).with_types(frame.column_types)
            else:
                from mapreduce.data.formats.arrow import table_frames  # pyarrow is optional

                yield from table_frames.as_pairs(frame.content, place(part, frame.position))

    def read_tables(self, part: Slice, reader: Reader) -> Iterator[TableBatch]:
        """Yield stored tables unchanged, and pairs as tables with columns `key` and `value`."""
        from mapreduce.data.formats.arrow import table_frames

        for frame in _joined(frame for frame in self._frames(part, reader) if len(frame.content)):
            yield table_frames.as_table(frame.content, place(part, frame.position))

    def _frames(self, part: Slice, reader: Reader) -> Iterator[Frame]:
        window = _Window(part, reader)
        # Always search for the first frame, because `starts_record` applies only to lines.
        if part.start > 0 and not window.find(MAGIC, stop_of(part)):
            return
        while window.position < stop_of(part) and window.fill(1):
            start = window.position
            body, column_types = _without_types(_body(window, part), part, start)
            content = _loaded(body, part, start, self.trust is not False)
            yield Frame(start, len(body), content, column_types)
        # Check the magic of the following frame here. That frame belongs to the next slice,
        # whose search would silently skip it if its magic were corrupt.
        if window.fill(1) and (not window.fill(len(MAGIC)) or not window.begins(MAGIC)):
            raise _corrupt(part, window.position)


@dataclass(frozen=True, kw_only=True)
class WritePickle(BlockFormat):
    """Writes pairs of any picklable objects as frames."""

    def write(self, pairs: list[Pair], encoded_types: str = "") -> bytes:
        try:
            body = value_pickles.dumps(pairs)
        except Exception as error:
            raise _unpicklable(pairs, error) from None
        return _framed(body, encoded_types)

    def reads_back(self) -> ReadFormat:
        return ReadPickle()

    def decode(self, blocks: Iterable[bytes], name: str, *, trust: bool = True) -> Iterator[Pair]:
        for batch in self.batches(blocks, name, trust=trust):
            yield from batch.pairs

    def batches(self, blocks: Iterable[bytes], name: str, *, trust: bool = True) -> Iterator[Batch]:
        """Decode a file into one batch per frame. A columnar frame becomes an `ItemBatch`."""
        if self.compress != "no":
            blocks = codecs.decompress(self.compress, blocks, name)
        reader = BlocksReader(iter(blocks))
        wanted = Wanted(as_tables=True)
        return ReadPickle(trust=trust).read_wanted(whole_file(name), reader, wanted)


def unpacked(records: Iterable[Pair]) -> Iterator[Any]:
    """Convert stored records back to dataset items by removing the placeholder `NO_KEY`."""
    for record in records:
        key = record[0]
        yield record[1] if type(key) is bytes and key == NO_KEY else record


class TypedEncoder(BlockEncoder):
    """A pickle encoder that stores the column types known so far in each frame.

    The types are repeated because a task may read any frame alone. Types that no frame has
    recorded by the end are written in an empty frame. With `in_columns`, rows are stored by
    column, which takes half the space and loads faster.
    """

    def __init__(self, form: WritePickle, known: KnownTypes, *, in_columns: bool = False) -> None:
        compressor = None if form.compress == "no" else codecs.Compressor(form.compress)
        super().__init__(self._frame, b"", compressor)
        self._form = form
        self._known = known
        self._in_columns = in_columns
        self._written = NO_TYPES
        self._encoded = ""

    def _types_to_write(self) -> str:
        if (types := self._known.value) is not self._written:
            self._written = types
            self._encoded = types.encode()
        return self._encoded

    def _frame(self, pairs: list[Pair]) -> bytes:
        if self._in_columns and (columns := _columns_of(pairs)):
            with contextlib.suppress(Exception):  # `write` names the pair that can't be pickled
                if body := _pickled_columns(columns):
                    return _framed(body, self._types_to_write())
        return self._form.write(pairs, self._types_to_write())

    def add_items(self, pairs: ItemTable) -> Iterator[tuple[bytes, int]]:
        """Encode a table of pairs, yielding (frame, number of pairs)."""
        encoded_types = self._types_to_write()
        for some in pairs.divide(TABLE_BYTES):
            yield self._compress(_framed(columnar.arrays.encode(some), encoded_types)), some.size

    def finish(self) -> bytes:
        last = self.add([]) if self._known.value != self._written else b""
        return last + super().finish()


class StepEncoder(BlockEncoder):
    """Encodes a step's output for later steps, without converting Arrow tables to pairs."""

    def __init__(self) -> None:
        super().__init__(WritePickle().write, b"", None)

    def add_table(self, table: Any) -> Iterator[tuple[bytes, int]]:
        """Encode a `pyarrow.Table`, yielding (frame, number of rows)."""
        from mapreduce.data.formats.arrow import table_frames

        for rows in table_frames.divided(table, TABLE_BYTES):
            yield _framed(table_frames.encoded(rows)), rows.num_rows


def _framed(body: bytes, encoded_types: str = "") -> bytes:
    if text := encoded_types.encode():
        body += text + _TYPES.pack(len(text), b"T")
    if MARK in body:
        body = body.replace(MARK, ESCAPED)
    return _HEAD.pack(MAGIC, crc32(body), len(body)) + body


def _columns_of(pairs: list[Pair]) -> dict[str, list[Any]] | None:
    """Return the columns of stored items, if all are dicts with the same fields in one order."""
    if not pairs or type(first := pairs[0][1]) is not dict or classes_of(first) != {str}:
        return None
    keys, rows = map(list, zip(*pairs))
    names = list(first)
    columns = alike_columns(rows, names)
    are_items = classes_of(keys) == {bytes} and keys.count(NO_KEY) == len(keys)
    return columns if columns and are_items and all(map(names.__eq__, map(list, rows))) else None


def _pickled_columns(columns: dict[str, list[Any]]) -> bytes | None:
    """Return None if a value may refer to its row, because rows are rebuilt from the columns."""
    if body := value_pickles.without_references(columns):
        return body
    is_flat = all(classes_of(values) <= IMMUTABLE for values in columns.values())
    return pickle.dumps(columns, protocol=5) if is_flat else None


def _batch_of_rows(columns: dict[str, list[Any]]) -> Batch:
    """Return a batch that builds each row only when it is needed, in memory that was just freed."""
    keys = functools.partial(itertools.repeat, NO_KEY)
    return Batch(list(zip(*columns.values())), keys, functools.partial(dicts_of, list(columns)))


def _joined(frames: Iterator[Frame]) -> Iterator[Frame]:
    """Join adjacent frames of pairs up to `TABLE_BYTES`, because small tables are slow."""
    held: Frame | None = None
    for frame in frames:
        if held and isinstance(frame.content, list) and held.size_bytes < TABLE_BYTES:
            held.content.extend(frame.content)
            held = held._replace(size_bytes=held.size_bytes + frame.size_bytes)
            continue
        if held:
            yield held
        held = frame if isinstance(frame.content, list) else None
        if held is None:
            yield frame
    if held:
        yield held


def _body(window: "_Window", part: Slice) -> bytes:
    """Consume the frame at the start of the window, and return its verified body."""
    start = window.position
    if not window.fill(_HEAD.size):
        raise _corrupt(part, start)
    magic, checksum, size = _HEAD.unpack(window.take(_HEAD.size))
    if magic != MAGIC or not window.fill(size):
        raise _corrupt(part, start)
    body = window.take(size)
    if crc32(body) != checksum:
        raise _corrupt(part, start)
    return body.replace(ESCAPED, MARK) if MARK in body else body


def _without_types(body: bytes, part: Slice, position: int) -> tuple[bytes, ColumnTypes]:
    """Split a frame's body into its data and its trailing column types, if any."""
    if body.startswith(_TABLE) or not body.endswith(b"T") or len(body) < _TYPES.size:
        return body, NO_TYPES
    start = -_TYPES.size - _TYPES.unpack(body[-_TYPES.size :])[0]
    try:
        return body[:start], ColumnTypes.decode(body[start : -_TYPES.size].decode(errors="replace"))
    except (TypeError, ValueError):
        raise _corrupt(part, position) from None


def _loaded(body: bytes, part: Slice, start: int, trust: bool) -> Any:
    """Decode the body of the frame at byte `start` into a list of pairs or a table."""
    try:
        # Arrow does not validate a table's offsets, so untrusted tables are not decoded. They
        # fall through to the unpickler, which rejects them.
        if trust and body.startswith(tables.MARK):
            return columnar.arrays.decode(body)
        if trust and body.startswith(_TABLE):
            from mapreduce.data.formats.arrow import table_frames

            return table_frames.decoded(body)
        pairs = Unpickler(io.BytesIO(body)).load() if trust else plain_pickles.loads(body)
        return pairs if isinstance(pairs, list | dict) else list(pairs)
    except plain_pickles.NotPlain as needed:
        raise BadRecord(
            f"{place(part, start)}: these pairs need {shown(str(needed))}, but pickles that may be "
            "another user's load only as plain data. To let them run any code here, use "
            "results(trust=True), `mapreduce output --trust`, or the input format pickle:trust=yes"
        ) from None
    except Exception as error:
        raise BadRecord(
            f"{place(part, start)}: these pickled pairs can't be loaded here: "
            f"{type(error).__name__}: {error}"
        ) from error


def _corrupt(part: Slice, position: int) -> BadRecord:
    return BadRecord(
        f"{place(part, position)}: not a complete frame of the format pickle; the file has another "
        "format, or is corrupt or cut off"
    )


def _unpicklable(pairs: list[Pair], error: Exception) -> BadRecord:
    """Return an error that names the first pair that can't be pickled."""
    for pair in pairs:
        try:
            pickle.dumps(pair, protocol=5)
        except Exception as reason:
            return BadRecord(f"the pair {shown(pair)} can't be pickled: {reason}")
    return BadRecord(f"pairs can't be pickled: {error}")


class _Window:
    """A buffer over the bytes of a file from a slice's start, read as needed."""

    def __init__(self, part: Slice, reader: Reader) -> None:
        self.position = part.start
        """The position in the file of the window's first byte."""
        self._buffer = bytearray()
        self._blocks = bytes_from(part, reader, part.start)

    def fill(self, size: int) -> bool:
        """Read until the window has at least `size` bytes. Returns False if the file ends first."""
        while len(self._buffer) < size:
            block = next(self._blocks, None)
            if block is None:
                return False
            self._buffer += block
        return True

    def take(self, size: int) -> bytes:
        """Remove and return the first `size` bytes."""
        data = bytes(memoryview(self._buffer)[:size])
        del self._buffer[:size]
        self.position += size
        return data

    def begins(self, data: bytes) -> bool:
        return self._buffer.startswith(data)

    def find(self, data: bytes, stop: int) -> bool:
        """Move to the next `data` that begins before `stop`. Returns False if there is none."""
        while self.position < stop and self.fill(len(data)):
            at = self._buffer.find(data)
            if at >= 0:
                self.take(at)
                return self.position < stop
            self.take(len(self._buffer) - len(data) + 1)
        return False
