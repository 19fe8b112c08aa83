"""Conversions between items and the data frames of pandas."""

import sys
from collections.abc import Iterable, Sequence
from typing import Any

from mapreduce.data.formats import tabular
from mapreduce.data.formats.tabular import as_row, flat
from mapreduce.dataset.category_orders import known_orders
from mapreduce.dataset.operations import Operation
from mapreduce.dataset.remembered import Remember
from mapreduce.errors import JobError
from mapreduce.runners.result import data_frame
from mapreduce.terminal import safe_name

CELL_CHARACTERS = 60


def rows_of(frame: Any) -> list[dict[str, Any]]:
    """The rows of a data frame."""
    if not hasattr(frame, "columns") or not hasattr(frame, "itertuples"):
        raise JobError(f"from_pandas needs a pandas.DataFrame, not a {type(frame).__name__}")
    return list(tabular.rows_of(frame))


def orders_of(frame: Any) -> tuple[Operation, ...]:
    """What makes the order of a data frame's ordered categories known to later batches."""
    return (Remember(text),) if (text := known_orders(frame)) else ()


def warn_of_table(items: object) -> None:
    """To iterate over a table gives its columns, or their names."""
    if tabular.is_table(items):
        is_pandas = tabular.is_pandas(items)
        found = "the names of its columns" if is_pandas else "its columns"
        remedy = "from_pandas(frame)" if is_pandas else "from_pandas(table.to_pandas())"
        print(
            f"warning: the items of a {type(items).__name__} are {found}: for its rows write "
            f"Dataset.{remedy}",
            file=sys.stderr,
        )


def frame_of(items: Sequence[Any], columns: Iterable[str] | None) -> Any:
    """A data frame with a row for each item."""
    if columns is None:
        rows = list(map(as_row, items))
        names = list(dict.fromkeys(name for row in rows for name in row))
        return data_frame([tuple(map(row.get, names)) for row in rows], names)
    names = list(columns)
    return data_frame([_fields(item, names) for item in items], names)


def text_of(items: Sequence[Any]) -> str:
    """The items as a table for people.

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
