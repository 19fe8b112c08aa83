"""A CSV field that a pipeline only copies to a CSV or TSV output keeps its text."""

from datetime import date, timedelta
from decimal import Decimal

import numpy
import pytest

from mapreduce import Dataset
from mapreduce.dataset.csv_types import spellings
from mapreduce.dataset.csv_types.inferred_types import Inferred
from tests.mapreduce.dataset.csv_files import HERE, text_of, write

pytestmark = pytest.mark.usefixtures("in_empty_folder")

LINES = ["1,1.10,2E3,TRUE,NA,5/13/2024", "2,1.1,2000,true,,12/31/2024", "3,2, 7,False,4,1/2/2024"]


def releases(**options):
    return Dataset.read(write("in.csv", "\n".join(["id,version,size,ok,n,day", *LINES])), **options)


def typed(row):
    assert [type(row[name]) for name in ("id", "version", "ok", "day")] == [int, float, bool, date]
    return row


COPIES = {
    "nothing": lambda rows: rows,
    "SQL filter": lambda rows: rows.filter("id > 0"),
    "function filter": lambda rows: rows.filter(lambda row: row["version"] > 1),
    "map": lambda rows: rows.map(lambda row: {**row, "id": row["id"] + 0}),
    "select": lambda rows: rows.map(dict).select("id", "version", "size", "ok", "n", "day"),
    "sort": lambda rows: rows.sort("id"),
    "sort by a function": lambda rows: rows.sort(lambda row: row["id"]),
    "function and sort": lambda rows: rows.filter(bool).sort("id"),
    "join": lambda rows: rows.join(rows.select("id"), "left", on="id"),
    "sample": lambda rows: rows.sample(1.0),
    "shuffle": lambda rows: rows.shuffle().sort("id"),
    "limit": lambda rows: rows.limit(3),
    "sort and function": lambda rows: rows.sort("id").filter(lambda row: row["version"] > 1),
    "functions around a sort": lambda rows: rows.filter(bool).sort("id").map(typed),
    "portions": lambda rows: rows.map(typed, per_task=2),
    "shuffled join": lambda rows: rows.join(rows.select("id"), on="id", broadcast=False).map(typed),
    "broadcast join": lambda rows: rows.select("id").join(rows, on="id", broadcast=True).map(typed),
    "renamed": lambda rows: rows.rename({"size": "s"}).limit(3).filter(lambda row: row["s"] > 1),
}


@pytest.mark.max_cases(slow=8)
@pytest.mark.slow
@pytest.mark.parametrize("copy", COPIES.values(), ids=COPIES)
def test_copied_fields_keep_their_text(both_paths, copy):
    copy(releases()).write("out.csv", **HERE)
    assert sorted(text_of("out.csv")) == LINES


@pytest.mark.slow
@pytest.mark.parametrize("layout", [{"files": 2}, {"file_size": "1M"}])
def test_text_is_kept_in_any_file_layout(layout):
    releases().filter(bool).write("out.csv", **layout, **HERE)
    assert text_of("out.csv") == LINES


@pytest.mark.slow
def test_numbers_and_dates_keep_their_text_after_an_operation_that_reads_ahead(both_paths):
    rows = releases().filter("id > 0").map_batches(list).select("version", "size", "day")
    rows.write("out.csv", **HERE)
    assert text_of("out.csv") == ["1.10,2E3,5/13/2024", "1.1,2000,12/31/2024", "2, 7,1/2/2024"]


def test_function_may_move_a_value_or_replace_it():
    moved = releases().map(lambda row: (row["version"], row["version"] * 1.0 + 1))
    moved.write("out.csv", **HERE)
    assert text_of("out.csv") == ["1.10,2.1", "1.1,2.1", "2,3.0"]


@pytest.mark.slow
def test_no_text_is_recorded_if_only_aggregates_reach_the_output(both_paths, monkeypatch):
    monkeypatch.delattr(spellings.Spellings, "recording")
    totals = releases().map(typed).aggregate("ok", most=("version", "max")).sort("ok")
    totals.write("out.csv", **HERE)
    assert text_of("out.csv") == ["False,2.0", "True,1.1"]


