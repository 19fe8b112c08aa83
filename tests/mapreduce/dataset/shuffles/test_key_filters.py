"""Joins whose large side is filtered by the other side's keys return the same rows as DuckDB."""

import random
from collections import Counter
from decimal import Decimal
from pathlib import Path

import duckdb
import msgspec
import pyarrow as pa
import pyarrow.compute as pc
import pyarrow.parquet as pq
import pytest

from dynamo.cli.jobs.job_description import describe
from mapreduce import Cluster, Dataset, context
from mapreduce.api import JOB_INPUTS, Input
from mapreduce.dataset.csv_types.planning import inference
from mapreduce.dataset.plan import filtered_joins, sizes
from mapreduce.dataset.running import actions
from mapreduce.dataset.shuffles import key_filters
from mapreduce.engine.plan import plan_version
from mapreduce.errors import InputChanged, JobFailed
from mapreduce.runners.local import inline
from tests.support import lengths

INLINE = {"runner": "inline", "max_attempts": 1}
JOINS = ("inner", "left", "right", "outer", "semi", "anti")
INTEGERS = [
    pa.array([-128, -1, 0, 1, 2, 7, 127], "int8"),
    pa.array([-(2**63), -1, 0, 1, 2, 7, 2**23, 2**40]),
    pa.array([0, 1, 7, 127, 2**40, 2**64 - 1], "uint64"),
]
OTHER_NUMBERS = [
    pa.array([-1.0, -0.0, 1.0, 2.5, 7.0]),
    pa.array(map(Decimal, ["0.0", "1.0", "2.5", "7.0"])),
    pa.nulls(1),
]
WORDS = ["", "7", "a", "é", "a\0", "long" * 20]
STRINGS = [pa.array(WORDS), pa.array(WORDS, "large_string"), pa.array(WORDS).dictionary_encode()]


@pytest.fixture(autouse=True)
def shuffled_joins(monkeypatch, tmp_path):
    """Make even tiny joins shuffle, and qualify for a key filter."""
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr(sizes, "SMALL_BYTES", -1)
    monkeypatch.setattr(filtered_joins, "MIN_LARGE_BYTES", 0)


@pytest.fixture
def forced(monkeypatch):
    monkeypatch.setattr(filtered_joins, "_pays", lambda *arguments: True)
    monkeypatch.setattr(key_filters, "MAX_KEPT_SHARE", 1)


def stored(folder, name="0", **columns):
    Path(folder).mkdir(exist_ok=True)
    pq.write_table(pa.table(columns), f"{folder}/{name}.parquet")
    return Dataset.read(folder)


@pytest.fixture
def large():
    return stored("large", k=range(5000), v=range(5000))


@pytest.fixture
def small():
    return stored("small", k=[1, 2, 3], w=[0, 1, 1]).filter("w > 0")


def is_filtered(data, **options):
    return "key filter > join(" in actions.explained(data._node, options)


def keys(data, **options):
    return sorted(row["k"] for row in data.collect(**INLINE, **options))


class RandomJoins:
    """A random pipeline of joins and its equivalent SQL. Key types vary from file to file."""

    def __init__(self, seed):
        self.random = random.Random(seed)
        families = [INTEGERS, INTEGERS[:2], INTEGERS + OTHER_NUMBERS, STRINGS]
        self.pools = {
            name: self.random.choice(families) for name in self.random.choice(["k", "kj"])
        }
        self.first_join = JOINS[seed % len(JOINS)]

    def column(self, pools, size):
        pool = self.random.choice(pools)
        return pool.take(pa.array(self.random.choices([*range(len(pool)), None], k=size), "int8"))

    def side(self, name):
        casts = ", ".join(
            f"{key}::{'text' if pools is STRINGS else 'decimal(38, 1)'} as {key}"
            for key, pools in self.pools.items()
        )
        selects = []
        for file in range(self.random.choice([1, 1, 2, 3])):
            size = self.random.choice([0, 3, 30] if file else [4, 30])
            columns = {key: self.column(pools, size) for key, pools in self.pools.items()}
            numbers = pa.array(range(size), "int64")
            stored(name, file, **columns, **{name: numbers, f"{name}_rank": numbers})
            selects.append(f"select {casts}, {name}, {name}_rank from '{name}/{file}.parquet'")
        condition = f"{name}_rank < {self.random.choice([0, 2, 2, 5, 5, 99, 99, 99])}"
        data = Dataset.read(f"file://{Path(name).absolute()}").filter(condition)
        return data, f"from ({' union all '.join(selects)}) where {condition}"

    def check(self, **options):
        data, query = self.side("a")
        fields = ["a"]
        joins = [self.first_join, *self.random.choices(JOINS, k=self.random.randrange(2))]
        for name, how in zip("bc", joins):
            other, other_query = self.side(name)
            data = data.join(other, how, on=list(self.pools), reducers=self.random.choice([1, 3]))
            if how in ("semi", "anti"):
                selected = "l.*"
            else:
                fields.append(name)
                merged_keys = [f"coalesce(l.{key}, r.{key}) as {key}" for key in self.pools]
                selected = ", ".join(merged_keys + fields)
            on = " and ".join(f"l.{key} is not distinct from r.{key}" for key in self.pools)
            join = "full" if how == "outer" else how
            query = f"select {selected} from ({query}) l {join} join ({other_query}) r on {on}"
        data = data.select(*self.pools, *fields)
        assert is_filtered(data, **options) == (set(joins) != {"outer"})
        with duckdb.connect() as database:
            expected = database.sql(query).select(*self.pools, *fields).fetchall()
        rows = data.collect(**options, task_per_file=self.random.random() < 0.5)
        assert Counter(tuple(row.values()) for row in rows) == Counter(expected)


