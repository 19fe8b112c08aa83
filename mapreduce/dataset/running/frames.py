"""Conversions between items and the tables of pandas and pyarrow."""

import contextlib
import itertools
import re
from collections.abc import Iterable, Sequence
from datetime import date, datetime
from decimal import Decimal
from typing import Any

from mapreduce.api import Pair
from mapreduce.columns import placeholders
from mapreduce.columns.exact_columns import NO_TYPE, UNKNOWN
from mapreduce.columns.known_types import ColumnTypes
from mapreduce.data import columnar
from mapreduce.data.columnar.tables import ItemTable, NeedsRows
from mapreduce.data.formats import Batch, tabular
from mapreduce.data.formats.tabular import as_row, flat
from mapreduce.dataset.base.category_orders import known_orders
from mapreduce.dataset.base.column_hints import Remember
from mapreduce.dataset.base.operations import Operation
from mapreduce.dataset.base.records import Unpack, unpacked
from mapreduce.errors import JobError
from mapreduce.runners.result import data_frame, import_pandas
from mapreduce.terminal import safe_name

CELL_CHARACTERS = 60
_COLUMN_TYPES = {
    "b": "bool",
    "i": "int64",
    "f": "double",
    "M": placeholders.ANY_DATETIME,
    "date32[day][pyarrow]": "date32[day]",
    "date64[ms][pyarrow]": "date32[day]",
    "str": "string",
    "string": "string",
}
"""Maps the name or kind code of a pandas dtype to a column type."""
_OF_OBJECTS = {bool: "bool", date: "date32[day]"}
"""The column types of the classes that pandas holds as objects."""


def rows_of(frame: Any) -> list[dict[str, Any]]:
    """Return a DataFrame's rows as dicts."""
    if not hasattr(frame, "columns") or not hasattr(frame, "itertuples"):
        raise JobError(f"from_pandas needs a pandas.DataFrame, not a {type(frame).__name__}")
    return list(tabular.rows_of(frame))


def types_of(frame: Any) -> tuple[Operation, ...]:
    """Return operations that declare a DataFrame's column types and category orders."""
    columns = {name: _type_of(column) for name, column in tabular.flat_frame(frame).items()}
    are_named = all(isinstance(name, str) for name in columns)
    orders = ColumnTypes([known_orders(frame)])
    exact = ColumnTypes(rows=[columns if are_named else UNKNOWN])
    # The text is part of reuse fingerprints, so it keeps both lines even if one is empty.
    return (Remember(f"{orders.encode()}\n{exact.encode()}"),)


def _type_of(column: Any) -> str:
    zone = getattr(column.dtype, "tz", None)
    if len(column) and not column.count() and not zone:  # pandas has only assumed the dtype
        return NO_TYPE
    if time := re.fullmatch(r"datetime64\[us(?:, ([\w/]+))?\]", column.dtype.name):
        return f"timestamp[us,tz={time[1]}]" if time[1] else "timestamp[us]"
    if column.dtype.name in _COLUMN_TYPES:
        return _COLUMN_TYPES[column.dtype.name]
    if column.dtype.kind in "MO":
        present = column.dropna()
        examples = present.iloc[: placeholders.EXAMPLES].tolist()
        if examples and isinstance(examples[0], Decimal):  # any value may have the most places
            examples = present.tolist()
        if zone and not examples:
            examples = [datetime(2000, 1, 1, tzinfo=zone)]
        if len(kinds := placeholders.of_values(examples)) == 1:
            return kinds.pop()
        if examples and type(examples[0]) in _OF_OBJECTS and len(set(map(type, present))) == 1:
            return _OF_OBJECTS[type(examples[0])]
    return _COLUMN_TYPES.get(column.dtype.kind, NO_TYPE)


def check_not_table(items: object) -> None:
    """Raise `JobError` for a table, because iterating over it does not yield its rows."""
    if tabular.is_table(items):
        is_pandas = tabular.is_pandas(items)
        yielded = "the names of its columns" if is_pandas else "its columns"
        remedy = "from_pandas(frame)" if is_pandas else "from_arrow(table)"
        raise JobError(
            f"the items of a {type(items).__name__} are {yielded}: for its rows write "
            f"Dataset.{remedy}"
        )


def frame_of(items: Sequence[Any], columns: Iterable[str] | None) -> Any:
    """Build a DataFrame with a row for each item."""
    if columns is None:
        rows = list(map(as_row, items))
        names = list(dict.fromkeys(name for row in rows for name in row))
        return data_frame([tuple(map(row.get, names)) for row in rows], names)
    names = list(columns)
    return data_frame([_fields(item, names) for item in items], names)


