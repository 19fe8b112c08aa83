"""The rules that look beyond single values: at other fields, at proportions, and at spellings."""

import shutil
from collections import Counter
from datetime import date
from decimal import Decimal

import pyarrow
import pytest
from hypothesis import given
from hypothesis import strategies as st

from mapreduce import Dataset
from mapreduce.dataset.csv_types import csv_sample, readings
from mapreduce.dataset.csv_types.sampled import FieldValues
from mapreduce.errors import JobError
from tests.mapreduce.dataset.csv_files import HERE, advice, text_of, write, write_columns

pytestmark = [pytest.mark.slow, pytest.mark.usefixtures("in_empty_folder")]

SEMICOLONS = {"format": "csv:delimiter=semicolon"}


def first_row(path="in.csv", **options):
    return list(Dataset.read(path, **options).to_arrow(**HERE).to_pylist()[0].values())


def save(name, delimiter, cells):
    return write_columns(name, delimiter, **{f"c{at}": [cell] for at, cell in enumerate(cells)})


# Decimal marks -----------------------------------------------------------------------------------


@pytest.mark.max_cases(slow=8)
@pytest.mark.parametrize(
    ("delimiter", "cells", "expected"),
    [
        (";", ["9,5", "1.500", "1,500"], [9.5, 1500, 1.5]),
        ("\t", ["9.5", "1.500", "1,500"], [9.5, 1.5, 1500]),
        (";", ["9.5", "1.500", "1,500"], [9.5, "1.500", "1,500"]),
        ("\t", ["9,5", "1.500", "1,500"], [9.5, "1.500", "1,500"]),
        (",", ["9,5", "1.500", "1,500"], ["9,5", 1.5, 1500]),
        (";", ["9,5", "9.5", "1.500", "1,500"], [9.5, 9.5, "1.500", 1.5]),
        ("\t", ["9.5", "120,13", "1,005.25", "1,000,000"], [9.5, "120,13", 1005.25, 10**6]),
        ("\t", ["9.5", "10,20", "1,500", "1.500"], [9.5, "10,20", "1,500", "1.500"]),
        ("\t", ["1.1", "1.120,50", "1.500"], [1.1, "1.120,50", "1.500"]),
        ("\t", ["1.", "1.500"], [1.0, "1.500"]),
        (";", ["9,5", "10.100.200.100"], [9.5, "10.100.200.100"]),
    ],
)
def test_usual_mark_of_the_delimiter_settles_other_fields(both_paths, delimiter, cells, expected):
    assert repr(first_row(save("in.csv", delimiter, cells))) == repr(expected)


def test_mark_settles_declared_fields_but_a_string_field_shows_none():
    save("in.csv", ";", ["9,5", "1.500"])
    assert first_row(types={"c1": float}) == first_row(columns=["c0", "c1"]) == [9.5, 1500]
    assert first_row(columns=["c1"]) == [1500]
    assert first_row(types={"c0": str}) == ["9,5", "1.500"]


@pytest.mark.parametrize(
    ("delimiter", "cell", "expected"),
    [(";", "7", 1500), (";", "9.5", "1.500"), ("\t", "7", "1.500")],
)
def test_mark_settles_a_field_only_if_the_files_agree(delimiter, cell, expected):
    save("1.csv", ";", ["1.500", "9,5"])
    save("2.csv", delimiter, ["2.500", cell])
    assert first_row("?.csv")[0] == expected


def test_possible_pairs_are_copied_as_text_and_can_be_declared(both_paths):
    rows = Dataset.read(write("in.tsv", "quality\tdepths\n4.5\t10,20\n0.5\t9,2\n"))
    rows.write("out.csv", **HERE)
    assert text_of("out.csv") == ['4.5,"10,20"', '0.5,"9,2"']
    remedy, _ = advice(lambda: rows.max("depths", **HERE), "may separate pairs")
    assert Dataset.read("in.tsv", **remedy).max("depths", **HERE) == 10.2


@pytest.mark.max_cases(slow=2)
@pytest.mark.parametrize("cell", ["1,759", "12.000"])
@pytest.mark.parametrize("prepare", [lambda rows: rows, lambda rows: rows.sort("c0").map(dict)])
def test_number_that_fits_both_marks_is_not_copied_among_commas(both_paths, prepare, cell):
    def copy(output, **options):
        prepare(Dataset.read(save("in.csv", ";", ["1", cell]), **options)).write(output, **HERE)
        return first_row(output, infer_types=False)[1]

    *conversions, as_text = advice(lambda: copy("refused.csv"), "would be read back")
    assert float(copy("number.csv", **conversions[1])) in (1.759, 12_000)
    assert copy("text.csv", **as_text) == copy("text.tsv") == cell
    Dataset.read("in.csv").map(lambda row: row | {"c1": 1.759}).write("replaced.csv", **HERE)


