"""Tests that `total_order` produces evenly sized partitions for many kinds of input."""

import gzip
import json
import random
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

import pyarrow.csv
import pyarrow.parquet
import pytest

from mapreduce import Job, Mapper, Reducer, Step
from mapreduce.data.formats.delimited import row_borders
from mapreduce.engine.shuffle import sampling
from mapreduce.engine.shuffle.reservoir import Reservoir
from mapreduce.job import Runner
from tests.support import lengths

pytestmark = pytest.mark.slow


class Lines(Mapper):
    def map(self, key, value):
        yield value, 1


class Rare(Mapper):
    """A mapper that emits one line in twenty."""

    def map(self, key, value):
        if int(value) % 20 == 7:
            yield value, 1


class Many(Mapper):
    def map_batch(self, records):
        for _, line in records:
            yield from ((f"{line} {number}", 1) for number in range(5))


class Fields(Mapper):
    def map(self, key, value):
        yield value[0], 1


class Numbers(Mapper):
    def map(self, key, value):
        yield value * 7919 % 100_003, 1


class Swap(Mapper):
    def map(self, key, value):
        yield int(key) * 31 % 10_007, value


class Same(Reducer):
    def reduce(self, key, values):
        yield from ((key, value) for value in values)


class Size(Reducer):
    """A reducer that emits the number of pairs in its partition."""

    def setup(self):
        self.size = 0

    def reduce(self, key, values):
        self.size += sum(values)

    def cleanup(self):
        yield "size", self.size


def partition_skew(*inputs: Path | str, reducers: int = 4, **fields: Any) -> float:
    """Run a sorting job, and return the largest partition's size divided by the mean size."""
    last = {"mapper": Lines, "reducer": Size, "reducers": reducers, "total_order": True}
    steps = [*fields.pop("before", ()), Step(**last | fields.pop("last", {}))]
    sizes = [size for _, size in Job("sizes", steps=steps, **fields).run(*inputs, runner="inline")]
    assert len(sizes) == reducers
    return max(sizes) * reducers / sum(sizes)


def write(path: Path, lines: Iterator[str]) -> Path:
    path.parent.mkdir(exist_ok=True)
    text = "".join(f"{line}\n" for line in lines).encode()
    path.write_bytes(gzip.compress(text, 1) if path.suffix == ".gz" else text)
    return path


def numbers(count: int = 20_000) -> Iterator[str]:
    return (f"{number:08d}" for number in range(count))


def shuffled(count: int = 20_000) -> Iterator[str]:
    return iter(random.Random(1).sample(list(numbers(count)), count))


@pytest.mark.max_cases(slow=1)
@lengths.each(make=[numbers, shuffled], reducers=[2, 7, 200])
def test_total_order_partitions_are_even_for_sorted_and_shuffled_files(
    tmp_path: Path, make: Callable[[], Iterator[str]], reducers: int
) -> None:
    assert partition_skew(write(tmp_path / "lines", make()), reducers=reducers) < 1.3


@pytest.mark.long
@pytest.mark.parametrize("make", [numbers, shuffled])
def test_partitions_are_even_when_only_parts_of_a_file_are_sampled(
    tmp_path: Path, make: Callable[[int], Iterator[str]]
) -> None:
    long = (f"{line}{'.' * 150}" for line in make(30_000))
    path = write(tmp_path / "long", long)
    assert partition_skew(path, last={"descending": True}) < 1.3
    assert partition_skew(path, split_bytes=1 << 20) < 1.3


def test_partitions_are_even_despite_uneven_file_and_line_sizes(tmp_path: Path) -> None:
    chosen = random.Random(2)
    lines = numbers(40_000)
    for number in range(100):
        count = 10_000 if number == 50 else chosen.randrange(100)
        some = [next(lines) + "x" * (number > 50) * 80 for _ in range(count)]
        write(tmp_path / "in" / f"{number:03d}{'.gz' * (number % 7 == 3)}", iter(some))
    assert partition_skew(tmp_path / "in") < 1.3
    assert partition_skew(tmp_path / "in", split_bytes=20_000) < 1.3
    assert partition_skew(tmp_path / "in", task_per_file=True) < 1.3


