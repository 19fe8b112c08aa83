"""`Dataset.read` reads a dataset's CSV or TSV output back without any format options."""

import csv
import dataclasses
import tempfile
from pathlib import Path

import pytest
from hypothesis import example, given
from hypothesis import strategies as st

from mapreduce import Dataset
from mapreduce.errors import JobError
from tests.support import lengths

pytestmark = pytest.mark.slow

INLINE = {"runner": "inline"}
FRAGMENTS = [
    '"',
    '""',
    ",",
    ";",
    "|",
    "\t",
    "\n",
    "\r",
    "\\",
    "\\N",
    " ",
    "C:",
    "ew",
    "sep=",
    "1",
    "é",
]
CELLS = st.lists(st.sampled_from(FRAGMENTS), max_size=3).map("".join)


@st.composite
def tables(draw):
    names = draw(st.lists(CELLS.filter(bool), min_size=1, max_size=3, unique=True))
    return draw(
        st.lists(st.fixed_dictionaries(dict.fromkeys(names, CELLS)), min_size=1, max_size=4)
    )


@pytest.mark.max_cases(slow=1)
@pytest.mark.parametrize("format", ["csv", "tsv"])
@lengths.fewer_examples
@given(rows=tables())
@example(rows=[{"name": "title", "json": '""'}, {"name": "C:\new", "json": '"a"'}])
@example(rows=[{"note": ""}, {"note": " "}, {"note": "a"}])
@example(rows=[{"a;b": "1;2"}, {"a;b": "3;4"}])
@example(rows=[{"a;b": "1;2", "c;d": "3;4"}])
@example(rows=[{'"': ",", ";": ""}])
@example(rows=[{"id": "1|2", 'size "in|cm"': "3"}])
@example(rows=[{"sep=;": "1"}])
@example(rows=[{"name": "ann", " ": "bo"}])
@example(rows=[{"page": "<p>" * 50_000}])
def test_rows_of_arbitrary_strings_round_trip_through_csv_and_tsv(format, rows):
    limit = csv.field_size_limit()
    with tempfile.TemporaryDirectory() as folder:
        result = Dataset.from_items(rows, per_task=3).write(folder, format=format, **INLINE)
        read = Dataset.read(folder, infer_types=False)
        assert list(result) == read.collect(**INLINE) == rows
        assert read.map_batches(lambda table: table, format="arrow").collect(**INLINE) == rows
    assert csv.field_size_limit() == limit


def test_partitioned_and_compressed_tsv_output_round_trips(tmp_path):
    rows = [{"json": '""', "day": 1, "shop": "a"}]
    options = {"format": "tsv:compress=gzip", "partition_by": ["day", "shop"]}
    Dataset.from_items(rows).write(tmp_path, **options, **INLINE)
    for path in tmp_path, tmp_path / "day=1", next(tmp_path.rglob("part-*")):
        assert Dataset.read(path).collect(**INLINE) == rows


def test_part_file_name_alone_does_not_identify_a_tsv_file_as_job_output(tmp_path):
    (tmp_path / "part-00000.tsv").write_text('id\tsize\n1\t"5"" wide"\n')
    with pytest.raises(JobError, match="saved by pandas"):
        Dataset.read(tmp_path).collect(**INLINE)


@dataclasses.dataclass
class Sale:
    shop: str
    amount: int


def lines_of(folder):
    parts = sorted(one for one in Path(folder).iterdir() if one.name != "_SUCCESS")
    return "".join(part.read_text() for part in parts).splitlines()


@pytest.mark.parametrize("merged", [False, True])
@pytest.mark.parametrize("per_task", [1, 3])
def test_headerless_csv_output_puts_each_field_in_a_fixed_column(per_task, merged, tmp_path):
    items = [Sale("north", 5), {"amount": 7, "shop": "south"}, {"amount": 9}]
    rows = Dataset.from_items(items, per_task=per_task)
    rows.write(tmp_path, format="csv:header=no", merged=merged, **INLINE)
    assert lines_of(tmp_path) == ["north,5", "south,7", ",9"]


def test_headerless_output_writes_tuples_and_strings_unchanged(tmp_path):
    items = [{"a": 1, "b": 2}, {"b": 4, "a": 3}, ("x", "y", "z"), "w"]
    for _ in range(2):
        rows = Dataset.from_items(items, per_task=3)
        rows.write(tmp_path, format="tsv:header=no", append=True, **INLINE)
    assert sorted(lines_of(tmp_path)) == sorted(["1\t2", "3\t4", "x\ty\tz", "w"] * 2)