@pytest.mark.slow
def test_operations_after_a_function_still_see_types():
    releases().filter(bool).filter("size > 999").sort("version").write("out.csv", **HERE)
    assert text_of("out.csv") == ["1,1.1,2000.0,TRUE,NA,5/13/2024", "2,1.1,2000.0,true,,12/31/2024"]


@pytest.mark.slow
def test_parts_of_a_split_do_not_depend_on_the_output_format():
    rows = Dataset.read(write("in.csv", "n\n" + "".join(f"{n}.50\n" for n in range(40))))
    part, _ = rows.split([0.5, 0.5])
    part.write("out.csv", **HERE)
    assert text_of("out.csv") == [f"{row['n']:.2f}" for row in part.collect(**HERE)]


def test_requested_inference_writes_values():
    releases(infer_types=True).select("version", "day").limit(1).write("out.csv", **HERE)
    assert text_of("out.csv") == ["1.1,2024-05-13"]


@pytest.mark.parametrize("copy", [COPIES["SQL filter"], COPIES["map"]])
@pytest.mark.parametrize(
    ("output_format", "line"),
    [
        ("csv:delimiter=semicolon", "1;1.120,50;13.05.2024;1.10"),
        ("csv", "1,1120.5,2024-05-13,1.10"),
    ],
)
def test_regional_notation_is_kept_only_with_its_delimiter(both_paths, copy, output_format, line):
    rows = Dataset.read(write("in.csv", "id;price;day;version\n1;1.120,50;13.05.2024;1.10\n"))
    copy(rows).write("out", format=output_format, **HERE)
    assert text_of("out") == [line]


@pytest.mark.slow
@pytest.mark.parametrize("number", [float, Decimal, numpy.float64])
def test_computed_numbers_beside_copied_ones_are_read_back_correctly(number):
    def repriced(row):
        return row | {"price": number("1.234")} if row["id"] else row

    rows = Dataset.read(write("in.csv", "id;price\n0;9,5\n1;2\n"))
    more = Dataset.from_items([{"id": 1, "price": 1.234}])
    for name, pipeline in {"map": rows.map(repriced), "union": rows.limit(1).union(more)}.items():
        pipeline.write(name, format="csv:delimiter=semicolon", **HERE)
        assert [row["price"] for row in Dataset.read(name).collect(**HERE)] == [9.5, 1.234]


@pytest.mark.long
def test_texts_are_kept_for_more_rows_than_a_task_holds_at_once():
    lines = [f"{n},{n}.50" for n in range(3 * spellings.ROWS)]
    rows = Dataset.read(write("in.csv", "\n".join(["id,price", *lines])))
    for name, copy in {"sync": rows.filter(bool), "batches": rows.map_batches(list)}.items():
        copy.write(name, format="csv", **HERE)
        assert text_of(name) == lines


@pytest.mark.slow
def test_function_after_a_shuffle_receives_a_string_that_sql_has_made():
    texts = releases().with_columns({"n": "n::varchar"}).sort("id")
    texts.map(lambda row: (row["id"], row["n"] and row["n"] + "!")).write("out.csv", **HERE)
    assert text_of("out.csv") == ["1,", "2,", "3,4!"]


def as_async(function):
    async def call(row):
        return function(row)

    return call


MODIFYING = {
    "async filter": lambda rows, f: rows.filter(as_async(f)).limit(3),
    "filter and sort": lambda rows, f: rows.filter(f).sort("id"),
    "sort and filter": lambda rows, f: rows.sort("id").filter(f),
    "distinct": lambda rows, f: rows.filter(f).distinct(),
    "sort key": lambda rows, f: rows.sort(f),
    "sample and shuffle": lambda rows, f: rows.filter(f).sample(1.0).shuffle(),
    "top": lambda rows, f: rows.top(3, f),
    "SQL on the field": lambda rows, f: rows.filter(f).filter("n is not null").limit(3),
    "SQL on another field": lambda rows, f: rows.filter(f).filter("id > 0").limit(3),
    "broadcast join": lambda rows, f: rows.filter(f).join(
        rows.select("id"), on="id", broadcast=True
    ),
}


