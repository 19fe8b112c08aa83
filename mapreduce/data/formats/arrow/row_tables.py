"""Converts between Arrow tables and rows, data frames and dicts of arrays.

`mapreduce.data.formats.tabular` defines these terms.
"""

import contextlib
import functools
import itertools
import math
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from dataclasses import replace
from importlib import import_module
from typing import Any

import pyarrow
from pyarrow import types

from mapreduce.columns.exact_columns import NO_TYPE, Columns
from mapreduce.columns.known_types import NO_TYPES, ColumnTypes, Hint, unrepresentable_time
from mapreduce.data.formats import tabular
from mapreduce.data.formats.arrow import (
    assumed_types,
    categories,
    column_building,
    column_casts,
    columns,
    table_sizes,
)
from mapreduce.data.formats.arrow.assumed_types import TYPED_IN_SQL, UNTYPED_IN_SQL
from mapreduce.data.formats.arrow.column_types import canonical, detected
from mapreduce.data.formats.arrow.copies import copy_of
from mapreduce.data.formats.arrow.tables import PAIRS, TablePairs
from mapreduce.data.formats.arrow.times import DEFAULT_RULES, TimeRules
from mapreduce.data.formats.arrow.travelling_types import (
    hint_for,
    hinted_array,
    hinted_columns,
    in_order,
    merged,
    retype,
    without_values,
)
from mapreduce.data.formats.contract import shown
from mapreduce.errors import JobError

_LISTS = (pyarrow.ListType, pyarrow.LargeListType, pyarrow.FixedSizeListType)


# Rows --------------------------------------------------------------------------------------------


def table_of(rows: Sequence[tabular.Row], known_types: ColumnTypes = NO_TYPES) -> Any:
    """Build an Arrow table with a column for each field that occurs in any row.

    The rows must have passed through `tabular.plain`. Raises `JobError` if a field's values
    don't fit one column.
    """
    fields = ((name, [row.get(name) for row in rows]) for name in column_building.field_names(rows))
    return _table(fields, hinted_array, known_types)


def table_of_columns(named: Mapping[str, Any], known_types: ColumnTypes) -> Any:
    """Build a table from Arrow columns, with the types that `table_of` would choose.

    The columns are copied, because pickling a slice would include its whole underlying array.
    """
    copies = ((name, pyarrow.concat_arrays([column])) for name, column in named.items())
    return _table(copies, retype, known_types)


def empty_table(known_types: ColumnTypes) -> Any:
    """Return a table without rows that has the columns listed in `known_types`."""
    fields = ((name, ()) for name in known_types.complete_columns)
    return _table(fields, hinted_array, known_types)


def empty_frame(known_types: ColumnTypes) -> Any:
    """Return `empty_table` as a data frame, with the dtypes that Python values would give."""
    fields = empty_table(known_types).schema
    plain = {field.name: pyarrow.nulls(0, detected(canonical(field.type))) for field in fields}
    return pyarrow.table(plain).to_pandas()


def _table(
    fields: Iterable[tuple[str, Any]],
    build: Callable[[Hint, str, Any], Any],
    known_types: ColumnTypes,
) -> Any:
    hint = merged(known_types)
    built = {}
    markers = {}
    for name, values in fields:
        with _fitting(name):
            column = build(hint, name, values)
        if types.is_null(column.type):
            column = pyarrow.nulls(len(values), without_values(known_types).get(name))
            if name in hint.assumed:
                exact = known_types.columns.get(name, NO_TYPE)
                markers[name] = UNTYPED_IN_SQL if exact == NO_TYPE else TYPED_IN_SQL
        built[name] = in_order(hint, name, column)
    table = pyarrow.Table.from_arrays(list(built.values()), list(built))
    if not markers:
        return table
    marked = [field.with_metadata(markers.get(field.name, {})) for field in table.schema]
    return pyarrow.Table.from_arrays(table.columns, schema=pyarrow.schema(marked))


def rows_of(table: Any, times: TimeRules = DEFAULT_RULES) -> Iterator[tabular.Row]:
    """Yield the rows of an Arrow table as dicts.

    A column of times becomes strings if Python can't represent a value; `hint_of` records that.

    >>> list(rows_of(table_of([{"id": 7}, {"id": 8, "name": "bo"}])))
    [{'id': 7, 'name': None}, {'id': 8, 'name': 'bo'}]
    """
    names = table.column_names
    forms = _time_forms(table, times)
    for batch in table_sizes.for_objects(table, PAIRS):
        named = zip(names, batch.columns)
        for fields in zip(*(_values(name, col, forms.get(name, "python")) for name, col in named)):
            yield dict(zip(names, fields))


def _values(name: str, column: Any, form: columns.Form) -> list[Any]:
    try:
        return columns.values(column, form)
    except column_casts.UNFIT as error:
        raise JobError(
            f"the values of {name!r} can't become Python objects: {error}; cast the column"
        ) from None


