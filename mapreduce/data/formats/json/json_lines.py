"""The format "jsonlines": each line is a JSON value.

    file   = *(value end) [value]          end = LF / CR LF

    read:     key: the position of the line in its file in bytes; value: the JSON value. With
              pairs=yes each line is an array with two items, the key and the value.
    written:  [key, value]; with keys=no only the value.

Blank lines are skipped. Sources: jsonlines.org and RFC 8259. NaN, Infinity and -Infinity are read
too, because other programs write them. Types that JSON lacks are converted: tuples and sets to
arrays, bytes to base64, dates to ISO 8601, NaN and infinity to null. numpy values are written like
those of Python.
"""

import contextlib
import io
import itertools
import json
from collections.abc import Callable, Iterable, Iterator
from dataclasses import dataclass
from typing import Any, ClassVar, Literal

import msgspec

from mapreduce.api import Pair
from mapreduce.data.formats.contract import (
    Batch,
    BlockFormat,
    ReadFormat,
    TableBatch,
    shown,
)
from mapreduce.data.formats.json.json_depth import is_deeper
from mapreduce.data.formats.json.json_encoder import ENCODER
from mapreduce.data.formats.text.encodings import UTF8
from mapreduce.data.formats.text.textfile import LineFormat, TextBlock, decode, place
from mapreduce.data.slices import Reader, Slice
from mapreduce.errors import BadRecord

Values = tuple[list[Any], Iterable[int]]
"""JSON values, and their positions in the file."""

_DECODER = msgspec.json.Decoder()


@dataclass(frozen=True, kw_only=True)
class ReadJsonLines(LineFormat):
    """Reads each line as (byte offset, JSON value)."""

    pairs: bool = False
    hive: bool = False
    values: bool = False
    """If True, tables put a non-object line in the column `value` instead of raising an error."""
    max_depth: int = 256
    """The maximum nesting of arrays and objects. Pickling fails at about twice the default."""
    invalid: Literal["error", "bytes"] = "error"
    """What an invalid line produces: an error, or its raw bytes, which no valid line yields."""

    def __post_init__(self) -> None:
        super().__post_init__()
        if self.max_depth < 1:
            raise ValueError(f"max_depth is at least 1, not {self.max_depth}")

    def read(self, part: Slice, reader: Reader) -> Iterator[Batch]:
        return self.batches(part, self._lines(part, reader))

    def read_tables(self, part: Slice, reader: Reader) -> Iterator[TableBatch]:
        """Read a slice as Arrow tables, with a column for each key of the JSON objects."""
        return self.tables(part, lambda section: self._lines(section, reader))

    def batches(self, part: Slice, parsed: Iterable[Values]) -> Iterator[Batch]:
        """Convert a slice's parsed values to batches of records."""
        for values, positions in parsed:
            if self.pairs:
                yield Batch(_as_pairs(part, values, positions))
            else:
                yield Batch(values, positions.__iter__)

    def tables(
        self, part: Slice, parse: Callable[[Slice], Iterable[Values]]
    ) -> Iterator[TableBatch]:
        """Read a slice as Arrow tables, using `parse`, which accepts any slice of the file."""
        from mapreduce.data.formats.arrow.json_tables import read_tables

        return read_tables(part, lambda section: map(self._objects, parse(section)))

    def _lines(self, part: Slice, reader: Reader) -> Iterator[Values]:
        parse = _values_or_bytes if self.invalid == "bytes" else _values
        return (parse(block, self.max_depth) for block in self.blocks(part, reader))

    def _objects(self, parsed: Values) -> tuple[list[Any], list[int]]:
        values, positions = parsed
        if self.values:
            values = [value if type(value) is dict else {"value": value} for value in values]
        return values, list(positions)


@dataclass(frozen=True)
class _Positions:
    """The byte offsets of the first `count` lines of a block, computed on demand."""

    block: TextBlock
    count: int

    def __iter__(self) -> Iterator[int]:
        return itertools.islice(self.block.positions(), self.count)


def _values(block: TextBlock, max_depth: int) -> Values:
    """Parse the lines of a block, and return their values and byte offsets."""
    lines = io.BytesIO(block.utf8()).readlines()  # for long lines far faster than `split`
    positions = _Positions(block, len(lines))
    _check_depth(block.part, lines, positions, max_depth)
    try:
        return list(map(_DECODER.decode, lines)), positions
    except (ValueError, RecursionError):  # msgspec also rejects blank lines and NaN
        return _one_by_one(block, [line.removesuffix(b"\n") for line in lines], positions)


