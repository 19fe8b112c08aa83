"""Groups, sorts, spills and merges a reduce task's pairs as bytes, in the compiled core."""

import functools
import itertools
import pickle
from collections import Counter
from collections.abc import Iterable, Iterator
from pathlib import Path
from typing import Any

import mapreduce.engine.shuffle.pairs.core._core as _core
from mapreduce.api import Pair
from mapreduce.engine.shuffle.blocks import (
    Block,
    Columns,
    Packed,
    PackedColumns,
    columns_of,
    decoded,
    pairs_of,
    separate_columns_of,
    spilled_content,
    unpacked,
)
from mapreduce.engine.shuffle.contract import GroupingOptions
from mapreduce.engine.shuffle.dropped_values import guarded
from mapreduce.engine.shuffle.ordering import call_for
from mapreduce.engine.shuffle.pairs.core import MAX_HELD_BYTES
from mapreduce.engine.shuffle.pairs.object_groups import ListedGroup
from mapreduce.engine.shuffle.spill_files import Runs, block_bytes_for

_DECODED_BYTES = 32 << 10
"""The number of bytes decoded at a time, chosen so that the objects fit into the CPU cache."""


class ByteGroups(Runs):
    """Groups one partition's pairs in a compiled buffer, which spills to disk when it is full."""

    def __init__(self, options: GroupingOptions) -> None:
        super().__init__(options.scratch)
        ordering = options.ordering
        self._options = options
        self._buffer = _core.Buffer(ordering)
        self._limit_bytes = min(options.memory_bytes, MAX_HELD_BYTES)
        self._block_bytes = block_bytes_for(options.memory_bytes // 8)
        # The core can join keys with the same `group_key`, unless each key's values must be
        # sorted first.
        self.joins_groups = ordering.group_key is not None and not ordering.sort_values

    def add(self, content: Any) -> Iterator[Columns] | None:
        """Add the content of a block, and return None on success.

        If the compiled core does not support a pair, returns all pairs so far, including the
        whole block, so that the caller can continue in plain Python.
        """
        buffer = self._buffer
        before = self._buffer.records
        if isinstance(content, Packed):
            buffer.load(content)
        else:
            buffer.gather(pairs_of(columns_of(content)), 2 * MAX_HELD_BYTES)
        if buffer.has_refused:
            pairs = pairs_of(separate_columns_of(content))
            keys, values = zip(*itertools.islice(pairs, buffer.records - before, None))
            return itertools.chain(self._contents(), [(list(keys), None, values)])
        if buffer.held_bytes > self._limit_bytes:
            self._spill()
        return None

    def groups(self) -> Iterator[ListedGroup]:
        """Return an iterator over the groups, sorted by key."""
        return itertools.chain.from_iterable(self._batches(self._merge()))

    def arrange(self, values: list[Any]) -> list[Any]:
        """Do the same as `Ordering.arrange`, but faster for tuples."""
        ordering = self._options.ordering
        if ordering.sort_values is True and type(values[0]) is tuple:
            return _core.sorted_by_rank(values) or ordering.arrange(values)
        return ordering.arrange(values)

    def pairs(self, counters: Counter[str]) -> Iterator[list[Pair]]:
        """Yield all pairs in sorted batches, and count the keys in `reduce_input_groups`."""
        merge = self._merge()
        yield from iter(functools.partial(merge.take_pairs, _DECODED_BYTES), [])
        counters["reduce_input_groups"] += merge.groups

    def _batches(self, merge: _core.Merge) -> Iterator[Iterable[ListedGroup]]:
        group_key = self._options.ordering.group_key if self.joins_groups else None
        while (batch := merge.take_groups(_DECODED_BYTES))[0]:
            keys, lists = batch
            if group_key is not None:
                keys = [call_for(group_key, key) for key in keys]
            if not merge.is_in_group:
                yield zip(keys, lists)
                continue
            yield zip(keys, lists[:-1])
            rest = iter(merge.take_rest, None)
            # Without spills, keep the values readable after the reducer moves to the next key.
            last_group = guarded([(keys[-1], rest)]) if self._runs else [(keys[-1], iter([*rest]))]
            for key, chunks in last_group:
                yield [(key, itertools.chain(lists[-1:], itertools.starmap(_core.decoded, chunks)))]

    def _merge(self) -> _core.Merge:
        """Return a merge of the spilled runs and the buffer."""
        self._merge_in_passes(self._merged_run)
        held = (columns for columns, _ in self._sorted_blocks(_DECODED_BYTES))
        return _core.Merge([*map(self._read, self._runs), held], self.joins_groups)

    def _merged_run(self, runs: list[Path]) -> Iterator[Block]:
        merge = _core.Merge(map(self._read, runs))
        return itertools.starmap(_spilled, merge.blocks(self._block_bytes))

    def _read(self, run: Path) -> Iterator[Packed]:
        return self._blocks(run, unpacked)

    def _sorted_blocks(self, block_bytes: int) -> Iterator[tuple[PackedColumns, int]]:
        """Yield the buffer's content as sorted blocks with their pair counts, then clear it."""
        self._buffer.sort()
        yield from self._buffer.blocks(0, len(self._buffer), block_bytes, True)
        self._buffer.clear()

    def _spill(self) -> None:
        self._options.counters.update(spills=1, spilled_records=self._buffer.records)
        blocks = itertools.starmap(_spilled, self._sorted_blocks(self._block_bytes))
        self._runs.append(self._store_run(blocks))

    def _contents(self) -> Iterator[Columns]:
        """Yield all pairs as decoded blocks. Pairs with equal keys are in order of arrival."""
        for run in self._runs:
            yield from self._blocks(run, decoded)
        for columns, _ in self._sorted_blocks(_DECODED_BYTES):
            yield Packed(*columns).columns()


def _spilled(columns: PackedColumns, records: int) -> Block:
    return spilled_content(pickle.dumps(Packed(*columns), protocol=5), records)
