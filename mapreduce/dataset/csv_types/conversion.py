"""The converter, which applies a `Declaration` to each field of rows or tables."""

import functools
import re
from collections.abc import Callable, Hashable
from typing import Any, NamedTuple

from mapreduce.api import Context
from mapreduce.data import columnar, formats
from mapreduce.data.columnar.stream import TableStream
from mapreduce.data.columnar.tables import Column, ItemTable, NeedsRows
from mapreduce.data.formats.tabular import as_row
from mapreduce.dataset.base.fields import near_miss, warn_of_near_misses
from mapreduce.dataset.base.operations import Items, Operation, TypesAround, shown_as_read
from mapreduce.dataset.csv_types.notations import EITHER_MARK, PLAIN, Notation
from mapreduce.engine.usercode import current
from mapreduce.errors import JobError

MAX_COLUMNS = 500
"""The number of columns above which converting row by row is faster than with Arrow.

Arrow costs 0.2 ms per column of each table, and wide tables have few rows.
"""
MAX_SHAPES = 64
"""For how many different lists of fields a task keeps the converters."""

Converter = Callable[[Any], Any]
"""A function that converts one value of a field."""


class Declaration(NamedTuple):
    """How one field is converted."""

    name: Any
    nulls: frozenset[str]
    """The strings that become None."""
    parse: Callable[[str], Any] = str
    notation: Notation = PLAIN
    grammar: str = ""
    """See `StrictType.grammar`."""
    is_required: bool = False
    """True if no row may lack the field."""
    keeps_values: bool = False
    """True if a value that is not a string has been converted already."""
    group_sign: str = ""
    """If set, the field remains text, and only loses this sign in numbers such as 1.234."""

    def converter(self) -> Converter:
        if sign := self.group_sign:
            fits = re.compile(EITHER_MARK).match
            return lambda v: v.replace(sign, "") if type(v) is str and fits(v) else v
        nulls = self.nulls
        parse = self.parse
        parse_in_notation = self.notation.parser(parse)

        def convert(value: object) -> Any:
            if type(value) is str:
                return None if value in nulls else parse_in_notation(value)
            if value is None or self.keeps_values:
                return value
            # Other values, as from JSON or a partition folder, print in plain notation.
            return None if (text := str(value)) in nulls else parse(text)

        return convert

    def of_column(self, column: Column) -> tuple[Column, list[int]]:
        """Return the converted column, and the indexes of the values that could not be parsed."""
        if not columnar.parsing.is_text(column):
            if self.keeps_values or self.group_sign:
                return column, []
            return columnar.arrays.convert(self.name, column, self.converter()), []
        if self.group_sign:
            return columnar.parsing.without_sign(column, self.group_sign, EITHER_MARK), []
        strings = columnar.parsing.with_nulls(column, sorted(self.nulls))
        if (notation := self.notation) is not PLAIN:
            strings = columnar.parsing.rewritten(strings, notation.to_plain, notation.signs)
        if self.parse is not str:
            return columnar.parsing.parse(self.name, strings, self.parse, self.grammar)
        is_empty = strings.null_count == len(strings)  # SQL must not take these for strings
        return columnar.arrays.nulls(len(strings)) if is_empty else strings, []


class Conversion(Operation):
    """An operation that converts fields. A subclass declares the fields, and words the errors."""

    rejects: bool = False
    """True to reject a row whose field can't be converted, instead of raising an error."""
    columns: tuple[str, ...] = ()
    """The `columns` argument of `read`. If it is set, items of any kind become rows."""
    input_format: str = ""
    """If set, only the files that this format reads as CSV or TSV are converted."""
    has_csv_types = True

    @property
    def rejects_records(self) -> bool:
        return self.rejects

    def declarations(self, row: Any) -> list[Declaration]:
        """Return the fields to convert in a row."""
        raise NotImplementedError

    def error(self, name: Any, row: Any, cause: Exception, context: Context) -> JobError:
        """Return the error for a field of `row` that can't be converted."""
        raise NotImplementedError

    def converter(self, field: Declaration) -> Converter:
        return field.converter()

    @property
    def shape_of(self) -> Callable[[Any], Hashable]:
        """A function that tells apart those rows of a file that have different `declarations`."""
        return type

    def run(self, items: Items, types: TypesAround, context: Context) -> Items:
        if not isinstance(items, TableStream):
            return self.apply(items, context)
        return items.map(
            lambda table: self.of_table(table) if self._converts(context.input) else table,
            lambda rows: self.apply(rows, context),
        )

    def _converts(self, path: str) -> bool:
        name = self.input_format
        return not name or formats.reading(name).of_file(path).has_untyped_fields

    def apply(self, items: Items, context: Context) -> Items:
        path = None
        converts_file = False
        copies = self.rejects or bool(self.columns)
        shape_of = self.shape_of
        converter_of = functools.cache(self.converter)
        by_shape: dict[Hashable, list[tuple[Any, Converter, bool]]] = {}
        lacking: set[Any] = set()
        for original in map(as_row, items) if self.columns else items:
            if context.input != path or len(by_shape) > MAX_SHAPES:
                path = context.input
                converts_file = self._converts(path)
                by_shape.clear()
            if not converts_file:
                yield original
                continue
            if (shape := shape_of(original)) not in by_shape:
                fields = self.declarations(original)
                by_shape[shape] = [(f.name, converter_of(f), f.is_required) for f in fields]
            row = original.copy() if copies and isinstance(original, dict | list) else original
            for name, convert, is_required in by_shape[shape]:
                try:
                    value = row[name]
                except (LookupError, TypeError):
                    if not is_required:
                        continue
                    self._refuse_lacking(original, name, context, is_first=name not in lacking)
                    lacking.add(name)
                    break
                try:
                    row[name] = convert(value)
                except Exception as cause:
                    if not self.rejects:
                        raise self.error(name, row, cause, context) from cause
                    _reject(original, name)
                    break
            else:
                yield row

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

    def of_table(self, table: ItemTable) -> ItemTable:
        row = dict(table.row())
        fields = [f for f in self.declarations(row) if f.is_required or f.name in row]
        if len(fields) > MAX_COLUMNS or any(field.name not in row for field in fields):
            raise NeedsRows
        unfit: dict[int, str] = {}
        for field in fields:
            row[field.name], places = field.of_column(row[field.name])
            unfit = dict.fromkeys(places, field.name) | unfit
        if not unfit:
            return table.with_layout(row)
        if not self.rejects:
            raise NeedsRows  # `apply` reports the value
        places = sorted(unfit)
        for place, original in zip(places, table.take(places)):
            _reject(as_row(original), unfit[place])
        return table.with_layout(row).filter(columnar.parsing.all_but(places, table.size))


def _reject(row: Any, name: Any) -> None:
    current.reject_record(row, f"{name} does not fit its type")
