"""The operation that converts CSV fields to the types that the client has inferred."""

from collections.abc import Callable, Iterable, Mapping
from dataclasses import dataclass
from typing import Any, NamedTuple

from mapreduce.api import Context
from mapreduce.api.exact_columns import TEXT, UNTYPED, Columns
from mapreduce.data import columnar, formats
from mapreduce.data.columnar.stream import TableStream
from mapreduce.data.columnar.tables import ItemTable, NeedsRows
from mapreduce.data.formats.contract import shown
from mapreduce.data.formats.delimited.batch_columns import FieldName
from mapreduce.data.formats.delimited.rows import ReadRows
from mapreduce.data.formats.delimited.strict_types import (
    BY_NAME,
    DATE,
    DEFAULT_NULLS,
    FLOAT,
    INT,
    NAIVE,
    UNAMBIGUOUS_FLOAT,
)
from mapreduce.data.formats.wanted import ALL, Wanted
from mapreduce.dataset.base.operations import Items, OnTables, Operation, TypesAround
from mapreduce.dataset.verbs.field_types import MAX_COLUMNS
from mapreduce.errors import JobError

InferredTypes = Mapping[FieldName, str]
"""The name of the `StrictType` for each field that is not a string, or `DECLARED`."""
DECLARED = "declared"
"""Marks a field that `types=` names and the sample contains, so its name is not misspelled."""


class _Conversion(NamedTuple):
    name: Any
    nulls: frozenset[str]
    parse: Callable[[str], Any] | None
    """The parser for the field's type, or None if the field remains a string."""


@dataclass(frozen=True)
class Inferred(Operation):
    """Convert the fields that `types=` does not name. Rows of other formats pass unchanged."""

    types: InferredTypes
    declared: tuple[FieldName, ...]
    """The fields that `Typed` has converted already."""
    nulls: tuple[str, ...] | None
    input_format: str
    used: Wanted = ALL
    """The fields that the task needs. Others are neither converted nor checked."""
    on_tables = OnTables.PASSES

    @property
    def label(self) -> str:
        return "infer_types()"

    def wanted(self, following: Wanted) -> Wanted:
        return following

    def columns_after(self, columns: Columns) -> Columns:
        return {name: self._column_type(name, kind) for name, kind in columns.items()}

    def _column_type(self, name: str, as_read: str) -> str:
        if as_read != UNTYPED or not self.used.includes(name):
            return as_read
        return BY_NAME[self.types[name]].column_type if name in self.types else TEXT

    def run(self, items: Items, types: TypesAround, context: Context) -> Items:
        if not isinstance(items, TableStream):
            return self.apply(items, context)
        return items.map(
            lambda table: self.of_table(table) if self._is_csv(context.input) else table,
            lambda rows: self.apply(rows, context),
        )

    def apply(self, items: Items, context: Context) -> Items:
        path = None
        is_csv = False
        width = 0
        conversions: list[_Conversion] = []
        for row in items:
            if context.input != path:
                path = context.input
                is_csv = isinstance(row, dict | list) and self._is_csv(path)
                width = 0
                conversions = []
            if is_csv and len(row) != width:  # without a header, rows may differ in length
                width = len(row)
                conversions = self._conversions(row)
            for name, nulls, parse in conversions:
                if (value := row[name]) is None:
                    continue
                if (text := str(value)) in nulls:  # a partition column may contain integers
                    row[name] = None
                    continue
                try:
                    row[name] = text if parse is None else parse(text)
                except ValueError:
                    raise self._contradiction(name, text, context.input) from None
            yield row

    def of_table(self, table: ItemTable) -> ItemTable:
        row = dict(table.row())
        conversions = self._conversions(row)
        if len(conversions) > MAX_COLUMNS:
            raise NeedsRows
        for name, nulls, parse in conversions:
            row[name] = columnar.parsing.with_nulls(row[name].cast(TEXT), list(nulls))
            if parse is not None:
                grammar = BY_NAME[self.types[name]].grammar
                row[name], refused = columnar.parsing.parse(name, row[name], parse, grammar)
                if refused:
                    raise NeedsRows  # `apply` reports the value
        return table.with_layout(row)

    def _is_csv(self, path: str) -> bool:
        return isinstance(formats.reading(self.input_format).of_file(path), ReadRows)

    def _conversions(self, row: dict[str, Any] | list[Any]) -> list[_Conversion]:
        """Return the conversions for all rows that have the same fields as `row`."""
        declared = set(self.declared)
        names: Iterable[FieldName]
        if isinstance(row, dict):
            names = (name for name in row if name not in declared and self.used.includes(name))
        else:
            names = (at for at in range(len(row)) if declared.isdisjoint([at, at - len(row)]))
        string_nulls = frozenset(["", *(self.nulls or ())])
        other_nulls = string_nulls.union(DEFAULT_NULLS) if self.nulls is None else string_nulls
        return [
            _Conversion(name, other_nulls, BY_NAME[self.types[name]].parse)
            if name in self.types
            else _Conversion(name, string_nulls, None)
            for name in names
        ]

    def _contradiction(self, name: FieldName, text: str, path: str) -> JobError:
        kind = BY_NAME[self.types[name]]
        remedy = f"types={{{name!r}: str}} to keep the strings"
        if kind in (INT, UNAMBIGUOUS_FLOAT) and FLOAT.accepts(text):
            remedy = f"types={{{name!r}: float}} if it means {float(text)}, or {remedy}"
        elif kind is DATE and NAIVE.accepts(text):
            remedy = f"types={{{name!r}: datetime.datetime}}, or {remedy}"
        else:
            nulls = [*(DEFAULT_NULLS if self.nulls is None else self.nulls), text]
            remedy += (
                f", or nulls=[{', '.join(map(shown, nulls))}] if these stand for a missing value "
                "in every field"
            )
        return JobError(
            f"the field {name!r} is {shown(text)} in {path!r}, but its type was inferred as "
            f"{kind.name} from a sample: give read {remedy}"
        )
