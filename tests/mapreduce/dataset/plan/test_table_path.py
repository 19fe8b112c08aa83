"""Pipelines keep data in Arrow tables from input to output, within the task's memory.

These tests also cover how users learn whether tables or rows were used. `test_random_tables.py`
compares operations on tables with the same operations on rows.
"""

import subprocess
import sys
from datetime import date

import numpy as np
import pyarrow as pa
import pyarrow.parquet as pq
import pytest
from pyarrow.compute import field, starts_with

from mapreduce import Dataset
from mapreduce.data.columnar.tables import ItemTable
from mapreduce.data.formats.parquet.reading import ReadParquet
from mapreduce.data.formats.parquet.writing import ParquetEncoder
from mapreduce.errors import JobError

pytestmark = pytest.mark.slow

INLINE = {"runner": "inline"}
SALES = [
    {"town": "Rome", "day": date(2024, 5, 1), "price": 2.5},
    {"town": None, "day": date(2024, 5, 2), "price": None},
    {"town": "Oslo", "day": date(2024, 5, 1), "price": 8.0},
]


@pytest.fixture(autouse=True)
def in_own_folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)


@pytest.fixture
def without_rows(monkeypatch):
    monkeypatch.delattr(ReadParquet, "_records")
    monkeypatch.delattr(ParquetEncoder, "add")


def stored(name, table, **options):
    pq.write_table(pa.table(table), f"{name}.parquet", **options)
    return Dataset.read(f"{name}.parquet")


@pytest.fixture
def sales(in_own_folder):
    return stored("sales", pa.Table.from_pylist(SALES))


# Inputs and outputs that use Arrow tables directly -----------------------------------------------


def test_typed_partition_columns_are_processed_without_conversion_to_rows(sales, without_rows):
    sales.write("days", partition_by="day", **INLINE)
    first = Dataset.read("days", types={"day": date}, partitions={"day": date(2024, 5, 1)})
    first.aggregate("day", total=("price", "sum")).write("out.parquet", **INLINE)
    assert pq.read_table("out.parquet").to_pylist() == [{"day": date(2024, 5, 1), "total": 10.5}]


def test_delta_table_is_processed_without_conversion_to_rows(without_rows):
    deltalake = pytest.importorskip("deltalake")
    deltalake.write_deltalake("lake", pa.Table.from_pylist(SALES), partition_by="town")
    Dataset.read("lake").sort("town").write("out.parquet", **INLINE)
    assert pq.read_table("out.parquet").to_pylist() == [SALES[1], SALES[2], SALES[0]]


@pytest.mark.parametrize("values", [[1.0, -0.0, None], [True, None, True], ["a/b", "", "é"]])
def test_partition_by_writes_same_files_from_tables_as_from_rows(values):
    rows = stored("in", {"v": values, "n": pa.array([1, None, 3], "int8")})

    def files(dataset, output):
        parts = dataset.write(output, partition_by="v", **INLINE).parts
        return {part: pq.ParquetFile(f"{output}/{part}").read() for part in parts}

    assert files(rows, "tables") == files(rows.map(dict), "rows")


def test_actions_do_not_convert_tables_to_rows(sales, without_rows, monkeypatch):
    kept = sales.sort("price").persist(**INLINE)
    assert (kept.max("day"), kept.mean("price"), kept.count()) == (date(2024, 5, 2), 5.25, 3)
    monkeypatch.delattr(ItemTable, "portions")
    assert kept.to_pandas(["price"]).fillna(0).to_dict("list") == {"price": [0, 2.5, 8]}
    assert [len(table) for table in kept.iter_batches(2, format="arrow")] == [2, 1]


def test_batch_function_may_reuse_its_output_array():
    def into_buffer(batch, buffer=np.zeros(2)):  # noqa: B008
        buffer[:] = batch["value"]
        return {"value": buffer}

    numbers = Dataset.range(6, per_task=6).map_batches(into_buffer, size=2, format="numpy")
    assert numbers.sum("value", **INLINE) == 15


def test_the_sum_of_one_boolean_is_a_number():
    flags = stored("in", {"key": [1, 2, 2], "flag": [True] * 3})
    for rows in flags, flags.map(dict):
        sums = rows.aggregate("key", n=("flag", "sum")).collect(**INLINE)
        assert repr([row["n"] for row in sums]) == "[1, 2]"


def test_only_columns_with_repeated_values_are_dictionary_encoded():
    numbers = np.arange(20_000)
    stored("in", {"id": numbers, "sensor": numbers % 2000}).write("out.parquet", **INLINE)
    group = pq.read_metadata("out.parquet/part-00000.parquet").row_group(0)
    assert [group.column(at).has_dictionary_page for at in (0, 1)] == [False, True]


def test_pipeline_falls_back_to_rows_without_numpy(sales):
    program = """if True:
        import sys
        sys.modules["numpy"] = sys.modules["pandas"] = None
        from pyarrow.compute import field
        from mapreduce import Dataset
        sales = Dataset.read("sales.parquet")
        totals = sales.filter(field("price") > 0).aggregate("day", total=("price", "sum"))
        rows = sales.join(totals, "left", on="day").sort("town", reducers=2)
        result = rows.write("out.parquet", runner="inline")
        print([row["total"] for row in result], sales.count(runner="inline"), *result.notes)
    """
    said = subprocess.check_output([sys.executable, "-c", program], text=True)
    assert said.startswith("[None, 10.5, 10.5] 3") and "numpy is not installed" in said


