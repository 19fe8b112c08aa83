"""The operation that converts the fields that `Dataset.read(types=)` names.

A column declared as `datetime` takes its time zone from its values. If the column is None in every
row of a group, `map_groups` may pass it as a timezone-naive column, even though it is
timezone-aware in other groups.
"""

import functools
import re
from collections.abc import Callable, Collection, Mapping
from dataclasses import dataclass, replace
from datetime import date, datetime, time
from decimal import Decimal, InvalidOperation
from typing import Any

from mapreduce.api import Context
from mapreduce.api.exact_columns import ANY_DATETIME, ANY_DECIMAL, NO_TYPE, OTHERS, Columns
from mapreduce.data import columnar
from mapreduce.data.columnar.tables import Column, ItemTable, NeedsRows
from mapreduce.data.formats.contract import shown
from mapreduce.data.formats.delimited.strict_types import DEFAULT_NULLS
from mapreduce.data.formats.tabular import as_row
from mapreduce.data.formats.wanted import ALL, Wanted
from mapreduce.dataset.base.fields import near_miss, warn_of_near_misses
from mapreduce.dataset.base.operations import (
    Items,
    OnTables,
    Operation,
    label_of,
    shown_as_read,
)
from mapreduce.dataset.verbs.schema_types import is_schema, python_type
from mapreduce.engine.usercode import current
from mapreduce.errors import JobError

Types = Mapping[Any, Callable[[str], Any]]
"""Maps a field's name, or its index in headerless rows, to a type or a parsing function."""

MAX_COLUMNS = 500
"""The number of columns above which converting row by row is faster than with Arrow.

Arrow costs 0.2 ms per column of each table, and wide tables have few rows.
"""

_TRUTH = {"true": True, "yes": True, "1": True, "false": False, "no": False, "0": False}
_WHOLE = re.compile(r"\s*([+-]?\d+)\.0*\s*")
_REGIONAL = re.compile(r"[+-]?[\d. ]*\d,\d[\d.,]*|\d\d?[./]\d\d?[./]\d{2,4}\b.*")
"""Matches numbers and dates in regional formats, such as 19,99 and 01.03.2024."""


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


_PARSERS: dict[Any, Callable[[str], Any]] = {
    int: _integer,
    bool: _truth,
    **{kind: kind.fromisoformat for kind in (date, datetime, time)},
}
"""String parsers for the types whose constructors don't parse all the forms that we accept."""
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


