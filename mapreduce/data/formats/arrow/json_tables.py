"""Tables of JSON objects, for `map_table`: a column for each key.

A record without a key has null in its column. The head of a file, which every map task reads,
determines the types: there, numbers with and without a fraction become double. No other integer is
converted for the sake of another line, because the result would depend on where splits end; a new
table begins instead. Any other mix of types in a column is an error.
"""

import bisect
import contextlib
from collections.abc import Callable, Iterator, Sequence
from itertools import chain
from typing import Any

import msgspec
import pyarrow
from pyarrow import types

from mapreduce.data.formats.arrow import column_building
from mapreduce.data.formats.arrow.column_casts import UNFIT, cast
from mapreduce.data.formats.arrow.column_types import Schema, common_type, schema_of
from mapreduce.data.formats.contract import TableBatch, shown
from mapreduce.data.formats.ranges import stop_of
from mapreduce.data.formats.text.textfile import place
from mapreduce.data.slices import Slice
from mapreduce.errors import BadRecord

HEAD_BYTES = 64 << 10
"""The size of a file's *head*: the lines that begin in it determine the column types."""

_REMEDY = "define map or map_batch instead of map_table, which get each value as it is"

Lines = tuple[list[Any], list[int]]
"""The parsed JSON values of a block of lines, and their byte offsets."""
Path = tuple[str, ...]
"""The keys that lead to a value in nested objects. Items of an array have the path of the array."""


def read_tables(part: Slice, parse: Callable[[Slice], Iterator[Lines]]) -> Iterator[TableBatch]:
    """Yield a slice's JSON objects as tables. `parse` must accept any slice of the file.

    Raises `BadRecord` for a value that is not an object or does not fit its column.
    """
    lines = parse(part)
    # Take the head from the slice's own blocks, because some files can be read only once.
    if part.start == 0 and stop_of(part) >= HEAD_BYTES:
        top = _covering_head(lines)
        lines = chain(top, lines)
    else:
        beginning = msgspec.structs.replace(part, start=0, stop=HEAD_BYTES, starts_record=True)
        top = _covering_head(parse(beginning))
    head = {at: value for block in top for value, at in zip(*block) if at < HEAD_BYTES}
    tables = _ObjectTables(part, (list(head.values()), list(head)))
    for objects, positions in lines:
        if objects:
            yield from tables.tables(objects, positions)


def _covering_head(lines: Iterator[Lines]) -> list[Lines]:
    """Consume and return enough blocks to cover the first `HEAD_BYTES` of a file."""
    top = []
    for values, positions in lines:
        top.append((values, positions))
        if positions and positions[-1] >= HEAD_BYTES:
            break
    return top


