"""Prepares values for COPY, so that a column stores what INSERT would store.

INSERT sends each value with a type, and PostgreSQL casts the value to the column's type. COPY
sends only text, which the column's type must be able to parse. So each column has an `Encoder`
that performs the cast. docs/guides/databases.md lists the intended differences from INSERT.
"""

import math
import re
from datetime import date, datetime, time, timedelta
from decimal import ROUND_HALF_UP, Context, Decimal
from enum import Enum
from typing import Any
from uuid import UUID

from psycopg.types.json import Json, Jsonb, JsonbDumper, JsonDumper

from mapreduce.data.databases.postgres.catalog import ColumnType
from mapreduce.data.databases.postgres.dumpers import Dumpers
from mapreduce.data.databases.values import built_in, json_of
from mapreduce.data.formats import tabular
from mapreduce.errors import JobError

_BUILT_IN = frozenset(
    [type(None), bool, int, float, str, bytes, Decimal, UUID, date, datetime, time, timedelta]
)
"""The common types that psycopg accepts as they are."""

_NUMBER_PARSERS = {700: float, 701: float, 1700: Decimal}
"""The Python types of `real`, `double precision` and `numeric`, by their OIDs."""

_OFFSET = re.compile(
    r"(?::\d\d|t\d{4,6}|-\d\d-\d\d)(?:\.\d*)?(?:[ap]m|utc|gmt|\s)*[+-]([\d:]+)", re.IGNORECASE
)
"""Finds the offset that follows a time or a date."""

_NEGATIVE_DURATION = re.compile(r"^-PT([\d.]+)S$")
"""Matches how times=text spells a negative duration, which PostgreSQL can't parse."""


class Encoder:
    """Converts the values of one column. The base class is for types that need no cast."""

    cast_types: frozenset[type] = frozenset()
    """The built-in types that `cast` may change or refuse."""

    def __init__(self, column: str, column_type: ColumnType, dumpers: Dumpers) -> None:
        self.column = column
        self.type = column_type
        self.dumpers = dumpers
        default_types = {kind for kind in _BUILT_IN if not dumpers.registered(kind)}
        self._types_to_cast = default_types & self.cast_types
        self.unchanged_types = default_types - self.cast_types
        """The types for which callers can skip `encode`, to save time."""

    def encode(self, value: Any) -> Any:
        """Return a value from which psycopg's default dumpers write the right text."""
        if type(value) in self._types_to_cast:  # the most common case
            return self.cast(value)
        dumper = self._dumper_for(value)
        if dumper is None and type(value) not in _BUILT_IN:
            value = self.simplify(value)
            dumper = self._dumper_for(value)
        if dumper is None:
            return None if value is None else self.cast(value)
        text = self.dumpers.registered_text(value)
        if text is not None and self.type.name in _INTEGERS and dumper.oid in _NUMBER_PARSERS:
            return self.cast(_NUMBER_PARSERS[dumper.oid](text))
        return text

    def _dumper_for(self, value: Any) -> Any:
        dumper = self.dumpers.registered(type(value))
        return dumper if dumper and self.accepts(dumper) else None

    def accepts(self, dumper: Any) -> bool:
        """Return whether a dumper that the user has registered applies to this column."""
        return True

    def simplify(self, value: Any) -> Any:
        """Convert a value of an uncommon type, such as one of NumPy's, to a built-in type."""
        return built_in(value)

    def cast(self, value: Any) -> Any:
        """Convert a built-in value other than None to the column's type."""
        return value


def _is_nan(value: Any) -> bool:
    """Return whether a value is NaN, by which pandas marks a missing value."""
    if isinstance(value, float):
        return math.isnan(value)
    return isinstance(value, Decimal) and value.is_nan()


class _Boolean(Encoder):
    cast_types = frozenset([float, Decimal])

    def cast(self, value: Any) -> Any:
        return None if _is_nan(value) else value


class _Integer(Encoder):
    """Rounds like PostgreSQL: half of a float to even, and half of a decimal away from zero."""

    cast_types = frozenset([float, Decimal])

    def cast(self, value: Any) -> Any:
        # A larger float may be an integer that has lost digits, so PostgreSQL is left to refuse it.
        if isinstance(value, float) and abs(value) < 2**53:
            return round(value)
        if _is_nan(value):
            return None
        if isinstance(value, Decimal):
            return f"{value.to_integral_value(ROUND_HALF_UP):f}"
        return value


