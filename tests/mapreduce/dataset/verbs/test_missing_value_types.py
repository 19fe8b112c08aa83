"""A missing value has its column's type in every source, as it does in an Arrow table."""

import json
import sqlite3
from contextlib import closing
from datetime import UTC, datetime, timedelta, timezone
from decimal import Decimal

import pandas
import pyarrow
import pytest

from mapreduce import Dataset
from mapreduce.errors import JobFailed

pytestmark = pytest.mark.slow

INLINE = {"runner": "inline"}
TOKYO = timezone(timedelta(hours=9))
TYPES = {"zoned": datetime, "naive": datetime, "price": Decimal}
ROWS = [
    {"id": 1, "zoned": None, "naive": None, "price": None},
    {
        "id": 2,
        "zoned": datetime(2024, 3, 2, 10, tzinfo=TOKYO),
        "naive": datetime(2024, 3, 2, 10),
        "price": Decimal("2.50"),
    },
    {"id": 3, "zoned": None, "naive": None, "price": None},
]
SCHEMA = pyarrow.schema(
    {
        "id": pyarrow.int64(),
        "zoned": pyarrow.timestamp("us", "+09:00"),
        "naive": pyarrow.timestamp("us"),
        "price": pyarrow.decimal128(18, 2),
    }
)


def csv_file(folder, rows=ROWS, name="in.csv"):
    lines = (",".join(str(value or "") for value in row.values()) for row in rows)
    (folder / name).write_text("\n".join([",".join(ROWS[0]), *lines, ""]))
    return folder / name


def json_file(folder, rows=ROWS, name="in.jsonl"):
    (folder / name).write_text("".join(json.dumps(row, default=str) + "\n" for row in rows))
    return folder / name


def file_for_each_row(folder):
    files = [csv_file(folder, [row], f"{row['id']}.csv") for row in ROWS]
    return Dataset.read(*files, types=TYPES)


def large_csv(folder):
    padding = [{**ROWS[0], "id": 10**15}] * 6000
    return Dataset.read(csv_file(folder, padding + ROWS), types=TYPES).filter("id < 4")


def database(folder):
    sqlite3.register_converter("as_moment", lambda text: datetime.fromisoformat(text.decode()))
    sqlite3.register_converter("as_text_decimal", lambda text: Decimal(text.decode()))
    with closing(sqlite3.connect(":memory:", detect_types=sqlite3.PARSE_DECLTYPES)) as connection:
        connection.execute(
            "create table t (id int, zoned as_moment, naive as_moment, price as_text_decimal)"
        )
        texts = [[value and str(value) for value in row.values()] for row in ROWS]
        connection.executemany("insert into t values (?, ?, ?, ?)", texts)
        return Dataset.from_database(connection, "select * from t", per_task=1)


SOURCES = {
    "declared CSV": lambda folder: Dataset.read(csv_file(folder), types=TYPES),
    "inferred CSV": lambda folder: Dataset.read(csv_file(folder), types={"price": Decimal}),
    "unsampled CSV": lambda folder: Dataset.read(
        csv_file(folder), types={"id": int, **TYPES}, infer_types=False
    ),
    "file for each row": file_for_each_row,
    "large CSV": large_csv,
    "JSON": lambda folder: Dataset.read(json_file(folder), types=TYPES),
    "pandas": lambda folder: Dataset.from_pandas(pandas.DataFrame(ROWS), per_task=1),
    "database": database,
}


def left_join(rows, broadcast):
    ids = Dataset.from_arrow(pyarrow.table({"id": [1, 2, 4]}))
    return ids.join(rows, on="id", how="left", broadcast=broadcast)


def aggregated(rows):
    return rows.aggregate(
        "id", zoned=("zoned", "max"), naive=("naive", "min"), price=("price", "sum")
    )


def computed(rows):
    later = {name: f"{name} + interval 1 day" for name in ("zoned", "naive")}
    return rows.with_columns({**later, "price": "price * 1.5"})


OPERATIONS = {
    "none": lambda rows: rows,
    "aggregate": aggregated,
    "with_columns": computed,
    "both": lambda rows: computed(aggregated(computed(rows))),
    "persist": lambda rows: rows.persist(**INLINE),
    "join": lambda rows: left_join(rows, broadcast=False),
    "broadcast join": lambda rows: left_join(rows, broadcast=True),
    "pandas groups": lambda rows: rows.map_groups(lambda _, df: df, by="id", format="pandas"),
    "pandas batches": lambda rows: rows.map_batches(lambda df: df, format="pandas", size=2),
}
FORMS = [
    "coalesce(zoned, '2030-01-01')",
    "coalesce(zoned, '2030-01-01 00:00+02:00')",
    "coalesce(zoned, date '2030-01-01')",
    "coalesce(zoned, $day)",
    "coalesce(naive, '2030-01-01')",
    "coalesce(year(zoned), 0)",
    "coalesce(price, '9.99')",
    "coalesce(price, 0)",
    "coalesce(price, 0.5)",
    "coalesce(price, 0) * 1.19",
    "coalesce(price, id)::text",
]


