"""Where rows take a quicker path, they give what plain Python gives, also for unfriendly items."""

import csv
import json
import math
import random
from collections import OrderedDict, defaultdict
from datetime import UTC, datetime, timedelta, timezone

import pandas
import pyarrow
import pyarrow.parquet
import pytest
import zstandard

from dynamo.errors import DynamoError
from mapreduce import Dataset
from mapreduce.data.dicts import dicts_of
from mapreduce.data.formats.arrow import column_building, columns
from mapreduce.data.once import Once
from mapreduce.engine.shuffle import blocks
from mapreduce.values import aggregates
from mapreduce.values.snapshots import snapshot

INLINE = {"runner": "inline"}


class Folded(str):
    """Equals texts that are not the same."""

    def __eq__(self, other):
        return self.lower() == other.lower()

    def __hash__(self):
        return hash(self.lower())


def written(dataset, format, folder):
    dataset.write(folder / "out", format=format, **INLINE)
    parts = sorted(folder.glob("out/part-*"))
    if format == "parquet":
        return [row for part in parts for row in pyarrow.parquet.read_table(part).to_pylist()]
    return [json.loads(line) for part in parts for line in part.read_text().splitlines()]


# Writing rows ------------------------------------------------------------------------------------


@pytest.mark.slow
@pytest.mark.parametrize("format", ["parquet", "jsonlines"])
@pytest.mark.parametrize("is_nested", [False, True])
def test_a_dict_that_is_changed_and_yielded_again_is_written_as_it_was(format, is_nested, tmp_path):
    def rows(count):
        row = {"n": 0, "seen": [0] if is_nested else None}
        for n in range(count):
            row["n"] = n
            if is_nested:
                row["seen"][0] = n
            yield row

    found = written(Dataset.from_items([100]).flat_map(rows), format, tmp_path)
    assert found == [{"n": n, "seen": [n] if is_nested else None} for n in range(100)]


@pytest.mark.slow
@pytest.mark.parametrize(
    "other",
    [
        {"b": "y", "a": 2},
        {"a": 2, "c": 0.5},
        {"a": None},
        {"a": 2, "b": "y", "c": 0.5},
        {},
        OrderedDict(b="y", a=2),
        defaultdict(int, a=2, c=3),
    ],
    ids=repr,
)
def test_parquet_takes_fields_by_name_whatever_the_first_row_has(other, tmp_path):
    rows = [{"a": 1, "b": "x"}, other, {"a": 3, "b": "z"}]
    names = list({name: None for row in rows for name in row})
    found = written(Dataset.from_items(rows, per_task=3), "parquet", tmp_path)
    assert found == [{name: row.get(name) for name in names} for row in rows]


def test_times_with_and_without_a_zone_are_not_mixed_in_a_column():
    naive, aware = datetime(2024, 5, 1), datetime(2024, 5, 1, tzinfo=UTC)
    other_zone = datetime(2024, 5, 1, tzinfo=timezone(timedelta(hours=2)))
    for values in ([None, naive, naive], [None, aware, other_zone]):
        assert column_building.array(values).to_pylist() == values
    with pytest.raises(TypeError):
        column_building.array([naive, None, aware])


# Reading rows ------------------------------------------------------------------------------------


@pytest.mark.parametrize("zone", [None, "UTC", "Europe/Rome", "-03:30"])
@pytest.mark.parametrize(("unit", "each_s"), [("s", 1), ("ms", 10**3), ("us", 10**6)])
def test_timestamps_become_what_pyarrow_makes_of_them(unit, each_s, zone):
    summer_ends_s = 1_729_990_800  # in Rome, the hour before it and the one after have one name
    seconds = [0, -62_135_000_000, 253_402_000_000, summer_ends_s - 1800, summer_ends_s + 1800]
    counts = [7, -1, None, 1, *(one * each_s for one in seconds)]
    column = pyarrow.array(counts, pyarrow.timestamp(unit, zone)).slice(1)
    for part in (column, column[1:2], column[:0], pyarrow.chunked_array([column, column])):
        assert repr(columns.values(part)) == repr(part.to_pylist())


@pytest.mark.parametrize("count", [253_402_300_800 * 10**6, -(2**63)])
def test_a_timestamp_that_python_lacks_becomes_no_number_and_no_null(count):
    with pytest.raises(OverflowError):
        columns.values(pyarrow.array([0, None, count], pyarrow.timestamp("us")))


@pytest.mark.parametrize("count", [0, 1, 2, 17, 256, 257])
def test_dicts_have_any_names_in_their_order(count):
    names = [*["", "'}", "rows", "value0", None], *map(str, range(count))][:count]
    rows = [list(range(count)), [None] * count]
    assert repr(list(dicts_of(names, rows))) == repr([dict(zip(names, row)) for row in rows])


def test_rows_of_csv_are_those_of_the_csv_module(tmp_path):
    path = tmp_path / "rows.csv"
    path.write_text('a,b\n1,\n\n"x\ny","q""r"\n' + "é,2\n" * 5000, encoding="utf-8")
    with path.open(newline="", encoding="utf-8") as file:
        assert Dataset.read(path).collect(**INLINE) == list(csv.DictReader(file))


def test_an_error_names_the_position_of_a_line_of_json(tmp_path):
    path = tmp_path / "rows.jsonl"
    path.write_bytes(b'{"a": 1}\r\n\n[1]\n{"a": \n')
    with pytest.raises(DynamoError, match=r"byte 15: not a JSON value.* at byte 21"):
        Dataset.read(path).collect(**INLINE)