def _time_forms(table: Any, times: TimeRules) -> dict[str, columns.Form]:
    timed = (at for at, kind in enumerate(table.schema.types) if columns.has_times(kind))
    names = table.column_names
    return {names[at]: columns.form_of(table.column(at).chunks, times) for at in timed}


def hint_of(table: Any, times: TimeRules = DEFAULT_RULES) -> Hint:
    """Return the hint that restores a table's column types after it has become rows."""
    if assumed := assumed_types.fields_in(table):
        hint = hint_of(assumed_types.untyped(table), times)
        return replace(hint, assumed=hint_for(assumed.values()).schema)
    schema = table.schema.remove_metadata()  # pyarrow 17 can't hash that
    texts = (name for name, form in _time_forms(table, times).items() if form == "text")
    hint = _hint_for(schema, frozenset(texts))
    orders = categories.listings_in(table)
    return replace(hint, orders=orders) if orders else hint


def exact_columns_of(table: Any, hint: Hint) -> Columns:
    """Return the names and types of a table's columns, given the table's `hint_of`."""
    if hint.assumed:
        hint = hint_of(assumed_types.unmarked(assumed_types.untyped(table, for_sql=True)))
    return hinted_columns(hint, table.column_names)


def orders_of(table: Any) -> Hint:
    """Return a hint with only the category orders of a table or frame."""
    if tabular.is_pandas(table):
        named = tabular.flat_frame(table.head(1)).items()
        table = {name: column for name, column in named if getattr(column.dtype, "ordered", False)}
    return Hint(orders=categories.listings_in(as_table(table)))


_hint_for = functools.lru_cache(maxsize=16)(hint_for)  # called for each batch


@contextlib.contextmanager
def _fitting(name: object) -> Iterator[None]:
    try:
        yield
    except RecursionError:
        raise JobError(
            f"the values of {name!r} are nested too deeply for a table: convert them to strings "
            "with json.dumps, or leave the field out"
        ) from None
    except column_casts.UNFIT as error:
        raise JobError(
            f"the values of {name!r} don't fit into one column of a table: {error}; give them one "
            "type, or take the batches as lists"
        ) from None


# From tables --------------------------------------------------------------------------------------


def arrays_of(table: Any, times: TimeRules = DEFAULT_RULES) -> dict[str, Any]:
    """Convert a table to a dict of NumPy arrays."""
    return {name: _array(name, table[name].combine_chunks(), times) for name in table.column_names}


def _array(name: str, column: Any, times: TimeRules) -> Any:
    """Convert a column to a writable NumPy array.

    Lists of equal length become an extra dimension. Missing numbers are masked, and values
    without a NumPy type become Python objects.
    """
    if types.is_dictionary(column.type):
        column = column.dictionary_decode()
    if isinstance(column.type, pyarrow.FixedShapeTensorType):
        column = column.storage
    shape = [len(column)]
    while type(column.type) in _LISTS and not column.null_count:
        lengths = column.value_lengths().unique().to_pylist()
        if len(lengths) != 1 or not lengths[0]:
            break
        shape += lengths
        column = column.flatten()
    if _is_number(column.type) and column.null_count:
        filled = column.fill_null(0) if types.is_integer(column.type) else column  # floats get NaN
        masked = import_module("numpy.ma").array(_copy(filled), mask=_copy(column.is_null()))
        return masked.reshape(shape)
    has_zone = getattr(column.type, "tz", None)
    if has_zone or _is_lossy_in_numpy(column):
        return _objects(name, column, times).reshape(shape)
    return _copy(column).reshape(shape)


def frame_of(table: Any, times: TimeRules = DEFAULT_RULES) -> Any:
    """Convert a table to a pandas data frame without rounding any integer to a float."""
    pandas = import_module("pandas")
    frame = table.to_pandas()
    for name in frame.columns.intersection(table.column_names):
        column = table[name].combine_chunks()
        if types.is_integer(column.type) and column.null_count:
            masked = _array(name, column, times)
            frame[name] = pandas.arrays.IntegerArray(masked.data, masked.mask)
        elif _is_lossy_in_numpy(column):
            frame[name] = pandas.Series(_objects(name, column, times), frame.index, dtype=object)
    return frame


def _is_number(kind: Any) -> bool:
    return bool(types.is_integer(kind) or types.is_floating(kind))


def _is_lossy_in_numpy(column: Any) -> bool:
    """Return whether pyarrow's own conversion to NumPy might change a column's values.

    That applies to extension types, to unordered numeric categories with nulls, and to nested
    types other than lists of non-null numbers.
    """
    if isinstance(column.type, pyarrow.BaseExtensionType):
        return True
    if types.is_dictionary(column.type):
        has_nulls = column.null_count and _is_number(column.type.value_type)
        return bool(has_nulls and not column.type.ordered) or _is_lossy_in_numpy(column.dictionary)
    if type(column.type) in _LISTS:
        inner = column.flatten()
        return bool(inner.null_count) or not _is_number(inner.type)
    return bool(types.is_nested(column.type))


