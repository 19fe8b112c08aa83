"""Translates an Arrow schema, as `Dataset.schema` returns it, for `Dataset.read(types=)`.

Each Arrow type stands for its Python type, so `int8` means `int`. Types that have no such
conversion, such as lists, are refused.
"""

import sys
from datetime import date, datetime, time
from decimal import Decimal
from typing import Any, Protocol, TypeGuard

from mapreduce.errors import JobError


class Schema(Protocol):
    """A `pyarrow.Schema`. That class can't be named, because pyarrow is optional."""

    @property
    def names(self) -> list[str]: ...

    @property
    def types(self) -> list[Any]: ...


def is_schema(types: object) -> TypeGuard[Schema]:
    return isinstance(types, getattr(sys.modules.get("pyarrow"), "Schema", ()))


def python_type(name: object, kind: Any) -> Any:
    """Return the Python type for a field's Arrow type. Anything else is returned unchanged."""
    pyarrow = sys.modules.get("pyarrow")
    if pyarrow is None or not isinstance(kind, pyarrow.DataType):
        return kind
    tests = pyarrow.types
    if tests.is_dictionary(kind):
        kind = kind.value_type
    for matches, in_python in (
        (tests.is_integer, int),
        (tests.is_floating, float),
        (tests.is_boolean, bool),
        (tests.is_decimal, Decimal),
        (tests.is_date, date),
        (tests.is_timestamp, datetime),
        (tests.is_time, time),
        (tests.is_string, str),
        (tests.is_large_string, str),
    ):
        if matches(kind):
            return in_python
    raise JobError(
        f"types can't convert strings to {kind}, the type of the field {name!r}: pass a dict that "
        "leaves this field out, or that has a function for it"
    )
