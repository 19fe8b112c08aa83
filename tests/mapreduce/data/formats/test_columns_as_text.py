"""Arrow arrays and Polars series in text output."""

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
