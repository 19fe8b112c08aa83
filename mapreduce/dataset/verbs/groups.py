"""The first operations of a reduce task, whose inputs are (key, iterator of values) groups."""

import functools
import itertools
import operator
from collections.abc import Callable, Iterable, Iterator
from typing import TYPE_CHECKING, Any

import mapreduce.values.aggregates as aggregates
from mapreduce.api import Context, Pair, Reducer
from mapreduce.columns.exact_columns import UNKNOWN, Columns
from mapreduce.columns.known_types import KnownTypes
from mapreduce.data import columnar
from mapreduce.data.columnar.stream import TableStream
from mapreduce.data.columnar.tables import ItemTable
from mapreduce.data.formats import tabular
from mapreduce.data.formats.contract import shown
from mapreduce.data.once import Once
from mapreduce.dataset.base import column_hints
from mapreduce.dataset.base.function_results import ConvertsResults
from mapreduce.dataset.base.operations import (
    Call,
    Function,
    Items,
    KeepsRows,
    OnTables,
    Operation,
    TypesAround,
    fail,
    items_in,
)
from mapreduce.dataset.verbs.functions import ReturnsMany
from mapreduce.engine.usercode.stop_iteration import SAFE_TYPES
from mapreduce.errors import JobError
from mapreduce.values.frozen import frozen
from mapreduce.values.partials import Partial

if TYPE_CHECKING:
    from mapreduce.engine.shuffle.tables.key_ranges import KeyRange


@frozen
class Aggregate(Operation):
    """Yields (key, function(values)) for each group."""

    name: str
    function: Callable[[Items], Any]
    key_fields: tuple[str, ...] = ()
    """The fields that the keys are from, as far as that is known."""

    @property
    def label(self) -> str:
        return self.name

    def apply(self, items: Items, context: Context) -> Iterator[Pair]:
        function = self.function
        for key, values in items:
            yield key, function(values)

    def columns_after(self, columns: Columns) -> Columns:
        return columns if self.key_fields else UNKNOWN

    def types_after(self, types: KnownTypes, context: Context) -> KnownTypes:
        if self.name in ("sum", "count", "mean"):
            types = column_hints.after_sums(types, ("key", *self.key_fields))
        return types

    @property
    def on_tables(self) -> OnTables:
        return OnTables.GAINS.only_if(self.key_fields)  # `count_by` with named fields

    def of_table(self, keys: "KeyRange") -> ItemTable:
        pairs, groups = keys.grouped()
        sums = columnar.folds.total(pairs.values.layout, groups)
        return ItemTable.of((groups.keys.layout, sums), groups.count)


class Fold(Call):
    """Yields each key with its values reduced by the user's two-argument function."""

    method = "fold"

    def apply(self, items: Items, context: Context) -> Iterator[Pair]:
        for key, values in items:
            try:
                result = functools.reduce(self.function, values)
            except Exception as error:
                fail(self.function, error, key, context, "key")
            yield key, result


@frozen
class MapGroups(ReturnsMany, ConvertsResults):
    method = "map_groups"

    def results(self, items: Items, note: Function, context: Context) -> Items:
        return self._list_items(self._results(items, note, context))

    def _results(self, items: Items, note: Function, context: Context) -> Items:
        for key, values in items:
            try:
                results = self.function(key, Once(values))
                if type(results) not in SAFE_TYPES:
                    note(results := self._converted(results))
                    results = _items_of_group(results)
                yield from results
            except Exception as error:
                fail(self.function, error, key, context, "key")


def _items_of_group(results: Any) -> Iterable[Any]:
    if tabular.fields_of(results) is not None:
        raise JobError(
            f"the function of map_groups must return an iterable of items, but {shown(results)} is "
            "one row: yield it, or return a list or a DataFrame"
        )
    return items_in(results)


class Keys(Operation):
    """Yields each group's key. It is kept because the pickles of stored jobs refer to it."""

    def apply(self, items: Items, context: Context) -> Items:
        return map(operator.itemgetter(0), items)


class AllValues(KeepsRows):
    on_tables = OnTables.GAINS

    def apply(self, items: Items, context: Context) -> Items:
        return itertools.chain.from_iterable(map(operator.itemgetter(1), items))

    def of_pairs(self, pairs: Iterator[Pair]) -> Items:
        """Return the same values as `apply`, from pairs that are sorted but not grouped."""
        return map(operator.itemgetter(1), pairs)

    def run(self, items: Items, types: TypesAround, context: Context) -> Items:
        if not isinstance(items, TableStream):
            return self.apply(items, context)

        def values(keys: "KeyRange") -> Iterator[ItemTable]:
            return (pairs.values for pairs in keys.in_order())

        return items.flat_map(values, lambda rows: self.apply(rows, context))


class OwnValues(AllValues):
    """Restores the items that `OwnKeys` encoded: a value of None means that the key is the item."""

    def apply(self, items: Items, context: Context) -> Items:
        return self.of_pairs((key, value) for key, values in items for value in values)

    def of_pairs(self, pairs: Iterator[Pair]) -> Items:
        return (key if value is None else value for key, value in pairs)


class FirstValues(KeepsRows):
    on_tables = OnTables.GAINS

    def apply(self, items: Items, context: Context) -> Items:
        return (next(values) for _, values in items)

    def of_table(self, keys: "KeyRange") -> ItemTable:
        return keys.first_pairs().values


class FirstPairs(Operation):
    on_tables = OnTables.GAINS

    def apply(self, items: Items, context: Context) -> Iterator[Pair]:
        return ((key, next(values)) for key, values in items)

    def of_table(self, keys: "KeyRange") -> ItemTable:
        return keys.first_pairs()


# Combiners ---------------------------------------------------------------------------------------


class KeepFirst(Reducer):
    def reduce(self, key: Any, values: Items) -> Iterable[Pair]:
        yield key, next(values)


class PartialMean(Reducer):
    def reduce(self, key: Any, values: Items) -> Iterable[Pair]:
        yield key, aggregates.partial_mean(values)


class PartialCount(Reducer):
    def reduce(self, key: Any, values: Items) -> Iterable[Pair]:
        yield key, Partial(aggregates.count(values))


NAMED: dict[str, tuple[Callable[[Items], Any], Any]] = {
    "sum": (aggregates.total, "sum"),
    "min": (aggregates.minimum, "min"),
    "max": (aggregates.maximum, "max"),
    "count": (aggregates.count, PartialCount),
    "mean": (aggregates.mean, PartialMean),
    "list": (list, None),
}
"""Maps the name of a built-in reducer to its aggregate function and its combiner."""
