"""Reads the row groups of a Parquet file in batches that fit the batcher's budget.

The file's index has the size of a row group only as it is encoded: a picture that a thousand rows
share counts once. So the rows are measured while they are read, at first a few at a time.
"""

from collections.abc import Iterator, Sequence
from typing import Any

import pyarrow

from mapreduce.data import batching
from mapreduce.data.formats.arrow.table_sizes import decoded_bytes, object_bytes

FIRST_ROWS = 4
GROWTH = 32
"""A read has at most so many times the rows that were measured before it."""
TABLE_BUDGET_BYTES = 2 * batching.BATCH_BYTES
"""Tables are cut by the index first. This holds where that says much too little."""


class RowGroups:
    """Reads the columns `names` of a `ParquetFile`; None: all. `as_tables` is False if the rows
    will become Python objects."""

    def __init__(self, file: Any, names: Sequence[str] | None, *, as_tables: bool) -> None:
        self._file = file
        self._names = names
        self._measure = decoded_bytes if as_tables else object_bytes
        self._budget_bytes = TABLE_BUDGET_BYTES if as_tables else batching.BATCH_BYTES
        self._measured_rows = 0
        self._next_rows = FIRST_ROWS

    def batches(self, group: int, count: int) -> Iterator[Any]:
        """The rows of a row group, in record batches of `count` rows; fewer if they are large."""
        if self._names is not None and not self._names:  # pyarrow would keep the first length
            yield from self._file.iter_batches(count, [group], [])
            return
        held: list[Any] = []
        rows = size_bytes = 0
        for read in self._file.iter_batches(min(count, self._next_rows), [group], self._names):
            held.append(read)
            rows = rows + read.num_rows
            size_bytes = size_bytes + self._noted(read)
            room = rows * self._budget_bytes // max(1, size_bytes) - rows
            if rows >= count or room <= 0:
                yield from _joined(held)
                held = []
                rows = 0
                size_bytes = 0
                room = count
            self._file.reader.set_batch_size(min(count - rows, room, self._next_rows))
        yield from _joined(held)

    def _noted(self, read: Any) -> int:
        """Measure rows, and choose the length of the next read. Returns their size."""
        size_bytes = self._measure(read)
        self._measured_rows += read.num_rows
        fitting = batching.fitting(read.num_rows, size_bytes, self._budget_bytes)
        self._next_rows = min(fitting, GROWTH * max(1, self._measured_rows))
        return size_bytes


def _joined(batches: list[Any]) -> list[Any]:
    if len(batches) < 2 or not batches[0].num_columns:
        return batches
    joined: list[Any] = pyarrow.Table.from_batches(batches).combine_chunks().to_batches()
    return joined