def _copy(column: Any) -> Any:
    return column.to_numpy(zero_copy_only=False, writable=True)


def _objects(name: str, column: Any, times: TimeRules) -> Any:
    form = columns.form_of([column], times)
    if form == "text" and not times.predates_version_6:
        raise unrepresentable_time(name)
    return import_module("numpy").fromiter(columns.values(column, form), object, len(column))


# To tables ---------------------------------------------------------------------------------------


def as_table(value: Any, like: Any = None, times: TimeRules = DEFAULT_RULES) -> Any:
    """Copy a table, a data frame or a dict of columns into an Arrow table.

    A column of Python objects takes the type of the same column in the table `like`, if it fits.
    Columns without values are marked as `assumed_types` describes.
    """
    is_frame = tabular.is_pandas(value)
    if is_frame:
        value = dict(tabular.flat_frame(value).items())
    elif tabular.is_table(value):
        return assumed_types.marked(copy_of(TablePairs(value).rows), {}, like)
    elif not isinstance(value, Mapping):
        raise JobError(
            f"{shown(value)} is not a table: return a pyarrow.Table, a DataFrame or a dict of "
            "columns"
        )

    def of_objects(name: str, objects: list[Any]) -> Any:
        has_namesake = like is not None and name in like.column_names
        hint = hint_of(like.select([name]), times) if has_namesake else Hint()
        column = hinted_array(hint, name, objects)
        # A data frame would use a categorical dtype if the column were still ordered.
        return column if is_frame else in_order(hint, name, column)

    built = {}
    for name, values in value.items():
        with _fitting(name):
            built[str(name)] = _column(values, functools.partial(of_objects, str(name)))
    if len({len(column) for column in built.values()}) > 1:
        sizes = ", ".join(f"{name!r} has {len(column):,}" for name, column in built.items())
        raise JobError(f"the columns of a table need the same number of values, but {sizes}")
    sources = {str(name): values for name, values in value.items()}
    return assumed_types.marked(copy_of(pyarrow.table(built)), sources, like)


def _column(values: Any, of_objects: Callable[[list[Any]], Any]) -> Any:
    if isinstance(values, pyarrow.Array | pyarrow.ChunkedArray):
        return values
    if isinstance(values, str | bytes | Mapping) or not hasattr(values, "__iter__"):
        raise TypeError(f"{shown(values)} is a single value, but a column must be a list or array")
    values = tabular.as_array(values) if tabular.is_array(values) else values
    if str(getattr(values, "dtype", "object")) == "object":
        if hasattr(values, "isna"):
            values = [None if absent else value for value, absent in zip(values, values.isna())]
        return of_objects(tabular.plain(list(values)))
    return _nested(values) if tabular.is_array(values) else pyarrow.array(values)


def _nested(array: Any) -> Any:
    """Convert an n-dimensional array, such as vectors or images, to a column of nested lists."""
    column = column_building.from_numpy(array.reshape(-1))
    for axis in range(array.ndim - 1, 0, -1):
        if size := array.shape[axis]:
            column = pyarrow.FixedSizeListArray.from_arrays(column, size)
        else:  # Arrow and Parquet can't handle lists with a fixed size of 0
            offsets = [0] * (math.prod(array.shape[:axis]) + 1)
            column = pyarrow.ListArray.from_arrays(offsets, column)
    return column


def filter_rows(table: Any, keep: Callable[[Any], bool]) -> Any:
    """Return a table of the rows for which `keep` is true."""
    slices = []  # `Table.filter` does not support all column types
    start = 0
    for is_kept, rows in itertools.groupby(rows_of(table), keep):
        count = sum(1 for _ in rows)
        if is_kept:
            slices.append(table.slice(start, count))
        start += count
    return pyarrow.concat_tables(slices) if slices else table.slice(0, 0)


def as_pairs(table: Any) -> TablePairs:
    """Convert a table to pairs whose keys are None and whose values are the rows."""
    table = assumed_types.untyped(table)
    keys = pyarrow.nulls(len(table))
    stored = (
        pyarrow.table(
            list(map(_with_named_type, table.column_names, table.columns)), table.column_names
        )
        if table.num_columns
        else table
    )
    if len(stored):
        rows = stored.to_struct_array()
    else:  # in older versions of pyarrow, `to_struct_array` fails on an empty table
        rows = pyarrow.chunked_array([], pyarrow.struct(stored.schema))
    return TablePairs(pyarrow.table({"key": keys, "value": rows}))


def _with_named_type(name: str, column: Any) -> Any:
    """Cast a column to its `canonical` type, or else (as for unions) infer one from values."""
    with contextlib.suppress(*column_casts.UNFIT):
        kind = canonical(column.type)
        return pyarrow.chunked_array(
            [column_casts.cast(chunk, kind) for chunk in column.chunks], kind
        )
    with _fitting(name):
        return column_building.array(columns.values(column.combine_chunks()))
