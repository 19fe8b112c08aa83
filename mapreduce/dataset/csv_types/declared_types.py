"""The declarations of the fields that `Dataset.read(types=)` names."""

import re
import sys
from collections.abc import Callable, Collection, Mapping, Sequence
from dataclasses import replace
from datetime import date, datetime, time
from decimal import Decimal, InvalidOperation
from typing import Any, TypeGuard

from mapreduce.api import Context
from mapreduce.columns.exact_columns import NO_TYPE, OTHERS, Columns
from mapreduce.columns.placeholders import ANY_DATETIME, ANY_DECIMAL, GUESSES
from mapreduce.data.formats.contract import shown
from mapreduce.data.formats.wanted import ALL, Wanted
from mapreduce.dataset.base.operations import Items, OnTables, TypesAround, label_of, shown_as_read
from mapreduce.dataset.csv_types import notations, remedies
from mapreduce.dataset.csv_types.conversion import MAX_COLUMNS, Conversion, Declaration
from mapreduce.dataset.csv_types.missing_values import ByField, MissingValues
from mapreduce.dataset.csv_types.notations import THOUSANDS
from mapreduce.dataset.csv_types.source_types import ReadOptions, Schema, Types
from mapreduce.dataset.csv_types.strict_types import FLOAT
from mapreduce.dataset.csv_types.unsampled_types import UnsampledTypes
from mapreduce.errors import JobError
from mapreduce.values.frozen import frozen

MAX_ADVISED_TYPES = 12
"""How many of the user's types the remedy in an error message repeats."""

_TRUTH = {"true": True, "yes": True, "1": True, "false": False, "no": False, "0": False}
_WHOLE = re.compile(r"\s*([+-]?\d+)\.0*\s*")


def _truth(text: str) -> bool:
    if (truth := _TRUTH.get(text.strip().lower())) is None:
        raise ValueError(f"a bool is one of {', '.join(_TRUTH)}")
    return truth


def _integer(text: str) -> int:
    """Parse an integer, also in the form 3.0, which pandas writes if values are missing."""
    try:
        return int(text)
    except ValueError:
        if (whole := _WHOLE.fullmatch(text)) is None:
            raise
        return int(whole[1])


PARSERS: dict[Any, Callable[[str], Any]] = {
    int: _integer,
    bool: _truth,
    **{kind: kind.fromisoformat for kind in (date, datetime, time)},
}
"""String parsers for the types whose constructors don't parse all the forms that we accept."""
NUMBER_TYPES = int, float, Decimal
DATE_TYPES = date, datetime
COLUMN_TYPES: dict[Any, str] = {
    int: "int64",
    float: "double",
    bool: "bool",
    str: "string",
    date: "date32[day]",
    time: "time64[us]",
    datetime: ANY_DATETIME,
    Decimal: ANY_DECIMAL,
}


