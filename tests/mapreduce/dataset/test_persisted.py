"""How persisted datasets are stored, and how a join reads them."""

import contextlib
import datetime
import gc
import io
import math

import pytest

from mapreduce import Dataset
from mapreduce.errors import JobFailed

INLINE = {"runner": "inline"}
ROWS = [{"id": n, "name": f"item {n}", "tags": [n], "at": None} for n in range(50)]


@pytest.mark.parametrize(
    "items",
    [
        ROWS,
        [*ROWS, {"name": "x", "id": 1, "tags": [], "at": datetime.date(2026, 1, 1)}],
        [*ROWS, {"id": 1}, *ROWS],
        [*ROWS, ("key", ROWS[0]), "text"],
        [(n, row) for n, row in enumerate(ROWS)],
        [{1: "one"}, {True: "true"}, {1.0: "float"}],
        [{}, {}],
        [{"n": 1}, {"n": True}, {"n": 1.0}, {"n": (1,)}, {"n": 2**70}],
    ],
    ids=["alike", "other-order", "other-fields", "mixed", "pairs", "equal-names", "empty", "types"],
)
def test_persisted_items_keep_their_types_and_the_order_of_their_fields(items):
    persisted = Dataset.from_items(items).persist(**INLINE)
    assert repr(list(persisted)) == repr(persisted.map(lambda item: item).collect()) == repr(items)


def test_names_of_fields_are_not_stored_for_each_row():
    name = "a long name " * 10
    persisted = Dataset.range(1000).map(lambda n: {name: n}).persist(**INLINE)
    [result] = persisted._node.origins
    assert sum(len(block) for part in result.parts for block in result._read_part(part)) < 20_000


def test_error_shows_the_persisted_row():
    rows = Dataset.from_items(ROWS).persist(**INLINE)
    with pytest.raises(ZeroDivisionError, match="item 7"):
        rows.map(lambda row: 1 / (row["id"] - 7)).collect()


def plan_of(dataset):
    with contextlib.redirect_stdout(io.StringIO()) as printed:
        dataset.explain()
    return printed.getvalue()


LARGE = [(1, "a"), (2.0, "b"), (2, "c"), (math.nan, "d"), (9, "e")] * 100
SMALL = [(1.0, ["x"]), (2, ["y"]), (2, ["z"]), (math.nan, ["n"]), (5, ["w"])]


@pytest.mark.parametrize(
    ("how", "is_left"), [("inner", False), ("inner", True), ("left", False), ("right", True)]
)
def test_join_loads_a_persisted_side_without_a_step_of_its_own(how, is_left):
    def joined(small):
        large = Dataset.from_items(LARGE)
        return small.join(large, how=how) if is_left else large.join(small, how=how)

    small = Dataset.from_items(SMALL)
    direct = joined(small.persist(**INLINE))
    assert "broadcast" in plan_of(direct)
    assert "step 2" not in plan_of(direct)
    assert repr(direct.collect()) == repr(joined(small).collect(**INLINE))


@pytest.mark.parametrize("how", ["inner", "left", "right", "outer", "semi", "anti"])
def test_join_by_field_gives_the_same_rows_with_a_persisted_side(how):
    large = Dataset.from_items([{"id": n % 60, "n": n} for n in range(600)])
    small = Dataset.from_items(ROWS)
    direct = large.join(small.persist(**INLINE), on="id", how=how)
    assert direct.collect() == large.join(small, on="id", how=how).collect(**INLINE)
    assert how != "inner" or "step 2" not in plan_of(direct)


def test_persisted_side_can_serve_two_joins_of_one_task():
    small = Dataset.from_items([(1, "x")]).persist(**INLINE)
    twice = small.join(Dataset.from_items([(1, "a")] * 100).join(small))
    assert twice.collect() == [(1, ("x", ("a", "x")))] * 100


@pytest.mark.slow
def test_keys_of_a_persisted_side_are_checked_even_if_the_task_that_loaded_it_fails(tmp_path):
    def fail_once(pair):
        if not (tmp_path / "failed").exists():
            (tmp_path / "failed").touch()
            raise OSError
        return pair

    small = Dataset.from_items([("1", "x")]).persist(processes=1)
    joined = Dataset.from_items([(1, "a")] * 100).join(small, how="left").map(fail_once)
    with pytest.raises(JobFailed, match="convert the keys of one side"):
        joined.collect()


@pytest.mark.slow
def test_bad_item_of_a_persisted_side_can_be_skipped():
    small = Dataset.from_items([(1, "x"), "no pair"]).persist(processes=1)
    joined = Dataset.from_items([(1, "a")] * 100).join(small)
    assert joined.collect(skip_bad_records=1) == [(1, ("a", "x"))] * 100


def test_job_keeps_its_persisted_side_alive():
    small = Dataset.from_items([(1, "x")]).persist(**INLINE)
    job = Dataset.from_items([(1, "a")]).join(small, broadcast=True).to_job(format="pickle")
    del small
    gc.collect()
    assert list(job.run(**INLINE)) == [(1, ("a", "x"))]


def test_join_is_reused_only_if_the_persisted_side_has_the_same_content(tmp_path, monkeypatch):
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path))

    def run(value):
        small = Dataset.from_items([(1, value)]).persist(**INLINE)
        job = Dataset.from_items([(1, "a")]).join(small, broadcast=True).to_job(reuse=True)
        result = job.run(**INLINE)
        return list(result), "reused" in str(result.notes)

    assert run("x") == ([(1, ("a", "x"))], False)
    assert run("x") == ([(1, ("a", "x"))], True)
    assert run("y")[0] == [(1, ("a", "y"))]


def test_persisted_row_still_contains_itself():
    root = {"name": "root", "children": []}
    root["children"].append({"name": "child", "parent": root})
    trees = Dataset.from_items([root]).persist(runner="inline")
    assert trees.map(lambda tree: tree["children"][0]["parent"] is tree).collect() == [True]