def test_check_of_a_copy_with_commas_does_not_change_the_text_of_other_fields():
    rows = Dataset.read(save("in.csv", ";", ["1.10", "12.000"]))
    rows.map(lambda row: (row["c0"], "x")).write("out.csv", **HERE)
    assert text_of("out.csv") == ["1.10,x"]


@pytest.mark.parametrize("prepare", [lambda rows: rows, lambda rows: rows.sort("c0").map(dict)])
def test_settled_thousands_are_not_read_back_as_fractions(both_paths, prepare):
    rows = Dataset.read(save("in.csv", ";", ["9,5", "1.234", "1,759"]))
    prepare(rows).write("out.csv", **SEMICOLONS, **HERE)
    assert text_of("out.csv")[0].endswith(";1234;1,759")
    assert first_row("out.csv", **SEMICOLONS) == [9.5, 1234, "1,759"]


FIRST_ROW = {
    "SQL": lambda rows: rows.filter("id = 1"),
    "function": lambda rows: rows.filter(lambda row: row["id"] == 1),
    "late function": lambda rows: rows.sort("id").filter(lambda row: row["id"] == 1),
}


@pytest.mark.max_cases(slow=6)
@pytest.mark.parametrize("first", FIRST_ROW.values(), ids=FIRST_ROW)
@pytest.mark.parametrize(
    ("delimiter", "cells", "text", "value"),
    [
        (";", ["1.234", "1.234.567"], "1234", 1234),
        (";", ["1.234", "9,5"], "1234", 1234),
        ("\t", ["1.234", "9,5"], "1234", 1234),
    ],
)
def test_number_is_read_back_without_the_values_that_showed_its_notation(
    both_paths, first, delimiter, cells, text, value
):
    rows = Dataset.read(write_columns("in.csv", delimiter, id="12", it=cells))
    first(rows).write("out.csv", format=f"csv:delimiter={delimiter}", **HERE)
    assert text_of("out.csv") == [f"1{delimiter}{text}"]
    assert first_row("out.csv") == first_row("out.csv", types={"it": float}) == [1, value]


@pytest.mark.max_cases(slow=3)
@pytest.mark.parametrize(("output", "cell"), [(SEMICOLONS, "12.345"), ({}, "12.345")])
def test_unclear_numbers_stay_unclear_without_their_other_values(both_paths, output, cell):
    rows = Dataset.read(write_columns("in.csv", ";", id="12", it=[cell, "950"]))
    rows.write("all.tsv", **output, **HERE)
    assert first_row("all.tsv", **output) == [1, cell]
    rows.filter("id = 1").write("first.tsv", **output, **HERE)
    assert first_row("first.tsv", **output) == [1, cell]


def test_possible_pairs_are_not_copied_among_semicolons():
    rows = Dataset.read(save("in.tsv", "\t", ["4.5", "10,20"]))
    with pytest.raises(JobError, match=r"'10,20' would be read back from the output as 10\.2"):
        rows.write("out.csv", **SEMICOLONS, **HERE)


def test_unclear_commas_are_copied_among_semicolons_and_stay_unclear():
    Dataset.read(save("in.csv", ";", ["1", "1,759"])).write("out.csv", **SEMICOLONS, **HERE)
    assert first_row("out.csv") == [1, "1,759"]


@pytest.mark.parametrize("cells", [["1.234", "12.871"], ["100,200", "0.5"]])
def test_a_copy_among_tabs_keeps_scores_and_pairs(cells):
    Dataset.read(save("in.tsv", "\t", cells)).write("out.tsv", **HERE)
    assert first_row("out.tsv", infer_types=False) == cells


def test_part_without_its_folder_is_not_settled_by_other_fields():
    prices = Dataset.read(write("in.csv", "id;price\n1;9,5\n"))
    prices.with_columns({"rate": "id + 0.125::double"}).write("out", **SEMICOLONS, **HERE)
    assert first_row(shutil.copy("out/part-00000.csv", ".")) == [1, 9.5, "1.125"]


@pytest.mark.parametrize(
    ("cells", "expected"), [(["10,20", "9,2"], "10,20"), (["10,20", "9,25", "7"], 10.2)]
)
def test_commas_among_tabs_are_pairs_if_no_program_pads_numbers_so(both_paths, cells, expected):
    assert first_row(write_columns("in.tsv", "\t", id="1" * len(cells), it=cells)) == [1, expected]