def results(rows):
    filled = rows.with_columns({form: form for form in FORMS}, values={"day": datetime(2030, 1, 1)})
    return repr(filled.sort("id").select(FORMS).collect(**INLINE))


@pytest.mark.max_cases(slow=8)
@pytest.mark.parametrize("operation", OPERATIONS)
@pytest.mark.parametrize("source", SOURCES)
def test_coalesce_gives_the_same_results_as_in_an_arrow_table(source, operation, tmp_path):
    apply = OPERATIONS[operation]
    reference = Dataset.from_arrow(pyarrow.Table.from_pylist(ROWS, SCHEMA))
    assert results(apply(SOURCES[source](tmp_path))) == results(apply(reference))


def test_missing_decimal_has_the_most_places_of_the_sample(tmp_path):
    (tmp_path / "in.csv").write_text("id;price\n1;3\n2;1.002,125\n3;\n")
    prices = Dataset.read(tmp_path / "in.csv", types={"price": Decimal})
    rows = prices.with_columns({"price": "coalesce(price, '0.375')"}).collect(**INLINE)
    assert [str(row["price"]) for row in rows] == ["3", "1002.125", "0.375"]


def test_mean_of_missing_decimals_is_a_float(tmp_path):
    means = SOURCES["declared CSV"](tmp_path).aggregate("id", mean=("price", "mean"))
    rows = means.with_columns({"mean": "coalesce(mean, 0)"}).sort("id").collect(**INLINE)
    assert repr([row["mean"] for row in rows]) == "[0.0, 2.5, 0.0]"


def test_result_without_values_has_the_zone_and_the_places(tmp_path):
    schema = SOURCES["declared CSV"](tmp_path).filter("id = 1").to_arrow(**INLINE).schema
    assert (schema.field("zoned").type.tz, schema.field("price").type.scale) == ("+09:00", 2)


@pytest.mark.parametrize(
    ("name", "default", "cast", "expected"),
    [
        ("zoned", "'2030-01-01'", "timestamptz", datetime(2030, 1, 1, tzinfo=UTC)),
        ("price", "'9.99'", "decimal(18, 6)", Decimal("9.99")),
    ],
)
def test_wrong_guess_of_a_task_without_values_fails(name, default, cast, expected, tmp_path):
    files = [json_file(tmp_path, [row], f"{row['id']}.jsonl") for row in ROWS]
    rows = Dataset.read(*files, types=TYPES)
    options = {"task_per_file": True, **INLINE}
    filled = {name: f"coalesce({name}, {default})"}
    remedy = {name: f'"{name}"::{cast}'}
    with pytest.raises(JobFailed) as raised:
        rows.with_columns(filled).collect(**options)
    assert f"with_columns({remedy})" in str(raised.value)
    assert rows.with_columns(remedy).with_columns(filled).collect(**options)[0][name] == expected
    harmless = {"a": "coalesce(naive, '2030-01-01')", "b": "year(zoned)", "c": "coalesce(price, 0)"}
    assert [row["c"] for row in rows.with_columns(harmless).collect(**options)] == [0, 2.5, 0]


def test_guess_for_a_first_batch_without_values_is_right_or_fails(tmp_path):
    rows = SOURCES["JSON"](tmp_path).map_batches(lambda df: df, format="pandas", size=1)
    filled = rows.with_columns({"naive": "coalesce(naive, '2030-01-01')"})
    assert filled.collect(**INLINE)[0]["naive"] == datetime(2030, 1, 1)
    with pytest.raises(JobFailed, match="::timestamptz"):
        rows.with_columns({"zoned": "coalesce(zoned, '2030-01-01')"}).collect(**INLINE)


def test_sort_fails_if_sampled_times_disagree_on_their_zone(tmp_path):
    times = SOURCES["declared CSV"](tmp_path)
    both = times.select("zoned").union(times.select("naive").rename({"naive": "zoned"}))
    with pytest.raises(JobFailed, match="datetime and datetime with a zone"):
        both.sort("zoned").collect(**INLINE)


