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
"""The lines that begin before this position are the head of a file."""

_REMEDY = "define map or map_batch instead of map_table, which get each value as it is"

Lines = tuple[list[Any], list[int]]
"""The values of lines, and their positions."""
Path = tuple[str, ...]
"""The keys that lead to a value in nested objects. Items of an array have the path of the array."""


def read_tables(part: Slice, parse: Callable[[Slice], Iterator[Lines]]) -> Iterator[TableBatch]:
    """The objects in a slice as tables. `parse` reads any slice of the same file. Raises
    `BadRecord` for a value that is not an object, and for one that does not fit its column."""
    lines = parse(part)
    if part.start == 0 and stop_of(part) >= HEAD_BYTES:  # some files can be read only once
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
    """The first blocks of a file, up to the one in which its head ends."""
    top = []
    for values, positions in lines:
        top.append((values, positions))
        if positions and positions[-1] >= HEAD_BYTES:
            break
    return top


class _ObjectTables:
    """Makes tables of the objects in one slice. A column that the head lacks exists in all tables
    from its first value on, because a table may be as small as one line."""

    def __init__(self, part: Slice, head: Lines) -> None:
        self.part = part
        self._head: Schema = {}
        self._last: Schema = {}
        self._head = self._last = schema_of(self._table(*head).schema)
        self._floats = _float_paths(pyarrow.struct(self._head))

    def tables(self, objects: list[Any], positions: list[int]) -> Iterator[TableBatch]:
        """The next lines, as one table unless they have floats where the head has none."""
        with contextlib.suppress(BadRecord):  # it is raised below, unless a cut resolves it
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
        rows = pyarrow.array(objects, pyarrow.struct([]))  # without columns, but there are rows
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
            return _as_before(array, self._last.get(name, array.type))
        # If some first values don't fit together, more don't either.
        counts = range(1, len(values))
        at = bisect.bisect_left(
            counts, True, key=lambda count: bool(self._array(name, values[:count])[1])
        )
        raise BadRecord(
            f"{place(self.part, positions[at])}: the value {shown(values[at])} does not fit the "
            f"column {shown(name)}: {reason}; {_REMEDY}"
        )

    def _array(self, name: str, values: Sequence[Any]) -> tuple[Any, str]:
        """A column, or the reason why these values and those in the head can't be in one."""
        try:
            name.encode()
            array = column_building.array(values)
            return cast(array, common_type(self._head.get(name, array.type), array.type)), ""
        except UNFIT as error:
            return None, str(error)


def _as_before(array: Any, kind: Any) -> Any:
    """The column with a type that also holds values of `kind`, if that converts no value."""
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
    """Cut lines wherever a path changes between integers and floats, except for those in `floats`.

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
    """int or float for each path with numbers; float for an array with both."""
    found: dict[Path, type] = {}
    unvisited: list[tuple[Path, Any]] = [((), line)]
    while unvisited:
        path, value = unvisited.pop()
        if type(value) is dict:
            unvisited += (((*path, name), field) for name, field in value.items())
        elif type(value) is list:
            unvisited += ((path, item) for item in value)
        elif type(value) is float or (type(value) is int and path not in found):
            found[path] = type(value)
    return found
