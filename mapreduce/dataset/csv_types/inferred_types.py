"""The operation that converts CSV fields to the types that the client has inferred."""

import functools
from collections.abc import Iterable, Mapping
from dataclasses import dataclass
from typing import Any

from mapreduce.api import Context
from mapreduce.columns.exact_columns import TEXT, UNTYPED, Columns
from mapreduce.data import columnar, formats
from mapreduce.data.columnar.stream import TableStream
from mapreduce.data.columnar.tables import ItemTable, NeedsRows
from mapreduce.data.formats.contract import shown
from mapreduce.data.formats.wanted import ALL, Wanted
from mapreduce.dataset.base.operations import Items, OnTables, Operation, TypesAround
from mapreduce.dataset.csv_types import notations, remedies, strict_types
from mapreduce.dataset.csv_types.conversion import MAX_COLUMNS, Converter, Declaration, FieldName
from mapreduce.dataset.csv_types.missing_values import ByField, MissingValues
from mapreduce.dataset.csv_types.spellings import PREFIX, Spellings
from mapreduce.dataset.csv_types.strict_types import BY_NAME, FIRST_NULLS, FLOAT, UNKNOWN
from mapreduce.errors import JobError

MAX_CACHED = 1 << 17
MAX_CACHED_PER_FIELD = 1 << 12
"""How many converted values a task keeps, because most fields repeat their values."""
MAX_SHAPES = 64
"""For how many different lists of fields a task keeps the converters."""