def test_wrong_guess_fails_in_an_expression_with_another_field(tmp_path):
    files = [json_file(tmp_path, [row], f"{row['id']}.jsonl") for row in ROWS]
    rows = Dataset.read(*files, types=TYPES).with_columns({"sum": "coalesce(price, '9.99') * id"})
    with pytest.raises(JobFailed, match="::decimal"):
        rows.collect(task_per_file=True, **INLINE)


def test_late_decimal_of_a_frame_decides_the_places():
    prices = pandas.DataFrame({"p": [Decimal(1)] * 70 + [Decimal("1.25"), None]})
    rows = Dataset.from_pandas(prices).with_columns({"p": "coalesce(p, '9.99')"}).collect(**INLINE)
    assert rows[-1] == {"p": Decimal("9.99")}


def prices_with_late_places(tmp_path, ending, first, late):
    """Return prices of which only the last, beyond any sample, is `late`. The first is missing."""
    prices = [None, *[first] * 70, late]
    path = tmp_path / f"in.{ending}"
    if ending == "csv":
        path.write_text("id,price\n" + "".join(f"1,{price or ''}\n" for price in prices))
    else:
        path.write_text("".join(json.dumps({"price": price}) + "\n" for price in prices))
    return Dataset.read(path, types={"price": Decimal})


@pytest.mark.parametrize("ending", ["csv", "jsonl"])
def test_places_beyond_the_sample_never_round_a_default(ending, tmp_path, monkeypatch):
    monkeypatch.setattr("mapreduce.dataset.csv_types.csv_sample.SAMPLE_BYTES", 64)
    monkeypatch.setattr("mapreduce.dataset.csv_types.csv_sample.EXTRA_BYTES", 16)
    filled = {"price": "coalesce(price, '9.99')"}
    too_few = prices_with_late_places(tmp_path, ending, "1.5", "2.25").with_columns(filled)
    with pytest.raises(JobFailed, match=r"1 places and decimal with more places.*::decimal"):
        too_few.collect(**INLINE)
    enough = prices_with_late_places(tmp_path, ending, "1.50", "2.125").with_columns(filled)
    assert enough.collect(**INLINE)[0]["price"] == Decimal("9.99")


def same(batch):
    return batch


FUNCTIONS = {
    "pandas": lambda rows: rows.map_batches(same, format="pandas"),
    "single rows": lambda rows: rows.map_batches(same, format="pandas", size=1),
    "arrow": lambda rows: rows.map_batches(same, format="arrow", size=1),
    "numpy": lambda rows: rows.map_batches(same, format="numpy"),
    "list": lambda rows: rows.map_batches(pandas.DataFrame),
    "twice": lambda rows: FUNCTIONS["pandas"](FUNCTIONS["arrow"](rows)),
    "groups": OPERATIONS["pandas groups"],
}


@pytest.mark.max_cases(slow=5)
@pytest.mark.parametrize("function", FUNCTIONS)
@pytest.mark.parametrize("source", ["declared CSV", "pandas"])
def test_decimals_from_a_function_do_not_round_a_default(source, function, tmp_path):
    rows = FUNCTIONS[function](SOURCES[source](tmp_path))
    filled = rows.with_columns({"price": "coalesce(price, 0.125)"}).sort("id").collect(**INLINE)
    assert [str(row["price"]) for row in filled] == ["0.125", "2.500", "0.125"]


def test_decimal_type_that_the_user_has_chosen_is_kept():
    widest = pyarrow.schema({"price": pyarrow.decimal128(38, 2)})
    chosen = Dataset.from_arrow(pyarrow.table({"price": [Decimal(1)]}, widest))
    cast = Dataset.from_items([{"price": 1}]).map_batches(lambda t: t.cast(widest), format="arrow")
    for rows in cast, FUNCTIONS["pandas"](chosen):
        [row] = rows.with_columns({"price": "typeof(price)"}).collect(**INLINE)
        assert row == {"price": "DECIMAL(38,2)"}


@pytest.mark.parametrize("name", ["naive", "zoned"])
def test_pandas_batch_without_values_has_a_datetime_dtype(name, tmp_path):
    def with_hour(frame):
        return frame.assign(hour=frame[name].dt.hour)

    rows = SOURCES["JSON"](tmp_path)
    for before in rows, FUNCTIONS["single rows"](rows):
        frame = before.map_batches(with_hour, format="pandas", size=1).to_arrow(**INLINE)
        assert frame["hour"].to_pylist() == [None, 10, None]
        assert frame[name].to_pylist() == [row[name] for row in ROWS]
