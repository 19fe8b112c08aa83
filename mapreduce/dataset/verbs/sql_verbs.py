"""`filter` and `with_columns` with expressions in SQL (`mapreduce.data.sql`)."""

import functools
import itertools
from collections.abc import Callable, Collection, Iterable, Mapping, Sequence, Set
from dataclasses import field, replace
from typing import TYPE_CHECKING, Any

from mapreduce.api import Context
from mapreduce.columns.exact_columns import OTHERS, UNREAD, Columns
from mapreduce.columns.known_types import NO_HINT, NO_TYPES, ColumnTypes, Hint, KnownTypes
from mapreduce.data import columnar, sql
from mapreduce.data.columnar.stream import TableStream
from mapreduce.data.columnar.tables import Column, ItemTable, NeedsRows
from mapreduce.data.formats.contract import shown
from mapreduce.data.formats.tabular import Row, as_row
from mapreduce.data.formats.wanted import ALL, Wanted
from mapreduce.data.sql.paths import Path, lower
from mapreduce.dataset.base.operations import Items, KeepsRows, OnTables, TypesAround, label_of
from mapreduce.dataset.verbs import batches, conditions, sql_numbers
from mapreduce.dataset.verbs.sql_names import NameCheck
from mapreduce.dataset.verbs.sql_null_types import NullTypeReport
from mapreduce.engine.plan import plan_version
from mapreduce.errors import JobError
from mapreduce.values.frozen import frozen

if TYPE_CHECKING:
    from mapreduce.data.sql.expression import Expression

Values = Mapping[str, Any]

BATCH_ROWS = 8192
"""The rows per DuckDB call. Batches are large because even a tiny call takes milliseconds."""


@frozen
class UsesSql(batches.MakesTimes):
    """Evaluates expressions for each row. Subclasses say what becomes of the results."""

    expressions: "tuple[Expression, ...]"
    occurrence: int = field(default=0, kw_only=True)
    """A serial number, set by the compiler, among operations with the same SQL.

    Their field names are checked separately, because their rows may have different fields.
    """
    wanted_after: Wanted = field(default=ALL, kw_only=True)
    """The fields that later operations need; set by `pruning`. Tables blank the other fields."""
    checks_numbers: bool = field(default=False, kw_only=True)
    """True if the job must fail when its files disagree on a field's numeric type."""
    checks_null_types: bool = field(default=False, kw_only=True)
    """True if the job must fail when its tasks give different types to a missing value."""
    requires_fields: bool = field(default=False, kw_only=True)
    """True if the job must fail when no row has a field, even if the rows have no schema."""
    found_earlier: Set[Path] = field(default=frozenset(), kw_only=True)
    """The fields of rows that earlier filters may drop; set in a task by `filtered_fields`."""
    created: tuple[str, ...] = field(default=(), kw_only=True)
    """The lower-case names of the fields that the user's call adds without reading them."""
    holds = True
    uses_sql = True

    @property
    def on_tables(self) -> OnTables:
        return OnTables.GAINS

    @property
    def texts(self) -> tuple[str, ...]:
        return tuple(expression.text for expression in self.expressions)

    @property
    def reads_ahead(self) -> int:
        return batches.DEFAULT_SIZE

    @property
    def looks_at(self) -> Wanted:
        return Wanted((), any_case=tuple(name for expr in self.expressions for name in expr.fields))

    def name_check(self, context: Context) -> NameCheck:
        subject = f"{self.texts} {self.occurrence}"
        return NameCheck(
            subject,
            self.expressions,
            self.found_earlier,
            context,
            is_strict=self.requires_fields,
            created=self.created,
        )

    def run(self, items: Items, types: TypesAround, context: Context) -> Items:
        evaluator = Evaluator(self, types.before, context)
        of_rows = functools.partial(self._of_rows, evaluator)
        if not isinstance(items, TableStream):
            return itertools.chain(of_rows(items), evaluator.finish())
        parts = items.map(functools.partial(self._of_table, evaluator), of_rows).parts
        return TableStream(itertools.chain(parts, evaluator.finish()), context)

    def _of_table(self, evaluator: "Evaluator", table: ItemTable, /) -> ItemTable:
        return self._table_with(self._with_blanks(table), evaluator.of_table(table))

    def _of_rows(self, evaluator: "Evaluator", items: Items, /) -> Items:
        for batch in _batches(items):
            yield from self._items_with(batch, evaluator.of_rows(batch))

    def columns_after(self, columns: Columns) -> Columns:
        return {**columns, **dict.fromkeys(self._unused(columns), UNREAD)}

    def _unused(self, names: Iterable[str]) -> list[str]:
        return [name for name in names if name != OTHERS and not self.wanted_after.includes(name)]

    def _with_blanks(self, table: ItemTable) -> ItemTable:
        if type(row := table.layout) is not dict or not (unused := self._unused(row)):
            return table
        return table.with_layout(row | {name: columnar.arrays.nulls(table.size) for name in unused})

    def _items_with(self, items: list[Any], results: Sequence[list[Any]]) -> Items:
        """Return a batch's output items, given a list of per-item values for each expression."""
        raise NotImplementedError

    def _table_with(self, table: ItemTable, results: Sequence[Column]) -> ItemTable:
        raise NotImplementedError