class _ObjectTables:
    """Converts the JSON objects of one slice to Arrow tables.

    Once a column has appeared, all later tables contain it, because a table may be as small
    as one line.
    """

    def __init__(self, part: Slice, head: Lines) -> None:
        self.part = part
        self._head: Schema = {}
        self._last: Schema = {}
        self._head = self._last = schema_of(self._table(*head).schema)
        self._floats = _float_paths(pyarrow.struct(self._head))

    def tables(self, objects: list[Any], positions: list[int]) -> Iterator[TableBatch]:
        """Convert objects to one table, or several if a field varies between int and float.

        Fields that are floats in the file's head do not cause a split.
        """
        # An error here is raised again below, unless splitting the table avoids it.
        with contextlib.suppress(BadRecord):
            table = self._table(objects, positions)
            if _float_paths(pyarrow.struct(table.schema)) <= self._floats:
                return iter([self._batch(table, positions)])
        return (
            self._batch(self._table(objects[run], positions[run]), positions[run])
            for run in _runs(objects, self._floats)
        )

    def _batch(self, table: Any, positions: list[int]) -> TableBatch:
        self._last = schema_of(table.schema)
        return TableBatch(table, positions.__iter__)

    def _table(self, objects: Sequence[Any], positions: Sequence[int]) -> Any:
        self._check_objects(objects, positions)
        arrays = {
            name: self._column(name, [row.get(name) for row in objects], positions)
            for name in dict.fromkeys(chain(self._last, *objects))
        }
        if arrays:
            return pyarrow.table(arrays)
        rows = pyarrow.array(objects, pyarrow.struct([]))  # keeps the row count without columns
        return pyarrow.Table.from_struct_array(rows)

    def _check_objects(self, objects: Sequence[Any], positions: Sequence[int]) -> None:
        if set(map(type, objects)) <= {dict}:
            return
        value, at = next(pair for pair in zip(objects, positions) if type(pair[0]) is not dict)
        raise BadRecord(
            f"{place(self.part, at)}: map_table needs a JSON object in each line, not "
            f"{shown(value)}; {_REMEDY}"
        )

    def _column(self, name: str, values: Sequence[Any], positions: Sequence[int]) -> Any:
        array, reason = self._array(name, values)
        if not reason:
            return _widen_to_previous(array, self._last.get(name, array.type))
        # Find the first bad value by bisection: if a prefix fails, every longer prefix fails.
        counts = range(1, len(values))
        at = bisect.bisect_left(
            counts, True, key=lambda count: bool(self._array(name, values[:count])[1])
        )
        raise BadRecord(
            f"{place(self.part, positions[at])}: the value {shown(values[at])} does not fit the "
            f"column {shown(name)}: {reason}; {_REMEDY}"
        )

    def _array(self, name: str, values: Sequence[Any]) -> tuple[Any, str]:
        """Return (column, ""), or (None, reason) if the values and the file's head conflict."""
        try:
            name.encode()
            array = column_building.array(values)
            return cast(array, common_type(self._head.get(name, array.type), array.type)), ""
        except UNFIT as error:
            return None, str(error)


def _widen_to_previous(array: Any, kind: Any) -> Any:
    """Widen a column to the previous table's type `kind`, unless ints would become floats."""
    with contextlib.suppress(*UNFIT):
        common = common_type(kind, array.type)
        if _float_paths(common).isdisjoint(_paths(array.type, types.is_integer)):
            return cast(array, common)
    return array


def _float_paths(kind: Any) -> set[Path]:
    return set(_paths(kind, types.is_floating))


def _paths(kind: Any, is_wanted: Callable[[Any], bool], path: Path = ()) -> Iterator[Path]:
    if is_wanted(kind):
        yield path
    for field in map(kind.field, range(kind.num_fields)):
        yield from _paths(
            field.type, is_wanted, path if types.is_list(kind) else (*path, field.name)
        )


def _runs(objects: Sequence[Any], floats: set[Path]) -> Iterator[slice]:
    """Yield runs of objects in which no field outside `floats` mixes ints and floats.

    >>> list(_runs([{"a": 1}, {"b": 0.5}, {"a": 0.5}], set()))
    [slice(0, 2, None), slice(2, 3, None)]
    """
    start = 0
    seen = dict[Path, type]()
    for at, numbers in enumerate(map(_number_types, objects)):
        if any(seen.get(path, kind) is not kind for path, kind in numbers.items()):
            yield slice(start, at)
            start = at
            seen = {}
        seen.update((path, kind) for path, kind in numbers.items() if path not in floats)
    yield slice(start, len(objects))


def _number_types(line: Any) -> dict[Path, type]:
    """Map each numeric field's path to int or float. An array with both counts as float."""
    by_path: dict[Path, type] = {}
    unvisited: list[tuple[Path, Any]] = [((), line)]
    while unvisited:
        path, value = unvisited.pop()
        if type(value) is dict:
            unvisited += (((*path, name), field) for name, field in value.items())
        elif type(value) is list:
            unvisited += ((path, item) for item in value)
        elif type(value) is float or (type(value) is int and path not in by_path):
            by_path[path] = type(value)
    return by_path
