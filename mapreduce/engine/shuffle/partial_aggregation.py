"""Partial aggregation: map tasks pre-reduce values for a named reducer without a combiner.

This never changes the output. Values are left unreduced if the result would depend on their
order or on their division into tasks, as a sum of floats does.
"""

from collections.abc import Callable
from typing import Any, NamedTuple

import mapreduce.values.aggregates as aggregates
from mapreduce.api import COMBINERS, PYTHON_COMBINERS, REDUCERS
from mapreduce.engine.shuffle.combining import KeyValues
from mapreduce.values.partials import Partial

MIN_VALUES = 8
"""The minimum number of a key's values worth folding. Fewer are faster to store unchanged."""
_COMPARED = {frozenset([kind]) for kind in (int, str, bytes)}
"""The value types for which map tasks may compute "min" and "max".

These types are totally ordered, and their equal values are indistinguishable.
"""


class PartialAggregation(NamedTuple):
    """An implicit combiner for a named reducer.

    `fold` reduces several values to one, or raises an exception if that could change the output.
    """

    fold: Callable[[KeyValues], Any]

    def folded(self, values: KeyValues) -> KeyValues:
        """Fold a key's values into one, or return them unchanged if they are few or unsuitable."""
        if len(values) < MIN_VALUES:
            return values
        try:
            return [self.fold(values)]
        except (TypeError, ValueError, OverflowError):
            return values


def aggregate_of(reducer: Any, combiner: Any = None) -> str | None:
    """Return the built-in name of the combiner, or of the reducer if there is no combiner.

    Returns None for user-defined code, which can't be computed on table columns.

    >>> from mapreduce.api import Sum
    >>> aggregate_of(Sum), aggregate_of(Sum, max), aggregate_of(Sum, len)
    ('sum', 'max', None)
    """
    known: list[dict[str, Any]] = [REDUCERS] if combiner is None else [COMBINERS, PYTHON_COMBINERS]
    code = reducer if combiner is None else combiner
    for builtins in known:
        for name, builtin in builtins.items():
            if builtin is code:
                return name
    return None


def partial_aggregation(reducer: Any) -> PartialAggregation | None:
    """Return the implicit combiner for a named reducer, or None if the reducer has none."""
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
