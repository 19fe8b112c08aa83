"""Arrow and Polars columns and tables in text output."""

import pytest

from mapreduce import Dataset
from tests.mapreduce.data.formats.reads import decoded, encoded

NUMBERS = [*range(100), None]


@pytest.fixture(params=["pyarrow.array", "polars.Series"])
def column(request):
    library, constructor = request.param.split(".")
    return getattr(pytest.importorskip(library), constructor)(NUMBERS)


def test_job_writes_every_item_of_a_column(column):
    text = encoded("text", [("a", column), ("b", {"n": [column]})]).decode()
    assert text.splitlines() == [f"a\t{NUMBERS}", "b\t" + str({"n": [NUMBERS]})]


@pytest.mark.parametrize("name", ["csv", "tsv"])
def test_field_contains_every_item_of_a_column(column, name):
    assert decoded(name, encoded(name, [("a", column)])) == [("a", str(NUMBERS))]


def test_dataset_writes_every_item_of_a_column(column, tmp_path):
    Dataset.from_items([("a", column)]).write(tmp_path / "out", format="text", runner="inline")
    [part] = (tmp_path / "out").glob("part-*")
    assert part.read_text() == f"a\t{NUMBERS}\n"


@pytest.fixture(params=["pyarrow.table", "pyarrow.record_batch", "polars.DataFrame"])
def make_table(request):
    library, constructor = request.param.split(".")
    return getattr(pytest.importorskip(library), constructor)


@pytest.mark.parametrize("name", ["text", "csv", "tsv"])
def test_long_table_is_written_as_its_rows(make_table, name):
    pairs = [("a", make_table({"n": NUMBERS}))]
    assert decoded(name, encoded(name, pairs)) == [("a", str([{"n": n} for n in NUMBERS]))]


@pytest.mark.parametrize(
    "row", [{"text": "long " * 100}, {"list": NUMBERS}, {f"c{n}": n for n in range(30)}]
)
def test_dataset_writes_a_wide_polars_frame_in_full(row, tmp_path):
    frame = pytest.importorskip("polars").DataFrame([row])
    Dataset.from_items([("a", frame)]).write(tmp_path / "out", format="text", runner="inline")
    [part] = (tmp_path / "out").glob("part-*")
    assert part.read_text() == f"a\t{[row]}\n"


def test_small_table_keeps_its_printed_form(make_table):
    table = make_table({"n": [1, 2]})
    assert encoded("text", [("a", table)]).decode() == f"a\t{table}\n"


@pytest.mark.parametrize("name", ["csv", "tsv"])
def test_short_arrow_array_keeps_its_printed_form_in_a_field(name):
    array = pytest.importorskip("pyarrow").array(["x", None])
    assert decoded(name, encoded(name, [("a", array)])) == [("a", str(array))]
