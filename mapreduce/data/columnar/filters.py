"""Evaluates a `pyarrow.compute.Expression` as the condition of `filter`."""

import contextlib
import re
from collections.abc import Iterator, Mapping
from typing import Any

import pyarrow
from pyarrow import types

from mapreduce.data.columnar.tables import Column
from mapreduce.errors import JobError

try:  # Prefer the private module: the public one would import pandas in every task process.
    from pyarrow import _acero as acero
except ImportError:
    from pyarrow import acero

_STAND_INS = (pyarrow.string(), pyarrow.bool_(), pyarrow.float64(), pyarrow.timestamp("us"))
"""The types to try for a column that is all None in a batch.

Such a column has the null type, which few kernels accept. Any type that the expression
accepts will do.
"""
_REMEDIES = {
    "FieldRef": "check the name; if only some rows have that field, name it in read(columns=...)",
    "string": "convert strings with read(types=...)",
}
"""Advice for the user, keyed by a substring of pyarrow's error message."""
_USE_SQL = 'write the condition in SQL, as in filter("price <= 19.99")'


def fields_in(condition: Any) -> tuple[str, ...]:
    """Return the names of the fields, including nested ones, that an expression uses.

    >>> from pyarrow.compute import field
    >>> fields_in((field("kind") == "error") & (field("unit price") > 5))
    ('kind', 'unit price')
    """
    return _nodes(condition, "field_ref")


def risks_of(condition: Any, table: Any) -> Iterator[str]:
    """Yield the reasons why a condition may be wrong on this table, to complete a warning."""
    if any(name.startswith("divide") for name in _nodes(condition, "call")):
        yield f"drops the remainder if a batch has only integers to divide: {_USE_SQL}"
    for field in table.schema:
        if _has_decimals(field.type):
            yield f"may compare the decimals of {field.name!r} inexactly: {_USE_SQL}"


def _nodes(condition: Any, kind: str) -> tuple[str, ...]:
    """Return the names of an expression's nodes of one `kind`, such as "call".

    pyarrow exposes the tree only in the expression's pickle, as metadata with repeated keys.
    """
    _, (serialized,) = condition.__reduce__()
    schema = pyarrow.ipc.open_file(serialized).schema
    try:
        listing = schema.to_string(truncate_metadata=False, element_size_limit=len(serialized))
    except TypeError:  # older versions of pyarrow lack `element_size_limit`
        listing = schema.to_string(truncate_metadata=False)
    return tuple(re.findall(rf"^{kind}: '(.*?)'$", listing, re.MULTILINE | re.DOTALL))


def _has_decimals(kind: Any) -> bool:
    inner = (kind.field(at).type for at in range(kind.num_fields))
    return types.is_decimal(kind) or any(map(_has_decimals, inner))


def mask_of(condition: Any, table: Any, size: int) -> Column:
    """Evaluate a condition to a boolean mask. Raises `JobError` if the columns don't suit it."""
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
        column_types = ", ".join(f"{name!r} is {column.type}" for name, column in named.items())
        remedy = next((f"{text}, or " for sign, text in _REMEDIES.items() if sign in cause), "")
        raise JobError(
            f"filter can't compute {condition}: {cause} "
            f"({column_types or 'the rows have none of its fields'}); {remedy}{_USE_SQL}"
        ) from None


def _evaluate(condition: Any, named: Mapping[str, Column], size: int) -> Column:
    table = pyarrow.Table.from_arrays([*named.values()] or [pyarrow.nulls(size)], [*named] or [""])
    source = acero.Declaration("table_source", acero.TableSourceNodeOptions(table))
    plan = acero.Declaration("project", acero.ProjectNodeOptions([condition]), [source])
    mask = plan.to_table(use_threads=False).column(0).combine_chunks()
    if not types.is_boolean(mask.type):
        raise pyarrow.ArrowTypeError(f"it gives {mask.type}, not true or false")
    return mask