def _values_or_bytes(block: TextBlock, max_depth: int) -> Values:
    """Parse a block like `_values`, but return each invalid line as bytes without its newline."""
    with contextlib.suppress(BadRecord):
        return _values(block, max_depth)
    lines = io.BytesIO(block.utf8()).readlines()
    filled = [(line, at) for line, at in zip(lines, block.positions()) if line.strip()]
    return [_value_or_bytes(block, *entry, max_depth) for entry in filled], [at for _, at in filled]


def _value_or_bytes(block: TextBlock, line: bytes, position: int, max_depth: int) -> Any:
    try:
        _check_depth(block.part, [line], [position], max_depth)
        return _one_by_one(block, [line], [position])[0][0]
    except BadRecord:
        return line.rstrip(b"\r\n")


def _check_depth(part: Slice, lines: list[bytes], positions: Iterable[int], max_depth: int) -> None:
    short_bytes = 2 * max_depth  # each level takes two brackets
    if max(map(len, lines), default=0) <= short_bytes:
        return
    for at, line in enumerate(lines):
        if len(line) > short_bytes and is_deeper(line, max_depth):
            raise too_deep(part, list(positions)[at], max_depth)


def too_deep(part: Slice, position: int, max_depth: int) -> BadRecord:
    """Return the error for a JSON value nested more than `max_depth` levels deep."""
    return BadRecord(
        f"{place(part, position)}: the JSON value is nested deeper than the limit of {max_depth} "
        "levels: correct it, or raise the option max_depth"
    )


def _one_by_one(block: TextBlock, lines: list[bytes], positions: Iterable[int]) -> Values:
    """Parse lines with the slower `json` module, which accepts NaN. Skip blank lines."""
    values = [
        (_value(block.part, at, decode(block.part, at, line, UTF8, block.errors)), at)
        for line, at in zip(lines, positions)
        if line.strip()
    ]
    return [value for value, _ in values], [at for _, at in values]


@dataclass(frozen=True, kw_only=True)
class WriteJsonLines(BlockFormat):
    """Writes each pair as a line with the JSON array [key, value], or only the value."""

    suffix: ClassVar[str] = ".jsonl"
    keys: bool = True

    def write(self, pairs: list[Pair]) -> bytes:
        values = pairs if self.keys else [value for _, value in pairs]
        try:
            return ENCODER.encode_lines(values)
        except Exception as error:
            raise _not_json(pairs, error) from None

    def reads_back(self) -> ReadFormat:
        return ReadJsonLines(pairs=self.keys)


def _value(part: Slice, position: int, line: str) -> Any:
    try:
        return json.loads(line)
    except json.JSONDecodeError as error:
        at = position + len(line[: error.pos].encode("utf-8", "surrogatepass"))
        reason = f"{error.msg} at byte {at:,}"
        if error.pos >= len(line.rstrip()):
            reason += "; if the file is one JSON value in several lines, use the format json"
    except (ValueError, RecursionError) as error:
        reason = str(error)
    if "\r" in line.strip():
        reason += "; if the lines end with CR alone, read them with the option ends=cr"
    raise BadRecord(
        f"{place(part, position)}: not a JSON value: {reason}; the line is {shown(line)}"
    )


def _as_pairs(part: Slice, values: list[Any], positions: Iterable[int]) -> list[Pair]:
    if set(map(type, values)) <= {list} and set(map(len, values)) <= {2}:
        return list(map(tuple, values))
    value, position = next(
        (value, at)
        for value, at in zip(values, positions)
        if type(value) is not list or len(value) != 2
    )
    raise BadRecord(
        f"{place(part, position)}: with pairs=yes a line is an array [key, value], not "
        f"{shown(value)}"
    )


def _not_json(pairs: list[Pair], error: Exception) -> BadRecord:
    """Return an error that names the first pair that can't be encoded as JSON."""
    for pair in pairs:
        try:
            ENCODER.encode(pair)
        except Exception as reason:
            return BadRecord(
                f"the pair {shown(pair)} can't be written as JSON: {reason}; yield strings, "
                "numbers, lists and dicts, or write the format pickle"
            )
    return BadRecord(f"pairs can't be written as JSON: {error}")
