"""Evaluates a `pyarrow.compute.Expression` as the condition of `filter`."""

import contextlib
from collections.abc import Mapping
from typing import Any

import pyarrow
from pyarrow import types

from mapreduce.data.columnar.tables import Column
from mapreduce.errors import JobError

try:  # The public module imports pandas, in each process that runs tasks.
    from pyarrow import _acero as acero
except ImportError:
    from pyarrow import acero

_STAND_INS = (pyarrow.string(), pyarrow.bool_(), pyarrow.float64(), pyarrow.timestamp("us"))
"""A batch of rows in which a field is always None does not tell its type, and few kernels take a
column without one. Any type that the expression takes will do."""
_REMEDIES = {
    "FieldRef": "check the name; if only some rows have that field, name it in read(columns=...), "
    "or filter with a function",
    "string": "convert strings with read(types=...)",
    "recision": "compare decimals with a float, or with a Decimal of no more places than theirs",
}
"""By a part of pyarrow's message."""


def mask_of(condition: Any, table: Any, size: int) -> Column:
    """True for the rows to keep. Raises `JobError` if the expression does not fit the columns."""
    named = {
        name: column.cast(column.type.value_type) if types.is_dictionary(column.type) else column
        for name, column in zip(table.column_names, table.columns)
    }
    try:
        return _evaluate(condition, named, size)
    except pyarrow.ArrowException as error:
        untyped = [name for name, column in named.items() if types.is_null(column.type)]
        for kind in _STAND_INS if untyped else ():
            with contextlib.suppress(pyarrow.ArrowException):
                typed = dict.fromkeys(untyped, pyarrow.nulls(size, kind))
                return _evaluate(condition, {**named, **typed}, size)
        cause = str(error).splitlines()[0].removesuffix(" in : null")
        found = ", ".join(f"{name!r} is {column.type}" for name, column in named.items())
        remedy = next((f"; {text}" for sign, text in _REMEDIES.items() if sign in cause), "")
        raise JobError(
            f"filter can't compute {condition}: {cause} "
            f"({found or 'the rows have none of its fields'}){remedy}"
        ) from None


def _evaluate(condition: Any, named: Mapping[str, Column], size: int) -> Column:
    table = pyarrow.Table.from_arrays([*named.values()] or [pyarrow.nulls(size)], [*named] or [""])
    source = acero.Declaration("table_source", acero.TableSourceNodeOptions(table))
    plan = acero.Declaration("project", acero.ProjectNodeOptions([condition]), [source])
    mask = plan.to_table(use_threads=False).column(0).combine_chunks()
    if not types.is_boolean(mask.type):
        raise pyarrow.ArrowTypeError(f"it gives {mask.type}, not true or false")
    return mask