class _Numeric(Encoder):
    cast_types = frozenset([float])

    def cast(self, value: Any) -> Any:
        if not isinstance(value, float) or self.type.modifier < 0:
            return value
        # INSERT first rounds to 15 digits, so 1.2649999999999999 becomes 1.27 and not 1.26.
        # That is skipped if it could change digits that the column is able to store.
        scale = (self.type.modifier - 4) & 0x7FF
        return f"{value:.15g}" if abs(value) < 10.0 ** (14 - scale) else value


class _Text(Encoder):
    cast_types = frozenset([bool, float, Decimal, UUID])

    def cast(self, value: Any) -> Any:
        if _is_nan(value):
            return None
        if isinstance(value, bool):
            return "true" if value else "false"
        if isinstance(value, float):
            return _float_text(value)
        if isinstance(value, Decimal):
            return f"{value:f}"
        return str(value) if isinstance(value, UUID) else value  # psycopg would omit the hyphens


def _float_text(value: float) -> str:
    """Spell a float as PostgreSQL does.

    >>> [_float_text(value) for value in (12.0, 0.1, 1.5e15, -math.inf)]
    ['12', '0.1', '1.5e+15', '-Infinity']
    """
    if math.isinf(value):
        return str(Decimal(value))
    if 1e15 <= abs(value) < 1e16:  # Python begins to use an exponent one digit later
        return f"{Decimal(repr(value)).normalize(Context(prec=17)):e}"
    return repr(value).removesuffix(".0")


class _Time(Encoder):
    """Refuses a time whose zone PostgreSQL would silently drop, or assume."""

    cast_types = frozenset([str, datetime, time, timedelta])

    def simplify(self, value: Any) -> Any:
        value = built_in(value)
        # INSERT drops the nanoseconds of a pandas timestamp, but COPY would round them.
        is_pandas = isinstance(value, datetime) and hasattr(value, "nanosecond")
        return value.to_pydatetime(warn=False) if is_pandas else value

    def cast(self, value: Any) -> Any:
        has_zone = self.type.name.endswith("tz")
        if isinstance(value, datetime | time):
            if (value.tzinfo is not None) != has_zone:
                raise JobError(self._mismatch(value))
        elif isinstance(value, str) and not has_zone:  # a string may rely on the session's zone
            if (offset := _OFFSET.search(value)) and offset[1].strip("0:"):
                raise JobError(self._mismatch(value))
        elif isinstance(value, timedelta) and self.type.name == "time":
            return (datetime.min + timedelta(0, value.seconds, value.microseconds)).time()
        return value

    def _mismatch(self, value: object) -> str:
        article = "a" if self.type.name.endswith("tz") else "no"
        return (
            f"the column {self.column!r} has {article} time zone, unlike the value {value}: "
            "convert the values with `map`, or change the column's type"
        )


class _Interval(Encoder):
    """Gives an interval's days and seconds the same sign, unlike those of a `timedelta`.

    On a day on which the clocks change, "-1 day +23 hours" differs from "-1 hour".
    """

    cast_types = frozenset([str, timedelta])

    def cast(self, value: Any) -> Any:
        if isinstance(value, str):
            return _NEGATIVE_DURATION.sub(r"PT-\1S", value)
        if not isinstance(value, timedelta):
            return value
        sign = "-" if value.days < 0 else "+"
        length = abs(value)
        return f"{sign}{length.days} days {sign}{length.seconds}.{length.microseconds:06} seconds"


class _Enum(Encoder):
    """Writes the value of a Python enum's member, or its name if only the name is a label."""

    def simplify(self, value: Any) -> Any:
        simple = built_in(value)
        if isinstance(value, Enum) and str(simple) not in self.type.labels:
            return value.name
        return simple


class _Composite(Encoder):
    def simplify(self, value: Any) -> Any:
        # `built_in` would convert a named tuple to a dict.
        return built_in(tuple(value) if isinstance(value, tuple) else value)