def frame_of_batches(batches: Sequence[Batch], columns: Iterable[str] | None) -> Any:
    """Build a DataFrame from result batches, which may contain Arrow tables or rows."""
    parts: list[Iterable[Pair]] = [batch.pairs for batch in batches if batch.size]
    if isinstance(columns, str):
        if parts and not isinstance(parts[0], ItemTable):
            parts[0] = list(parts[0])  # because the pairs are read twice
        item = next(unpacked(iter(parts[0]))) if parts else _known_types(batches).complete_columns
        if not _are_letters(columns, item):
            columns = [columns]
    names = None if columns is None else list(columns)
    if not parts:
        return _empty_frame(_known_types(batches), names)
    tables = [Unpack().of_table(part) for part in parts if isinstance(part, ItemTable)]
    with contextlib.suppress(NeedsRows):
        if len(tables) == len(parts):
            return _frame_of_table(columnar.arrays.concatenate(tables), names)
    return frame_of(list(unpacked(itertools.chain.from_iterable(parts))), names)


def _are_letters(columns: str, item: Any) -> bool:
    """Return whether each letter names a field of the item, as in `to_pandas("xy")`."""
    row = tabular.fields_of(item)
    if row is not None:
        return columns not in row and row.keys() >= set(columns)
    return isinstance(item, tuple | list) and len(columns) in (len(item), len(flat(item)))


def table_of_batches(batches: Sequence[Batch]) -> Any:
    """Build a `pyarrow.Table` from result batches, which may contain Arrow tables or rows."""
    from mapreduce.data.formats.arrow import row_tables  # it needs pyarrow

    known_types = _known_types(batches)

    def table_of(part: Iterable[Pair]) -> Any:
        with contextlib.suppress(NeedsRows):
            if isinstance(part, ItemTable):
                return row_tables.table_of_columns(Unpack().of_table(part).row(), known_types)
        rows = [tabular.plain(as_row(item)) for item in unpacked(part)]
        return row_tables.table_of(rows, known_types)

    tables = [table_of(batch.pairs) for batch in batches if batch.size]
    return united(tables or [row_tables.empty_table(known_types)])


def united(tables: list[Any]) -> Any:
    """Concatenate the Arrow tables of a result, or raise `JobError` if their types conflict."""
    from mapreduce.data.formats.arrow import column_casts, windows  # they need pyarrow

    try:
        return windows.united(tables)
    except column_casts.UNFIT as error:
        raise JobError(
            f"the rows don't fit into one table: {error}; give the values of each field one type"
        ) from None


def _known_types(batches: Iterable[Batch]) -> ColumnTypes:
    return ColumnTypes.concatenate(dict.fromkeys(batch.column_types for batch in batches))


def _empty_frame(known_types: ColumnTypes, names: list[str] | None) -> Any:
    known = known_types.complete_columns
    names = list(known) if names is None else names
    if known and known.keys() >= set(names):
        with contextlib.suppress(ImportError):  # without pyarrow, the columns have no dtypes
            from mapreduce.data.formats.arrow import row_tables

            return row_tables.empty_frame(known_types)[names]
    return frame_of([], names)


def _frame_of_table(table: ItemTable, names: list[str] | None) -> Any:
    if names is not None and (type(table.layout) is not dict or len(set(names)) < len(names)):
        raise NeedsRows
    row = table.row(names or ())
    selected = row if names is None else names
    series = {name: _series(row[name]) for name in selected}
    if not series:
        raise NeedsRows
    return import_pandas().DataFrame(series)


def _series(column: Any) -> Any:
    """Convert an Arrow column to a Series, with the dtype pandas would infer from its values."""
    sample = columnar.arrays.telling_values(column)
    dtype = data_frame([(value,) for value in sample], [""])[""].dtype
    if dtype == "object":
        return import_pandas().Series(columnar.arrays.values(column), dtype=object)
    return column.to_pandas().astype(dtype)


def text_of(items: Sequence[Any]) -> str:
    """Format the items as a plain-text table.

    >>> print(text_of([{"id": 7, "name": "ann"}, {"id": 12}]))
    id  name
    7   'ann'
    12  None
    """
    rows = list(map(as_row, items))
    names = list(dict.fromkeys(name for row in rows for name in row))
    header = [safe_name(str(name)) for name in names]
    lines = [header, *([_cell(row.get(name)) for name in names] for row in rows)]
    widths = [max(map(len, column)) for column in zip(*lines)]
    return "\n".join("  ".join(map(str.ljust, line, widths)).rstrip() for line in lines)


def _cell(value: Any) -> str:
    text = repr(value) if isinstance(value, str) else safe_name(" ".join(str(value).split()))
    return text if len(text) <= CELL_CHARACTERS else f"{text[: CELL_CHARACTERS - 3]}..."


def _fields(item: Any, names: list[str]) -> Sequence[Any]:
    row = tabular.fields_of(item)
    if row is not None and (not isinstance(item, tuple) or row.keys() >= set(names)):
        return [row.get(name) for name in names]
    fields = flat(item) if len(names) > 2 else item
    fields = fields if len(names) > 1 and isinstance(fields, tuple | list) else [item]
    if len(fields) != len(names):
        raise JobError(f"the item {item!r:.80} has {len(fields)} fields, for the columns {names}")
    return fields
