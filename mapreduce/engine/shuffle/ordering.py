"""The order in which reducers receive keys and values, and the grouping of keys into calls.

The default is `mapreduce.values.portable_hash.order`: Python's own order where it has one. Every
option is a function of one key or value. So the order is the same in every process, and does not
depend on whether all pairs fit into memory or sorted runs are merged from disk.
"""

import functools
import itertools
import operator
from collections.abc import Callable, Collection, Iterable
from typing import Any, NamedTuple

from mapreduce.errors import BadPair, raised_by
from mapreduce.values import portable_hash
from mapreduce.values.canonical import ORDERED, canonical
from mapreduce.values.portable_hash import Shape, is_plain, order, shape_of, shown
from mapreduce.values.ties import can_tie, sort_rank

Rank = Any
"""An object that is compared in place of a key or value when sorting. Smaller ranks are first."""


class RanksKeys:
    """The base class of a `sort_key` that sorts tuples by the `sort_rank` of each field.

    Its result is a complete rank, which needs no tie break. Tables and the compiled core don't
    call it, but sort by `reverse` themselves.
    """

    reverse: tuple[bool, ...]
    """Whether each field is sorted in descending order."""


class Ordering(NamedTuple):
    """The order of keys and values within a partition.

    - `sort_key` returns what a key is sorted by; the default is the key itself. Different keys with
      the same result are adjacent, in a fixed order.
    - `descending` reverses the order of keys.
    - `group_key` returns a key's group. One call gets all keys of a group. Groups are sorted, and
      so are the keys within a group.
    - `sort_values` is True, or a function that returns what a value is sorted by. The values of
      each key are then sorted, ascending.

    >>> Ordering(sort_key=lambda name: name.split()[-1]).sorted({"ann lee", "bo adams", "cy kim"})
    ['bo adams', 'cy kim', 'ann lee']
    >>> Ordering(descending=True).sorted([("a", 1), ("b", 1), ("b", 2)])
    [('b', 2), ('b', 1), ('a', 1)]
    """

    sort_key: Callable[[Any], Any] | None = None
    descending: bool = False
    group_key: Callable[[Any], Any] | None = None
    sort_values: bool | Callable[[Any], Any] = False

    @property
    def directions(self) -> Iterable[bool]:
        """Whether each column of a table's key is sorted in descending order."""
        if isinstance(self.sort_key, RanksKeys):
            return self.sort_key.reverse
        return itertools.repeat(self.descending)

    def sorted(self, keys: Collection[Any]) -> list[Any]:
        """Sort distinct keys. Raises `BadPair` for keys that can't be compared."""
        rank = self.ranking(shape_of(keys))
        try:
            return sorted(keys, key=rank, reverse=self.descending)
        except TypeError as error:
            raise self._incomparable(keys, error) from error

    def is_plain(self, keys: Collection[Any]) -> bool:
        """Return True if these keys can be sorted by comparing them directly."""
        return self.ranking(shape_of(keys)) is None

    def ranking(self, shape: Shape) -> Callable[[Any], Rank] | None:
        """Return the ascending sort key function for keys whose types are described by `shape`.

        Returns None if such keys can be compared directly.
        """
        if self.sort_key is None and self.group_key is None:
            return None if is_plain(shape) else order
        return self.rank

    def rank(self, key: Any) -> Rank:
        """Return what a key of any type is sorted by. Only equal or tied keys have equal ranks."""
        if self.sort_key is None:
            rank: Rank = order(key)
        elif isinstance(self.sort_key, RanksKeys):
            rank = call_for(self.sort_key, key)
        else:
            sort_by = sort_rank(call_for(self.sort_key, key))
            rank = sort_by, isinstance(key, str), portable_hash.written(key), _tie_break(key)
        return rank if self.group_key is None else (group_rank(call_for(self.group_key, key)), rank)

    def can_tie(self, key: Any) -> bool:
        """Return whether an unequal key may have the same rank as `key`."""
        if self.sort_key is None:
            return can_tie(order(key))
        return isinstance(self.sort_key, RanksKeys) and can_tie(sort_rank(key))

    def value_rank(self, value: Any) -> Rank:
        """Return what a value is sorted by when `sort_values` is set."""
        if callable(self.sort_values):
            return sort_rank(call_for(self.sort_values, value, "value"))
        return order(value)

    def arrange(self, values: list[Any]) -> list[Any]:
        """Sort the values of one key if `sort_values` is set, or else return the same list."""
        if not self.sort_values:
            return values
        rank: Callable[[Any], Rank]
        if not callable(self.sort_values):
            sort_by = values
            rank = order
        else:
            sort_by = call_for_each(self.sort_values, values, what="value")
            rank = sort_rank
        try:
            ranks = sort_by if is_plain(shape_of(sort_by)) else list(map(rank, sort_by))
            # `sorted` calls `key` once per value, in order, so `next` returns that value's rank.
            return sorted(
                values, key=None if ranks is values else functools.partial(next, iter(ranks))
            )
        except TypeError as error:
            raise unsortable(error) from error

    def _incomparable(self, keys: Iterable[Any], error: TypeError) -> BadPair:
        key, other = _first_incomparable(keys, self.rank)
        return BadPair(
            f"the keys {shown(key)} and {shown(other)} can't be compared: {error}; use comparable "
            "keys, or give the Job a `sort_key` function that returns comparable values"
        )._of_key(other)


