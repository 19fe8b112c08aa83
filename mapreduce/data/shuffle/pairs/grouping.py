"""The reduce side: groups the pairs of a partition by key.

The pieces are fetched in order of map task and run, and their pairs are collected by key. When they
exceed the memory limit, they are spilled to the local disk as a sorted run. At the end the runs are
merged. A merge needs memory for one block of each run, and streams the values of a key, so their
number has no limit.
"""

import contextlib
import itertools
import operator
import sys
from collections import Counter, defaultdict
from collections.abc import Callable, Iterable, Iterator
from typing import Any

from mapreduce.api import Pair
from mapreduce.data.ordering import asked
from mapreduce.data.pieces import Group
from mapreduce.data.portable_hash import is_canonical, order, shape_of
from mapreduce.data.shuffle.blocks import Columns
from mapreduce.data.shuffle.columns import Repeated
from mapreduce.data.shuffle.contract import GroupingOptions
from mapreduce.data.shuffle.pairs.originals import Originals
from mapreduce.data.shuffle.pairs.sorted_runs import KEY_RANK, Ranked, SortedRuns
from mapreduce.data.shuffle.sizes import LIST_BYTES, POINTER_BYTES, deep_size, sampled_size

_KEY, _VALUE = operator.itemgetter(0), operator.itemgetter(1)


class SortedGroups(Iterator[Group]):
    """The pairs of some blocks, grouped by key. All are read before the first group."""

    def __init__(self, contents: Iterable[Columns], options: GroupingOptions) -> None:
        self._contents = contents
        self._ordering = options.ordering
        self._runs = SortedRuns(options.scratch, options.ordering, options.memory_bytes)
        self._buffer = _GroupBuffer(self._runs, options)
        self._groups = self._gathered()

    def __iter__(self) -> Iterator[Group]:
        return self._groups

    def __next__(self) -> Group:
        return next(self._groups)

    def pairs(self, counters: Counter[str]) -> Iterator[Iterable[Pair]]:
        """All pairs in order, in parts, for a reducer that changes nothing. Counts the groups."""
        if self._ordering.group_key is None and not self._ordering.sort_values:
            self._buffer.keep_pairs()
        with self._reading():
            if pairs := self._buffer.sorted_pairs():
                yield from _of_groups(pairs, self._buffer.unread(pairs), counters)
            else:
                for key, values in self._sorted():
                    counters["reduce_input_groups"] += 1
                    yield zip(itertools.repeat(key), values)

    def _gathered(self) -> Iterator[Group]:
        with self._reading():
            yield from self._sorted()

    @contextlib.contextmanager
    def _reading(self) -> Iterator[None]:
        """Read the blocks. Remove the runs at the end."""
        with contextlib.closing(self._runs):
            for columns in self._contents:
                self._buffer.add(columns)
            yield
            if self._runs.failure is not None:
                # It was raised while user code read values, and that code ignored it.
                raise self._runs.failure

    def _sorted(self) -> Iterator[Group]:
        groups = self._buffer.merged() if self._runs else self._buffer.in_memory()
        group_key = self._ordering.group_key
        return groups if group_key is None else _by_group(groups, group_key)


