"""A job that has lost most of its items to errors does not replace an existing output."""

import socket
from pathlib import Path

import pytest

import mapreduce
from mapreduce import Dataset
from mapreduce.errors import JobFailed
from mapreduce.runners.cluster.client import Cluster

pytestmark = pytest.mark.slow

HERE = {"runner": "inline"}
OLD = [{"day": 1, "n": -1}]


@pytest.fixture(autouse=True)
def with_old_output(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    Dataset.from_items(OLD).write("out", partition_by="day", **HERE)


def failing_below(limit):
    def check(row):
        if row["n"] < limit:
            raise TimeoutError
        return row

    return check


def numbers(day=1):
    return Dataset.from_items([{"day": day, "n": n} for n in range(10)], per_task=4)


def by_reader(bad):
    lines = [f"1,{'many' if n < bad else n}" for n in range(10)]
    for name, part in ("a.csv", lines[:3]), ("b.csv", lines[3:]):
        Path(name).write_text("\n".join(["day,n", *part]))
    return Dataset.read("a.csv", "b.csv", types={"day": int, "n": int}, on_error="reject")


def by_invalid_lines(bad):
    lines = ["{" if n < bad else f'{{"day": 1, "n": {n}}}' for n in range(10)]
    Path("in.jsonl").write_text("\n".join(lines))
    return Dataset.read("in.jsonl", on_error="reject")


def by_function(bad):
    return numbers().map(failing_below(bad), on_error="reject")


def by_batches(bad):
    check = failing_below(bad)
    return numbers().map_batches(lambda rows: list(map(check, rows)), size=4, on_error="reject")


def by_async_function(bad):
    async def check(row):
        return failing_below(bad)(row)

    return numbers().map(check, on_error="reject")


def before_persist(bad):
    return by_function(bad).persist(**HERE).map(dict).persist(**HERE)


def before_a_sort(bad):
    return by_function(bad).sort("n", reducers=2)


def write(rows, output="out", **options):
    return len(rows.write(output, partition_by="day", **options, **HERE))


@pytest.mark.max_cases(slow=2)
@pytest.mark.parametrize("overwrite", [True, "partitions"])
@pytest.mark.parametrize(
    "losing",
    [
        *(by_reader, by_invalid_lines, by_function, by_batches, by_async_function),
        *(before_persist, before_a_sort),
    ],
)
def test_output_is_kept_if_more_than_half_is_dropped(losing, overwrite):
    with pytest.raises(JobFailed, match=r"drop 6 of its 10 items.*max_rejects=6"):
        write(losing(6), overwrite=overwrite)
    assert Dataset.read("out").collect(**HERE) == OLD
    assert write(losing(5), overwrite=overwrite) == 5
    assert write(losing(6), overwrite=overwrite, max_rejects=6) == 4


def test_each_operation_is_judged_by_its_own_items():
    few = numbers().filter(lambda row: row["n"] > 6).map(failing_below(9), on_error="reject")
    with pytest.raises(JobFailed, match="drop 2 of its 3 items"):
        write(few.union(by_function(0)), overwrite=True)


def test_job_that_replaces_nothing_may_drop_most_items():
    assert write(by_function(9), "new", overwrite=True) == 1
    assert write(by_function(9), append=True) == 1
    other_day = numbers(day=2).map(failing_below(9), on_error="reject")
    assert write(other_day, overwrite="partitions") == 1


def test_own_calls_of_reject_are_no_errors():
    def keep_last(row):
        return row["n"] == 9 or mapreduce.context().reject(row, "too early")

    assert write(numbers().filter(keep_last, on_error="reject"), overwrite=True) == 1


@pytest.mark.max_cases(slow=2)
@pytest.mark.parametrize("way", ["plain", "sorted", "persisted", "parquet"])
def test_output_is_kept_if_own_rejects_of_most_items_leave_nothing(way):
    def nothing(rejected):
        rows = numbers()
        if way == "parquet":
            rows.write("in.parquet", overwrite=True, **HERE)
            rows = Dataset.read("in.parquet")
        rows = rows.sort("n") if way == "sorted" else rows
        rows = rows.filter(lambda row: row["n"] >= rejected or mapreduce.context().reject(row, "x"))
        return (rows.persist(**HERE) if way == "persisted" else rows).filter(lambda row: False)

    with pytest.raises(JobFailed, match=r"rejected 6 items and has no output.*max_rejects=6"):
        write(nothing(6), overwrite=True, rejects=True)
    assert Dataset.read("out").collect(**HERE) == OLD
    assert write(nothing(6), "new", overwrite=True) == 0
    assert write(nothing(6), overwrite=True, max_rejects=6) == 0


@pytest.mark.parametrize("is_joined_first", [False, True])
def test_output_is_kept_if_own_rejects_empty_a_join_with_a_larger_input(is_joined_first):
    def label(row):
        return mapreduce.context().reject(row, "no answer") or []

    large = Dataset.from_items([{"n": n, "m": 0} for n in range(100)])
    if is_joined_first:
        rows = numbers().join(large, on="n").flat_map(label)
    else:
        rows = numbers().flat_map(label).join(large, on="n")
    with pytest.raises(JobFailed, match="has no output"):
        write(rows, overwrite=True)
    assert Dataset.read("out").collect(**HERE) == OLD


def test_few_errors_do_not_prevent_an_empty_output():
    Path("in.jsonl").write_text('{"n": 0}\n{"n": 1}\n{"n": 2}\n{"n": 3}\n{"n"\n')
    rows = Dataset.read("in.jsonl", on_error="reject")
    inverses = rows.map(lambda row: {"n": 1 / row["n"]}, on_error="reject")
    assert write(inverses.filter("n > 1"), overwrite=True) == 0


@pytest.mark.long
def test_reuse_does_not_repeat_the_failure_of_a_bad_day(monkeypatch, tmp_path):
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path / "cache"))

    def ask(row):
        return row | {"host": socket.gethostname() if row["n"] % 4 else ""}

    def down():
        raise TimeoutError

    rows = numbers().map(ask, on_error="reject")
    with monkeypatch.context() as outage:
        outage.setattr(socket, "gethostname", down)
        with pytest.raises(JobFailed, match="drop 7 of its 10 items"):
            write(rows, overwrite=True, reuse=True)
    assert write(rows, overwrite=True, reuse=True) >= 9


@pytest.mark.long
@pytest.mark.parametrize("output", ["/losses/out", "keys:losses:"])
def test_cluster_keeps_files_and_keys(common_cluster, output):
    def pairs(bad):
        return by_function(bad).map(lambda row: (row["n"], bad))

    with Cluster(common_cluster.path) as cluster:
        pairs(9).write(output, overwrite=True, cluster=cluster)
        with pytest.raises(JobFailed, match="drop 8 of its 10 items"):
            pairs(8).write(output, overwrite=True, cluster=cluster)
        assert Dataset.read(output, format="text").count(cluster=cluster) == 1