@dataclass(frozen=True)
class Inferred(Operation):
    """Convert the fields that `types=` does not name. Rows of other formats pass unchanged."""

    types: Mapping[FieldName, str]
    """The name of the `StrictType` for each converted field, including those without values."""
    declared: tuple[FieldName, ...]
    """The fields that `Typed` or the reader has converted already."""
    nulls: tuple[str, ...] | None
    input_format: str
    used: Wanted = ALL
    """The fields that the task needs. Others are neither converted nor checked."""
    default_nulls: tuple[str, ...] = FIRST_NULLS
    """The strings that stand for None outside of string fields, unless there are `nulls`."""
    field_nulls: ByField = ()
    notations: tuple[tuple[FieldName, str], ...] = ()
    """The fields that are not in plain notation, each with the name of its notation."""
    is_default: bool = False
    """True unless the user has passed `infer_types=True`. String fields are then left alone."""
    is_late: bool = False
    """True if the rows come from other tasks, which have converted only the fields they needed."""
    in_folders: tuple[FieldName, ...] = ()
    """The fields whose values name partition folders, and so must not change their spelling."""
    remembered: tuple[FieldName, ...] = ()
    """The fields whose text a later `Respell` of the task restores."""
    spellings: Spellings | None = None
    """The task's record of the text of the `remembered` fields."""
    placeholders: tuple[tuple[FieldName, str], ...] = ()
    """The fields whose time zone the sample has shown, each with its column type."""

    @property
    def on_tables(self) -> OnTables:
        # Even if rows follow, pyarrow converts a large file faster than Python does.
        benefit = OnTables.GAINS if self.types else OnTables.PASSES
        return benefit.only_if(not self.remembered and not self.in_folders)

    @property
    def label(self) -> str:
        return "" if self.is_default else "infer_types()"

    def wanted(self, following: Wanted) -> Wanted:
        return following

    def columns_after(self, columns: Columns) -> Columns:
        return {name: self._column_type(name, kind) for name, kind in columns.items()}

    def _column_type(self, name: str, as_read: str) -> str:
        if self.is_late and name in self.types and as_read == TEXT:
            as_read = UNTYPED
        if as_read != UNTYPED or not self.used.includes(name):
            return as_read
        if name not in self.types:
            return TEXT
        return dict(self.placeholders).get(name, BY_NAME[self.types[name]].column_type)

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
        converter_of = functools.cache(self._converter)
        remembered = set(self.remembered)
        by_shape: dict[object, tuple[list[tuple[Any, Converter]], list[Any]]] = {}
        for row in items:
            if context.input != path:
                path = context.input
                is_csv = isinstance(row, dict | list) and self._is_csv(path)
                by_shape.clear()
            if not is_csv:
                yield row
                continue
            # Without a header, rows may differ in length. Late rows may be from different files.
            shape = tuple(row) if self.is_late and type(row) is dict else len(row)
            if shape not in by_shape:
                if len(by_shape) == MAX_SHAPES:
                    by_shape.clear()
                of_row = [(field.name, converter_of(field)) for field in self._declarations(row)]
                by_shape[shape] = of_row, [name for name, _ in of_row if name in remembered]
            of_row, recorded = by_shape[shape]
            names = recorded and [name for name in recorded if _is_text(row[name])]
            texts = names and [row[name] for name in names]
            try:
                for name, convert in of_row:
                    row[name] = convert(row[name])
            except JobError:
                raise
            except ValueError:
                raise self._contradiction(name, str(row[name]), context.input) from None
            if texts and self.spellings is not None:
                self.spellings.record(names, [row[name] for name in names], texts)
            yield row

    def of_table(self, table: ItemTable) -> ItemTable:
        row = dict(table.row())
        fields = self._declarations(row)
        if len(fields) > MAX_COLUMNS:
            raise NeedsRows
        for field in fields:
            if not self.is_late or columnar.parsing.is_text(row[field.name]):
                row[field.name], refused = field.of_column(row[field.name].cast(TEXT))
                if refused:
                    raise NeedsRows  # `apply` reports the value
        return table.with_layout(row)

    def _is_csv(self, path: str) -> bool:
        return self.is_late or formats.reading(self.input_format).of_file(path).has_untyped_fields

    def _declarations(self, row: dict[str, Any] | list[Any]) -> list[Declaration]:
        """Return the fields to convert in all rows that have the same fields as `row`."""
        declared = set(self.declared)
        names: Iterable[FieldName]
        if isinstance(row, dict):
            names = (name for name in row if name not in declared and self.used.includes(name))
        else:
            names = (at for at in range(len(row)) if declared.isdisjoint([at, at - len(row)]))
        listed = frozenset(["", *(self.nulls or ())])
        other_nulls = listed.union(self.default_nulls) if self.nulls is None else listed
        string_nulls = frozenset[str]() if self.is_default else listed
        field_nulls = dict(self.field_nulls)
        notation_names = dict(self.notations)
        fields = []
        for name in names:
            nulls = other_nulls if name in self.types else string_nulls
            nulls = string_nulls | {""} if self.types.get(name) == UNKNOWN.name else nulls
            nulls = nulls.union(field_nulls[name]) if name in field_nulls else nulls
            if name in self.types:
                kind = BY_NAME[self.types[name]]
                notation = notation_names.get(name, "")
                fields.append(Declaration(name, nulls, kind.parse, notation, kind.grammar))
            elif nulls:
                fields.append(Declaration(name, nulls))
        return fields

    def _converter(self, field: Declaration) -> Converter:
        """Return the function that converts a field's values in rows."""
        convert = field.converter()
        if field.name not in self.types:
            return convert
        if self.is_late:  # a cache would confuse equal values, as 1 and 1.0
            return functools.partial(_convert_late, convert)
        if field.name in self.in_folders:
            convert = functools.partial(self._convert_folder, field.name, convert)
        cache_size = min(MAX_CACHED_PER_FIELD, MAX_CACHED // len(self.types))
        return functools.lru_cache(cache_size)(convert)

    def _convert_folder(self, name: FieldName, convert: Converter, text: object) -> Any:
        """Convert a value, or raise `JobError` if its folder would not be named like its text."""
        value = convert(text)
        spelled = str(value).lower() if isinstance(value, bool) else str(value)
        if value is not None and spelled != str(text):
            raise respelled_folder(name, self.types[name], f"{text} would become {spelled}")
        return value

    def _contradiction(self, name: FieldName, text: str, path: str) -> JobError:
        kind = BY_NAME[self.types[name]]
        notation = notations.BY_NAME[dict(self.notations).get(name, "")]
        plain = notation.to_plain(text) or ""
        is_number = kind.source in ("int", "float")
        may_be_grouped = notation is notations.PLAIN and notations.THOUSANDS.fullmatch(text)
        if is_number and FLOAT.accepts(plain) and not may_be_grouped:
            remedy = f"types={{{name!r}: float}}, or "
        elif kind is strict_types.DATE and strict_types.NAIVE.accepts(plain):
            remedy = f"types={{{name!r}: datetime.datetime}}, or "
        elif is_number and notation is notations.PLAIN and notations.ANY_NUMBER.fullmatch(text):
            remedy = f"{remedies.advice(name, remedies.of_numbers([text], 'float'))}, or "
        elif any(map(str.isdigit, text)):
            remedy = ""
        elif self.nulls is None:
            nulls = MissingValues(None, self.field_nulls).advice(name, [text])
            remedy = f"{nulls} if that is a missing value, or "
        else:
            remedy = f"nulls={[*self.nulls, text]} if that is a missing value in any field, or "
        place = "" if self.is_late else f" in {path!r}"
        message = (
            f"the field {name!r} is {shown(text)}{place}, but its type was inferred as "
            f"{kind.name} from a sample: give read {remedy}types={{{name!r}: str}} to keep the "
            "strings"
        )
        return JobError(remedies.with_reminder(self.declared, message))


def _is_text(value: object) -> bool:
    """Return whether a value is text from a file, which has not been converted."""
    return type(value) is str and not value.startswith(PREFIX)


def _convert_late(convert: Converter, value: object) -> Any:
    if _is_text(value):
        return convert(value)
    return value.removeprefix(PREFIX) if type(value) is str else value


def respelled_folder(name: FieldName, type_name: str, change: str) -> JobError:
    """Return the error for a `partition_by` field whose spelling default inference changes."""
    return JobError(
        f"the field {name!r} names partition folders, but its type was inferred as {type_name}, "
        f"so {change}: give read types={{{name!r}: str}} to keep the spelling, or "
        f"types={{{name!r}: {BY_NAME[type_name].source}}} to change it"
    )