class _Vector(Encoder):
    """Writes a list to one of the types of the extension pgvector."""

    def accepts(self, dumper: Any) -> bool:
        # pgvector's dumper for NumPy arrays writes a dense vector, which `sparsevec` can't parse.
        return self.type.name != "sparsevec" or dumper.oid in (0, self.type.oid)

    def cast(self, value: Any) -> Any:
        if not isinstance(value, list | tuple):
            return value
        if self.type.name != "sparsevec":
            return f"[{','.join(map(str, value))}]"
        entries = (f"{index}:{number}" for index, number in enumerate(value, 1) if number != 0)
        return f"{{{','.join(entries)}}}/{len(value)}"


class _Json(Encoder):
    cast_types = _BUILT_IN - {type(None)}

    def accepts(self, dumper: Any) -> bool:
        # A dumper for another type, such as hstore's for dicts, writes no JSON. psycopg's own JSON
        # dumpers are often registered for dicts, but they fail on NaN, times and NumPy values.
        is_for_json = dumper.oid in (0, JsonDumper.oid, JsonbDumper.oid)
        return is_for_json and dumper not in (JsonDumper, JsonbDumper)

    def cast(self, value: Any) -> Any:
        if not isinstance(value, Json | Jsonb):
            return json_of(value)
        return self.dumpers.default_text(value) if value.dumps else json_of(value.obj) or "null"


class _Array(Encoder):
    cast_types = frozenset([float])

    def __init__(self, column: str, column_type: ColumnType, dumpers: Dumpers) -> None:
        super().__init__(column, column_type, dumpers)
        assert column_type.element is not None
        self._element = encoder_for(column, column_type.element, dumpers)
        self._has_list_elements = isinstance(self._element, _Json | _Vector | _Array)

    def accepts(self, dumper: Any) -> bool:
        # For example, pgvector's dumper for NumPy arrays writes no array.
        return dumper.oid in (0, self.type.oid) or self.dumpers.writes_array(dumper)

    def simplify(self, value: Any) -> Any:
        # The elements are left to their own encoder, because they may have registered dumpers.
        return value if isinstance(value, list | tuple) else built_in(value)

    def cast(self, value: Any) -> Any:
        if not isinstance(value, list | tuple):
            return None if _is_nan(value) else value
        # psycopg's own list dumper needs elements of one type, and takes its delimiter from them.
        return "{" + self._element.type.delimiter.join(map(self._entry, value)) + "}"

    def _entry(self, value: Any) -> Any:
        """Return the text of an element or of an inner dimension."""
        if type(value) not in self._element.unchanged_types:
            if self._is_dimension(value):
                return self.cast(self.simplify(value))
            value = self._element.encode(value)
        if type(value) is float or type(value) is int:  # the most common case needs no quotes
            return str(value)
        text = self.dumpers.default_text(value)
        if text is None:
            return "NULL"
        return '"' + text.replace("\\", "\\\\").replace('"', '\\"') + '"'

    def _is_dimension(self, value: Any) -> bool:
        if self._has_list_elements or type(value) in _BUILT_IN:
            return False
        dumper = self.dumpers.registered(type(value))
        if dumper and dumper.oid == self._element.type.oid:
            return False
        return isinstance(value, list) or (tabular.is_array(value) and len(value.shape) > 0)


_INTEGERS = ("int2", "int4", "int8")
_BY_CATEGORY = {"B": _Boolean, "C": _Composite, "E": _Enum, "S": _Text}
_BY_NAME: dict[str, type[Encoder]] = {
    **dict.fromkeys(_INTEGERS, _Integer),
    **dict.fromkeys(["time", "timetz", "timestamp", "timestamptz"], _Time),
    **dict.fromkeys(["json", "jsonb"], _Json),
    **dict.fromkeys(["vector", "halfvec", "sparsevec"], _Vector),
    "interval": _Interval,
    "numeric": _Numeric,
}


def encoder_for(column: str, column_type: ColumnType, dumpers: Dumpers) -> Encoder:
    """Return the encoder for a column's type."""
    if column_type.element is not None:
        return _Array(column, column_type, dumpers)
    kind = _BY_CATEGORY.get(column_type.category) or _BY_NAME.get(column_type.name, Encoder)
    return kind(column, column_type, dumpers)
