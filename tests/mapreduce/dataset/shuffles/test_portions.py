"""`per_task` limits how many items each task of an operation receives (its *portion*)."""

import itertools
import os
import random
import re
import signal
import threading
from pathlib import Path

import pyarrow as pa
import pyarrow.parquet as pq
import pytest

from mapreduce import Dataset, context
from mapreduce.engine.runs import portion_limit
from mapreduce.engine.tasks import attempt_output
from mapreduce.errors import BadPair, JobError, JobFailed
from mapreduce.features.reuse import reuser
from tests.mapreduce.dataset.random_tables import (
    KEYS,
    NESTED,
    PipelineGenerator,
    outcome,
    with_copy,
)
from tests.support import lengths

INLINE = {"runner": "inline"}


@pytest.fixture(autouse=True)
def folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path / "cache"))
    Path("in").mkdir()


def lines(values, name="m") -> Dataset:
    """Append lines to a file in the input folder, and return a dataset of the whole folder."""
    with Path("in", name).open("a") as file:
        file.writelines(f"{value}\n" for value in values)
    return Dataset.read("in")


def counted(item):
    context().count(f"items of {context()._task.split}")
    return item


async def awaited(item):
    return counted(item)


def task_sizes(result) -> list[int]:
    return sorted(n for name, n in result.counters.items() if name.startswith("items of "))


CALLS = {
    "map": lambda data, **how: data.map(counted, **how),
    "async": lambda data, **how: data.map(awaited, concurrency=8, **how),
    "memory": lambda data, **how: data.map(counted, memory="2MiB", **how),
    "flat_map": lambda data, **how: data.flat_map(lambda one: [counted(one)] * 2, **how),
    "filter": lambda data, **how: data.filter(lambda one: counted(one) < "5", **how),
    "map_values": lambda data, **how: data.map(lambda n: (n, n)).map_values(counted, **how),
    "lists": lambda data, **how: data.map_batches(lambda ns: map(counted, ns), size=3, **how),
    "tables": lambda data, **how: data.map_batches(
        lambda table: {"n": list(map(counted, table["value"].to_pylist()))}, format="arrow", **how
    ),
    "groups": lambda data, **how: data.flat_map(lambda n: [{"n": n}] * 3).map_groups(
        lambda key, rows: counted(rows), by="n", reducers=1, **how
    ),
}


@pytest.mark.max_cases(slow=3)
@pytest.mark.slow
@pytest.mark.parametrize("call", CALLS)
def test_per_task_limits_task_size_without_changing_the_output(call):
    data = lines(range(10))
    result = CALLS[call](data, per_task=4).write("out", format="pickle", **INLINE)
    assert task_sizes(result) == [2, 4, 4]
    assert list(result) == CALLS[call](data).collect(**INLINE)
    assert len(result.parts) == 1


ORIGINS = {
    "limit": lambda: lines(range(50)).limit(20),
    "sort": lambda: lines(range(20)).sort(reducers=2),
    "union": lambda: lines(range(10)).union(Dataset.range(10, per_task=10).repartition(1)),
    "grid": lambda: Dataset.range(2).flat_map(lambda a: [(a, b) for b in range(10)]),
    "smaller portions": lambda: lines(range(20)).map(int, per_task=1),
    "large items": lambda: lines(range(20)).map(lambda line: line * 100_000),
}


@pytest.mark.max_cases(slow=2)
@pytest.mark.slow
@pytest.mark.parametrize("origin", ORIGINS)
def test_per_task_leaves_at_most_one_short_task_per_upstream_task(origin):
    data = ORIGINS[origin]()
    result = data.map(counted, per_task=3).write("out", format="pickle", **INLINE)
    assert list(result) == data.collect(**INLINE)
    assert set(task_sizes(result)[2:]) == {3}


@pytest.mark.slow
def test_batches_after_per_task_operation_span_its_tasks():
    sizes = lines(range(20)).map(int, per_task=2).map_batches(lambda batch: [len(batch)], size=15)
    assert sizes.collect(**INLINE) == [15, 5]


@pytest.mark.slow
def test_take_matches_full_run_when_per_task_output_has_several_splits():
    large = lines(range(60)).map(lambda line: line.ljust(20_000), per_task=2)
    sizes = large.map_batches(lambda batch: [len(batch)] * len(batch), size=7)
    assert 1 < len((result := sizes.write("out", format="pickle", **INLINE)).parts) < 10
    assert sizes.take(30, **INLINE) == list(result)[:30]


