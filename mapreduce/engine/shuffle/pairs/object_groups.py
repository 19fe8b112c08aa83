"""Groups, sorts, spills and merges a reduce task's pairs in plain Python, for any key type."""

import heapq
import itertools
import operator
import sys
from collections import Counter, defaultdict
from collections.abc import Callable, Iterable, Iterator, Sequence
from pathlib import Path
from typing import Any

from mapreduce.api import Pair
from mapreduce.engine.shuffle.blocks import (
    Block,
    Columns,
    Values,
    decoded,
    encoded,
    encoded_entries,
    flattened,
    lists,
)
from mapreduce.engine.shuffle.contract import GroupingOptions
from mapreduce.engine.shuffle.dropped_values import guarded
from mapreduce.engine.shuffle.ordering import Descending, Rank
from mapreduce.engine.shuffle.pairs.originals import Originals
from mapreduce.engine.shuffle.pairs.tied_keys import Groups, group_tied, group_unsorted
from mapreduce.engine.shuffle.sizes import LIST_BYTES, OBJECT_FACTOR, POINTER_BYTES, sampled_size
from mapreduce.engine.shuffle.spill_files import Runs, block_bytes_for
from mapreduce.errors import BadPair, ScratchFailed
from mapreduce.values.portable_hash import (
    MIXED,
    Shape,
    common_shape,
    hashed_part,
    is_builtin,
    is_canonical,
    shape_of,
)
from mapreduce.values.ties import overrides_builtin_order

ListedGroup = tuple[Any, list[Any] | Iterator[list[Any]]]
"""A key with a list of its values, or an iterator of lists if they may not fit into memory."""
Ranked = tuple[Rank, Any, list[Any]]
"""An entry in a merge: what its key is sorted by, the key, and some of the key's values."""
_FIRST = operator.itemgetter(0)
_KEY_AND_VALUES = operator.itemgetter(1, 2)
_VALUES = operator.itemgetter(2)


