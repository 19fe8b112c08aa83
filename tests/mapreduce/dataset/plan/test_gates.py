"""`skip_bad_records` skips single items of a dataset, and never their neighbours."""

import os
from pathlib import Path
from typing import Any

import pyarrow
import pytest

from mapreduce import Dataset
from mapreduce.errors import JobFailed
from tests.support import lengths

pytestmark = pytest.mark.slow

ROWS = [{"n": n, "k": 0} for n in range(8)]
GOOD = [0, 1, 3, 4, 6, 7]
SKIP: dict[str, Any] = {"skip_bad_records": 1, "max_attempts": 1, "processes": 1}


def check(row):
    if row["n"] not in GOOD:
        raise ValueError("corrupt")
    return row


def check_table(table):
    return pyarrow.Table.from_pylist(list(map(check, table.to_pylist())))


def rows() -> Dataset[Any]:
    return Dataset.from_items(ROWS, per_task=8)


def table() -> Dataset[Any]:
    return Dataset.from_arrow(pyarrow.Table.from_pylist(ROWS))


def joined(how: Any, broadcast: bool) -> Dataset[Any]:
    return Dataset.from_items([{"k": 0}]).map(dict).join(rows(), how, on="k", broadcast=broadcast)


PIPELINES = {
    "limit": lambda: rows().union(rows()).limit(8).map(check),
    "tables": lambda: table().map_batches(check_table, format="arrow"),
    "broadcast join": lambda: joined("inner", True).map(check),
    "per_task": lambda: rows().map(check, per_task=4),
    "repartition": lambda: rows().repartition(2).map(check),
    "top": lambda: rows().top(8, "n").map(check),
    "sort": lambda: rows().sort("k").filter(check),
    "key of top": lambda: rows().sort("k").top(8, lambda row: check(row)["n"]),
    "outer join": lambda: joined("outer", False).map(check),
    "from_arrow": lambda: table().map(check),
    "before a sort": lambda: table().map(check).sort("n", reducers=2),
    "crash": lambda: rows().repartition(1).filter(lambda row: row["n"] in GOOD or os._exit(1)),
}


@pytest.mark.max_cases(slow=2)
@pytest.mark.parametrize("name", lengths.first(list(PIPELINES), quick=0, in_ci=4))
def test_only_bad_items_are_skipped_and_listed_in_summary(name: str, tmp_path: Path) -> None:
    result = PIPELINES[name]().write(output := tmp_path / "out.jsonl", **SKIP)
    assert sorted(row["n"] for row in Dataset.read(output).collect(runner="inline")) == GOOD
    named = sorted(entry["item"] for entry in result.summary["skipped"])
    assert named == ["{'k': 0, 'n': 2}", "{'k': 0, 'n': 5}"]
    assert result.counters["skipped_records"] == 2


def test_skipped_item_without_a_key_is_reported_without_position(tmp_path: Path) -> None:
    async def invert(number):
        return 1 / number

    result = Dataset.range(2, per_task=2).sort().map(invert).write(tmp_path / "out", **SKIP)
    [skipped] = result.summary["skipped"]
    assert (skipped["item"], skipped["position"]) == ("0", "")


def test_only_bad_rows_of_persisted_table_are_skipped() -> None:
    stored = table().select("n").persist(runner="inline")
    kept = stored.map(check).collect(runner="local", **SKIP | {"skip_bad_records": 2})
    assert [row["n"] for row in kept] == GOOD


def test_unwritable_item_is_skipped_without_losing_rest_of_file(tmp_path: Path) -> None:
    items = Dataset.from_items([{"n": 0}, {"n": object()}, {"n": 2}], per_task=3)
    items.write(output := tmp_path / "out.jsonl", file_size="1MB", **SKIP)
    assert Dataset.read(output).collect(runner="inline") == [{"n": 0}, {"n": 2}]


def test_bad_items_of_different_keys_each_count_towards_skip_limit() -> None:
    with pytest.raises(JobFailed, match="more bad records than the 1 "):
        rows().sort("n", reducers=1).map(check).collect(**SKIP)


def test_bad_items_of_one_key_count_once_towards_skip_limit(tmp_path: Path) -> None:
    result = rows().sort("k").map(lambda row: row["missing"]).write(tmp_path / "out", **SKIP)
    assert result.counters["skipped_records"] == len(ROWS)


@pytest.mark.long
def test_a_task_with_two_bad_items_of_one_key_is_reused(tmp_path: Path) -> None:
    checked = rows().repartition(1).map(check)
    checked.write(tmp_path / "first.jsonl", reuse=True, **SKIP)
    result = checked.write(tmp_path / "second.jsonl", reuse=True, **SKIP)
    assert result.summary["steps"][0]["reduce"]["reused"] == 1


@pytest.mark.long
def test_a_cluster_skips_and_rejects_items(common_cluster, capsys) -> None:
    checked = rows().repartition(1).map(check).filter(lambda row: 1 / row["n"], on_error="reject")
    kept = checked.collect(cluster=common_cluster.path, skip_bad_records=1, max_attempts=1)
    assert [row["n"] for row in kept] == GOOD[1:]
    assert "rejected: ZeroDivisionError 1" in capsys.readouterr().err