@pytest.mark.parametrize("seed", lengths.first(range(300), quick=1, in_ci=18))
def test_random_joins_agree_with_duckdb(seed, forced):
    RandomJoins(seed).check(**INLINE)


@pytest.mark.long
@pytest.mark.parametrize("seed", lengths.first(range(12), quick=0, in_ci=2))
def test_random_joins_agree_with_duckdb_on_a_cluster(seed, forced, common_cluster):
    with Cluster(common_cluster.path) as cluster:
        RandomJoins(seed).check(cluster=cluster)


@pytest.mark.max_cases(slow=2)
@pytest.mark.slow
@pytest.mark.parametrize("key_of", [int, str, lambda number: number << 32])
def test_key_filter_shuffles_only_matching_rows(key_of):
    large = stored("large", k=list(map(key_of, range(5000))))
    small = stored("small", k=list(map(key_of, [1, 2, 3])), w=[0, 1, 1]).filter("w > 0")
    for joined in large.join(small, on="k"), small.join(large, on="k"):
        result = joined.write("out.parquet", overwrite=True, **INLINE)
        assert sorted(row["k"] for row in result) == [key_of(2), key_of(3)]
        assert result.counters["map_output_records"] < 10


@pytest.mark.parametrize("how", JOINS)
def test_join_side_whose_unmatched_rows_are_kept_is_not_filtered(how, large, small):
    assert is_filtered(large.join(small, how, on="k")) == (how in ("inner", "right", "semi"))


@pytest.mark.slow
def test_key_filter_is_omitted_where_it_would_not_save_work(large, small):
    Path("rows.jsonl").write_text('{"k": 1}\n')
    assert not is_filtered(large.join(Dataset.read("rows.jsonl").filter("k > 0"), on="k"))
    assert not is_filtered(large.join(Dataset.read("small"), on="k"))
    assert not is_filtered(large.join(large.filter("v > 0"), on=["k", "v"]))
    assert not is_filtered(large.map(dict).join(small, on="k"))
    assert not is_filtered(large.join(small, on="k", broadcast=False))


@pytest.mark.slow
def test_key_filter_is_omitted_if_small_side_may_vary_or_reject_rows(large, small, forced):
    for side in (
        small.map(dict),
        small.map_batches(lambda table: table, format="arrow"),
        small.sample(0.5),
        small.filter(pc.field("w") > 0),
        Dataset.read("small", types={"w": lambda value: value}),
        Dataset.read("small", types={"w": int}, on_error="reject"),
    ):
        assert not is_filtered(large.join(side, on="k"))
    assert not is_filtered(large.join(small, on="k"), skip_bad_records=1)


@pytest.mark.parametrize("path", ["-", "keys:a", "scan:a", "http://127.0.0.1/a", JOB_INPUTS])
def test_input_that_can_change_undetected_is_not_read_twice(path):
    assert not filtered_joins.can_read_twice(Input(path), ())


@pytest.mark.slow
def test_key_filter_does_not_rerun_function_before_a_shuffle(large, small):
    def counted(table):
        context().count("rows", len(table))
        return table

    joined = large.join(small.map_batches(counted, format="arrow").distinct("k"), on="k")
    assert is_filtered(joined)
    assert joined.write("out.parquet", **INLINE).counters["rows"] == 2