class ObjectGroups(Runs):
    """Groups one partition's pairs in a dict, which spills to disk when it is full.

    With `keeps_pairs`, the pairs are kept in a flat list until a key has several values. For
    an identity reducer, sorting that list takes a third of the time of grouping first.
    """

    joins_groups = False

    def __init__(self, options: GroupingOptions, *, keeps_pairs: bool) -> None:
        super().__init__(options.scratch)
        self._options = options
        self._ordering = options.ordering
        self._block_bytes = block_bytes_for(options.memory_bytes // OBJECT_FACTOR)
        self._shape: Shape = MIXED
        """The types of the keys in all spilled runs, which determine how a merge compares them."""
        self._can_merge = True
        """False if equal keys may have different ranks, so that a merge would not join them."""
        self._has_ties = False
        """True if unequal keys in the spilled runs may have the same rank."""
        self._groups: defaultdict[Any, list[Any]] = defaultdict(list)
        self._originals = Originals()
        self._held_bytes = 0
        self._pairs: list[Pair] | None = [] if keeps_pairs else None

    def add(self, columns: Columns) -> None:
        """Add the pairs of a block."""
        keys, counts, values = columns
        if self._pairs is not None and counts is None:
            self._pairs += zip(keys, values)
            new_keys = len(keys)
        else:
            self._group_pairs()
            before = len(self._groups)
            self._add_to_groups(columns)
            new_keys = len(self._groups) - before
        key_bytes = sampled_size(keys) // max(len(keys), 1)
        self._held_bytes += new_keys * (key_bytes + LIST_BYTES)
        self._held_bytes += sampled_size(values) + len(values) * POINTER_BYTES
        tables_bytes = sys.getsizeof(self._groups) + self._originals.held_bytes(key_bytes)
        if tables_bytes + self._held_bytes > self._options.memory_bytes:
            self._spill()

    def groups(self) -> Iterator[ListedGroup]:
        """Sort the keys, or merge the sorted runs, and return the groups in order."""
        self._group_pairs()
        if not self._runs:
            keys = self._ordering.sorted(self._originals.of(self._groups))
            return zip(keys, map(self._groups.pop, self._originals.canonical(keys)))
        if self._groups:
            self._spill()
        if not self._can_merge:
            entries = (entry for run in self._runs for entry in self._read_ranked(run, None))
            return self._recording(group_unsorted(map(_KEY_AND_VALUES, entries), self._options))
        self._merge_in_passes(self._merge_into_blocks)
        by_rank = itertools.groupby(self._merge(self._runs), _FIRST)
        if not self._has_ties:
            return (_join_entries(same) for _, same in guarded(by_rank))
        tied = (group_tied(map(_KEY_AND_VALUES, same), self._options) for _, same in by_rank)
        return self._recording(itertools.chain.from_iterable(tied))

    def _recording(self, groups: Groups) -> Groups:
        """Yield the groups, and record errors in reading their values, which a user may catch."""

        def read(parts: Iterator[list[Any]]) -> Iterator[list[Any]]:
            try:
                yield from parts
            except (ScratchFailed, BadPair) as error:
                self.failure = error
                raise

        return ((key, read(parts)) for key, parts in groups)

    def pairs(self, counters: Counter[str]) -> Iterator[list[Pair]]:
        """Yield all pairs in sorted batches, and count the keys in `reduce_input_groups`."""
        if self._pairs and self._sort_distinct(self._pairs):
            counters["reduce_input_groups"] += len(self._pairs)
            yield self._pairs
            return
        count = 0
        pairs = list[Pair]()
        for count, (key, values) in enumerate(self.groups(), 1):  # noqa: B007
            for part in (values,) if isinstance(values, list) else values:
                for value in part:
                    pairs.append((key, value))
                if len(pairs) > 64:
                    yield pairs
                    pairs = []
        yield pairs
        counters["reduce_input_groups"] += count

    def _sort_distinct(self, pairs: list[Pair]) -> bool:
        """Sort the pairs in place if their keys can be compared directly.

        Returns True if the pairs were sorted and all keys are distinct.
        """
        if not self._ordering.is_plain(list(map(_FIRST, pairs))):
            return False
        pairs.sort(key=_FIRST, reverse=self._ordering.descending)
        return all(itertools.starmap(operator.ne, itertools.pairwise(map(_FIRST, pairs))))

    def _group_pairs(self) -> None:
        """Move the flat list of pairs into `_groups`, where all later pairs will go too."""
        pairs = self._pairs
        self._pairs = None
        if pairs:
            self._add_to_groups((list(map(_FIRST, pairs)), None, [value for _, value in pairs]))

    def _add_to_groups(self, columns: Columns) -> None:
        emitted, counts, values = columns
        groups = self._groups
        keys: Iterable[Any] = emitted
        if not is_canonical(shape_of(emitted)):
            # This must be lazy, because `register` needs to see the groups of earlier keys.
            keys = map(self._originals.register, emitted, itertools.repeat(groups))
        if counts is None:
            for key, value in zip(keys, values):
                groups[key].append(value)
        else:
            rest = iter(values)
            for key, count in zip(keys, counts):
                groups[key] += itertools.islice(rest, count)

    def _spill(self) -> None:
        self._group_pairs()
        groups = self._groups
        originals = self._originals

        def values_of(keys: Sequence[Any]) -> Values:
            return flattened(map(groups.__getitem__, originals.canonical(keys)))

        keys = self._ordering.sorted(originals.of(groups))
        shape = shape_of(keys)
        self._shape = common_shape(self._shape, shape) if self._runs else shape
        if not is_builtin(shape):
            self._can_merge = self._can_merge and not any(map(_has_several_ranks, keys))
            self._has_ties = self._has_ties or any(map(self._ordering.can_tie, keys))
        self._runs.append(self._store_run(encoded(keys, values_of, self._block_bytes)))
        self._options.counters.update(spills=1, spilled_records=sum(map(len, groups.values())))
        self._groups, self._originals, self._held_bytes = defaultdict(list), Originals(), 0

    def _merge_into_blocks(self, runs: list[Path]) -> Iterator[Block]:
        entries = ((key, values) for _, key, values in self._merge(runs))
        return encoded_entries(entries, self._block_bytes)

    def _merge(self, runs: Sequence[Path]) -> Iterator[Ranked]:
        ranking = self._ordering.ranking(self._shape)
        try:
            # heapq.merge is stable: equal entries stay in the order of the runs.
            yield from heapq.merge(*(self._read_ranked(run, ranking) for run in runs), key=_FIRST)
        except TypeError as error:
            raise BadPair(f"keys can't be compared: {error}; give the job a sort_key") from error

    def _read_ranked(self, run: Path, ranking: Callable[[Any], Rank] | None) -> Iterator[Ranked]:
        def rank_block(columns: Columns) -> Iterator[Ranked]:
            keys = columns[0]
            ranks: Iterable[Rank] = keys if ranking is None else map(ranking, keys)
            if self._ordering.descending:
                ranks = map(Descending, ranks)
            return zip(ranks, keys, lists(columns))

        return itertools.chain.from_iterable(map(rank_block, self._blocks(run, decoded)))


def _has_several_ranks(key: Any) -> bool:
    """Return True if a key that equals `key` may sort elsewhere."""
    return overrides_builtin_order(key) or hashed_part(key) is not key


def _join_entries(same: Iterator[Ranked]) -> ListedGroup:
    """Join the entries of one key into a group, using the key object of the first entry."""
    _, key, values = next(same)
    return key, itertools.chain((values,), map(_VALUES, same))