class _GroupBuffer:
    """Collects pairs by key in memory, and spills them to `runs`."""

    def __init__(self, runs: SortedRuns, options: GroupingOptions) -> None:
        self._runs = runs
        self._options = options
        self._groups: defaultdict[Any, list[Any]] = defaultdict(list)
        self._originals = Originals()
        self._pairs: list[Pair] = []
        """Pairs that are not in `_groups`."""
        self._keeps_pairs = False
        self._keys_bytes = 0
        self._values_bytes = 0

    def keep_pairs(self) -> None:
        """Don't group pairs until a key has several values in a block. To sort pairs takes a third
        of the time of grouping them first."""
        self._keeps_pairs = True

    def add(self, columns: Columns) -> None:
        """Add the pairs of a block."""
        keys, counts, values = columns
        if self._keeps_pairs and counts is None:
            self._pairs += zip(keys, values)
            new = len(keys)
        else:
            self._group_pairs()
            before = len(self._groups)
            self._add_to_groups(columns)
            new = len(self._groups) - before
        key_bytes = sampled_size(keys) // max(len(keys), 1)
        self._keys_bytes += new * (key_bytes + LIST_BYTES)
        if isinstance(values, Repeated):
            self._values_bytes += deep_size(values.value) + len(values) * POINTER_BYTES // 2
        else:
            self._values_bytes += sampled_size(values) + len(values) * POINTER_BYTES
        tables_bytes = sys.getsizeof(self._groups) + sys.getsizeof(self._pairs)
        tables_bytes += self._originals.held_bytes(key_bytes)
        if tables_bytes + self._keys_bytes + self._values_bytes > self._options.memory_bytes:
            self._spill()

    def _add_to_groups(self, columns: Columns) -> None:
        emitted, counts, values = columns
        groups = self._groups
        keys: Iterable[Any] = emitted
        if not is_canonical(shape_of(emitted)):
            # Lazily: `register` must see the groups of the keys before.
            keys = map(self._originals.register, emitted, itertools.repeat(groups))
        if counts is None:
            for key, value in zip(keys, values):
                groups[key].append(value)
        else:
            rest = iter(values)
            for key, count in zip(keys, counts):
                groups[key] += itertools.islice(rest, count)

    def _group_pairs(self) -> None:
        """Group all pairs, and those that are added later."""
        self._keeps_pairs = False
        pairs, self._pairs = self._pairs, []
        self._add_to_groups((list(map(_KEY, pairs)), None, list(map(_VALUE, pairs))))

    def in_memory(self) -> Iterator[Group]:
        self._group_pairs()
        groups, ordering, progress = self._groups, self._options.ordering, self._options.progress
        keys = ordering.sorted(self._originals.of(groups))
        for key, stand_in in zip(keys, self._originals.canonical(keys)):
            values = groups.pop(stand_in)
            if ordering.sort_values:
                values = ordering.arranged(values)
            # As in `unread`, but without a call for each key.
            progress.reduced += len(values)
            progress.values = unread = iter(values)
            del values  # so that the iterator frees the list at its end
            yield key, unread

    def sorted_pairs(self) -> list[Pair]:
        """The pairs in order, if they are all in memory and not grouped, and keys are compared as
        they are. Otherwise an empty list."""
        pairs, ordering = self._pairs, self._options.ordering
        if not ordering.is_plain([key for key, _ in pairs]):
            return []
        pairs.sort(key=_KEY, reverse=ordering.descending)  # equal keys keep their order
        return pairs

    def unread(self, values: list[Any]) -> Iterator[Any]:
        """An iterator that shows the progress of the reducer."""
        self._options.progress.reduced += len(values)
        self._options.progress.values = unread = iter(values)
        return unread

    def merged(self) -> Iterator[Group]:
        if self._groups:
            self._spill()
        entries = self._options.progress.merging(self._runs.merged())
        for _, same in itertools.groupby(entries, KEY_RANK):
            yield _group(same)

    def _spill(self) -> None:
        self._group_pairs()
        self._runs.write(self._groups, self._originals)
        records = sum(map(len, self._groups.values()))
        self._options.counters.update(spills=1, spilled_records=records)
        self._groups = defaultdict(list)
        self._originals = Originals()
        self._keys_bytes = self._values_bytes = 0


def _of_groups(
    pairs: list[Pair], unread: Iterator[Pair], counters: Counter[str]
) -> Iterator[Iterable[Pair]]:
    """The `unread` pairs, in parts. Counts the groups."""
    groups = 1 + sum(map(operator.ne, map(_KEY, pairs), map(_KEY, pairs[1:])))
    counters["reduce_input_groups"] += groups
    if groups == len(pairs):
        yield unread
        return
    for key, same in itertools.groupby(unread, _KEY):
        yield zip(itertools.repeat(key), map(_VALUE, same))  # equal keys may be different objects


def _group(same: Iterator[Ranked]) -> Group:
    """The entries of one key as a group. If equal keys are different objects, it has the first."""
    _, _, key, values = next(same)
    others = (value for _, _, _, more in same for value in more)
    return key, itertools.chain(values, others)


def _by_group(groups: Iterator[Group], group_key: Callable[[Any], Any]) -> Iterator[Group]:
    """Merge the groups of all keys that have the same `group_key`."""
    named = ((asked(group_key, key), values) for key, values in groups)
    for _, same in itertools.groupby(named, lambda entry: order(entry[0])):
        yield _joined(same)


def _joined(same: Iterator[Group]) -> Group:
    """One group with the first key and all values."""
    key, values = next(same)
    return key, itertools.chain(values, itertools.chain.from_iterable(map(_VALUE, same)))
