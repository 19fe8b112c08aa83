"""Untyped CSV fields are strings, so reading or ordering numeric-looking fields warns."""

import re
import tracemalloc
from datetime import timedelta

import pandas
import pyarrow
import pytest

from mapreduce import Dataset
from mapreduce.data.formats.delimited import item_tables
from mapreduce.errors import JobError

HERE = {"runner": "inline"}
ORDERINGS = {
    "aggregate": lambda rows: rows.aggregate("k", n=("N", "max")),
    "sort": lambda rows: rows.sort(["k", "N"]),
    "map_groups": lambda rows: rows.map_groups(lambda _, group: group[-1], by="k", sort="N"),
    "top": lambda rows: rows.top(1, "N"),
    "filter": lambda rows: rows.filter("n > '10'"),
    "with_columns": lambda rows: rows.with_columns(
        {"m": "greatest(trim(n), $x)"}, values={"x": "10"}
    ),
}


@pytest.fixture(params=["rows", "tables"])
def path(request, tmp_path, monkeypatch):
    if request.param == "tables":
        monkeypatch.setattr(item_tables, "MIN_BYTES", 0)
    path = tmp_path / "in.csv"
    path.write_text("k,N,zip,year\na,9,01067,2009\na,10,80331,2011\n,NA,10115,\n")
    return path


@pytest.fixture
def warnings_of(capsys):
    def run(dataset, **options):
        dataset.to_arrow(**HERE, **options)
        return capsys.readouterr().err.splitlines()

    return run


@pytest.mark.max_cases(quick=1)
def test_untyped_csv_numbers_warn_once_per_program_and_input(path, warnings_of):
    assert not warnings_of(Dataset.read(path).select("k", "zip"))
    [warning] = warnings_of(Dataset.read(path).sort("N"))
    assert re.search("in 'N', 'year' are .*infer_types=True", warning)
    assert not warnings_of(Dataset.read(path).select("N"))
    other = Dataset.read(path.rename(path.with_name("other.csv")))
    warning = warning.replace("in.csv", "other.csv")
    assert warnings_of(other.map_batches(lambda table: table, format="arrow")) == [warning]


@pytest.mark.parametrize(("numbers", "warns"), [(8, False), (9, True)])
def test_nearly_numeric_field_warns_and_names_its_file(path, warnings_of, numbers, warns):
    path.write_text("\n".join(["price", "#N/A", *map(str, range(numbers))]))
    warnings = warnings_of(Dataset.read(path.parent))
    assert ["'price'" in text and "in.csv" in text for text in warnings] == [True] * warns


@pytest.mark.slow
def test_looking_for_untyped_numbers_does_not_keep_the_rows(tmp_path):
    rows, row_bytes = 40, 100_000
    for number in range(rows):  # each file is a batch of its own
        (tmp_path / f"{number}.csv").write_text(f"text\n{number:x<{row_bytes}}\n")

    def bytes_at_last_row(**options):
        used = Dataset.read(tmp_path, **options).map(lambda _: tracemalloc.get_traced_memory()[0])
        tracemalloc.start()
        try:
            return used.collect(**HERE, split_bytes=1 << 30)[-1]  # one task reads all files
        finally:
            tracemalloc.stop()

    bytes_at_last_row(infer_types=False)  # the first run imports modules
    assert bytes_at_last_row() - bytes_at_last_row(infer_types=False) < rows * row_bytes / 4


def test_take_warns_about_untyped_csv_numbers(path, capsys):
    Dataset.read(path).take(1, **HERE)
    assert capsys.readouterr().err.count("infer_types=True") == 1


def test_inputs_with_same_fields_share_one_infer_types_note(tmp_path):
    paths = [tmp_path / f"{n}.csv" for n in range(3)]
    for path in paths:
        path.write_text("n\n1\n")
    result = Dataset.read(*paths).write(tmp_path / "out", **HERE)
    assert sum("infer_types" in note.text for note in result.notes) == 1


@pytest.mark.max_cases(quick=2)
@pytest.mark.parametrize("operation", ORDERINGS)
def test_ordering_untyped_csv_numbers_warns(path, warnings_of, operation):
    [warning] = warnings_of(ORDERINGS[operation](Dataset.read(path, types={"k": str})))
    assert "orders the numbers in 'N' as strings" in warning


def test_comparison_with_constant_warns_if_string_order_is_not_numeric(path, warnings_of):
    rows = Dataset.read(path, types={"k": str})
    assert not warnings_of(rows.filter("year >= '2010'").sort("zip"))
    assert len(warnings_of(rows.filter("year >= '999'"))) == 1


def test_suggested_read_arguments_make_field_order_numerically(path, warnings_of):
    [warning] = warnings_of(Dataset.read(path, types={}).sort("N"))
    arguments = re.search("add (.*) to read", warning)[1]
    assert eval(f"Dataset.read(path, {arguments})").max("N", **HERE) == 10


@pytest.mark.max_cases(quick=1)
def test_ordering_fields_declared_as_strings_does_not_warn(path, warnings_of):
    pandas.read_csv(path, dtype=str).to_parquet(parquet := path.with_suffix(".parquet"))
    strings = Dataset.read(path, infer_types=False)
    for rows in (
        strings,
        Dataset.read(path, types={"k": str}, infer_types=False),
        Dataset.read(path, types={"N": str}),
        Dataset.read(path, types={"k": str}).select("k").join(strings, on="k"),
        Dataset.read(parquet),
        Dataset.read(parquet, types={"k": str}),
    ):
        assert not warnings_of(rows.filter("n > '1' or k is null").sort("N"))


def test_union_of_untyped_and_declared_strings_has_string_type(tmp_path):
    (path := tmp_path / "in.csv").write_text("town\nOslo\n")
    both = Dataset.read(path).union(Dataset.read(path, types={"town": str})).sort("town")
    assert both.filter("town = 'Rome'").to_arrow(**HERE).schema.types == [pyarrow.string()]


def test_mean_of_durations_fails_and_suggests_epoch():
    laps = Dataset.from_arrow(pyarrow.table({"took": [timedelta(days=1), None, timedelta(0)]}))
    with pytest.raises(JobError, match=r"mean needs numbers.*epoch\(took\)"):
        laps.mean("took", **HERE)
    assert laps.with_columns({"seconds": "epoch(took)"}).mean("seconds", **HERE) == 43_200


def test_nullif_error_on_typed_field_says_nullif_is_unnecessary(tmp_path):
    (path := tmp_path / "in.csv").write_text("n\n3\n")
    with pytest.raises(JobError, match="remove any nullif"):
        Dataset.read(path, types={"n": float}).filter("nullif(n, '') > 2").count(**HERE)