def write_between_the_reads(monkeypatch, name):
    unite = key_filters.UniteBitmaps.apply

    def write_and_unite(*arguments):
        stored("small", name, k=[9], w=[1])
        return unite(*arguments)

    monkeypatch.setattr(key_filters.UniteBitmaps, "apply", write_and_unite)


@pytest.mark.slow
def test_file_changed_between_key_scan_and_join_fails_the_job(large, small, monkeypatch):
    write_between_the_reads(monkeypatch, "0")
    with pytest.raises(InputChanged):
        keys(large.join(small, on="k"))


@pytest.mark.slow
def test_file_added_between_key_scan_and_join_is_ignored(large, small, monkeypatch):
    write_between_the_reads(monkeypatch, "1")
    assert keys(small.join(large, "left", on="k")) == [2, 3]
    assert Path("small/1.parquet").exists()


@pytest.mark.long
def test_filtered_join_with_reuse_sees_new_keys_of_small_side(large, small):
    joined = large.join(small, on="k")
    assert is_filtered(joined, reuse=True)
    assert keys(joined, reuse=True) == [2, 3]
    assert keys(joined, reuse=True) == [2, 3]
    stored("small", k=[1, 4, 5], w=[0, 1, 1])
    assert keys(joined, reuse=True) == [4, 5]
    stored("small", "1", k=[6], w=[1])
    assert keys(joined, reuse=True) == [4, 5, 6]


@pytest.mark.slow
@pytest.mark.parametrize("has_matches", [False, True])
def test_filtered_join_reports_mismatched_key_types(has_matches, small):
    large = stored("large", k=list(map(str, range(500))))
    if has_matches:
        stored("large", "1", k=range(500))
    joined = large.join(small, on="k")
    assert is_filtered(joined)
    with pytest.raises(JobFailed, match="but number on the right side"):
        keys(joined)


@pytest.mark.slow
def test_filtered_join_checks_the_columns_of_its_small_side(large, small):
    joined = large.join(Dataset.read("small", columns=["k", "town"]).filter("k > 1"), on="k")
    assert is_filtered(joined)
    with pytest.raises(JobFailed, match="no file has the field 'town'"):
        keys(joined)


@pytest.mark.slow
def test_key_filter_does_not_change_random_numbers(large, monkeypatch):
    def draw(row):
        return {**row, f"drawn {len(row)}": random.random()}

    joined = large.join(stored("small", k=range(99)).filter("k > 0"), on="k", reducers=2)
    data = joined.map(draw).shuffle(1).map(draw).sample(0.8)
    assert is_filtered(data)
    filtered = data.collect(**INLINE)
    monkeypatch.setattr(filtered_joins, "MIN_LARGE_BYTES", 1 << 40)
    assert not is_filtered(data)
    assert data.collect(**INLINE) == filtered


@pytest.mark.slow
def test_take_builds_key_filter_from_all_keys(large, small):
    stored("small", "1", k=[0], w=[1])
    rows = large.join(small, on="k").take(3, task_per_file=True, **INLINE)
    assert sorted(row["k"] for row in rows) == [0, 2, 3]


@pytest.mark.slow
@pytest.mark.parametrize("is_recorded", [True, False])
def test_job_file_uses_key_filter_only_if_recorded_at_submission(
    is_recorded, large, small, monkeypatch
):
    Path("job.py").write_text(
        "from mapreduce import Dataset\n"
        'job = Dataset.read().join(Dataset.read("small").filter("w > 0"), on="k").select("v")\n'
    )
    monkeypatch.setattr(filtered_joins, "_pays", lambda *arguments: is_recorded)
    spec, code = describe("joined", Path("job.py"), ("large",), "out.parquet")
    assert len(spec.steps) == 1 + is_recorded
    if not is_recorded:  # release 0.6.0 stored no plan version
        newer = plan_version.KEY, inference.OPTION
        pipeline = {k: v for k, v in spec.code.pipeline.items() if k not in newer}
        old_code = msgspec.structs.replace(spec.code, pipeline=pipeline)
        spec = msgspec.structs.replace(spec, code=old_code)
    monkeypatch.setattr(filtered_joins, "_pays", lambda *arguments: not is_recorded)
    inline.run(spec, code)
    assert sorted(pq.read_table("out.parquet")["v"].to_pylist()) == [2, 3]