# Filtering with pyarrow expressions --------------------------------------------------------------


@pytest.mark.parametrize(
    "condition",
    [
        field("price") > 3,
        ~(field("price") > 3),
        starts_with(field("town"), "R"),
        field("town").isin(["Oslo"]) | (field("day") > date(2024, 5, 1)),
    ],
    ids=range(4),
)
def test_filter_expression_gives_same_rows_as_pyarrow(sales, condition):
    expected = pa.Table.from_pylist(SALES).filter(condition)
    for rows in sales, sales.map(dict), Dataset.from_items(SALES, per_task=1):
        assert rows.filter(condition).collect(**INLINE) == expected.to_pylist()
    days = sales.filter(condition).select("day").collect(**INLINE)
    assert days == expected.select(["day"]).to_pylist()


def test_a_field_keeps_its_type_through_a_batch_of_nulls():
    items = [{"user": {"age": 7}}, *[{"user": None}] * 2100]
    kept = Dataset.from_items(items, per_task=len(items)).filter(field("user", "age") > 0)
    assert kept.collect(**INLINE) == items[:1]


def test_filter_expression_leaves_unreferenced_fields_unchanged():
    items = [{"n": 1, "other": {1}}, {"other": "x"}, {"n": 2, "other": 1j}]
    kept = Dataset.from_items(items, per_task=3).filter(field("n") > 0)
    assert kept.collect(**INLINE) == items[::2]


@pytest.mark.parametrize(
    ("condition", "message"),
    [
        (field("prize") > 3, "prize.*none of its fields.*columns="),
        (field("town") > 3, "'town' is string.*types="),
        (field("price") + 1, "not true or false"),
        (field(0) > 1, "by their names"),
    ],
    ids=range(4),
)
def test_invalid_filter_expression_error_names_the_cause(sales, condition, message):
    for rows in sales, sales.map(dict):
        with pytest.raises(JobError, match=message):
            rows.filter(condition).count(**INLINE)


# Reporting whether a pipeline uses tables or rows ------------------------------------------------


def test_explain_marks_switches_between_tables_and_rows(sales, capsys):
    sales.filter(field("price") > 3).sort("day").map(dict).explain()
    sales.map(dict).map_batches(dict, format="numpy").count_by("town").explain()
    assert [line for line in capsys.readouterr().out.splitlines() if "[" in line] == [
        "  map     sales.parquet: [tables] filter(price > 3) > sort('day')",
        "  reduce  [rows] map(dict)",
        "  map     sales.parquet: [rows] map(dict) > [tables] map_batches(dict) > count_by('town')",
        "  reduce  [tables] sum",
    ]


@pytest.mark.parametrize(
    ("other", "reason"),
    [
        (pa.array([1], pa.timestamp("ns")), "the column 'v' has times with nanoseconds"),
        (pa.array(np.ones(1, "float16")), "the column 'v' has the type halffloat"),
        (pa.array([0.5]), "tables disagree on the column 'v': double and int64"),
    ],
)
def test_notes_name_the_column_that_forced_fallback_to_rows(other, reason):
    both = stored("a", {"k": [2], "v": [1]}).union(stored("b", {"k": [1], "v": other}))
    result = both.sort("k").map(dict).select("k").write("out.parquet", **INLINE)
    assert list(result) == [{"k": 1}, {"k": 2}]
    assert any(reason in str(note) for note in result.notes)


# Memory use of Arrow tables ----------------------------------------------------------------------


@pytest.mark.max_cases(slow=1)
@pytest.mark.parametrize("verb", ["sort", "aggregate", "join"])
def test_no_table_outgrows_the_memory_of_its_task(verb, without_rows, monkeypatch):
    size, largest, create = 1500 if verb == "join" else 300_000, [0], ItemTable.__init__

    def measure(table, *arguments):
        create(table, *arguments)
        largest[0] = max(largest[0], table.size_bytes)

    ids = np.random.default_rng(1).permutation(size)
    rows = stored("in", {"id": ids, "same": np.zeros(size), "x": ids / 2}, row_group_size=10_000)
    if verb == "join":  # all rows share one join key, with 1.5 MB on the right side
        other = stored("other", {"same": np.zeros(size), "y": ["y" * 20] * size})
        rows = rows.top(40, "id").join(other.union(*[other] * 29), on="same", broadcast=False)
        rows, expected = rows.count_by("id").select("value"), [30 * size] * 40
    elif verb == "sort":
        rows, expected = rows.sort("x", reducers=1).select("id"), list(range(size))
    else:
        rows = rows.aggregate("id", x=("x", "sum"), reducers=1).select("x")
        expected = [number / 2 for number in range(size)]
    monkeypatch.setattr(ItemTable, "__init__", measure)
    result = rows.write("out.parquet", memory_bytes=1 << 20, **INLINE)
    assert pq.read_table("out.parquet").column(0).to_pylist() == expected
    assert result.counters["spills"] and largest[0] <= 1 << 20