# Sorting, adding and copying ---------------------------------------------------------------------


@pytest.mark.slow
@pytest.mark.parametrize("reverse", [False, True])
def test_lines_are_sorted_with_all_their_repeats(reverse, tmp_path):
    lines = random.Random(1).choices(["", "a", "A", "é", "None", *map(str, range(300))], k=2000)
    path = tmp_path / "lines.txt"
    path.write_text("\n".join([*lines, ""]), encoding="utf-8")
    ordered = Dataset.read(path).filter(lambda line: line != "7").sort(reverse=reverse, reducers=3)
    expected = sorted((line for line in lines if line != "7"), reverse=reverse)
    assert ordered.collect(**INLINE) == expected
    assert ordered.limit(5).collect(**INLINE) == ordered.take(5, **INLINE) == expected[:5]


def test_equal_values_of_a_file_keep_their_types_in_a_sort(tmp_path):
    path = tmp_path / "values.jsonl"
    path.write_text("1.0\nnull\ntrue\n0\n1\nnull\nfalse\n")
    values = [1.0, None, True, 0, 1, None, False]
    found = Dataset.read(path).sort().collect(**INLINE)
    assert repr(found) == repr(Dataset.from_items(values).sort().collect(**INLINE))
    assert repr([one for one in found if one is not None]) == "[0, False, 1.0, True, 1]"


def test_a_text_that_equals_an_object_of_the_user_stays_itself_in_a_sort(tmp_path):
    path = tmp_path / "lines.txt"
    path.write_text("A\na\n")
    mixed = Dataset.read(path).map(lambda line: Folded(line) if line == "A" else line)
    found = mixed.sort().map(lambda one: (type(one).__name__, str(one))).collect(**INLINE)
    assert sorted(found) == [("Folded", "A"), ("str", "a")]


def test_keys_that_refuse_to_be_compared_are_sorted():
    rows = [{"key": key} for key in (2, pandas.NA, 1)]
    found = Dataset.from_items(rows).sort("key").collect(**INLINE)
    assert [row["key"] for row in found if row["key"] is not pandas.NA] == [1, 2]
    assert len(found) == 3


@pytest.mark.parametrize("count", [1, 2, 255, 256, 257, 258, 1000])
def test_floats_are_added_in_their_order(count):
    floats = [random.Random(n).uniform(-1, 1) * 10 ** (n % 17) for n in range(count)]
    assert aggregates.total(Once(floats)) == sum(floats)
    assert aggregates.total(Once([*floats, None, 10**17, True])) == 10**17 + 1 + sum(floats)
    assert aggregates.total(Once([3, *floats])) == 3 + sum(floats)
    assert math.isnan(aggregates.total(Once([*floats, math.nan])))


def test_a_snapshot_of_nested_pairs_keeps_what_they_held():
    left, right, fixed = [1], {"a": [2]}, ("key", (1, (2.0, None)))
    kept = snapshot((left, ("key", right)))
    left.clear()
    right["a"].clear()
    assert kept == ([1], ("key", {"a": [2]}))
    assert snapshot(fixed) is fixed


def test_only_blocks_for_one_machine_are_compressed_in_a_hurry():
    columns = [], None, [str(n * n) for n in range(30_000)]
    usual = blocks.encoded_content(blocks.pickled(columns), 2, None)
    with blocks.for_one_machine():
        hurried = blocks.encoded_content(blocks.pickled(columns), 2, None)
    assert len(hurried.data) > len(usual.data)
    assert blocks.decoded(hurried.data) == columns
    assert blocks.encoded_content(blocks.pickled(columns), 2, None) == usual


def test_only_the_allowed_bytes_stay_uncompressed():
    content = bytes(random.Random(1).choices(b"ab", k=200_000))
    with blocks.for_one_machine(uncompressed_bytes=500_000):
        frames = [blocks.encoded_content(content, 2, None).data[4:] for _ in range(4)]
    assert [len(frame) > 190_000 for frame in frames] == [True, True, False, False]
    assert set(map(zstandard.decompress, frames)) == {content}


@pytest.mark.slow
@pytest.mark.parametrize("step", [1, 2])
def test_the_maps_of_each_step_share_the_bytes_that_stay_uncompressed(tmp_path, monkeypatch, step):
    draw = random.Random(1)
    words = [draw.randbytes(20).hex() for _ in range(300)]
    lines = ["".join(draw.choices(words, k=5000)) for _ in range(2)]
    numbers = Dataset.range(2, per_task=1)
    numbers = numbers if step == 1 else numbers.distinct()
    distinct = numbers.map(lambda number: lines[number]).distinct(reducers=1)
    stored_bytes = []
    for allowed_bytes in (300_000, 5_000_000):  # a line has 200,000, more than half of the first
        monkeypatch.setattr("mapreduce.engine.runs.run.UNCOMPRESSED_BYTES", allowed_bytes)
        result = distinct.write(tmp_path / f"out{allowed_bytes}", **INLINE)
        [part] = tmp_path.glob(f"out{allowed_bytes}/part-*")
        assert part.read_text().split() == sorted(lines)
        stored_bytes.append(result.counters["shuffle_bytes"])
    assert stored_bytes[0] < 200_000 < 380_000 < stored_bytes[1]
