"""Compiled pipelines avoid needless steps, reads and memory use, which results alone don't show."""

import asyncio
import gc
import itertools
import operator
from collections import Counter
from pathlib import Path
from typing import Any
from unittest.mock import Mock

import pytest

from mapreduce import Dataset
from mapreduce.dataset.plan import sizes
from mapreduce.dataset.shuffles import joins

pytestmark = pytest.mark.slow

INLINE: Any = {"runner": "inline"}


def plan(dataset: Dataset[Any], capsys: Any) -> str:
    dataset.explain()
    return capsys.readouterr().out


def test_nothing_runs_before_an_action() -> None:
    function = Mock()
    dataset = Dataset.read("missing").map(function).sort(function).join(Dataset.read("missing"))
    assert "step 2" in repr(dataset)
    function.assert_not_called()


def test_only_shuffles_add_steps_to_a_pipeline() -> None:
    counts = Dataset.range(9).map(str).filter(bool).count_by(len).map_values(float).filter(bool)
    assert len(counts.to_job().steps) == 1
    assert len(counts.sort().map(str).to_job().steps) == 2


def test_shuffle_step_does_not_reserve_cpus_or_gpus_of_adjacent_functions() -> None:
    dataset = Dataset.range(9).map(str).map(len, gpus=1).filter(bool).distinct().map(abs, cpus=2)
    steps = dataset.to_job().steps
    assert [(step.gpus, step.cpus, step.reducer is None) for step in steps] == [
        *((1, 0, True), (0, 0, False), (0, 2, True))
    ]


def test_inputs_with_equal_resource_requests_share_a_step() -> None:
    lines = Dataset.read("a", "b", "c").map(str.lower, cpus=1).map(len, gpus=1)
    assert [len(step.inputs) for step in lines.to_job().steps] == [3, 1]


def test_a_dataset_that_is_used_twice_is_computed_once() -> None:
    function = Mock(side_effect=lambda n: (n, n))
    pairs = Dataset.range(5).map(function)
    assert pairs.join(pairs).union(pairs).count(**INLINE) == 10
    assert function.call_count == 5


@pytest.mark.parametrize(
    "aggregate",
    [
        lambda pairs: pairs.count_by(operator.itemgetter(0)),
        lambda pairs: pairs.map(operator.itemgetter(0)).distinct(),
        lambda pairs: pairs.distinct(operator.itemgetter(0)),
        lambda pairs: pairs.top(3),
        lambda pairs: pairs.reduce_by_key(lambda one, other: one + other),
        *(operator.methodcaller("reduce_by_key", name) for name in ("sum", "min", "count", "mean")),
    ],
)
def test_map_tasks_aggregate_before_the_shuffle(aggregate: Any, tmp_path: Path) -> None:
    pairs = Dataset.range(1000, per_task=500).map(lambda n: (n % 3, n / 2))
    result = aggregate(pairs).write(tmp_path / "out", **INLINE)
    assert result.counters["reduce_input_records"] == 6


def test_compiling_twice_gives_the_same_specification() -> None:
    def specification() -> Any:
        pairs = Dataset.from_items([1, 2]).map(lambda n: (n, n)).sample(0.5)
        joined = pairs.join(pairs).join(pairs, "outer").reduce_by_key(lambda one, _: one)
        return joined.to_job()._pickled(output="out", as_objects=False)[0]

    assert specification() == specification()


def test_pipeline_of_600_shuffles_compiles_without_persist() -> None:
    numbers = Dataset.range(3)
    for _ in range(600):
        numbers = numbers.map(abs).distinct()
    assert len(numbers.to_job().steps) == 600


# The work done by `take`, `sample` and `persist` -------------------------------------------------


@pytest.mark.parametrize(("wanted", "most_calls"), [(range(3), 3), ([150, 420], 900)])
def test_take_reads_only_the_beginning_of_the_input(
    wanted: Any, most_calls: int, tmp_path: Path
) -> None:
    (tmp_path / "in").write_text("".join(f"{n:09}\n" for n in range(10_000)))
    parse = Mock(side_effect=int)
    numbers = Dataset.read(tmp_path / "in").map(parse).filter(lambda n: n in wanted)
    assert numbers.take(len(wanted), split_bytes=1000, **INLINE) == list(wanted)
    assert parse.call_count <= most_calls


@pytest.mark.long
def test_take_stops_early_in_operations_with_resource_requests() -> None:
    async def fetch(number: int) -> int:
        assert number < 200
        return -number

    def texts(count: int) -> Dataset[str]:
        return Dataset.range(count).map(fetch, concurrency=2).map(str, memory=1 << 20)

    assert texts(5000).map(len).take(3, **INLINE) == [1, 2, 2]
    sample = texts(200).sample(0.2)
    assert sample.take(5, **INLINE) == sample.collect(**INLINE)[:5]


def test_take_from_huge_range_returns_first_items() -> None:
    assert Dataset.range(10**15).take(2, **INLINE) == [0, 1]


@pytest.mark.parametrize("tasks", [1, 7, 8, 9])
def test_take_returns_all_items_if_fewer_exist_than_requested(tasks: int) -> None:
    last = Dataset.range(tasks, per_task=1).filter(lambda n: n == tasks - 1)
    assert last.take(2, **INLINE) == [tasks - 1]


