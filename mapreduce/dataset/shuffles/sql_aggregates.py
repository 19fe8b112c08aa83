"""`aggregate` with results in SQL. Unlike its statistics, they need whole groups."""

from collections.abc import Mapping, Sequence
from dataclasses import replace

from mapreduce.api import Context
from mapreduce.columns.exact_columns import Columns
from mapreduce.columns.known_types import KnownTypes
from mapreduce.data import columnar, sql
from mapreduce.data.columnar.tables import ItemTable
from mapreduce.data.formats.wanted import Wanted
from mapreduce.data.sql.expression import GROUP
from mapreduce.data.sql.paths import lower
from mapreduce.dataset.base.fields import Field, function_of
from mapreduce.dataset.base.operations import Items, MayDraw, OnTables, Operation, label_of
from mapreduce.dataset.shuffles import aggregation
from mapreduce.dataset.shuffles.aggregation import Asked, FinalRows, Key, PartialRows
from mapreduce.dataset.shuffles.sql_groups import Group, OverGroups, flattened
from mapreduce.dataset.verbs.keying import KeyBy, OneKey
from mapreduce.dataset.verbs.sql_verbs import Evaluator, WithColumns, created_by
from mapreduce.values.frozen import frozen

_REMEDY = 'compute the values with with_columns, and use statistics such as ("price", "sum")'


def operations_for(key: Key, results: Mapping[str, Asked]) -> tuple[Operation, Operation]:
    """Check `aggregate`'s arguments, and return its map-side and reduce-side operations."""
    texts = {name: text for name, text in results.items() if isinstance(text, str) and "(" in text}
    plain = {name: sql.parsing.parse(text, {}, "group") for name, text in texts.items()}
    partial, final = aggregation.operations_for(key, results, in_sql=texts)
    if not texts:
        return partial, final
    key_fields = tuple(map(lower, partial.key_fields))
    parsed = {name: replace(plain[name], key_fields=key_fields) for name in plain}
    keys = partial.keys
    keying = KeyBy(
        "aggregate", function_of(final.key_names) if keys[1:] else next(iter(keys), None)
    )
    after = SqlAggregates(tuple(parsed.values()), tuple(parsed), partial, final, tuple(results))
    after = replace(after, remedy=_REMEDY, created=created_by(parsed))
    return keying if keys else OneKey(), after


@frozen
class SqlAggregates(OverGroups, WithColumns, MayDraw):
    """Yields a row for each group, with its key, its statistics and its SQL aggregates."""

    partial: PartialRows
    final: FinalRows
    results: tuple[str, ...]
    """The names of all results, in order."""

    @property
    def label(self) -> str:
        return label_of("aggregate", *self.results)

    @property
    def functions(self) -> tuple[object, ...]:
        return tuple(column.of for column in self.partial.columns)

    @property
    def may_change(self) -> bool:
        return self.partial.may_change

    @property
    def on_tables(self) -> OnTables:
        return OnTables.GAINS.only_if(self.partial.on_tables is OnTables.FOLDS)

    def wanted(self, following: Wanted) -> Wanted:
        return self.partial.wanted(following).union(self.looks_at)

    def columns_after(self, columns: Columns) -> Columns:
        kinds = sql.evaluation.result_types(self.expressions, columns)
        merged = {**self.partial.columns_after(columns), **dict(zip(self.names, kinds))}
        return {name: merged[name] for name in (*self.final.key_names, *self.results)}

    def types_after(self, types: KnownTypes, context: Context) -> KnownTypes:
        return super().types_after(self.final.types_after(types, context), context)

    def _of_pairs(self, evaluator: Evaluator, pairs: ItemTable) -> ItemTable:
        rows, groups = pairs.values, columnar.groups.runs(pairs.keys)
        numbers = columnar.vectors.column_of(groups.numbers)
        numbered = rows.with_layout(rows.row() | {GROUP: numbers})
        partials = replace(self.partial, keys=(Field(GROUP),)).of_table(numbered)
        in_order = columnar.groups.Groups(partials.keys, columnar.groups.ASCENDING)
        results = self.final.results_of(partials, in_order)
        of_sql = dict(zip(self.names, evaluator.of_table(rows, numbers)))
        results |= columnar.arrays.carried_row(of_sql, in_pandas=self.in_pandas)
        return ItemTable.of(self._row(pairs.keys.take(groups.firsts).layout, results), groups.count)

    def _of_groups(self, evaluator: Evaluator, groups: Sequence[Group]) -> Items:
        of_sql = evaluator.of_rows(*flattened(groups))
        context, partial = evaluator.context, replace(self.partial, keys=())
        partials = (((), (p for _, p in partial.apply(iter(g), context))) for _, g in groups)
        each = zip(groups, self.final.apply(partials, context), zip(*of_sql), strict=True)
        return (self._row(key, row | dict(zip(self.names, more))) for (key, _), row, more in each)

    def _row(self, key: object, results: Mapping[str, object]) -> dict[str, object]:
        names = self.final.key_names
        parts = key if len(names) > 1 and isinstance(key, tuple) else (key,)
        return dict(zip(names, parts)) | {name: results[name] for name in self.results}