@dataclass(frozen=True)
class Typed(Operation):
    types: Types
    nulls: tuple[str, ...] = ()
    """The strings that stand for None in these fields, besides the empty one."""
    rejects: bool = False
    """True to reject a row whose field can't be converted, instead of raising an error."""
    columns: tuple[str, ...] = ()
    """The `columns` argument of `read`. A row may lack these fields without an error."""
    non_string_nulls: tuple[str, ...] = ()
    """Further strings that stand for None, unless the type is `str` or a user's function."""
    optional: tuple[Any, ...] = ()
    """Further fields that a row may lack, because type inference has found them in some file."""

    def __post_init__(self) -> None:
        if not isinstance(self.types, Mapping) or not all(map(callable, self.types.values())):
            raise JobError(
                '`types` must be a dict with a type or a function for each field, as in {"price": '
                f'float, "day": datetime.date}}, not {shown(self.types)}'
            )

    @property
    def label(self) -> str:
        return label_of("types", *self.types)

    def with_inferred_nulls(self, nulls: tuple[str, ...] | None) -> "Typed":
        """Return a copy with the missing values of `read(infer_types=True, nulls=nulls)`."""
        defaults = DEFAULT_NULLS if nulls is None else ()
        return replace(self, nulls=("", *(nulls or ())), non_string_nulls=defaults)

    def wanted(self, following: Wanted) -> Wanted:
        # Typed fields are validated even if unused later, and a rejected row is saved whole.
        if self.rejects and not self.columns:
            return ALL
        return following.plus(Wanted(tuple(self.types)))

    def columns_after(self, columns: Columns) -> Columns:
        absent = () if OTHERS in columns else {*self.optional} - {*columns, *self.columns}
        named = (name for name in self.types if isinstance(name, str) and name not in absent)
        return {**columns, **{name: COLUMN_TYPES.get(self.types[name], NO_TYPE) for name in named}}

    def apply(self, items: Items, context: Context) -> Items:
        parsers = [
            (name, _PARSERS.get(kind, kind), self._nulls_for(kind))
            for name, kind in self.types.items()
        ]
        rejects = self.rejects
        lacking: set[Any] = set()
        copies = rejects or bool(self.columns)
        for original in map(as_row, items) if self.columns else items:
            row = original.copy() if copies and isinstance(original, dict | list) else original
            for name, parse, nulls in parsers:
                try:
                    value = row[name]
                except (LookupError, TypeError):
                    if self._may_lack(name):
                        continue
                    self._refuse_lacking(original, name, context, is_first=name not in lacking)
                    lacking.add(name)
                    break
                try:
                    is_empty = value is None or (value == "" and parse is not str)
                    row[name] = None if is_empty or (text := str(value)) in nulls else parse(text)
                except Exception as error:
                    if rejects:
                        _reject(original, name)
                        break
                    cause = "not a decimal" if isinstance(error, InvalidOperation) else error
                    raise JobError(
                        f"the field {name!r} is {shown(value)} in the row "
                        f"{shown_as_read(row, context)} of {context.input!r}: {cause}; "
                        + _remedy(str(value))
                    ) from error
            else:
                yield row

    def _may_lack(self, name: Any) -> bool:
        return name in self.columns or name in self.optional

    def _nulls_for(self, kind: Callable[[str], Any]) -> tuple[str, ...]:
        is_non_string = kind is not str and kind in COLUMN_TYPES
        return self.nulls + self.non_string_nulls if is_non_string else self.nulls

    def _refuse_lacking(self, row: Any, name: Any, context: Context, *, is_first: bool) -> None:
        """Reject a row that lacks a field, or raise `JobError`."""
        present = row if isinstance(row, dict) else ()
        if not self.rejects:
            raise JobError(
                f"types names the field {name!r}, which the row {shown_as_read(row, context)} of "
                f"{context.input!r} lacks{near_miss(name, present)}"
            ) from None
        if is_first:
            warn_of_near_misses("types", [name], present, context)
        current.reject_record(row, f"no field {name}")

    @property
    def on_tables(self) -> OnTables:
        return OnTables.PASSES.only_if(
            len(self.types) <= MAX_COLUMNS
            and all(kind in (*_PARSERS, str, float, Decimal) for kind in self.types.values())
        )

    def of_table(self, table: ItemTable) -> ItemTable:
        row = dict(table.row(name for name in self.types if not self._may_lack(name)))
        unfit: dict[int, str] = {}
        for name in filter(row.__contains__, self.types):
            row[name], places = self._convert_column(name, row[name])
            unfit = dict.fromkeys(places, name) | unfit
        if not unfit:
            return table.with_layout(row)
        if not self.rejects:
            raise NeedsRows
        places = sorted(unfit)
        for place, original in zip(places, table.take(places)):
            _reject(as_row(original), unfit[place])
        return table.with_layout(row).filter(columnar.parsing.all_but(places, table.size))

    def _convert_column(self, name: str, column: Column) -> tuple[Column, list[int]]:
        """Return the converted column, and the indexes of the values that could not be parsed."""
        parse = _PARSERS.get(kind := self.types[name], kind)
        nulls = self._nulls_for(kind)
        if not columnar.parsing.is_text(column):
            convert = functools.partial(self._convert, parse, nulls)
            return columnar.arrays.convert(name, column, convert), []
        if kind is str:
            return columnar.parsing.with_nulls(column, nulls), []
        strings = columnar.parsing.with_nulls(column, ("", *nulls))
        return columnar.parsing.parse(name, strings, parse)

    def _convert(self, parse: Callable[[str], Any], nulls: Collection[str], value: Any) -> Any:
        """Convert one value. `apply` inlines the same logic for speed."""
        is_empty = value is None or (value == "" and parse is not str)
        return None if is_empty or (text := str(value)) in nulls else parse(text)


def typed(
    types: Any, nulls: tuple[str, ...] | None, rejects: bool, columns: tuple[str, ...]
) -> Typed:
    """Return the operation for the arguments of `Dataset.read`, or raise `JobError`."""
    if is_schema(types):
        known = {name: kind for name, kind in zip(types.names, types.types) if str(kind) != NO_TYPE}
        return typed(known, nulls, rejects, columns).with_inferred_nulls(nulls)
    if isinstance(types, Mapping):
        types = {name: python_type(name, kind) for name, kind in types.items()}
    return Typed(types, nulls or (), rejects, columns)


def _reject(row: Any, name: Any) -> None:
    current.reject_record(row, f"{name} does not fit its type")


def _remedy(text: str) -> str:
    if _REGIONAL.fullmatch(text.strip()):
        return (
            "`types` reads only numbers like 1234.5 and dates like 2024-03-01: remove this field "
            "from `types`, and convert it in `with_columns`; see "
            "docs/reference/dataset-methods.md#spreadsheet-exports"
        )
    return (
        "pass a function in `types` that reads such strings, list them in `nulls`, or drop these "
        'rows with on_error="reject"'
    )


def checked_nulls(nulls: Collection[str] | None, *, has_types: bool) -> tuple[str, ...] | None:
    """Return the `nulls` argument of `Dataset.read` in sorted order, or raise `JobError`."""
    if nulls is None:
        return None
    is_list = isinstance(nulls, Collection) and not isinstance(nulls, str)
    if not is_list or not all(isinstance(text, str) for text in nulls):
        raise JobError(f'`nulls` must be a list of strings, as in ["NA", "-"], not {shown(nulls)}')
    if nulls and not has_types:
        raise JobError(
            "`nulls` applies only to fields whose types are declared or inferred: list the fields "
            'in `types`, as in types={"name": str}, or pass `infer_types=True`'
        )
    return tuple(sorted(nulls))
