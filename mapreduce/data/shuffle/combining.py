"""Combiners, which reduce the number of pairs before a map task stores them."""

import functools
import itertools
import operator
from collections.abc import Callable, Container, Iterable, Iterator
from typing import Any, NamedTuple

import mapreduce.aggregates as aggregates
from mapreduce.api import Pair
from mapreduce.canonical import canonical
from mapreduce.data.once import Once
from mapreduce.errors import BadPair, place_of, raised_by
from mapreduce.snapshots import IMMUTABLE, snapshot

Combine = Callable[[Any, Iterator[Any]], Iterable[Pair] | None]
"""The method `reduce` of a combiner class."""


class Fold(NamedTuple):
    """A combiner that is a function of two values, such as `operator.add`.

    Each value is folded as it arrives, so the buffer has only one value for each key.
    """

    function: Callable[[Any, Any], Any]

    @property
    def added_types(self) -> Container[type]:
        """The immutable types for which the function is the operator +."""
        if self.function is aggregates.add:
            return aggregates.PLAIN_NUMBERS
        return IMMUTABLE if self.function is operator.add else ()

    def times_each(self, value: Any, keys: Iterable[Any], counts: list[int]) -> list[Any]:
        """For each key, fold `value` repeated as often as `counts` says.

        >>> add = Fold(operator.add)
        >>> add.times_each(2, ["to", "be"], [3, 1]), add.times_each("ab", ["to"], [2])
        ([6, 2], ['abab'])
        """
        if type(value) is int and int in self.added_types:
            return counts if value == 1 else [value * count for count in counts]
        return [self._times(value, key, count) for key, count in zip(keys, counts)]

    def _times(self, value: Any, key: Any, count: int) -> Any:
        try:
            return functools.reduce(self.function, itertools.repeat(value, count))
        except Exception as error:
            error = failed(self.function, error, key)
            raise error


class CombineAll(NamedTuple):
    """A combiner that is called once for each run. It gets all groups, sorted by key, and may
    return pairs with any keys in any order."""

    function: Callable[[Iterable[tuple[Any, Iterator[Any]]]], Iterable[Pair]]


Combiner = Combine | Fold | CombineAll


def failed(combine: Callable[..., Any], error: Exception, key: Any) -> Exception:
    """The exception to raise for an error in a combiner."""
    return raised_by(combine, error, f", for the key {repr(key)[:60]}")


def combined(combine: Combine, key: Any, values: Iterable[Any]) -> list[Any]:
    """Combine the values of a key. The combiner must not change the key."""
    kept = []
    try:
        for pair in combine(key, Once(values)) or ():
            is_plain = type(pair) is tuple and len(pair) == 2 and pair[0] is key
            value = pair[1] if is_plain else _value_of(pair, key, combine)
            kept.append(value if type(value) in IMMUTABLE else snapshot(value))
        return kept
    except BadPair:
        raise
    except Exception as error:
        error = failed(combine, error, key)
        raise error


def _value_of(pair: Any, key: Any, combine: Combine) -> Any:
    """The value of a pair that a combiner returned for `key`, after checks."""
    try:
        new_key, value = pair
    except (TypeError, ValueError):
        raise BadPair(
            f"the combiner {place_of(combine)} gave {repr(pair)[:60]}, which is no pair: "
            "yield key, value"
        ).of_key(key) from None
    if new_key is not key and canonical(new_key) != canonical(key):
        raise BadPair(
            f"the combiner {place_of(combine)} made a pair with the key {repr(new_key)[:60]} "
            f"from values of {repr(key)[:60]}: a combiner must keep the key it is given"
        ).of_key(key)
    return value
