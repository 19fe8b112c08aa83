"""A batch without values does not decide a column's type."""

from datetime import date
from decimal import Decimal

import numpy
import pandas
import pyarrow as pa
import pyarrow.parquet as pq
import pytest

from mapreduce import Dataset, Job, Mapper, Reducer
from mapreduce.errors import JobError, JobFailed

pytestmark = pytest.mark.slow

INLINE = {"runner": "inline"}
NAMES = {2: "two"}


def numbers(per_task=2):
    return Dataset.from_items([{"n": n} for n in range(4)], per_task=per_task)


def with_name(frame):
    return frame.assign(name=[NAMES.get(n, numpy.nan) for n in frame.n])


def with_no_ratio(frame):
    return frame.assign(ratio=numpy.nan)


def written(dataset, tmp_path):
    result = dataset.write(tmp_path / "out.parquet", overwrite=True, **INLINE)
    return pa.concat_tables(pq.read_table(tmp_path / "out.parquet" / name) for name in result.parts)


def tables_of_each_action(dataset, tmp_path):
    batches = dataset.iter_batches(1, format="arrow", **INLINE)
    return [dataset.to_arrow(**INLINE), written(dataset, tmp_path), pa.concat_tables(batches)]


WAYS = {
    "pandas batches": lambda: numbers().map_batches(with_name, format="pandas"),
    "list batches": lambda: numbers().map_batches(lambda rows: with_name(pandas.DataFrame(rows))),
    "dict of Series": lambda: numbers().map_batches(
        lambda frame: dict(with_name(frame).items()), format="pandas"
    ),
    "groups": lambda: numbers().map_groups(
        lambda key, frame: with_name(frame), by="n", format="pandas", reducers=3
    ),
    "from_arrow": lambda: Dataset.from_arrow(with_name(pandas.DataFrame({"n": [0, 1]}))).union(
        Dataset.from_arrow(with_name(pandas.DataFrame({"n": [2, 3]})))
    ),
    "replaced floats": lambda: (
        numbers().map(lambda row: {**row, "name": 0.5}).map_batches(with_name, format="pandas")
    ),
}


@pytest.mark.max_cases(slow=2)
@pytest.mark.parametrize("way", WAYS)
def test_batch_of_missing_values_takes_the_type_of_other_batches(way, tmp_path):
    dataset = WAYS[way]()
    for table in tables_of_each_action(dataset, tmp_path):
        assert table.sort_by("n")["name"].to_pylist() == [None, None, "two", None]
    assert dataset.schema(**INLINE).field("name").type in (pa.string(), pa.large_string())


def test_sql_treats_an_assumed_type_as_unknown():
    named = numbers().map_batches(with_name, format="pandas")
    for dataset in named, named.persist(**INLINE):
        assert dataset.filter("name like 't%'").collect(**INLINE) == [{"n": 2, "name": "two"}]


def test_sql_keeps_the_types_of_timestamps_and_of_columns_that_are_passed_through():
    table = pa.table({"price": pa.nulls(1, pa.float64()), "day": pa.nulls(1, pa.string())})
    dataset = Dataset.from_arrow(table).map_batches(
        lambda frame: frame.assign(day=pandas.to_datetime(frame.day)), format="pandas"
    )
    rows = dataset.with_columns({"price": "coalesce(price, 0)::text", "day": "year(day)"})
    assert rows.collect(**INLINE) == [{"price": "0.0", "day": None}]


def in_pandas(way, values, function):
    """Apply a function to three rows, of which only the second has a value in `x`."""
    rows = Dataset.from_arrow(pa.table({"n": range(3), "x": [None, values, None]}))
    if way == "batches":
        return rows.map_batches(function, format="pandas", size=1)
    if way == "groups":
        return rows.map_groups(lambda n, frame: function(frame), by="n", format="pandas")
    return rows.map_groups(
        lambda n, frame: function(frame).to_dict("records"), by="n", format="pandas"
    )


def recoded(function):
    return lambda frame: frame.assign(x=frame.x.map(function, na_action="ignore"))


@pytest.mark.max_cases(slow=4)
@pytest.mark.parametrize("way", ["batches", "groups", "items"])
@pytest.mark.parametrize(
    ("value", "function", "expression", "expected"),
    [
        (date(2024, 5, 1), lambda frame: frame, "year(x)", 2024),
        (Decimal("2.50"), lambda frame: frame, "round(x)", 3),
        (2.0, recoded(lambda code: f"L{code:.0f}"), "x = 'L2'", True),
        (2.0, recoded(lambda code: date(2024, int(code), 1)), "month(x)", 2),
        (date(2024, 5, 1), recoded(lambda day: f"{day:%B}"), "upper(x)", "MAY"),
        (
            date(2024, 5, 1),
            lambda frame: frame.assign(due=frame.x, paid=frame.x),
            "year(due) + day(paid)",
            2025,
        ),
    ],
)
def test_batch_without_values_does_not_fail_sql(way, value, function, expression, expected):
    results = in_pandas(way, value, function)
    for dataset in results, results.persist(**INLINE), results.sort("n"):
        rows = dataset.with_columns({"y": expression}).sort("n").collect(**INLINE)
        assert [row["y"] for row in rows] == [None, expected, None]