def test_a_sample_depends_on_its_seed_but_not_on_the_action() -> None:
    numbers = Dataset.range(4000, per_task=1000)
    sample = numbers.sample(0.5)
    chosen = sample.collect(**INLINE)
    assert 1850 < len(chosen) < 2150
    assert (sample.count(**INLINE), sample.take(900, **INLINE)) == (len(chosen), chosen[:900])
    assert numbers.sample(0.5, seed=1).collect(**INLINE) != chosen
    assert len({n % 1000 for n in chosen}) > 900, "each task has numbers of its own"


def test_consecutive_samples_are_independent() -> None:
    assert 30 < Dataset.range(200, per_task=1).sample(0.5).sample(0.5).count(**INLINE) < 70


def test_persisted_items_are_computed_once_and_deleted_with_their_datasets(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("tempfile.tempdir", str(tmp_path))
    function = Mock(side_effect=lambda n: n + 1)
    numbers = Dataset.range(3)
    for _ in range(4):
        numbers = numbers.map(function).persist(**INLINE)
    assert (numbers.collect(), function.call_count) == ([4, 5, 6], 12)
    assert (numbers.count(), numbers.filter(lambda _: False).persist().count()) == (3, 0)
    gc.collect()
    assert len(list(tmp_path.iterdir())) == 1
    del numbers
    gc.collect()
    assert not list(tmp_path.iterdir())


# Broadcast joins and shuffled joins --------------------------------------------------------------


def test_join_side_with_small_files_is_broadcast(tmp_path: Path, capsys: Any) -> None:
    (tmp_path / "small").write_text("a\t1\n")
    with (tmp_path / "large").open("wb") as file:
        file.truncate(sizes.SMALL_BYTES + 1)
    small, large = (Dataset.read(tmp_path / name, format="pairs") for name in ("small", "large"))
    sent = [large.join(small), small.join(large), large.join(small.distinct(), "left")]
    sent += [large.join(large.top(5)), large.join(large, broadcast=True)]
    shuffled = [large.join(large), small.join(large, "left"), large.join(small, "outer")]
    shuffled += [large.join(small.flat_map(list)), large.join(small, broadcast=False)]
    assert ["broadcast" in plan(one, capsys) for one in sent + shuffled] == [True] * 5 + [False] * 5
    assert "shuffle" not in plan(sent[0], capsys)


def test_mutation_of_broadcast_side_is_invisible_to_other_tasks() -> None:
    def marked(pair):
        _, (number, seen) = pair
        seen.append(number)
        return seen

    numbers = Dataset.range(2).map(lambda n: ("a", n))
    joined = numbers.join(Dataset.from_items([("a", [])]), broadcast=True)
    assert joined.map(marked).collect(**INLINE) == [[0], [1]]


@pytest.mark.parametrize("how", ["inner", "left", "outer"])
def test_join_is_correct_when_values_of_a_key_span_several_blocks(
    how: Any, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(joins, "BLOCK_VALUES", 2)
    keys = list(itertools.product([0, 1, 2, 3, 4, 7], repeat=2))
    left, right = ([(key, n) for key in keys for n in range(key[side])] for side in (0, 1))
    expected = Counter(
        (key, values)
        for key in keys
        if {"inner": all(key), "left": key[0], "outer": any(key)}[how]
        for values in itertools.product(range(key[0]) or [None], range(key[1]) or [None])
    )
    joined = Dataset.from_items(left).join(Dataset.from_items(right), how, broadcast=False)
    assert Counter(joined.collect(**INLINE)) == expected


@pytest.mark.long
@pytest.mark.parametrize("hot_side", [0, 1])
def test_hot_join_key_need_not_fit_into_memory(hot_side: int) -> None:
    """One key has 400 MB of values, and the task's memory limit is 150 MiB."""
    hot = Dataset.range(100_000).map(lambda n: ("hot", f"{n:4000}"))
    sides = [Dataset.from_items([("hot", 1), ("hot", 2)])] * 2
    sides[hot_side] = hot
    joined = sides[0].join(sides[1], broadcast=False)
    limits = {"memory_bytes": 16 << 20, "memory_limit_bytes": 150 << 20, "max_attempts": 1}
    assert joined.count(processes=1, **limits) == 200_000


# Async functions in pipelines --------------------------------------------------------------------


def test_async_functions_run_at_the_same_time_and_keep_the_order() -> None:
    async def waiting_for_the_next(number, events={}):  # noqa: B006
        if number < 3:
            await events.setdefault(number + 1, asyncio.Event()).wait()
        events.setdefault(number, asyncio.Event()).set()
        return number, number

    async def is_odd(pair):
        return pair[0] % 2

    async def negated(number):
        return -number

    async def twice(pair):
        for _ in range(2):
            yield pair[1]

    async def summed(numbers):
        return [sum(numbers)]

    pairs = Dataset.range(4, per_task=4).map(waiting_for_the_next, concurrency=4)
    numbers = pairs.filter(is_odd).map_values(negated).flat_map(twice)
    assert numbers.map_batches(summed, size=3).collect(**INLINE) == [-5, -3]
    spec, _ = pairs.to_job()._pickled(output="out", as_objects=False)
    assert not spec.has_backups(spec.steps[0])
