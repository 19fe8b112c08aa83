"""A job records which columns it wrote from strings, so that these are not read back as floats."""

import json
import shutil
from pathlib import Path

import pytest

from mapreduce import Dataset, Job
from mapreduce.errors import JobError
from tests.mapreduce.dataset.csv_files import HERE, write, write_columns

pytestmark = [pytest.mark.slow, pytest.mark.usefixtures("in_empty_folder")]

CELLS = ["1.234", "12.345"]
NUMBERS = [1.234, 12.345]


def values(path="out", name="it", **options):
    return [row[name] for row in Dataset.read(path, **options).sort("id").collect(**HERE)]


def thousands(**options):
    return Dataset.read(write_columns("thousands.csv", ";", id="12", it=CELLS), **options)


def floats():
    return Dataset.read(write_columns("floats.csv", ",", id="12", it=CELLS))


def moved(rows):
    return rows.map(lambda row: {"id": row["id"], "new": row["it"]}).rename({"new": "it"})


STRINGS = {
    "unclear": thousands,
    "declared": lambda: thousands(types={"it": str}),
    "not inferred": lambda: thousands(infer_types=False),
    "moved": lambda: moved(thousands()),
    "formatted in place": lambda: floats().map(lambda row: row | {"it": f"{row['it']:.3f}"}),
    "formatted and sorted": lambda: floats().map(lambda r: r | {"it": str(r["it"])}).sort("id"),
    "tabs": lambda: Dataset.read(write_columns("in.tsv", "\t", id="12", it=CELLS)),
    "union with items": lambda: (
        floats().filter("id = 1").union(Dataset.from_items([{"id": 2, "it": CELLS[1]}]))
    ),
    "union": lambda: floats().filter("id = 1").union(thousands(types={"it": str}).filter("id = 2")),
}
FLOATS = {
    "copied": floats,
    "passed on": lambda: floats().map(dict).sort("id"),
    "moved": lambda: moved(floats()),
    "moved and sorted": lambda: moved(floats()).sort("id"),
    "union": lambda: floats().filter("id = 1").union(floats().filter("id = 2")),
    "joined": lambda: thousands().select("id").join(floats(), on="id"),
    "computed": lambda: floats().with_columns({"it": "round(it + 0.0001, 3)"}),
    "parsed": lambda: thousands(infer_types=False).map(lambda r: r | {"it": float(r["it"])}),
}


@pytest.mark.max_cases(slow=8)
@pytest.mark.parametrize("form", ["tsv", "csv:delimiter=semicolon"])
@pytest.mark.parametrize("rows", STRINGS.values(), ids=STRINGS)
def test_strings_are_not_read_back_as_floats(both_paths, rows, form):
    rows().write("out", format=form, **HERE)
    assert values() == CELLS
    with pytest.raises(JobError, match="fit two readings"):
        values(types={"it": float})


@pytest.mark.max_cases(slow=8)
@pytest.mark.parametrize("form", ["tsv", "csv:delimiter=semicolon"])
@pytest.mark.parametrize("rows", FLOATS.values(), ids=FLOATS)
def test_floats_are_read_back(both_paths, rows, form):
    rows().write("out", format=form, **HERE)
    assert values() == values(types={"it": float}) == NUMBERS


@pytest.mark.parametrize("options", [{}, {"infer_types": False}])
def test_pairs_stay_strings_without_the_field_that_had_decimal_points(both_paths, options):
    write("in.tsv", "id\tquality\tit\n1\t4.5\t10,20\n2\t0.5\t11,35\n")
    Dataset.read("in.tsv", **options).select("id", "it").write("out", format="tsv", **HERE)
    assert values() == ["10,20", "11,35"]
    assert values(types={"it": float}) == [10.2, 11.35]


def test_decimal_commas_that_were_copied_as_strings_are_numbers_among_semicolons():
    rows = Dataset.read(write("in.csv", "id;it\n1;9,5\n"), infer_types=False)
    rows.write("out", format="csv:delimiter=semicolon", **HERE)
    assert values() == [9.5]


def test_floats_of_a_file_without_a_header_are_read_back():
    rows = Dataset.read(write("in.csv", "1,1.234\n2,12.345\n"), format="csv:header=no")
    rows.write("out", format="tsv:header=id,it", **HERE)
    assert values() == NUMBERS


def test_strings_of_a_job_without_a_header_are_not_read_back_as_floats():
    Job("copy", input_format="tsv", output_format="tsv:keys=no").run(
        write("in.tsv", "1\t1.234\n2\t12.345\n"), output="out", **HERE
    )
    assert values(format="tsv:header=id,it") == CELLS


@pytest.mark.parametrize("header", ["", ":header=no", ":header=id,it,rate"])
def test_record_follows_a_column_that_is_moved_to_fit_other_parts(header):
    first = Dataset.from_items([{"id": 1, "it": "1.234", "rate": 1.125}])
    second = Dataset.from_items([{"id": 2, "rate": 1.375, "it": "12.345"}])
    first.union(second).write("out", format=f"tsv{header}", **HERE)
    options = {"format": "tsv:header=id,it,rate"} if header == ":header=no" else {}
    assert values(**options) == CELLS
    assert values(name="rate", **options) == [1.125, 1.375]


@pytest.mark.parametrize("update", [{"append": True}, {"overwrite": "partitions"}])
def test_record_lasts_as_long_as_the_table_keeps_files(update):
    def save(rows, **options):
        rows.write("out", format="tsv", partition_by="id", **options, **HERE)

    save(thousands().filter("id = 1"), **update)
    save(floats().filter("id = 2"), **update)
    assert values() == CELLS
    assert values("out/id=1") == CELLS[:1]
    save(floats(), overwrite="partitions")
    assert values() == NUMBERS


def test_strings_stay_unclear_in_one_file_a_merged_file_and_an_archive():
    thousands().write("out", format="tsv", **HERE)
    assert values("out/part-00000.tsv") == values(shutil.make_archive("all", "zip", "out")) == CELLS
    thousands().write("merged", format="tsv:header=id,it", merged=True, **HERE)
    assert values("merged") == CELLS


def test_record_is_found_at_a_url():
    url = Path("out").resolve().as_uri()
    thousands().write(url, format="tsv", partition_by="id", **HERE)
    assert values(url) == CELLS


def test_cluster_writes_and_finds_the_record(common_cluster):
    there = {"cluster": common_cluster.path}
    table = f"/{Path.cwd().name}/strings"
    rows = thousands().with_columns({"rate": "id + 0.125::double"})
    rows.filter("id = 1").write(table, format="tsv", append=True, **there)
    reordered = rows.filter("id = 2").select("it", "rate", "id")
    reordered.write(table, format="tsv", append=True, **there)
    rows.write("uploaded", format="tsv", **HERE)
    for path in table, "uploaded":
        pairs = Dataset.read(path).map(lambda row: (row["it"], row["rate"])).collect(**there)
        assert sorted(pairs) == [("1.234", 1.125), ("12.345", 2.125)]


def test_reused_tasks_keep_the_record():
    rows = thousands()
    for output in "first", "out":
        result = rows.write(output, format="tsv", reuse=True, **HERE)
    assert result.summary["steps"][0]["map"]["reused"]
    assert values() == CELLS


@pytest.mark.parametrize("record", [{}, {"string_columns": "damaged"}])
def test_output_without_a_record_is_judged_by_its_spelling(record):
    thousands().write("out", format="tsv", **HERE)
    Path("out/_SUCCESS").write_text(json.dumps({"job": "older", **record}))
    assert values() == NUMBERS
