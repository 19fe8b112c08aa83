"""Groups spilled keys by equality, where sorting them does not bring equal keys together.

The result is the same as without a spill: keys that tie under `<` are in the order of their first
pairs, and each key's values are in their order of arrival.
"""

import contextlib
import dataclasses
import itertools
from collections.abc import Callable, Iterable, Iterator
from operator import itemgetter
from typing import Any

from mapreduce.engine.shuffle.contract import GroupingOptions
from mapreduce.engine.shuffle.dropped_values import guarded
from mapreduce.engine.shuffle.ordering import Descending, Ordering, Rank
from mapreduce.engine.shuffle.pairs.sorted_values import SortedValues
from mapreduce.engine.shuffle.spill_files import FAN_IN
from mapreduce.values.canonical import canonical
from mapreduce.values.ties import ByLessThan

Entry = tuple[Any, list[Any]]
"""A key and some of its values, at most a block of a spill file."""
Groups = Iterator[tuple[Any, Iterator[list[Any]]]]
_Numbered = tuple[int, Any, list[Any]]
"""An entry that is preceded by a position in the input."""
_FIRST = itemgetter(0)


def group_tied(entries: Iterator[Entry], options: GroupingOptions) -> Groups:
    """Group entries whose keys all have the same rank."""
    head = list(itertools.islice(entries, FAN_IN + 1))
    if len(head) > FAN_IN:
        return _group_on_disk(itertools.chain(head, entries), _FIRST, options)
    groups: dict[Any, Entry] = {}
    for key, values in head:
        groups.setdefault(canonical(key), (key, []))[1].append(values)
    return ((key, iter(parts)) for key, parts in groups.values())


def group_unsorted(entries: Iterable[Entry], options: GroupingOptions) -> Groups:
    """Group entries with any keys, and sort the groups by their first keys."""
    ordering = options.ordering

    def rank(entry: _Numbered) -> Rank:
        position, key, _ = entry
        ascending = ordering.rank(key)
        return ByLessThan(Descending(ascending) if ordering.descending else ascending), position

    return _group_on_disk(entries, rank, options)


def _group_on_disk(
    entries: Iterable[Entry], rank: Callable[[_Numbered], Rank], options: GroupingOptions
) -> Groups:
    """Sort entries by hash to find the equal keys, and then sort their groups by `rank`."""
    hashed = ((hash(canonical(key)), at, key, values) for at, (key, values) in enumerate(entries))
    numbered = _with_first_keys(_sorted(hashed, _FIRST, options))
    for _, group in guarded(itertools.groupby(_sorted(numbered, rank, options), _FIRST)):
        _, key, values = next(group)
        yield key, itertools.chain([values], map(itemgetter(2), group))


def _with_first_keys(by_hash: Iterable[tuple[int, int, Any, list[Any]]]) -> Iterator[_Numbered]:
    """Give each entry the position and the key of the first entry with an equal key."""
    for _, same_hash in itertools.groupby(by_hash, _FIRST):
        firsts: dict[Any, tuple[int, Any]] = {}
        for _, position, key, values in same_hash:
            yield *firsts.setdefault(canonical(key), (position, key)), values


def _sorted(
    items: Iterable[Any], rank: Callable[[Any], Rank], options: GroupingOptions
) -> Iterator[Any]:
    """Sort items stably within the memory limit."""
    by_rank = dataclasses.replace(options, ordering=Ordering(sort_values=rank))
    with contextlib.closing(SortedValues(by_rank)) as sorter:
        for part in sorter.sorted([item] for item in items):
            yield from part
