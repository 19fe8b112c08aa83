"""Combiners, which reduce the number of pairs before a map task stores them."""

import operator
from collections.abc import Callable, Iterable, Iterator
from typing import Any, NamedTuple, Protocol

import mapreduce.values.aggregates as aggregates
from mapreduce.api import Pair
from mapreduce.data.once import Once
from mapreduce.errors import BadPair, place_of, raised_by
from mapreduce.values.canonical import canonical
from mapreduce.values.snapshots import IMMUTABLE, snapshot

Combine = Callable[[Any, Iterator[Any]], Iterable[Pair] | None]
"""The method `reduce` of a combiner class."""


class KeyValues(Protocol):
    """The values of a key in a buffer. They can be read several times."""

    def __len__(self) -> int: ...
    def __iter__(self) -> Iterator[Any]: ...


class Fold(NamedTuple):
    """A combiner that is a function of two values, such as `operator.add`.

    Each value is folded as it arrives, so the buffer has only one value for each key.
    """

    function: Callable[[Any, Any], Any]

    @property
    def is_sum(self) -> bool:
        """Whether the function is equivalent to `+` for ints and floats."""
        return self.function is aggregates.add or self.function is operator.add


class CombineAll(NamedTuple):
    """A combiner that is called once for a whole buffer, instead of once per key.

    It receives all groups, sorted by key, and may return pairs with any keys in any order.
    """

    function: Callable[[Iterable[tuple[Any, Iterator[Any]]]], Iterable[Pair]]


Combiner = Combine | Fold | CombineAll


def failed(combine: Callable[..., Any], error: Exception, key: Any) -> Exception:
    """Return the exception to raise for an error in a combiner."""
    return raised_by(combine, error, f", for the key {repr(key)[:60]}")


def fold_failed(
    fold: Callable[..., Any],
    error: Exception,
    key: Any,
    held: Any,
    value: Any,
    *,
    is_late: bool = False,
) -> Exception:
    """Return the exception to raise for an error in a `Fold` function.

    `error` must have been caught by the function's direct caller. A built-in function adds no
    frame to the traceback, so the message shows its two arguments instead.
    """
    is_built_in = error.__traceback__ is None or error.__traceback__.tb_next is None
    if not is_built_in or not isinstance(error, TypeError | ValueError):
        return failed(fold, error, key)
    name = getattr(fold, "__name__", repr(fold))
    bad_pair = BadPair(
        f"the combiner {name} can't fold the values {repr(held)[:60]} and {repr(value)[:60]} of "
        f"the key {repr(key)[:60]}: {error}"
    )
    bad_pair.__suppress_context__ = True
    return bad_pair._of_key(key) if is_late else bad_pair


def combined(combine: Combine, key: Any, values: Iterable[Any]) -> list[Any]:
    """Combine the values of a key. The combiner must not change the key.

    pairs/core/combining.pxi contains the compiled equivalent.
    """
    kept = []
    try:
        for pair in combine(key, Once(values)) or ():
            is_plain = type(pair) is tuple and len(pair) == 2 and pair[0] is key
            value = pair[1] if is_plain else value_of(pair, key, combine)
            kept.append(value if type(value) in IMMUTABLE else snapshot(value))
        return kept
    except BadPair:
        raise
    except Exception as error:
        error = failed(combine, error, key)
        raise error


def value_of(pair: Any, key: Any, combine: Combine) -> Any:
    """Check that a combiner returned a pair with the key `key`, and return the value."""
    try:
        new_key, value = pair
    except (TypeError, ValueError):
        raise BadPair(
            f"the combiner {place_of(combine)} gave {repr(pair)[:60]}, which is not a pair: "
            "yield key, value"
        )._of_key(key) from None
    if new_key is not key and canonical(new_key) != canonical(key):
        raise BadPair(
            f"the combiner {place_of(combine)} made a pair with the key {repr(new_key)[:60]} "
            f"from values of {repr(key)[:60]}: a combiner must keep the key it is given"
        )._of_key(key)
    return value
