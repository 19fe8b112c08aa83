"""Measures a task's memory for each operation and format, with rows of four shapes.

Each table cell is a local job with one map task, one reduce task and the default `memory_bytes`. As
Python objects, the job's rows would take at least twice `memory_bytes`. The cell shows the largest
task's peak memory, minus the peak for ten small rows. For `iter_batches`, the calling program is
measured instead of a task.
"""

import csv
import functools
import multiprocessing
import os
import shutil
import tempfile
from collections.abc import Callable, Iterator, Sequence
from concurrent.futures import ProcessPoolExecutor
from pathlib import Path
from typing import Any, NamedTuple

from benchmarks.support.measured import peak_bytes
from mapreduce import Dataset, end_processes
from mapreduce.engine.shuffle.pieces import MEMORY_BYTES

FORMATS = ("parquet", "jsonlines", "csv", "tsv", "text", "pickle")
ONE_TASK: dict[str, Any] = {"processes": 1, "split_bytes": 1 << 40}
AIM_BYTES = 2 * MEMORY_BYTES

csv.field_size_limit(16 << 20)

Row = dict[str, Any]


class Shape(NamedTuple):
    """A table whose rows contain a string of `text_bytes` bytes and `columns` extra numbers."""

    name: str
    rows: int
    text_bytes: int
    columns: int = 0

    def row(self, number: int) -> Row:
        numbers = zip(_names(self.columns), range(number, number + self.columns))
        return {"id": number, "text": os.urandom(self.text_bytes // 2).hex(), **dict(numbers)}

    def dataset(self) -> Dataset[Row]:
        return Dataset.range(self.rows, per_task=self.rows).map(self.row)


SHAPES = (
    Shape("100 B", 1_500_000, 100),
    Shape("10 kB", 60_000, 10_000),
    Shape("5 MB", 120, 5_000_000),
    Shape("1,000 columns", 10_000, 10, 998),
)
IDLE = Shape("idle", 10, 100)


@functools.cache
def _names(count: int) -> list[str]:
    return [f"column{number}" for number in range(count)]


def _identity(batch: Any) -> Any:
    return batch


def _by_id(row: Row) -> tuple[int, Row]:
    return row["id"], row


def _one_key(row: Row) -> tuple[int, Row]:
    return 0, row


def _one_match() -> Dataset[tuple[int, str]]:
    return Dataset.from_items([(0, "match")])


OPERATIONS: dict[str, Callable[[Dataset[Row]], Dataset[Any]]] = {
    "map_batches, lists": lambda rows: rows.map_batches(_identity),
    "map_batches, Arrow": lambda rows: rows.map_batches(_identity, format="arrow"),
    "sort": lambda rows: rows.sort("id", reverse=True, reducers=1),
    "distinct": lambda rows: rows.distinct("id", reducers=1),
    "group_by": lambda rows: rows.group_by(lambda row: row["id"], reducers=1),
    "join, all of one key": lambda rows: _one_match().join(
        rows.map(_one_key), broadcast=False, reducers=1
    ),
    "join, default": lambda rows: _one_match().join(rows.map(_by_id), "left", reducers=1),
}


def main(shapes: Sequence[Shape] = SHAPES) -> None:
    print(f"MiB above the idle size; the aim is {AIM_BYTES >> 20}")
    print(f"{'':24}", *(f"{shape.name:>14}" for shape in shapes))
    with tempfile.TemporaryDirectory() as folder:
        columns = [_peaks(shape, Path(folder, str(at))) for at, shape in enumerate([IDLE, *shapes])]
        for (name, idle_bytes), *cells in zip(*columns, strict=True):
            above = (max(0, peak - idle_bytes) >> 20 for _, peak in cells)
            print(f"{name:24}", *(f"{mib:14,}" for mib in above), flush=True)


def _peaks(shape: Shape, folder: Path) -> Iterator[tuple[str, int]]:
    """Yield the name and the peak memory of each operation on rows of this shape."""
    rows, output = shape.dataset(), folder / "output"
    for name in FORMATS:
        written = _peak_of_write(rows, folder / "file", format=name)
        yield f"write {name}", written
        read = Dataset.read(folder / "file", format=name)
        yield f"read {name}", _peak_of_write(_dropped(read), output)
        shutil.rmtree(folder)
    partitioned = rows.map(lambda row: {**row, "part": row["id"] % 3})
    yield "partition_by", _peak_of_write(partitioned, output, partition_by="part")
    shutil.rmtree(folder)
    for name, operation in OPERATIONS.items():
        yield name, _peak_of_write(_dropped(operation(rows)), output)
        shutil.rmtree(folder)
    for name in ("list", "arrow"):
        with ProcessPoolExecutor(1, multiprocessing.get_context("spawn")) as program:
            peak = program.submit(_peak_of_iteration, shape, name).result()
        yield f"iter_batches, {name}", peak


def _dropped(items: Dataset[Any]) -> Dataset[Any]:
    return items.filter(lambda _: False)


def _peak_of_write(items: Dataset[Any], output: Path, **options: Any) -> int:
    """Write the dataset, and return the peak memory of the largest task."""
    end_processes()
    steps = items.write(output, **ONE_TASK, **options).summary["steps"]
    usages = (step[stage].get("usage", {}) for step in steps for stage in ("map", "reduce"))
    peak: int = max(usage.get("peak_memory_bytes", 0) for usage in usages)
    return peak


def _peak_of_iteration(shape: Shape, batch_format: Any) -> int:
    """Read shuffled batches of about 1 MB (at least 8 rows); return this process's peak memory."""
    size = max(8, 10**6 // (shape.text_bytes + 8 * shape.columns))
    batches = shape.dataset().iter_batches(size, format=batch_format, shuffle_seed=0, **ONE_TASK)
    assert sum(map(len, batches)) == shape.rows
    return peak_bytes(os.getpid())
