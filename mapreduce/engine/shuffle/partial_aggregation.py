"""Partial aggregation: map tasks fold values for a reducer by name, also without a combiner.

This does not change the output. Values whose result would depend on their order or on the division
into tasks, such as a sum of floats, stay as they are.
"""

from collections.abc import Callable
from typing import Any, NamedTuple

import mapreduce.values.aggregates as aggregates
from mapreduce.api import COMBINERS, PYTHON_COMBINERS, REDUCERS
from mapreduce.engine.shuffle.combining import KeyValues
from mapreduce.values.partials import Partial

LEAST_VALUES = 8
"""To fold fewer values of a key would take longer than to store them."""
_COMPARED = {frozenset([kind]) for kind in (int, str, bytes)}
"""Types of which equal values are the same for the user, and any two can be compared."""


class PartialAggregation(NamedTuple):
    """Folds the values of keys. `fold` returns one value for several, and raises an exception if
    that could change the output."""

    fold: Callable[[KeyValues], Any]

    def folded(self, values: KeyValues) -> KeyValues:
        """What to store for the values of a key."""
        if len(values) < LEAST_VALUES:
            return values
        try:
            return [self.fold(values)]
        except (TypeError, ValueError, OverflowError):
            return values


def aggregate_of(reducer: Any, combiner: Any = None) -> str | None:
    """The name of what map tasks compute for a reducer: what the combiner does, or without one,
    what the reducer does. None if that is impossible in columns.

    >>> from mapreduce.api import Sum
    >>> aggregate_of(Sum), aggregate_of(Sum, max), aggregate_of(Sum, len)
    ('sum', 'max', None)
    """
    known: list[dict[str, Any]] = [REDUCERS] if combiner is None else [COMBINERS, PYTHON_COMBINERS]
    code = reducer if combiner is None else combiner
    return next((name for names in known for name, one in names.items() if one is code), None)


def partial_aggregation(reducer: Any) -> PartialAggregation | None:
    """How map tasks fold values for a reducer. None if only the reducer can."""
    fold = _FOLDS.get(aggregate_of(reducer) or "")
    return fold and PartialAggregation(fold)


def _types(values: KeyValues) -> frozenset[type]:
    return frozenset(map(type, values))


def _count(values: KeyValues) -> Partial:
    return Partial(aggregates.count(values) if Partial in _types(values) else len(values))


def _sum(values: KeyValues) -> int:
    if not _types(values) <= {int, bool}:
        raise TypeError
    return sum(values)


def _min(values: KeyValues) -> Any:
    return min(_comparable(values))


def _max(values: KeyValues) -> Any:
    return max(_comparable(values))


def _comparable(values: KeyValues) -> KeyValues:
    if _types(values) not in _COMPARED:
        raise TypeError
    return values


_FOLDS: dict[str, Callable[[KeyValues], Any]] = {
    "sum": _sum,
    "min": _min,
    "max": _max,
    "count": _count,
    "mean": aggregates.partial_mean,
}