def test_partitions_are_even_for_unsplittable_files(tmp_path: Path) -> None:
    assert partition_skew(write(tmp_path / "a.gz", numbers())) < 1.3
    rows = (f'{line},"a ""b"""' for line in numbers())
    path = write(tmp_path / "a.csv", rows)
    assert partition_skew(path, last={"mapper": Fields}, input_format="csv") < 1.3


def test_partitions_are_even_whether_mapper_emits_few_or_many_keys(tmp_path: Path) -> None:
    path = write(tmp_path / "lines", numbers(30_000))
    assert partition_skew(path, last={"mapper": Rare}) < 1.3
    path = write(tmp_path / "fewer", numbers(4000))
    assert partition_skew(path, last={"mapper": Many}) < 1.3


@pytest.mark.long
def test_partitions_are_even_for_range_input_and_earlier_step_output(tmp_path: Path) -> None:
    assert partition_skew("range:30000:each=500", last={"mapper": Numbers}) < 1.3
    path = write(tmp_path / "lines", numbers())
    earlier = Step(mapper=Lines, reducer=Same, reducers=3)
    assert partition_skew(path, before=[earlier], last={"mapper": Swap}) < 1.3


def test_summary_names_a_key_that_makes_partitions_uneven(tmp_path: Path) -> None:
    lines = [*numbers(3000), *["00001500"] * 3000]
    path = write(tmp_path / "lines", iter(lines))
    job = Job("half", mapper=Lines, reducer=Size, reducers=4, total_order=True)
    result = job.run(path, runner="inline")
    [step] = result.summary["steps"]
    assert step["sample"]["heavy_keys"] == [
        {"key": "'00001500'", "share": pytest.approx(0.5, abs=0.05)}
    ]
    sizes = sorted(size for _, size in result)
    assert sizes[-1] < 3300 and sizes[0] >= 500
    even = job.run(write(tmp_path / "even", numbers()), runner="inline")
    assert "heavy_keys" not in even.summary["steps"][0]["sample"]


@pytest.mark.max_cases(slow=1)
@pytest.mark.parametrize("runner", ["inline", "local"])
def test_partition_boundaries_are_the_same_in_every_run(tmp_path: Path, runner: Runner) -> None:
    path = write(tmp_path / "lines", shuffled(5000))
    job = Job("same", mapper=Lines, reducer=Size, reducers=9, total_order=True, split_bytes=9000)
    sizes = [size for _, size in job.run(path, runner=runner)]
    assert sizes == [size for _, size in job.run(path, runner="inline")]


class Ids(Mapper):
    def map(self, key, value):
        yield int(value["id"]), 1


@pytest.mark.max_cases(slow=1)
@pytest.mark.parametrize("name", ["rows.parquet", "rows.csv", "small-files"])
def test_sampling_reads_only_some_sections_of_a_large_input(tmp_path, monkeypatch, name) -> None:
    monkeypatch.setattr(sampling, "WHOLE_BYTES", 0)
    monkeypatch.setattr(row_borders, "CELL_BYTES", 1024)
    count, path = 20_000, tmp_path / name
    table = pyarrow.table({"id": range(count), "text": ['two\n"lines"'] * count})
    if name == "rows.parquet":
        pyarrow.parquet.write_table(table, path, row_group_size=100)
    elif name == "rows.csv":
        pyarrow.csv.write_csv(table, path)
    else:
        for at in range(0, count, 100):
            write(path / f"{at:05}.jsonl.gz", map(json.dumps, table.slice(at, 100).to_pylist()))
    sampled = []
    add = Reservoir.add

    def counted(self, path, batch):
        sampled.append(batch.size)
        add(self, path, batch)

    monkeypatch.setattr(Reservoir, "add", counted)
    options = {"input_format": "auto:split=yes", "split_bytes": 1 << 20}
    assert partition_skew(path, reducers=2, last={"mapper": Ids}, **options) < 1.3
    assert count / 20 < sum(sampled) < count / 6
