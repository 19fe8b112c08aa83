"""Long pipelines and deeply nested values give their result, or an error that says what to do."""

import json
import resource
import sys

import pyarrow as pa
import pyarrow.parquet as pq
import pytest

from dynamo import files
from mapreduce import Cluster, Dataset
from mapreduce.dataset.plan import call_stack
from mapreduce.errors import JobError, JobFailed

pytestmark = pytest.mark.slow

INLINE = {"runner": "inline", "max_attempts": 1}


def raised(row):
    return {"score": row["score"] + 1}


async def raised_later(row):
    return raised(row)


def raised_table(table):
    return {"score": [score + 1 for score in table["score"].to_pylist()]}


OPERATIONS = {
    "map": lambda rows, _: rows.map(raised),
    "lists": lambda rows, _: rows.map_batches(lambda batch: map(raised, batch), retries=1),
    "rows and tables": lambda rows, number: (
        rows.map(raised) if number % 2 else rows.map_batches(raised_table, format="arrow")
    ),
    "with_columns": lambda rows, _: rows.with_columns({"score": "score + 1"}),
    "flat_map": lambda rows, _: rows.flat_map(lambda row: [raised(row)], on_error="reject"),
    "async": lambda rows, _: rows.map(raised_later),
}


def repeated(operation, count):
    rows = Dataset.from_items([{"score": 0}])
    for number in range(count):
        rows = OPERATIONS[operation](rows, number)
    return rows


@pytest.mark.long
@pytest.mark.parametrize("operation", OPERATIONS)
def test_task_applies_a_thousand_operations(operation):
    limits = sys.getrecursionlimit(), resource.getrlimit(resource.RLIMIT_STACK)
    assert repeated(operation, 1000).collect(**INLINE) == [{"score": 1000}]
    assert (sys.getrecursionlimit(), resource.getrlimit(resource.RLIMIT_STACK)) == limits


def endless_sort(row):
    return sorted([row], key=endless_sort)


@pytest.mark.long
@pytest.mark.skipif(sys.platform != "linux", reason="a running process can't enlarge its stack")
def test_endless_recursion_after_a_long_chain_does_not_crash():
    with pytest.raises(JobFailed, match="RecursionError"):
        repeated("map", 200).map(endless_sort).collect(processes=1, max_attempts=1)


def test_longer_chain_is_refused_before_the_job_starts(monkeypatch):
    monkeypatch.setattr(call_stack, "MAX_OPERATIONS", 3)
    with pytest.raises(JobError, match=r"4 operations in a row .* map\(raised\).* persist\(\)"):
        repeated("map", 4).explain()
    halves = repeated("map", 2).persist(**INLINE).map(raised).map(raised)
    assert halves.collect(**INLINE) == [{"score": 4}]


def nested(depth, wrap=lambda value: {"reply": value}):
    value = 1
    for _ in range(depth):
        value = wrap(value)
    return value


def in_list(value):
    return [value]


@pytest.mark.parametrize("value", [nested(255), nested(255, in_list)], ids=["dicts", "lists"])
def test_distinct_accepts_the_deepest_json(value, tmp_path):
    (tmp_path / "in.jsonl").write_text(f"{json.dumps({'thread': value})}\n" * 2)
    assert Dataset.read(tmp_path / "in.jsonl").distinct().collect(**INLINE) == [{"thread": value}]


@pytest.mark.parametrize(
    ("deepest", "too_deep"),
    [(nested(98), nested(99)), (nested(49, in_list), [nested(97)])],
    ids=["dicts", "lists"],
)
def test_parquet_output_is_readable_or_refused(deepest, too_deep, tmp_path):
    rows = [{"id": 1, "thread": deepest}]
    Dataset.from_items(rows).write(tmp_path / "good.parquet", **INLINE)
    assert Dataset.read(tmp_path / "good.parquet").sort("id").collect(**INLINE) == rows
    with pytest.raises(JobError, match="the column 'thread' is nested 99 levels deep"):
        Dataset.from_items([{"thread": too_deep}]).write(tmp_path / "bad.parquet", **INLINE)


def test_from_arrow_names_a_column_that_is_too_deep():
    rows = [{"thread": nested(63)}]
    assert Dataset.from_arrow(pa.Table.from_pylist(rows)).collect(**INLINE) == rows
    with pytest.raises(JobError, match="the column 'thread' is nested more than 63 levels"):
        Dataset.from_arrow(pa.table({"thread": [nested(64)]}))


def test_sql_names_a_field_that_is_too_deep():
    rows = Dataset.from_items([{"thread": nested(70)}]).with_columns({"copy": "thread"})
    with pytest.raises(JobError, match=r"can't compute thread: .* nested too deeply for SQL"):
        rows.collect(**INLINE)


@pytest.mark.long
@pytest.mark.parametrize("runner", ["local", "cluster"])
def test_other_runners_accept_long_deep_and_wide_pipelines(runner, common_cluster, tmp_path):
    wide = pa.table({f"gene{number}": range(100) for number in range(500)})
    pq.write_table(wide, tmp_path / "genes.parquet")
    with Cluster(common_cluster.path) as cluster:
        how = {"cluster": cluster} if runner == "cluster" else {"processes": 1}
        with (tmp_path / "genes.parquet").open("rb") as file:
            files.write(cluster.store, f"/{runner}/genes.parquet", file)
        path = "/cluster/genes.parquet" if runner == "cluster" else tmp_path / "genes.parquet"
        copy = Dataset.read(path).write(f"{path}.copy", format="parquet", **how)
        assert copy.summary["steps"][0]["map"]["tasks"] == 1
        assert list(copy) == wide.to_pylist()
        assert repeated("with_columns", 1000).collect(**how) == [{"score": 1000}]
        rows = [{"thread": nested(255)}]
        assert Dataset.from_items(rows * 2).distinct().collect(**how) == rows