def test_fields_of_an_output_do_not_settle_each_other():
    weights = Dataset.read(save("weights.csv", ",", ["1", "1.500"]))
    prices = Dataset.read(write("prices.csv", "c0;price\n1;9,5\n"))
    weights.join(prices, on="c0").write("out.csv", **SEMICOLONS, **HERE)
    assert first_row("out.csv", **SEMICOLONS) == [1, "1.500", 9.5]
    counts = Dataset.read(save("counts.csv", ";", ["1", "12.000"]))
    counts.with_columns({"x": "c0 / 4"}).write("out.tsv", **HERE)
    assert first_row("out.tsv") == [1, "12.000", 0.25]


@pytest.mark.parametrize(
    ("prepare", "line"),
    [
        (lambda rows: rows.filter(bool).sort("c0"), "1\t9,5"),
        (lambda rows: rows.with_columns({"x": "c0 / 4"}), "1\t9.5\t0.25"),
        (lambda rows: rows.map(lambda row: row | {"x": 0.25}), "1\t9.5\t0.25"),
    ],
)
def test_decimal_commas_are_not_written_to_tsv_beside_computed_floats(prepare, line):
    prepare(Dataset.read(save("in.tsv", "\t", ["1", "9,5"]))).write("out.tsv", **HERE)
    assert text_of("out.tsv") == [line]
    assert Dataset.read("out.tsv").sum("c1", **HERE) == 9.5


# Fields without values ---------------------------------------------------------------------------


def test_empty_cells_of_a_field_without_values_are_none_of_an_unknown_type(both_paths):
    empty = Dataset.read(write("empty.csv", "id,fee\n1,\n2,\n"))
    assert empty.schema(**HERE).field("fee").type == pyarrow.null()
    assert empty.with_columns({"fee": "coalesce(fee, 2)"}).sum("fee", **HERE) == 4
    for rows in Dataset.read(write("full.csv", "id,fee\n3,2.5\n")), empty:
        rows.write("out.parquet", append=True, **HERE)
    fees = Dataset.read("out.parquet").sort("id").to_arrow(**HERE)["fee"]
    assert fees.to_pylist() == [None, None, 2.5]
    assert first_row("empty.csv", types={"fee": str}) == [1, ""]


def test_later_values_of_a_field_without_sampled_values_keep_their_text(both_paths, monkeypatch):
    monkeypatch.setattr(csv_sample, "SAMPLE_BYTES", 50)
    cells = ["NA", *[""] * 50, "07", "late"]
    rows = Dataset.read(write_columns("in.csv", id="1" * len(cells), note=cells))
    assert rows.to_arrow(**HERE)["note"].to_pylist() == [cell or None for cell in cells]
    for name, copy in ("a.tsv", rows), ("b.tsv", rows.filter(bool).sort("id").map(dict)):
        copy.write(name, **HERE)
        assert text_of(name) == [f"1\t{cell}" for cell in cells]


def test_field_without_values_prevents_a_split_only_if_the_key_names_it():
    rows = Dataset.read(write("in.csv", "user,note\nann,\nbo,\n"))
    parts = rows.split([0.5, 0.5], key=lambda row: row["user"])
    assert sum(part.count(**HERE) for part in parts) == 2
    with pytest.raises(JobError, match="the key of split"):
        rows.split([0.5, 0.5], key="note")[0].count(**HERE)


# Odd cells and plus signs ------------------------------------------------------------------------


@pytest.mark.max_cases(slow=6)
@pytest.mark.parametrize(
    ("cells", "is_unclear"),
    [
        (["9.5"] * 8 + ["120", "12 approx"], True),
        (["9.5"] * 7 + ["120", "12 approx"], False),
        (["9.5"] * 8 + ["120", "n.d.", "", "NA"] + ["-", "?"] * 20, True),
        (["$9"] * 8 + ["$120", "12 approx"], True),
        (["13.05.2024"] * 8 + ["01.06.2024", "May 2024"], True),
        (["2024-05-13"] * 8 + ["2024-06-01", "May 2024"], False),
        (["71053"] * 8 + ["22752", "85123A"], False),
    ],
)
def test_few_odd_cells_make_a_field_unclear_if_it_would_sort_wrongly(both_paths, cells, is_unclear):
    rows = Dataset.read(write_columns("in.csv", id="1" * len(cells), it=cells))
    assert rows.to_arrow(**HERE)["it"].to_pylist() == cells
    if is_unclear:
        with pytest.raises(JobError, match=r"'it' was read as strings, because a few cells"):
            rows.max("it", **HERE)
    else:
        assert rows.max("it", **HERE) == max(cells)


CELLS = ["7", "120", "-3.5", "US$4", "1e5", "5/13/24 8:30 pm", "2024-05-13 x", "-", "?", "x", "7a"]


@given(st.dictionaries(st.sampled_from(CELLS), st.sampled_from([1, 2, 9, 40]), min_size=1))
def test_python_and_arrow_choose_the_same_reading(counts):
    cells = list(Counter(counts).elements())
    in_arrow = FieldValues(arrays=[pyarrow.array(cells)], delimiters={","})
    assert readings.infer(in_arrow) == readings.infer(FieldValues(Counter(cells), delimiters={","}))


