"""Pipelines that every runner is tested with, and their output as computed by plain Python."""

import asyncio
import random
from collections import Counter
from collections.abc import Callable
from dataclasses import dataclass
from typing import Any, NamedTuple

import mapreduce
from mapreduce import Dataset

_draw = random.Random(7)
LINES = [" ".join(f"w{_draw.randrange(40)}" for _ in range(6)) for _ in range(200)]
TEXT = "".join(f"{line}\n" for line in LINES).encode()
COUNTS = Counter(TEXT.decode().split())
PRICES = {f"w{n}": n for n in range(30, 50)}
SPLIT_BYTES = 1500


class Pipeline(NamedTuple):
    """A pipeline and its expected output lines.

    `make` receives a dataset of the lines of `TEXT`, and the options to pass to `persist`.
    """

    name: str
    make: Callable[[Dataset[str], dict[str, Any]], Dataset[Any]]
    expected: list[str]


@dataclass(frozen=True)
class Price:
    word: str
    cents: int


def commonest(lines: Dataset[str], _: Any) -> Dataset[Any]:
    counts = lines.flat_map(str.split).count_by(reducers=3)
    return counts.top(25, key=lambda pair: pair[::-1]).sort(reducers=2)


def joins(lines: Dataset[str], _: Any) -> Dataset[Any]:
    """Build a pipeline with a broadcast join, a shuffled join and a dataset that is used twice."""
    prices = Dataset.from_items([Price(*pair) for pair in PRICES.items()], per_task=10)
    by_word = prices.map(lambda price: (price.word, price))
    words = lines.flat_map(lambda line: [(word, 1) for word in line.split()])
    spent = words.join(by_word).map_values(lambda both: both[1].cents).reduce_by_key("sum")
    rows = spent.join(by_word, "outer", reducers=2).map_values(lambda both: both[0])
    return rows.sort(lambda pair: pair[0])


def rounds(lines: Dataset[str], options: dict[str, Any]) -> Dataset[Any]:
    async def halved(number: int) -> int:
        return await asyncio.sleep(0, number // 2)

    numbers = lines.map_batches(lambda batch: map(len, batch), size=7)
    for _ in range(2):
        numbers = numbers.map(halved).distinct().persist(**options)
    return numbers.union(Dataset.range(2)).sort()


def portions(lines: Dataset[str], _: Any) -> Dataset[Any]:
    words = lines.flat_map(lambda line: [{"word": word} for word in line.split()], per_task=40)
    return words.map_groups(
        lambda word, rows: [(word, len(rows))], by="word", reducers=2, per_task=15
    ).sort(reducers=1)


def retries(lines: Dataset[str], _: Any) -> Dataset[Any]:
    """Build a pipeline whose first line succeeds on a retry and whose last line is rejected."""
    tries: Counter[str] = Counter()

    def flaky(line: str) -> str:
        tries[line] += 1
        if line == LINES[-1] or (line == LINES[0] and tries[line] == 1):
            raise ConnectionError("busy")
        return line

    return lines.map(flaky, retries=1, on_error="reject")


_TOP = sorted(sorted(COUNTS.items(), key=lambda pair: pair[::-1])[-25:])
PIPELINES = [
    Pipeline("commonest", commonest, [f"{word}\t{count}" for word, count in _TOP]),
    Pipeline("joins", joins, [f"{word}\t{COUNTS[word] * n or None}" for word, n in PRICES.items()]),
    Pipeline("portions", portions, [f"{word}\t{count}" for word, count in sorted(COUNTS.items())]),
    Pipeline("retries", retries, LINES[:-1]),
    Pipeline("rounds", rounds, list(map(str, [0, 1, *sorted({len(line) // 4 for line in LINES})]))),
]


def check(pipeline: Pipeline, path: str, output: str, **options: Any) -> None:
    """Run a pipeline over the file `path`, which must contain `TEXT`, and check the output."""
    options["split_bytes"] = SPLIT_BYTES
    result = pipeline.make(Dataset.read(path), options).write(output, **options)
    assert list(result) == pipeline.expected


def check_actions(path: str, **options: Any) -> None:
    lines, options["split_bytes"] = Dataset.read(path), SPLIT_BYTES
    assert lines.filter(LINES[150:].__contains__).take(2, **options) == LINES[150:152]
    batches = lines.map(str.split, cpus=1).union(lines).map_batches(lambda batch: [batch], size=7)
    assert batches.take(6, **options) == batches.collect(**options)[:6]
    sample = Dataset.range(100, per_task=50).sample(0.2)
    assert sample.collect(**options) == sample.collect(runner="inline")
    drawn = Dataset.range(6, per_task=3).map(lambda _: random.random(), per_task=2)
    assert drawn.collect(**options) == drawn.collect(runner="inline")
    check_shuffle(**options)
    check_columns(**options)


def check_shuffle(**options: Any) -> None:
    """Check that both passes of `shuffle` give the same order and seeds as the inline runner."""
    copies = Dataset.range(60, per_task=30).map(lambda number: number % 30)
    shuffled = copies.shuffle(reducers=2).map(lambda number: (number, random.random()))
    assert shuffled.take(50, **options) == shuffled.collect(runner="inline")[:50]


def check_columns(**options: Any) -> None:
    """Check that an empty result keeps its column types through a broadcast join and a shuffle."""
    import pyarrow

    prices = Dataset.from_arrow(pyarrow.table({"word": [*PRICES], "cents": [*PRICES.values()]}))
    none = prices.filter(lambda row: False).rename({"cents": "before"})
    totals = prices.join(none, on="word").aggregate("word", total=("before", "sum"), reducers=2)
    assert totals.to_arrow(**options).schema == pyarrow.schema({"word": "string", "total": "int64"})


class Lengths:
    def __call__(self, rows: list[dict[str, Any]]) -> list[dict[str, Any]]:
        return [row | {"length": len(row["text"])} for row in rows]


def without_w7(line: str) -> Any:
    if "w7" in line.split():
        mapreduce.context().reject(line, "has w7")
    else:
        yield {"text": line, "file": mapreduce.context().input}


def check_cleaning(path: str, output: str, **options: Any) -> None:
    """Check a data-cleaning pipeline: rejects, a batch class, indexes and `write` options."""
    options["split_bytes"] = SPLIT_BYTES
    kept = [line for line in LINES if "w7" not in line.split()]
    rows = Dataset.read(path).flat_map(without_w7).map_batches(Lengths)
    expected = [{"text": line, "file": path, "length": len(line)} for line in kept]
    first = rows.write(output, format="parquet", files=3, rejects=True, **options)
    assert (list(first), len(first.parts)) == (expected, 3)
    assert first.rejected == {"has w7": len(LINES) - len(kept)}
    rejected = Dataset.read(f"{output}/_rejected-*").collect(**options)
    assert [row["item"] for row in rejected] == [line for line in LINES if line not in kept]
    texts = Dataset.read(output).map(lambda row: row["text"]).zip_with_index()
    second = texts.write(output, file_size="1KiB", overwrite=True, **options)
    assert list(second) == [f"{line}\t{index}" for index, line in enumerate(kept)]
    assert len(second.parts) == -(-sum(len(line) + 1 for line in second) // 1024)
