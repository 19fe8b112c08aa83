"""The declarations of the CSV fields whose types the client has inferred."""

import functools
from collections.abc import Callable, Hashable, Iterable, Mapping, Sequence
from dataclasses import replace
from typing import Any

from mapreduce.api import Context
from mapreduce.columns.exact_columns import TEXT, UNTYPED, Columns
from mapreduce.data import columnar
from mapreduce.data.columnar.stream import TableStream
from mapreduce.data.columnar.tables import ItemTable
from mapreduce.data.formats.contract import shown
from mapreduce.data.formats.wanted import ALL, Wanted
from mapreduce.dataset.base.operations import Items, OnTables, Operation, TypesAround
from mapreduce.dataset.csv_types import notations, remedies, strict_types
from mapreduce.dataset.csv_types.conversion import Conversion, Converter, Declaration
from mapreduce.dataset.csv_types.missing_values import FIRST_NULLS, ByField, MissingValues
from mapreduce.dataset.csv_types.source_types import FieldName
from mapreduce.dataset.csv_types.spellings import Respell, Spellings, unless_marked
from mapreduce.dataset.csv_types.strict_types import BY_NAME, FLOAT, UNKNOWN
from mapreduce.errors import JobError
from mapreduce.values.frozen import frozen

MAX_CACHED = 1 << 17
MAX_CACHED_PER_FIELD = 1 << 12
"""How many converted values a task keeps, because most fields repeat their values."""


class _Respelled(ValueError):
    """The name of a value's partition folder would differ from the value's text."""


