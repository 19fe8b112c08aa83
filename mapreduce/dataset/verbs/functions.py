"""`map`, `filter` and the other operations that call a user's function for each item.

The loops are written out, with a `try` that costs nothing until it catches: a shared helper would
add a call for each item.
"""

import itertools
from abc import ABC, abstractmethod
from collections.abc import Iterable, Iterator
from types import CoroutineType, GeneratorType
from typing import Any

from mapreduce.api import Context
from mapreduce.columns.known_types import ColumnTypes, Hint
from mapreduce.data.formats import tabular
from mapreduce.data.formats.wanted import ALL
from mapreduce.dataset.base.category_orders import known_orders
from mapreduce.dataset.base.operations import (
    MAX_HINTS,
    Aliasing,
    Call,
    Function,
    Items,
    KeepsRows,
    TypesAround,
    fail,
    items_in,
    not_a_pair,
)
from mapreduce.dataset.base.retries import Retryable, materialize
from mapreduce.engine.usercode.stop_iteration import SAFE_TYPES
from mapreduce.errors import JobError
from mapreduce.values.frozen import frozen


def not_awaited(call: Call, coroutine: Any) -> JobError:
    coroutine.close()  # or Python warns that it was never awaited
    return JobError(
        f"{call.label} has returned a coroutine, which nothing awaits: give {call.method} the "
        "async function itself, and bind its other arguments with functools.partial"
    )


@frozen
class ItemCall(Call, Retryable):
    """An operation that calls its function once for each item."""

    def _checked(self, result: Any) -> Any:
        if type(result) is CoroutineType:
            raise not_awaited(self, result)
        return result


class Map(ItemCall):
    aliasing = Aliasing.REUSED
    method = "map"

    def apply(self, items: Items, context: Context) -> Items:
        function = self.function
        if self.policy:
            for _, result in self._call_with_policy(function, function, items, context):
                yield self._checked(result)
            return
        for item in items:
            try:
                result = function(item)
            except Exception as error:
                fail(function, error, item, context)
            if type(result) is CoroutineType:
                raise not_awaited(self, result)
            yield result


class MapValues(ItemCall):
    aliasing = Aliasing.REUSED
    method = "map_values"

    def apply(self, items: Items, context: Context) -> Items:
        function = self.function
        if self.policy:
            pairs = map(_checked_pair, items)
            calls = self._call_with_policy(function, lambda pair: function(pair[1]), pairs, context)
            for (key, _), result in calls:
                yield key, self._checked(result)
            return
        for item in items:
            match item:
                case key, value:
                    try:
                        result = function(value)
                    except Exception as error:
                        fail(function, error, item, context)
                    if type(result) is CoroutineType:
                        raise not_awaited(self, result)
                    yield key, result
                case _:
                    raise not_a_pair("map_values", item)


def _checked_pair(item: Any) -> Any:
    match item:
        case _, _:
            return item
    raise not_a_pair("map_values", item)


class Filter(ItemCall, KeepsRows):
    method = "filter"
    looks_at = ALL

    def apply(self, items: Items, context: Context) -> Items:
        function = self.function
        if self.policy:
            calls = self._call_with_policy(function, function, items, context)
            yield from (item for item, result in calls if self._checked(result))
            return
        for item in items:
            try:
                if not (result := function(item)):
                    continue
            except Exception as error:
                fail(function, error, item, context)
            if type(result) is CoroutineType:
                raise not_awaited(self, result)
            yield item


class ReturnsMany(Call, ABC):
    """An operation whose function returns any number of items, possibly as a table's rows."""

    may_grow = True
    aliasing = Aliasing.SHARED

    def run(self, items: Items, types: TypesAround, context: Context) -> Items:
        orders: set[Hint] = set()

        def note(results: Any) -> None:
            if tabular.is_table(results) and len(orders) <= MAX_HINTS:
                orders.add(hint := known_orders(results))
                types.after.add(ColumnTypes([hint]))

        return self.results(items, note, context)

    @abstractmethod
    def results(self, items: Items, note: Function, context: Context) -> Items:
        """Return the output items, calling `note` on each function result that may be a table."""


class FlatMap(ItemCall, ReturnsMany):
    method = "flat_map"

    def results(self, items: Items, note: Function, context: Context) -> Items:
        results = self._results_with_policy if self.policy else self._results
        return itertools.chain.from_iterable(results(items, note, context))

    def _results_with_policy(
        self, items: Items, note: Function, context: Context
    ) -> Iterator[Iterable[Any]]:
        def call(item: Any) -> Any:
            return materialize(self.function(item))

        for item, results in self._call_with_policy(self.function, call, items, context):
            if type(results) is not list:
                note(results)
                results = watched(results, self.function, item, context)
            yield results

    def _results(self, items: Items, note: Function, context: Context) -> Iterator[Iterable[Any]]:
        function = self.function
        for item in items:
            try:
                results = function(item)
            except Exception as error:
                fail(function, error, item, context)
            if type(results) is list:
                yield results
                continue
            if type(results) not in SAFE_TYPES and type(results) is not GeneratorType:
                note(results)
            yield watched(results, function, item, context)


def watched(
    results: Iterable[Any], function: object, item: Any, context: Context, noun: str = "item"
) -> Items:
    """Iterate over a function's results, blaming errors on `function` and `item`.

    This is needed because a generator runs, and may fail, only while it is read.
    """
    try:
        yield from results if type(results) in SAFE_TYPES else items_in(results)
    except Exception as error:
        fail(function, error, item, context, noun)