@pytest.mark.max_cases(slow=7)
@pytest.mark.slow
@pytest.mark.parametrize("modifying", MODIFYING.values(), ids=MODIFYING)
def test_values_that_a_filter_or_key_function_stores_are_not_converted(both_paths, modifying):
    def modify(row):
        row.update(n=["7", "NA", "high"][row["id"] - 1], day=row["version"])
        return row["id"]

    rows = modifying(releases(), modify).filter(bool)
    rows.map(lambda row: (row["n"], repr(row["n"]), repr(row["day"]))).write("out.csv", **HERE)
    assert sorted(text_of("out.csv")) == ["7,'7',1.1", "NA,'NA',1.1", "high,'high',2.0"]


@pytest.mark.slow
@pytest.mark.parametrize("string", ["7", "NA", "high"])
def test_both_branches_after_a_filter_receive_the_string_that_it_stores(string):
    def modify(row):
        row["n"] = string
        return True

    rows = releases().filter(modify)
    copies = rows.select("id", "n").rename({"n": "copy"})
    converted = rows.limit(3).filter(bool).select("id", "n")
    converted.join(copies, on="id").write("out.csv", **HERE)
    assert sorted(text_of("out.csv")) == [f"{n},{string},{string}" for n in (1, 2, 3)]


@pytest.mark.slow
def test_string_that_a_filter_stores_in_a_row_without_a_header_is_not_converted():
    def modify(row):
        row[1] = "7"
        return True

    rows = Dataset.read(write("in.csv", "1,5\n"), format="csv:header=no").filter(modify).limit(1)
    rows.map(lambda row: {"n": repr(row[1])}).write("out.csv", **HERE)
    assert text_of("out.csv") == ["'7'"]


@pytest.mark.slow
def test_strings_in_lists_that_are_joined_as_pairs_are_unchanged():
    rows = Dataset.read(write("in.csv", "1,9.5\n"), format="csv:header=no")
    joined = Dataset.from_items([[1, "a"]]).filter(bool).join(rows)
    joined.map(lambda pair: pair[1]).write("out.csv", **HERE)
    assert text_of("out.csv") == ["a,9.5"]


def test_regional_number_that_moves_to_another_field_is_written_in_plain_notation():
    rows = Dataset.read(write("in.csv", "price\n9,5\n200,5\n"), format="csv:delimiter=semicolon")
    capped = rows.map(lambda row: {**row, "cap": min(row["price"], 100.125)})
    capped.write("out", format="csv:delimiter=semicolon", **HERE)
    assert text_of("out") == ["9,5;9.5", "200,5;100.125"]


@pytest.mark.slow
def test_function_after_a_shuffle_receives_the_types_of_files_with_different_fields():
    files = [write("a.csv", "id,note\n1,x\n3,y\n"), write("b.csv", "id,price\n2,7.10\n")]
    doubled = Dataset.read(*files).sort("id").map(lambda row: (row["id"], row.get("price", 0) * 2))
    doubled.write("out.csv", **HERE)
    assert text_of("out.csv") == ["1,0", "2,14.2", "3,0"]


@pytest.mark.slow
@pytest.mark.parametrize(("how", "line"), [("semi", "1,3.10!"), ("anti", "9,007!")])
def test_field_does_not_take_the_type_of_its_namesake_in_a_filtering_join(how, line):
    rows = Dataset.from_items([{"id": 1, "version": "3.10"}, {"id": 9, "version": "007"}])
    joined = rows.join(releases(), how, on="id")
    joined.map(lambda row: (row["id"], row["version"] + "!")).write("out.csv", **HERE)
    assert text_of("out.csv") == [line]


@pytest.mark.slow
@pytest.mark.parametrize("options", [{}, {"per_task": 1}, {"format": "pandas"}])
def test_function_on_groups_receives_types(both_paths, options):
    def highest(shop, rows):
        prices = [row["price"] for row in rows] if isinstance(rows, list) else rows["price"]
        return {"shop": shop, "price": max(prices)}

    rows = Dataset.read(write("in.csv", "shop,price\na,9.5\na,10.5\n"))
    rows.map_groups(highest, by="shop", **options).write("out.csv", **HERE)
    assert text_of("out.csv") == ["a,10.5"]


@pytest.mark.slow
def test_counts_by_a_field_remain_pairs(both_paths):
    releases().count_by("id").sort(reverse=True).write("out.csv", **HERE)
    assert text_of("out.csv") == ["3,1", "2,1", "1,1"]


