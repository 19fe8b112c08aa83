"""Reads the row groups of a Parquet file in batches that fit the batcher's budget.

The footer records only the encoded size of a row group, in which a picture shared by a
thousand rows is counted once. So rows are measured while they are read, starting with a few.
"""

from collections.abc import Callable, Iterator, Sequence
from typing import Any

import pyarrow

from mapreduce.data import batching
from mapreduce.data.formats.arrow.table_sizes import decoded_bytes, object_bytes

FIRST_ROWS = 4
GROWTH = 32
"""A read may be at most this many times as long as all the rows measured so far."""
TABLE_BUDGET_BYTES = 2 * batching.BATCH_BYTES
"""A limit on a table's decoded size, for files whose footer greatly understates that size."""


class RowGroups:
    """Reads the columns `names` (None for all) of a `ParquetFile` within a memory budget.

    `as_tables` is False if the rows will become Python objects, which are measured differently.
    `decode` is applied to each record batch before it is measured.
    """

    def __init__(
        self,
        file: Any,
        names: Sequence[str] | None,
        *,
        as_tables: bool,
        decode: Callable[[Any], Any] | None = None,
    ) -> None:
        self._decode = decode
        self._file = file
        self._names = names
        self._measure = decoded_bytes if as_tables else object_bytes
        self._budget_bytes = TABLE_BUDGET_BYTES if as_tables else batching.BATCH_BYTES
        self._measured_rows = 0
        self._next_rows = FIRST_ROWS

    def batches(self, group: int, count: int) -> Iterator[Any]:
        """Yield a row group in record batches of `count` rows, or fewer if rows are large."""
        # With no columns selected, pyarrow ignores later changes of the batch size.
        if self._names is not None and not self._names:
            yield from self._file.iter_batches(count, [group], [])
            return
        pending: list[Any] = []
        rows = size_bytes = 0
        first_rows = min(count, self._next_rows)
        use_threads = pyarrow.cpu_count() > 1  # handing the work to a single thread only costs time
        reads = self._file.iter_batches(first_rows, [group], self._names, use_threads=use_threads)
        for read in map(self._decode, reads) if self._decode else reads:
            pending.append(read)
            rows = rows + read.num_rows
            size_bytes = size_bytes + self._measure_read(read)
            spare_rows = rows * self._budget_bytes // max(1, size_bytes) - rows
            if rows >= count or spare_rows <= 0:
                yield from _joined(pending)
                pending = []
                rows = 0
                size_bytes = 0
                spare_rows = count
            self._file.reader.set_batch_size(min(count - rows, spare_rows, self._next_rows))
        yield from _joined(pending)

    def _measure_read(self, read: Any) -> int:
        """Return the size of the rows just read, and choose the length of the next read."""
        size_bytes = self._measure(read)
        self._measured_rows += read.num_rows
        fitting = batching.fitting(read.num_rows, size_bytes, self._budget_bytes)
        self._next_rows = min(fitting, GROWTH * max(1, self._measured_rows))
        return size_bytes


def _joined(batches: list[Any]) -> list[Any]:
    if len(batches) < 2 or not batches[0].num_columns:
        return batches
    if any(batch.schema != batches[0].schema for batch in batches):  # only some were decoded
        return batches
    joined: list[Any] = pyarrow.Table.from_batches(batches).combine_chunks().to_batches()
    return joined
