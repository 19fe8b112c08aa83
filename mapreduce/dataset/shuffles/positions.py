"""Operations that need each item's position: `zip_with_index`, `repartition` and `file_size`.

Here a *run* is the sequence of items that one task computed. No task knows the lengths of the
other runs, so there are three steps:

    Number     stores each item with its run and its index in that run
    Measure    counts the items of each run; these counts are broadcast
    a `Place`  reads the stored items again, and adds the sizes of the earlier runs
"""

import itertools
import operator
from abc import ABC, abstractmethod
from collections.abc import Iterator
from typing import Any, NamedTuple

from mapreduce.api import Context, Pair
from mapreduce.data import formats
from mapreduce.data.formats import typed_output
from mapreduce.data.formats.contract import blocks_for
from mapreduce.data.formats.wanted import ALL, ONLY_NAMES, Wanted
from mapreduce.dataset.base.operations import (
    Items,
    KeepsRows,
    Operation,
    label_of,
)
from mapreduce.dataset.shuffles.joins import UsesSmallSide
from mapreduce.engine.shuffle.columns import Files
from mapreduce.errors import JobError
from mapreduce.values.frozen import frozen

FILES_LIMIT = 10_000


class Number(KeepsRows):
    """Yields ((the task's split, the item's index in this task), item) for each item."""

    def apply(self, items: Items, context: Context) -> Iterator[Pair]:
        return zip(zip(itertools.repeat(context.split), itertools.count()), items)


@frozen
class Measure(Operation):
    """Yields (split, (item count, bytes)) for the items that each `Number` task has stored.

    The bytes are the items' size in `output_format`, or 0 without a `writer`.
    """

    writer: Operation | None = None
    output_format: str = ""

    @property
    def label(self) -> str:
        return "count" if self.writer is None else "measure"

    def wanted(self, following: Wanted) -> Wanted:
        return ONLY_NAMES if self.writer is None else ALL

    def apply(self, items: Items, context: Context) -> Iterator[Pair]:
        for run, records in itertools.groupby(items, lambda record: record[0][0]):
            yield run, self._size(map(operator.itemgetter(1), records), context)

    def _size(self, items: Items, context: Context) -> tuple[int, int]:
        if self.writer is None:
            return sum(1 for _ in items), 0
        make = typed_output.encoder_factory(self.output_format, context._engine.input_types)
        encoder = make() if make else formats.writing(self.output_format).encoder(False)
        pairs = self.writer.apply(items, context)
        count = 0
        size_bytes = 0
        for block in blocks_for(encoder, pairs):
            count += len(block)
            size_bytes += len(encoder.add(block))
        return count, size_bytes + len(encoder.finish())


class _Run(NamedTuple):
    """The offset and length of one task's items within the dataset, in items and in bytes."""

    start: int
    count: int  # type: ignore[assignment]  # shadows `tuple.count`, which is not needed
    start_bytes: int
    size_bytes: int


class Place(UsesSmallSide, ABC):
    """An operation that derives each item's global position from broadcast per-task counts."""

    def apply(self, items: Items, context: Context) -> Iterator[Pair]:
        runs = {}
        start = 0
        start_bytes = 0
        for name, sizes in context.broadcast(self.index).items():
            count, size_bytes = map(sum, zip(*sizes))
            runs[name] = _Run(start, count, start_bytes, size_bytes)
            start = start + count
            start_bytes = start_bytes + size_bytes
        placed = ((runs[name], index, item) for (name, index), item in items)
        return self.pairs(placed, _Run(0, start, 0, start_bytes), context)

    @abstractmethod
    def pairs(
        self, placed: Iterator[tuple[_Run, int, Any]], whole: _Run, context: Context
    ) -> Iterator[Pair]:
        """Yield the results for (range, index, item) triples.

        The range is that of the task that computed the item, and the index is relative to it.
        `whole` is the range of the entire dataset.
        """


class WithIndex(Place):
    @property
    def label(self) -> str:
        return "zip_with_index()"

    def pairs(
        self, placed: Iterator[tuple[_Run, int, Any]], whole: _Run, context: Context
    ) -> Iterator[Pair]:
        return ((item, run.start + index) for run, index, item in placed)


class ToParts(Place, KeepsRows):
    """Keys each item by (reducer,), so each reducer gets an equal range of consecutive items."""

    @property
    def label(self) -> str:
        return "repartition()"

    def pairs(
        self, placed: Iterator[tuple[_Run, int, Any]], whole: _Run, context: Context
    ) -> Iterator[Pair]:
        for run, index, item in placed:
            yield ((run.start + index) * context.reducers // whole.count,), item


@frozen
class ToFiles(Place, KeepsRows):
    """Keys each item by (reducer, file number), using as few files as `file_bytes` allows.

    The files have equal sizes if the items that come from each task do.
    """

    file_bytes: int

    @property
    def label(self) -> str:
        return label_of("file_size", self.file_bytes)

    def pairs(
        self, placed: Iterator[tuple[_Run, int, Any]], whole: _Run, context: Context
    ) -> Iterator[Pair]:
        files = -(-whole.size_bytes // self.file_bytes)
        if files > FILES_LIMIT:
            raise JobError(
                f"writing {whole.size_bytes:,} bytes in files of {self.file_bytes:,} bytes would "
                f"create {files:,} files, and {FILES_LIMIT:,} is the limit: choose a larger "
                "`file_size`"
            )
        for run, index, item in placed:
            position = run.start_bytes + index * run.size_bytes // run.count
            file = position * files // whole.size_bytes
            yield (file * context.reducers // files, file), item


def reducer_of(key: tuple[int, ...]) -> int:
    return key[0]


@frozen
class EachFile(KeepsRows):
    """Writes each group's values to a separate file, converting them with `writer`."""

    writer: Operation
    looks_at = ALL

    def apply(self, items: Items, context: Context) -> Iterator[Pair]:
        return Files(self.writer.apply(values, context) for _, values in items)