@frozen
class Typed(Conversion):
    types: Types
    nulls: tuple[str, ...] = ()
    """The strings that stand for None in these fields, besides the empty one."""
    rejects: bool = False
    columns: tuple[str, ...] = ()
    non_string_nulls: tuple[str, ...] = ()
    """Further strings that stand for None, unless the type is `str` or a user's function."""
    optional: tuple[Any, ...] = ()
    """Further fields that a row may lack, because type inference has found them in some file."""
    field_nulls: ByField = ()
    """Further strings that stand for None in single fields."""
    notations: tuple[tuple[Any, str], ...] = ()
    """The fields that are not in plain notation, each with the name of its notation."""
    placeholders: tuple[tuple[Any, str], ...] = ()
    """The fields whose time zone or decimal places the sample has shown, each with its type."""

    def __post_init__(self) -> None:
        if not isinstance(self.types, Mapping) or not all(map(callable, self.types.values())):
            raise JobError(
                '`types` must be a dict with a type or a function for each field, as in {"price": '
                f'float, "day": datetime.date}}, not {shown(self.types)}'
            )

    @property
    def label(self) -> str:
        return label_of("types", *self.types)

    def with_inferred_nulls(self, missing: MissingValues, *, in_strings: bool) -> "Typed":
        """Return a copy with the missing values of inferred fields.

        With `in_strings`, an empty field that is declared as `str` is None too.
        """
        nulls = ("", *(missing.listed or ())) if in_strings else self.nulls
        return replace(self, nulls=nulls, non_string_nulls=missing.defaults)

    def wanted(self, following: Wanted) -> Wanted:
        # Typed fields are validated even if unused later, and a rejected row is saved whole.
        if self.rejects and not self.columns:
            return ALL
        return following.plus(Wanted(tuple(self.types)))

    def columns_after(self, columns: Columns) -> Columns:
        absent = () if OTHERS in columns else {*self.optional} - {*columns, *self.columns}
        named = (name for name in self.types if isinstance(name, str) and name not in absent)
        return {**columns, **{name: self._column_type(name) for name in named}}

    def _column_type(self, name: str) -> str:
        return dict(self.placeholders).get(name) or COLUMN_TYPES.get(self.types[name], NO_TYPE)

    def run(self, items: Items, types: TypesAround, context: Context) -> Items:
        converted = super().run(items, types, context)
        names = (name for name in self.types if isinstance(name, str))
        vague = [name for name in names if self._column_type(name) in GUESSES]
        if not vague:
            return converted
        return UnsampledTypes(vague, self.columns_after, types).watching(converted)

    def declarations(self, row: Any) -> list[Declaration]:
        return list(map(self.declaration, self.types))

    def declaration(self, name: Any) -> Declaration:
        kind = self.types[name]
        nulls = {*self.nulls, *dict(self.field_nulls).get(name, ())}
        if kind is not str:
            nulls.update([""], self.non_string_nulls if kind in COLUMN_TYPES else ())
        notation = notations.BY_NAME[dict(self.notations).get(name, "")]
        is_required = name not in self.columns and name not in self.optional
        parse = PARSERS.get(kind, kind)
        return Declaration(name, frozenset(nulls), parse, notation, is_required=is_required)

    def error(self, name: Any, row: Any, cause: Exception, context: Context) -> JobError:
        reason = "not a decimal" if isinstance(cause, InvalidOperation) else cause
        return JobError(
            f"the field {name!r} is {shown(row[name])} in the row {shown_as_read(row, context)} of "
            f"{context.input!r}: {reason}; {self._remedy(name, str(row[name]))}"
        )

    def _remedy(self, name: Any, text: str) -> str:
        kind = self.types[name]
        is_fraction = kind is int and FLOAT.accepts(text) and not THOUSANDS.fullmatch(text)
        if not is_fraction and (advice := self.advice(name, [text])):
            return f"if all its values are written like that, pass {advice}"
        return (
            "pass a function in `types` that reads such strings, list them in `nulls`, or drop "
            'these rows with on_error="reject"'
        )

    def advice(self, name: Any, texts: Collection[str], nulls: Sequence[str] = ()) -> str:
        """Return the `types=` that would convert a field's regional strings, or ""."""
        kind: Any = self.types[name]
        if kind in DATE_TYPES and all(map(notations.ANY_DATE.fullmatch, texts)):
            formulas = remedies.of_dates(texts, keeps_time=kind is datetime)
        elif kind in NUMBER_TYPES and all(map(notations.ANY_NUMBER.fullmatch, texts)):
            formulas = remedies.of_numbers(texts, _source_of(kind))
        else:
            return ""
        advice = remedies.advice(name, formulas, nulls) if formulas else ""
        return remedies.keeping(self.entries(without=name), advice)

    def entries(self, without: Any = None) -> str:
        """Return the source code with which an advised `types=` must begin, to keep these types."""
        others = {name: kind for name, kind in self.types.items() if name != without}
        if len(others) > MAX_ADVISED_TYPES or any(k not in COLUMN_TYPES for k in others.values()):
            return remedies.OWN_TYPES
        return "".join(f"{name!r}: {_source_of(kind)}, " for name, kind in others.items())

    @property
    def on_tables(self) -> OnTables:
        has_kernels = all(kind in COLUMN_TYPES for kind in self.types.values())
        return OnTables.PASSES.only_if(has_kernels and len(self.types) <= MAX_COLUMNS)


def typed(types: Any, missing: MissingValues, rejects: bool, columns: tuple[str, ...]) -> Typed:
    """Return the operation for the arguments of `Dataset.read`, or raise `JobError`."""
    if is_schema(types):
        known = {name: kind for name, kind in zip(types.names, types.types) if str(kind) != NO_TYPE}
        return typed(known, missing, rejects, columns).with_inferred_nulls(missing, in_strings=True)
    if isinstance(types, Mapping):
        types = {name: python_type(name, kind) for name, kind in types.items()}
    return Typed(types, missing.listed or (), rejects, columns, field_nulls=missing.by_field)


def _source_of(kind: Any) -> str:
    return f"{kind.__module__}.{kind.__name__}".removeprefix("builtins.")


# Arrow schemas as `types=` -----------------------------------------------------------------------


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


def declared_for(source: ReadOptions) -> Typed:
    """Return a source's operation for `types=`, which names no field if that was left out."""
    return next((op for op in source.conversions if isinstance(op, Typed)), Typed({}))