@pytest.mark.parametrize("way", ["batches", "groups"])
def test_copy_of_an_assumed_type_is_assumed_too(way, tmp_path):
    copied = in_pandas(way, 2.0, recoded("L{:.0f}".format)).with_columns({"y": "x"})
    assert copied.filter("y = 'L2'").count(**INLINE) == 1
    for table in tables_of_each_action(copied, tmp_path):
        assert table.sort_by("n")["y"].to_pylist() == [None, "L2", None]


@pytest.mark.parametrize("way", ["batches", "groups"])
def test_column_of_objects_without_values_keeps_its_type(way):
    prices = in_pandas(way, Decimal("2.50"), lambda frame: frame)
    rows = prices.with_columns({"x": "coalesce(x, '9.99')"}).sort("n").collect(**INLINE)
    assert [row["x"] for row in rows] == [Decimal("9.99"), Decimal("2.50"), Decimal("9.99")]


def test_type_error_in_a_batch_with_values_still_fails():
    with pytest.raises(JobError, match="can't compute year"):
        in_pandas("batches", 2.0, lambda frame: frame).filter("year(x) = 1").collect(**INLINE)


def test_result_without_any_value_keeps_the_assumed_type(tmp_path):
    dataset = numbers().map_batches(with_no_ratio, format="pandas")
    derived = dataset.with_columns({"ratio": "ratio * 2"})
    for result in dataset, derived, derived.aggregate("n", ratio=("ratio", "max")):
        schemas = [table.schema for table in tables_of_each_action(result, tmp_path)]
        for schema in (*schemas, result.schema(**INLINE)):
            assert schema.field("ratio").type == pa.float64()
            assert not schema.field("ratio").metadata


@pytest.mark.parametrize("between", [lambda rows: rows, lambda rows: rows.map(dict)])
def test_next_function_receives_the_assumed_type(between):
    dataset = between(numbers().map_batches(with_no_ratio, format="pandas"))
    logs = dataset.map_batches(lambda frame: numpy.log(frame[["ratio"]]), format="pandas")
    assert logs.collect(**INLINE) == [{"ratio": None}] * 4


@pytest.mark.parametrize("dtype", ["Float64", "float32"])
def test_declared_type_of_a_batch_without_values_stays(dtype, tmp_path):
    def declared(frame):
        named = with_name(frame)
        return named if named.name.count() else named.astype({"name": dtype})

    with pytest.raises(JobFailed, match="no common type"):
        written(numbers().map_batches(declared, format="pandas"), tmp_path)


class Naming(Mapper):
    def map_table(self, table):
        return with_name(pandas.DataFrame({"n": list(map(int, table["line"].to_pylist()))}))


@pytest.mark.parametrize("reducer", [None, Reducer])
@pytest.mark.parametrize("number", [2, 3])
def test_data_frames_of_a_job_follow_the_same_rule(number, reducer, tmp_path):
    (tmp_path / "a.txt").write_text("1")
    (tmp_path / "b.txt").write_text(str(number))
    job = Job("naming", mapper=Naming, reducer=reducer, output_format="parquet", task_per_file=True)
    job.run(tmp_path / "*.txt", output=tmp_path / "out", **INLINE)
    values = pq.read_table(tmp_path / "out")["value"]
    assert set(values.to_pylist()) == {None, NAMES.get(number)}
    assert pa.types.is_floating(values.type) == (number not in NAMES)


def test_schema_covers_the_first_rows_of_several_tasks():
    rows = [{"town": None, "price": 8}, {"town": "Rome", "price": 2.5, "paid": True}]
    assert Dataset.from_items(rows).schema(**INLINE) == pa.Table.from_pylist(rows[1:]).schema
    late = Dataset.range(3000, per_task=512).map(lambda n: {"early" if n < 1024 else "late": n})
    assert late.schema(**INLINE).names == ["early"]
    with pytest.raises(JobError, match="give the values of each field one type"):
        Dataset.from_items([1, "a"]).schema(**INLINE)


def test_to_pandas_takes_a_string_as_one_column_name():
    rows = Dataset.from_items([{"town": "Oslo", "price": 8}])
    assert rows.to_pandas("price", **INLINE).to_dict("list") == {"price": [8]}
    assert list(Dataset.range(1).to_pandas("price", **INLINE)) == ["price"]
    points = Dataset.from_arrow(pa.table({"x": [1], "y": [2], "z": [3]}))
    assert points.to_pandas("xy", **INLINE).to_dict("list") == {"x": [1], "y": [2]}
    assert list(points.filter("x > 1").to_pandas("xy", **INLINE)) == ["x", "y"]
    assert list(Dataset.range(0).to_pandas("price", **INLINE)) == ["price"]


def test_recoded_column_does_not_get_its_old_type_back():
    def recode(frame):
        return frame.assign(n=[NAMES.get(n) for n in frame.n])

    names = numbers().map_batches(recode, format="pandas", size=1)
    rows = names.with_columns({"n": "coalesce(n, '000')"}).collect(**INLINE)
    assert [row["n"] for row in rows] == ["000", "000", "two", "000"]