@pytest.mark.slow
def test_take_calls_the_function_only_for_the_first_items():
    data = lines(range(100)).map(lambda line: 6 // (3 - int(line)), per_task=5)
    assert data.take(3, **INLINE) == [2, 3, 6]


@pytest.mark.slow
def test_per_task_tasks_with_equal_items_draw_different_random_numbers():
    lines("xxxx", "a")
    drawn = lines("xxxx").map(lambda _: random.random(), per_task=2)
    assert len(set(drawn.collect(task_per_file=True, **INLINE))) == 8


@pytest.mark.slow
def test_killed_tasks_neither_lose_nor_duplicate_items(tmp_path):
    def dies_once(line):
        if line == "5" and not (mark := tmp_path / f"died in {context()._task.step}").exists():
            mark.touch()
            os.kill(os.getpid(), signal.SIGKILL)
        return line

    data = lines(range(8)).map(dies_once).map(dies_once, per_task=2)
    assert data.collect(processes=2) == list("01234567")
    assert len(list(tmp_path.glob("died in *"))) == 2


def test_explain_shows_per_task_as_a_separate_step(capsys):
    lines("x").map(str.upper, per_task=5, cpus=1).explain()
    assert (
        "step 2 (cpus=1, per_task=5)\n  map     step 1: map(str.upper)" in capsys.readouterr().out
    )


@pytest.mark.slow
def test_items_rejected_in_per_task_operation_are_counted_and_saved():
    digits = lines("1a2b").filter(lambda one: one < "a" or context().reject(one, "bad"), per_task=2)
    result = digits.write("out", format="pickle", rejects=True, **INLINE)
    assert (list(result), result.rejected) == (["1", "2"], {"bad": 2})
    assert sum(one.read_text().count("\n") for one in Path("out").glob("_rejected*")) == 2


# Column types with `per_task` --------------------------------------------------------------------


@pytest.mark.slow
@pytest.mark.parametrize("rows", [0, 4])
def test_per_task_keeps_column_types_even_without_rows(rows):
    table = pa.table({"n": pa.array(range(rows), "int8"), "x": pa.nulls(rows, pa.float32())})
    pq.write_table(table, "in/a.parquet")
    Dataset.read("in").filter(bool, per_task=2).write("out.parquet", **INLINE)
    assert pq.read_table("out.parquet") == table


class WithFunction(PipelineGenerator):
    """A random pipeline that ends with a user function, called with the given `per_task`."""

    def __init__(self, seed: int, folder: Path, per_task: int | None) -> None:
        super().__init__(seed, folder)
        self.is_awkward, self.how = False, {"per_task": per_task}

    def pipeline(self) -> Dataset:
        data = self.files({**self.pools, "x": self.pick(*KEYS, *NESTED)})
        verb = self.pick(self.join, self.sort, self.choose, self.reshape, lambda data, _: data)
        data, form = verb(data, {"reducers": 2}), self.pick("arrow", "pandas", "list")
        called = self.pick(
            data.map(dict, **self.how),
            data.filter(lambda row: row["v"], **self.how),
            data.map_batches(with_copy, format="arrow", **self.how),
            data.map_groups(
                lambda key, rows: rows[:2], by="k", sort="j", format=form, **self.how
            ).sort("k", reducers=1),
        )
        return self.pick(called, called.select("v", "k"))


@pytest.mark.parametrize("seed", lengths.first(range(200), quick=1, in_ci=15))
def test_per_task_does_not_change_results_of_random_pipelines(seed, tmp_path):
    expected, _ = outcome(WithFunction(seed, tmp_path, None), "without")
    assert outcome(WithFunction(seed, tmp_path, 3), "with")[0] == expected


# Reusing results with `per_task` -----------------------------------------------------------------


def with_reuse(data, output="out", **options) -> tuple[list, list[int]]:
    """Run with reuse, and return the items and the number of map tasks that ran in each step."""
    result = data.write(output, format="pickle", overwrite=True, reuse=True, **INLINE | options)
    print(*result.notes, sep="\n")  # pytest shows the notes if the test fails
    stages = (step["map"] for step in result.summary["steps"])
    return list(result), [stage["tasks"] - stage["reused"] for stage in stages]


@pytest.mark.slow
def test_per_task_with_reuse_runs_only_tasks_with_new_lines():
    drawn = lines(range(22)).map(lambda line: (line, random.random()), per_task=5)
    old, _ = with_reuse(drawn, task_per_file=True)
    lines(range(22, 30))
    longer, tasks = with_reuse(drawn, task_per_file=True)
    assert (longer[:20], tasks[1]) == (old[:20], 2)  # the fifth portion has gained items
    lines("abc", "a")
    both, tasks = with_reuse(drawn, task_per_file=True)
    assert (both[3:], tasks[1]) == (longer, 1)
    assert both == drawn.collect(task_per_file=True, **INLINE)


@pytest.mark.long
def test_cluster_reuses_per_task_results_after_a_file_is_prepended(common_cluster):
    drawn = lines(range(6)).map(lambda line: (line, random.random()), per_task=2)
    there = {"runner": "cluster", "cluster": common_cluster.path, "task_per_file": True}
    with_reuse(drawn, "/per-task", **there)
    lines("ab", "a")
    items, tasks = with_reuse(drawn, "/per-task", **there)
    assert (items, tasks[1]) == (drawn.collect(task_per_file=True, **INLINE), 1)


@pytest.mark.long
def test_second_per_task_operation_is_mostly_reused_after_file_is_prepended():
    data = lines(range(120)).map(lambda one: one.ljust(10_000), per_task=2).map(len, per_task=2)
    with_reuse(data, task_per_file=True)
    lines("abc", "a")
    assert with_reuse(data, task_per_file=True)[1][3] < 30


@pytest.mark.max_cases(slow=1)
@pytest.mark.slow
@pytest.mark.parametrize("had_reuse", [True, False])
def test_interrupted_per_task_job_reruns_only_unfinished_tasks(monkeypatch, had_reuse):
    monkeypatch.setattr(reuser, "WORTH_KEEPING_S", 0.0)
    write = attempt_output.AttemptOutput.write
    attempts = itertools.count()

    def interrupted(*arguments):
        if next(attempts) == 4:
            raise KeyboardInterrupt
        write(*arguments)

    monkeypatch.setattr(attempt_output.AttemptOutput, "write", interrupted)
    rows = lines(range(10)).map(lambda line: {"n": int(line), "x": 0}, per_task=2).select("n")
    with pytest.raises(KeyboardInterrupt):
        rows.write("out", format="pickle", reuse=had_reuse, **INLINE)
    assert with_reuse(rows) == ([{"n": n} for n in range(10)], [0, 2, 1])


# `per_task` with the "files" format --------------------------------------------------------------


@pytest.mark.slow
def test_per_task_refuses_input_file_paths_but_accepts_their_contents():
    lines("x")
    files = Dataset.read("in", format="files")
    for paths in files, files.map(list):
        with pytest.raises((JobError, BadPair), match="task_per_file"):
            paths.map(str, per_task=1).collect(**INLINE)
    sizes = files.map_values(Path.read_bytes).map_values(len, per_task=1)
    assert sizes.collect(**INLINE) == [("m", 2)]


@pytest.mark.slow
def test_output_file_paths_are_read_by_the_task_that_created_them():
    def convert(name):
        (path := context().scratch / "same").write_text(counted(name))
        return name, path

    made = lines("abc").map(convert, per_task=2).filter(bool)
    result = made.union(Dataset.from_items([("d", b"d")])).write("out", format="files", **INLINE)
    assert [Path("out", name).read_text() for name in "abcd"] == list("abcd")
    assert task_sizes(result) == [1, 2]


# Errors for invalid uses of `per_task` -----------------------------------------------------------


@pytest.mark.parametrize(
    "wrong",
    [
        lambda data: data.map(str, per_task=0),
        lambda data: data.map(awaited, per_task=2.5),
        lambda data: data.map_batches(list, size=8, per_task=7),
        lambda data: data.map_groups(max, per_task=7),
        lambda data: data.map(lambda _: threading.Lock()).map(str, per_task=1),
        lambda data: data.map(lambda _: threading.Lock(), per_task=1).map(str),
        lambda data: data.map(lambda _: context().input, per_task=1),
    ],
)
def test_errors_caused_by_per_task_mention_the_option(wrong):
    with pytest.raises((JobError, BadPair)) as raised:
        wrong(lines("x")).collect(**INLINE)
    assert re.search(r"\bper_task", str(raised.value))


@pytest.mark.slow
@pytest.mark.parametrize(("tasks", "items"), [(1, "60"), (6, "about 60")])
def test_too_many_tasks_error_suggests_a_per_task_value_that_works(monkeypatch, tasks, items):
    for module in portion_limit, attempt_output:
        monkeypatch.setattr(module, "SPLITS_LIMIT", 12)
    data = Dataset.range(60, per_task=60 // tasks)
    with pytest.raises(JobFailed, match=f"divide {items} items into more than 12 tasks") as raised:
        data.map(abs, per_task=1).collect(**INLINE)
    enough = int(re.findall(r"choose per_task=(\d+)", str(raised.value))[0])
    assert data.map(abs, per_task=enough).collect(**INLINE) == list(range(60))


@pytest.mark.long
def test_per_task_keeps_item_order_across_more_than_ten_thousand_tasks():
    assert lines(range(10_010)).map(int, per_task=1).collect(**INLINE) == list(range(10_010))