class Evaluator:
    """Evaluates an operation's expressions in one task, and reports the names and types it sees."""

    def __init__(self, operation: UsesSql, types: KnownTypes, context: Context) -> None:
        self.context = context
        self._operation = operation
        self._expressions = operation.expressions
        self._types = types
        self._reported = NO_TYPES
        self._names = operation.name_check(context)
        self._null_types = NullTypeReport(self._names.subject, operation.expressions, context)

    def of_table(self, table: ItemTable, groups: Column | None = None) -> list[Column]:
        self._names.look_at_columns(table.row())
        inputs = self._inputs(functools.partial(_first_value, table))
        with self._names.suggesting():
            return sql.evaluation.of_table(self._expressions, table, *inputs, groups)

    def of_rows(self, items: Sequence[Any], groups: Sequence[int] = ()) -> list[list[Any]]:
        rows = list(map(as_row, items))
        self._names.look_at_rows(rows)
        schemas, doubtful = self._inputs(functools.partial(_values_in, rows))
        times = self._operation.times
        with self._names.suggesting():
            return sql.by_rows.evaluate(
                self._expressions, rows, schemas, self._warn, doubtful, times, groups
            )

    def finish(self) -> Items:
        """Return an empty iterator, which finishes the reports when it is reached."""
        self._names.finish(self._inputs(None)[0])
        yield from ()

    def _inputs(
        self, values_of: Callable[[str], Iterable[object]] | None
    ) -> tuple[Sequence[Columns], Collection[str]]:
        """Return the schemas and the doubtful fields. `values_of` reads a field of the batch."""
        known = self._types.value
        if values_of and self._operation.checks_null_types:
            self._null_types.add(known, values_of)
        if self._operation.checks_numbers and known is not self._reported:
            sql_numbers.report(self._names.subject, self._expressions, known, self.context)
            self._reported = known
        return sql.doubtful_types.schemas_and_names(known)

    def _warn(self, text: str) -> None:
        if text not in self.context._engine.warnings:
            self.context._engine.warnings.append(text)


class SqlFilter(UsesSql, KeepsRows):
    """Keeps the items for which a SQL expression is true."""

    @property
    def label(self) -> str:
        return conditions.filter_label(str(self.expressions[0]))

    def _items_with(self, items: list[Any], results: Sequence[list[Any]]) -> Items:
        for result in results[0]:
            if result is not None and type(result) is not bool:
                raise JobError(
                    f"{self.label} gives {shown(result)}, not true or false: compare it, as with "
                    "`> 0` or `is not null`"
                )
        return itertools.compress(items, results[0])

    def _table_with(self, table: ItemTable, results: Sequence[Column]) -> ItemTable:
        [mask] = results
        if mask.null_count == table.size:
            return table.slice(0, 0)
        if mask.type != "bool":
            raise NeedsRows
        return table.filter(mask)