PLAIN = Ordering()


def call_for(function: Callable[[Any], Any], item: Any, what: str = "key") -> Any:
    """Call a user's function with a key or value. An error names the function and the item."""
    try:
        return function(item)
    except Exception as error:
        error = raised_by(function, error, f", for the {what} {shown(item)}")
        raise error


def call_for_each(
    function: Callable[..., Any], keys: Collection[Any], *more: Any, what: str = "key"
) -> list[Any]:
    """Call a user's function for each key or value. An error names the item that caused it."""
    rest = iter(keys)
    try:
        # `map` would treat a StopIteration from the function as the end.
        return [function(key, *more) for key in rest]
    except Exception as error:
        at = len(keys) - operator.length_hint(rest) - 1
        [key] = itertools.islice(keys, at, at + 1)
        error = raised_by(function, error, f", for the {what} {shown(key)}")
        raise error


def unsortable(error: TypeError) -> BadPair:
    """Return the error for values that can't be compared."""
    return BadPair(f"values can't be sorted: {error}; give sort_values a function of the value")


@functools.cmp_to_key
def _tie_break(key: Any, other: Any) -> int:
    """Compare keys that serialize to the same bytes, such as times within one microsecond."""
    if canonical(key) == canonical(other):
        return 0
    return -1 if order(key) < order(other) else 1


def group_rank(group: Any) -> Rank:
    """Return what a result of `group_key` is sorted by. Only equal groups have equal ranks."""
    rank = order(group)
    return rank if type(group) in ORDERED or not can_tie(rank) else (*rank, _by_form(group))


@functools.cmp_to_key
def _by_form(key: Any, other: Any) -> int:
    """Compare tied keys by their serialized forms."""
    if canonical(key) == canonical(other):
        return 0
    return -1 if portable_hash.written(key) < portable_hash.written(other) else 1


class Descending:
    """A wrapper that makes an object sort in reverse order."""

    __slots__ = ("rank",)

    def __init__(self, rank: Rank) -> None:
        self.rank = rank

    def __lt__(self, other: "Descending") -> bool:
        return bool(other.rank < self.rank)

    def __eq__(self, other: object) -> bool:
        return isinstance(other, Descending) and bool(self.rank == other.rank)

    __hash__ = None  # type: ignore[assignment]


def _first_incomparable(keys: Iterable[Any], rank: Callable[[Any], Rank]) -> tuple[Any, Any]:
    """Return two keys that can't be compared, or the same key twice if `rank` rejects it."""
    before: dict[type, Any] = {}
    for key in keys:
        try:
            key_rank = rank(key)
        except TypeError:
            return key, key
        for other in before.values():
            try:
                _ = rank(other) < key_rank
            except TypeError:
                return other, key
        before[type(key)] = key
    return key, key