@pytest.mark.parametrize(("last", "expected"), [("2.345", 7), ("2,5", 7.0), ("02,5", "7")])
def test_last_sampled_value_decides_the_type_of_regional_numbers(both_paths, last, expected):
    cells = ["7", *["1.234.567"] * 40, last]
    assert repr(first_row(write_columns("in.csv", ";", id="1" * 42, it=cells))[1]) == repr(expected)


@pytest.mark.max_cases(slow=4)
@pytest.mark.parametrize(
    ("cells", "expected"),
    [
        (["+15000.20", "3"], [15000.2, 3.0]),
        (["+15000", "-3"], [15000, -3]),
        (["+15.000,20", "3"], [15000.2, 3.0]),
        (["+15000", "3"], ["+15000", "3"]),
        (["+1.4806242590", "+47.22334455"], ["+1.4806242590", "+47.22334455"]),
        (["+-3", "-3"], ["+-3", "-3"]),
    ],
)
def test_plus_is_a_sign_beside_a_minus_or_a_fraction(both_paths, cells, expected):
    rows = Dataset.read(write_columns("in.csv", ";", id="12", it=cells))
    assert repr(rows.to_arrow(**HERE)["it"].to_pylist()) == repr(expected)


# Codes that look like equal numbers --------------------------------------------------------------

GROUPINGS = {
    "count_by": lambda rows: rows.count_by("version"),
    "aggregate": lambda rows: rows.aggregate(["id", "version"], n="count"),
    "distinct": lambda rows: rows.rename({"version": "v"}).distinct("v"),
    "only field": lambda rows: rows.select("version").distinct(),
    "groups": lambda rows: rows.map_groups(lambda key, group: [key], by="version"),
    "join": lambda rows: rows.join(rows.drop("id"), on="version"),
}


@pytest.mark.max_cases(slow=4)
@pytest.mark.parametrize("grouping", GROUPINGS.values(), ids=GROUPINGS)
@pytest.mark.parametrize("versions", [["3.1", "3.10"], ["1,000", "1,0"]])
def test_fractions_that_differ_only_in_final_zeros_are_no_keys(both_paths, grouping, versions):
    def count(**options):
        return grouping(Dataset.read("in.csv", **options)).count(**HERE)

    write_columns("in.csv", ";", id="11", version=versions)
    as_strings, _ = advice(count, "would be one key")
    assert count(**as_strings) == 2


def test_final_zeros_matter_only_for_keys_and_within_one_file():
    rows = Dataset.read(write("1.csv", "id,price\n1,3.5\n1,3.50\n"))
    assert rows.sort("price").aggregate("id", total=("price", "sum")).sum("total", **HERE) == 7
    write("2.csv", "id,price\n1,3\n1,3.0\n1,3.5\n")
    write("3.csv", "id,price\n1,3.50\n")
    assert Dataset.read("2.csv", "3.csv").count_by("price").count(**HERE) == 2


# Remedies ----------------------------------------------------------------------------------------

REFUSED = {
    "key": ({}, lambda rows: rows.count_by("version").count(**HERE)),
    "split": ({}, lambda rows: rows.split([0.5, 0.5], key="version")[0].count(**HERE)),
    "two readings": ({"day": date}, lambda rows: rows.count(**HERE)),
    "declared value": ({"fee": float}, lambda rows: rows.count(**HERE)),
    "order": ({}, lambda rows: rows.max("fee", **HERE)),
    "folder": ({}, lambda rows: rows.write("out", partition_by="version", overwrite=True, **HERE)),
}


@pytest.mark.parametrize(("types", "action"), REFUSED.values(), ids=REFUSED)
def test_advice_keeps_the_declared_types(types, action):
    days = ["03/04/2024"] * 2
    write_columns("in.csv", id="12", version=["3.1", "3.10"], day=days, fee=["$9", "$10"])
    remedies = advice(lambda: action(Dataset.read("in.csv", types={"id": Decimal} | types)))
    assert {remedy["types"]["id"] for remedy in remedies} == {Decimal}
    action(Dataset.read("in.csv", **remedies[0]))


def test_advice_for_a_field_beyond_the_sample_keeps_the_declared_types(monkeypatch):
    monkeypatch.setattr(csv_sample, "SAMPLE_BYTES", 20)
    write("in.csv", "id,fee\n" + "1,7\n" * 20 + "1,7.5\n")
    as_float, _ = advice(lambda: first_row(types={"id": str}))
    assert as_float == {"types": {"id": str, "fee": float}}
    with pytest.raises(JobError, match=r"types=\{\*\*your_types, 'fee': float\}"):
        first_row(types={"id": lambda text: text})