@frozen
class Inferred(Conversion):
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
    ungrouped: tuple[FieldName, ...] = ()
    """The fields whose text is copied to the output, where 1.234 must become 1234."""
    entries: str = ""
    """The user's `types`, for remedies; see `Typed.entries`."""
    checked: tuple[FieldName, ...] = ()
    """The fields in which Arrow has parsed every value, and none is missing."""

    @property
    def on_tables(self) -> OnTables:
        # Even if rows follow, pyarrow converts a large file faster than Python does.
        benefit = OnTables.GAINS if self.types else OnTables.PASSES
        return benefit.only_if(not self.in_folders and not (self.remembered and self.is_late))

    def run(self, items: Items, types: TypesAround, context: Context) -> Items:
        if not (self.remembered and isinstance(items, TableStream)):
            return super().run(items, types, context)
        # A value needs no record if it prints like its text. Once a field has had another text, it
        # is always recorded, because Python shares the objects of small integers between rows.
        recorded: set[str] = set()

        def rows_of(table: ItemTable) -> Iterable[Any]:
            if not self._converts(context.input):
                return table
            texts = table.row()
            row = self.of_table(table).row()
            names = (name for name in row if name in self.remembered)
            recorded.update(n for n in names if not columnar.parsing.prints_as(row[n], texts[n]))
            rows = table.with_layout({n: texts[n] if n in recorded else row[n] for n in row})
            checked = tuple(name for name in recorded & row.keys() if not row[name].null_count)
            rest = replace(self, declared=tuple(row.keys() - recorded), checked=checked)
            return rest.apply(iter(rows), context)

        def converted(rows: Items) -> Items:
            recorded.update(map(str, self.remembered))
            return self.apply(rows, context)

        return iter(items.map(rows_of, converted))

    @property
    def label(self) -> str:
        return "" if self.is_default else "infer_types()"

    def wanted(self, following: Wanted) -> Wanted:
        return following._replace(gains_little=True) if self.remembered else following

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

    @property
    def shape_of(self) -> Callable[[Any], Hashable]:
        # Without a header, rows may differ in length. Late rows may be from different files.
        return (lambda row: tuple(row) if type(row) is dict else len(row)) if self.is_late else len

    def declarations(self, row: Any) -> list[Declaration]:
        declared = set(self.declared)
        names: Iterable[FieldName] = ()
        if isinstance(row, dict):
            names = (name for name in row if name not in declared and self.used.includes(name))
        elif isinstance(row, list):
            names = (at for at in range(len(row)) if declared.isdisjoint([at, at - len(row)]))
        listed = frozenset(["", *(self.nulls or ())])
        other_nulls = listed.union(self.default_nulls) if self.nulls is None else listed
        string_nulls = frozenset[str]() if self.is_default else listed
        field_nulls = dict(self.field_nulls)
        notation_names = dict(self.notations)
        fields = []
        for name in names:
            notation = notations.BY_NAME[notation_names.get(name, "")]
            if name in self.ungrouped:
                fields.append(Declaration(name, frozenset(), group_sign=notation.signs[0]))
            own_nulls = field_nulls.get(name, ())
            if name in self.types:
                kind = BY_NAME[self.types[name]]
                nulls = (string_nulls if kind is UNKNOWN else other_nulls).union([""], own_nulls)
                field = Declaration(name, nulls, kind.parse, notation, kind.grammar)
                fields.append(field._replace(keeps_values=self.is_late))
            elif string_nulls or own_nulls:
                fields.append(Declaration(name, string_nulls.union(own_nulls)))
        return fields

    def converter(self, field: Declaration) -> Converter:
        convert = field.converter()
        if field.name not in self.types or field.group_sign:
            return convert
        if field.name in self.in_folders:
            convert = functools.partial(_convert_folder, convert)
        if self.is_late:  # a cache would confuse equal values, as 1 and 1.0
            convert = functools.partial(unless_marked, convert)
        elif field.name in self.checked and field.parse is FLOAT.parse and not field.notation.name:
            convert = float
        else:
            cache_size = min(MAX_CACHED_PER_FIELD, MAX_CACHED // len(self.types))
            convert = functools.lru_cache(cache_size)(convert)
        if self.spellings is not None and field.name in self.remembered:
            return self.spellings.recording(field.name, convert)
        return convert

    def error(self, name: Any, row: Any, cause: Exception, context: Context) -> JobError:
        if not isinstance(cause, ValueError):
            raise cause  # the value is not at fault
        if isinstance(cause, _Respelled):
            return respelled_folder(name, self.types[name], str(cause), self.entries)
        text = str(row[name])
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
        place = "" if self.is_late else f" in {context.input!r}"
        message = (
            f"the field {name!r} is {shown(text)}{place}, but its type was inferred as "
            f"{kind.name} from a sample: give read {remedy}types={{{name!r}: str}} to keep the "
            "strings"
        )
        return JobError(remedies.keeping(self.entries, message))


def _convert_folder(convert: Converter, text: object) -> Any:
    value = convert(text)
    spelled = str(value).lower() if isinstance(value, bool) else str(value)
    if value is not None and spelled != str(text):
        raise _Respelled(f"{text} would become {spelled}")
    return value


def respelled_folder(name: FieldName, type_name: str, change: str, entries: str) -> JobError:
    """Return the error for a `partition_by` field whose spelling default inference changes."""
    return JobError(
        f"the field {name!r} names partition folders, but its type was inferred as {type_name}, "
        f"so {change}: give read types={{{entries}{name!r}: str}} to keep the spelling, or "
        f"types={{{entries}{name!r}: {BY_NAME[type_name].source}}} to change it"
    )


def for_task(operations: Sequence[Operation], used: Wanted) -> list[Operation]:
    """Give a task's `Inferred` operations the `used` fields, and the `Spellings` to fill."""
    spellings = None
    for respell in (operation for operation in operations if isinstance(operation, Respell)):
        field_count = sum(len(op.remembered) for op in operations if isinstance(op, Inferred))
        reads_ahead = any(operation.holds or operation.reads_ahead for operation in operations)
        spellings = Spellings(field_count, dict(respell.notations), reads_ahead=reads_ahead)

    def connected(operation: Operation) -> Operation:
        if isinstance(operation, Inferred):
            return replace(operation, used=ALL if operation.is_late else used, spellings=spellings)
        return (
            replace(operation, spellings=spellings) if isinstance(operation, Respell) else operation
        )

    return list(map(connected, operations))