@frozen
class WithColumns(UsesSql):
    names: tuple[str, ...]
    """The output field of each expression. A replaced field keeps its position in the row."""

    @property
    def label(self) -> str:
        return label_of("with_columns", *self.names)

    def wanted(self, following: Wanted) -> Wanted:
        return following.minus(self.names).union(self.looks_at)

    def columns_after(self, columns: Columns) -> Columns:
        kinds = sql.evaluation.result_types(self.expressions, columns)
        return {**super().columns_after(columns), **dict(zip(self.names, kinds))}

    def types_after(self, types: KnownTypes, context: Context) -> KnownTypes:
        replaced = frozenset(self.names)

        def with_hints(known: ColumnTypes) -> ColumnTypes:
            assumed = {name: kind for hint in known.hints for name, kind in hint.assumed.items()}
            new = [sql.input_types.hint(row, self._certain(row, assumed)) for row in known.rows]
            kept = (hint.of_columns(lambda name: name not in replaced) for hint in known.hints)
            # Separate hints would pile up in a long chain, and each operation would copy them all.
            pairs = itertools.zip_longest(kept, new, fillvalue=NO_HINT)
            return replace(known, hints=list(itertools.starmap(Hint.plus, pairs)))

        return KnownTypes(types, change=with_hints)

    def _certain(self, after: Columns, assumed: Columns) -> list[str]:
        """Return the output fields whose type in `after` does not follow from an assumed type."""
        fields = set(map(lower, assumed))
        doubted = {
            name: expression
            for name, expression in zip(self.names, self.expressions)
            if not expression.is_cast and not fields.isdisjoint(expression.fields)
        }
        kinds = sql.evaluation.result_types(list(doubted.values()), {**after, **assumed})
        if_assumed = dict(zip(doubted, kinds))
        return [name for name in self.names if if_assumed.get(name) != after[name]]

    def _items_with(self, items: list[Any], results: Sequence[list[Any]]) -> Items:
        rows = [as_row(item).copy() for item in items]
        for name, values in zip(self.names, results):
            for row, value in zip(rows, values):
                row[name] = value
        return iter(rows)

    def _table_with(self, table: ItemTable, results: Sequence[Column]) -> ItemTable:
        new = columnar.arrays.carried_row(dict(zip(self.names, results)), in_pandas=self.in_pandas)
        return table.with_layout(table.row() | new)


def _first_value(table: ItemTable, name: str) -> Iterable[object]:
    """Return a list with a column's first value, which has the type of all its values."""
    row = table.row()
    return columnar.arrays.first_matches(row[name], ()) if name in row else []


def _values_in(rows: Iterable[Row], name: str) -> Iterable[object]:
    return (row.get(name) for row in rows)


def _batches(items: Items) -> Items:
    """Group items into batches for DuckDB.

    The first batch is small, because `take` may need no more and items may be slow to compute.
    """
    size, budget_bytes = batches.limits(None)
    items = itertools.chain(items)  # both calls below must share one iterator
    first = batches.lists(itertools.islice(items, size), size, budget_bytes)
    return itertools.chain(first, batches.lists(items, BATCH_ROWS, budget_bytes))


def filtering(condition: str, values: Values | None) -> SqlFilter:
    return SqlFilter((_parse(condition, values),))


def adding(columns: Mapping[str, str], values: Values | None) -> WithColumns:
    parts = [*columns, *columns.values()] if isinstance(columns, Mapping) else []
    if not (parts and all(isinstance(part, str) for part in parts)):
        raise JobError(
            'with_columns takes an SQL string for each field, as in {"net": "price * 0.8"}, not '
            f"{shown(columns)}: pass constants in values, and functions to map"
        )
    parsed = {name: _parse(text, values) for name, text in columns.items()}
    return WithColumns(tuple(parsed.values()), tuple(parsed), created=created_by(parsed))


def created_by(columns: "Mapping[str, Expression]") -> tuple[str, ...]:
    return tuple(lower(name) for name in columns if lower(name) not in columns[name].fields)


def _parse(text: str, values: Values | None) -> "Expression":
    if not isinstance(values, Mapping | None):
        raise JobError(
            f'`values` must be a dict, as in {{"town": "Oslo"}} for $town, not {shown(values)}'
        )
    expression = sql.parsing.parse(text, values or {})
    if plan_version.current() < 6:
        expression = replace(expression, width_sensitive=())
    if plan_version.current() >= 5:
        return expression
    return replace(expression, comparisons=(), checks_durations=False)
