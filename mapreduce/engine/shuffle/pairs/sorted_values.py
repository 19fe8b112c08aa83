"""Sorts the values of a key that may not fit into memory."""

import contextlib
import heapq
import itertools
from collections.abc import Iterable, Iterator
from pathlib import Path
from typing import Any

from mapreduce.engine.shuffle.blocks import Block, decoded, encoded, encoded_entries
from mapreduce.engine.shuffle.contract import GroupingOptions
from mapreduce.engine.shuffle.dropped_values import raise_dropped
from mapreduce.engine.shuffle.ordering import unsortable
from mapreduce.engine.shuffle.sizes import OBJECT_FACTOR, POINTER_BYTES, sampled_size
from mapreduce.engine.shuffle.spill_files import Runs, block_bytes_for
from mapreduce.errors import ScratchFailed

_MEMORY_SHARE = 4
"""Values get 1/4 of the memory limit: the other keys and the ranks of values need memory too."""
_MIN_BYTES = 256 << 10


class SortedValues(Runs):
    """A stable external sort for the values of one key at a time."""

    def __init__(self, options: GroupingOptions) -> None:
        super().__init__(options.scratch)
        self._options = options
        self._limit_bytes = max(_MIN_BYTES, options.memory_bytes // _MEMORY_SHARE)
        self._block_bytes = block_bytes_for(self._limit_bytes // OBJECT_FACTOR)

    def sorted(self, parts: Iterable[list[Any]]) -> Iterator[list[Any]]:
        """Sort batches of values, and return an iterator over sorted batches.

        Each call invalidates the iterator that the previous call returned.
        """
        for run in self._runs:
            with contextlib.suppress(OSError):
                run.unlink()
        self._runs = []
        held: list[Any] = []
        held_bytes = 0
        for part in parts:
            held += part
            held_bytes += sampled_size(part) + len(part) * POINTER_BYTES
            if held_bytes > self._limit_bytes:
                self._spill(held)
                held = []
                held_bytes = 0
        if not self._runs:
            return iter([self._options.ordering.arrange(held)])
        if held:
            self._spill(held)
        self._merge_in_passes(self._merged_run)
        return self._read(self._runs)

    def close(self) -> None:
        super().close()
        self._runs = []

    def _read(self, runs: list[Path]) -> Iterator[list[Any]]:
        try:
            for value in self._merge(runs):
                yield [value]
        except ScratchFailed:
            if runs is not self._runs:  # the files were deleted on purpose
                raise_dropped()
            raise

    def _spill(self, values: list[Any]) -> None:
        values = self._options.ordering.arrange(values)
        blocks = encoded([None], lambda _: ([len(values)], values), self._block_bytes)
        self._runs.append(self._store_run(blocks))
        self._options.counters.update(spills=1, spilled_records=len(values))

    def _merged_run(self, runs: list[Path]) -> Iterator[Block]:
        return encoded_entries(((None, [value]) for value in self._merge(runs)), self._block_bytes)

    def _merge(self, runs: list[Path]) -> Iterator[Any]:
        sources = [
            itertools.chain.from_iterable(values for _, _, values in self._blocks(run, decoded))
            for run in runs
        ]
        try:
            yield from heapq.merge(*sources, key=self._options.ordering.value_rank)
        except TypeError as error:
            self.failure = unsortable(error)
            raise self.failure from error