@pytest.mark.slow
def test_keys_from_the_other_side_of_a_join_are_not_converted():
    visits = Dataset.from_items([{"id": 1}, {"id": "guest"}])
    visits.join(releases().select("id"), "left", on="id").map(dict).write("out.csv", **HERE)
    assert text_of("out.csv") == ["1", "guest"]


@pytest.mark.parametrize(
    ("copied", "computed"),
    [
        ("13.05.2024", "14.05.2024"),
        ("5/13/2024", "05/14/2024"),
        ("2024/5/13", "2024/05/14"),
        ("13/05/2024 9:30", "14/05/2024 09:30:00"),
    ],
)
def test_computed_date_takes_the_notation_of_its_field(copied, computed):
    rows = Dataset.read(write("in.csv", f"id,day\n1,{copied}\n0,{copied}\n"))
    postponed = rows.map(lambda r: r | {"day": r["day"] + timedelta(1)} if r["id"] else r)
    postponed.write("out.csv", **HERE)
    assert text_of("out.csv") == [f"1,{computed}", f"0,{copied}"]


@pytest.mark.slow
def test_number_that_moves_into_a_regional_field_takes_its_notation():
    rows = Dataset.read(write("in.csv", "price;usual\n9,5;0.5\n;1.125\n"))
    filled = rows.map(lambda row: {"price": row["price"] or row["usual"]})
    filled.write("out", format="csv:delimiter=semicolon", **HERE)
    assert text_of("out") == ["9,5", "1,125"]


@pytest.mark.slow
def test_computed_number_in_a_row_without_a_header_takes_the_notation_of_its_field():
    rows = Dataset.read(write("in.csv", "0;9,5\n1;2\n"), format="csv:header=no:delimiter=semicolon")
    repriced = rows.map(lambda row: [1, 1.234] if row[0] else row)
    repriced.write("out", format="csv:delimiter=semicolon", **HERE)
    assert text_of("out") == ["0;9,5", "1;1,234"]


@pytest.mark.slow
def test_renamed_field_has_no_decimal_comma_between_commas():
    rows = Dataset.read(write("in.csv", "id;price\n1;9,5\n2;1,234\n")).rename({"price": "cost"})
    rows.sort("id").map(dict).write("out.csv", **HERE)
    assert text_of("out.csv") == ["1,9.5", "2,1.234"]


@pytest.mark.slow
def test_regional_notation_is_not_kept_beside_values_from_another_format():
    files = [write("a.csv", "id;price\n1;9,5\n"), write("b.jsonl", '{"id": 2, "price": 1.234}')]
    Dataset.read(*files).write("out", format="csv:delimiter=semicolon", **HERE)
    assert text_of("out") == ["1;9.5", "2;1.234"]


@pytest.mark.slow
def test_rows_without_a_header_are_joined_as_typed_pairs():
    rows = Dataset.read(write("in.csv", "1,9.5\n"), format="csv:header=no")
    joined = rows.join(Dataset.from_items([(1, 2)]))
    joined.map_values(lambda both: both[0] * both[1]).write("out.csv", **HERE)
    assert text_of("out.csv") == ["1,19.0"]


@pytest.mark.slow
@pytest.mark.parametrize("output", ["out.csv", "out.tsv"])
def test_field_whose_text_is_usual_in_only_some_tables_keeps_each_text(both_paths, output):
    lines = ["7,2024-05-13,1.5", " 7, 2024-05-13,1.50", "7,2024-05-13,NA", "-9,,1.5", "7,,2"]
    for number, line in enumerate(lines):
        write(f"in/{number}.csv", f"n,day,price\n{line}\n")
    Dataset.read("in", nulls={"n": ["-9"]}).map(dict).write(output, **HERE)
    assert [line.replace("\t", ",") for line in text_of(output)] == lines


@pytest.mark.slow
@pytest.mark.parametrize(("rows", "uses_tables"), [(15_000, False), (60_000, True)])
def test_only_a_large_input_of_a_function_is_parsed_by_arrow(monkeypatch, rows, uses_tables):
    tables = []
    of_table = Inferred.of_table
    monkeypatch.setattr(Inferred, "of_table", lambda *args: tables.append(1) or of_table(*args))
    write("in.csv", "id,price\n" + "1000,1.10\n" * rows)
    Dataset.read("in.csv").map(dict).write("out.csv", **HERE)
    assert set(text_of("out.csv")) == {"1000,1.10"}
    assert bool(tables) == uses_tables
