"""Optimised code paths for rows give the same results as plain Python, even for unusual items."""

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
from mapreduce.dataset.verbs.keying import OwnKeys
from mapreduce.engine.shuffle import blocks
from mapreduce.values import aggregates
from mapreduce.values.snapshots import snapshot

INLINE = {"runner": "inline"}


class Folded(str):
    """A string that compares and hashes case-insensitively."""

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
def test_reused_dict_is_written_with_its_content_at_each_yield(format, is_nested, tmp_path):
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
def test_parquet_writer_matches_fields_by_name_when_rows_differ(other, tmp_path):
    rows = [{"a": 1, "b": "x"}, other, {"a": 3, "b": "z"}]
    names = list({name: None for row in rows for name in row})
    found = written(Dataset.from_items(rows, per_task=3), "parquet", tmp_path)
    assert found == [{name: row.get(name) for name in names} for row in rows]


@pytest.mark.slow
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
def test_timestamp_conversion_matches_pyarrow(unit, each_s, zone):
    summer_ends_s = 1_729_990_800  # Rome's clocks go back, so one local hour occurs twice
    seconds = [0, -62_135_000_000, 253_402_000_000, summer_ends_s - 1800, summer_ends_s + 1800]
    counts = [7, -1, None, 1, *(one * each_s for one in seconds)]
    column = pyarrow.array(counts, pyarrow.timestamp(unit, zone)).slice(1)
    for part in (column, column[1:2], column[:0], pyarrow.chunked_array([column, column])):
        assert repr(columns.values(part)) == repr(part.to_pylist())


def test_date_conversion_matches_pyarrow():
    column = pyarrow.array([7, -719_162, None, 0, 2_932_896, 0], pyarrow.date32()).slice(1)
    for part in (column, column[1:2], column[:0], pyarrow.chunked_array([column, column])):
        assert columns.values(part) == part.to_pylist()


@pytest.mark.parametrize("count", [253_402_300_800 * 10**6, -(2**63)])
def test_timestamp_outside_python_range_raises_overflow_error(count):
    with pytest.raises(OverflowError):
        columns.values(pyarrow.array([0, None, count], pyarrow.timestamp("us")))


@pytest.mark.parametrize("count", [0, 1, 2, 17, 256, 257])
def test_dicts_of_keeps_arbitrary_field_names_in_order(count):
    names = [*["", "'}", "rows", "value0", None], *map(str, range(count))][:count]
    rows = [list(range(count)), [None] * count]
    assert repr(list(dicts_of(names, rows))) == repr([dict(zip(names, row)) for row in rows])


@pytest.mark.slow
def test_csv_rows_match_csv_dictreader(tmp_path):
    path = tmp_path / "rows.csv"
    path.write_text('a,b\n1,\n\n"x\ny","q""r"\n' + "é,2\n" * 5000, encoding="utf-8")
    with path.open(newline="", encoding="utf-8") as file:
        assert Dataset.read(path).collect(**INLINE) == list(csv.DictReader(file))


def test_invalid_json_line_error_names_byte_position(tmp_path):
    path = tmp_path / "rows.jsonl"
    path.write_bytes(b'{"a": 1}\r\n\n[1]\n{"a": \n')
    with pytest.raises(DynamoError, match=r"byte 15: not a JSON value.* at byte 21"):
        Dataset.read(path).collect(**INLINE)


# Sorting, summing, copying and compressing values ------------------------------------------------


@pytest.mark.slow
@pytest.mark.parametrize("reverse", [False, True])
def test_sort_keeps_duplicate_lines(reverse, tmp_path):
    lines = random.Random(1).choices(["", "a", "A", "é", "None", *map(str, range(300))], k=2000)
    path = tmp_path / "lines.txt"
    path.write_text("\n".join([*lines, ""]), encoding="utf-8")
    ordered = Dataset.read(path).filter(lambda line: line != "7").sort(reverse=reverse, reducers=3)
    expected = sorted((line for line in lines if line != "7"), reverse=reverse)
    assert ordered.collect(**INLINE) == expected
    assert ordered.limit(5).collect(**INLINE) == ordered.take(5, **INLINE) == expected[:5]


@pytest.mark.slow
def test_sort_sends_bytes_once_and_keeps_duplicates(tmp_path):
    records = [random.Random(number % 150).randbytes(100) for number in range(200)]
    path = tmp_path / "records"
    path.write_bytes(b"".join(records))
    ordered = Dataset.read(path, format="fixed:size=100").sort(reducers=3)
    assert ordered.collect(**INLINE) == sorted(records)
    assert list(OwnKeys("sort", None).apply(iter(records[:1]), None)) == [(records[0], None)]


@pytest.mark.slow
def test_sort_keeps_types_of_equal_json_values(tmp_path):
    path = tmp_path / "values.jsonl"
    path.write_text("1.0\nnull\ntrue\n0\n1\nnull\nfalse\n")
    values = [1.0, None, True, 0, 1, None, False]
    found = Dataset.read(path).sort().collect(**INLINE)
    assert repr(found) == repr(Dataset.from_items(values).sort().collect(**INLINE))
    assert repr([one for one in found if one is not None]) == "[0, False, 1.0, True, 1]"


@pytest.mark.slow
def test_sort_keeps_string_distinct_from_equal_subclass_instance(tmp_path):
    path = tmp_path / "lines.txt"
    path.write_text("A\na\n")
    mixed = Dataset.read(path).map(lambda line: Folded(line) if line == "A" else line)
    found = mixed.sort().map(lambda one: (type(one).__name__, str(one))).collect(**INLINE)
    assert sorted(found) == [("Folded", "A"), ("str", "a")]


@pytest.mark.slow
def test_sort_accepts_pandas_na_as_a_key():
    rows = [{"key": key} for key in (2, pandas.NA, 1)]
    found = Dataset.from_items(rows).sort("key").collect(**INLINE)
    assert [row["key"] for row in found if row["key"] is not pandas.NA] == [1, 2]
    assert len(found) == 3


@pytest.mark.parametrize("count", [1, 2, 255, 256, 257, 258, 1000])
def test_floats_are_summed_in_input_order(count):
    floats = [random.Random(n).uniform(-1, 1) * 10 ** (n % 17) for n in range(count)]
    assert aggregates.total(Once(floats)) == sum(floats)
    assert aggregates.total(Once([*floats, None, 10**17, True])) == 10**17 + 1 + sum(floats)
    assert aggregates.total(Once([3, *floats])) == 3 + sum(floats)
    assert math.isnan(aggregates.total(Once([*floats, math.nan])))


def test_snapshot_of_nested_pairs_is_unaffected_by_later_mutation():
    left, right, fixed = [1], {"a": [2]}, ("key", (1, (2.0, None)))
    kept = snapshot((left, ("key", right)))
    left.clear()
    right["a"].clear()
    assert kept == ([1], ("key", {"a": [2]}))
    assert snapshot(fixed) is fixed


@pytest.mark.slow
def test_only_single_machine_shuffle_blocks_use_fast_compression():
    columns = [], None, [str(n * n) for n in range(30_000)]
    usual = blocks.encoded_content(blocks.pickled(columns), 2, None)
    with blocks.for_one_machine():
        hurried = blocks.encoded_content(blocks.pickled(columns), 2, None)
    assert len(hurried.data) > len(usual.data)
    assert blocks.decoded(hurried.data) == columns
    assert blocks.encoded_content(blocks.pickled(columns), 2, None) == usual


@pytest.mark.slow
def test_blocks_are_compressed_once_uncompressed_budget_is_spent():
    content = bytes(random.Random(1).choices(b"ab", k=200_000))
    with blocks.for_one_machine(uncompressed_bytes=500_000):
        frames = [blocks.encoded_content(content, 2, None).data[4:] for _ in range(4)]
    assert [len(frame) > 190_000 for frame in frames] == [True, True, False, False]
    assert set(map(zstandard.decompress, frames)) == {content}


@pytest.mark.slow
@pytest.mark.parametrize("step", [1, 2])
def test_map_tasks_of_a_step_share_the_uncompressed_byte_budget(tmp_path, monkeypatch, step):
    draw = random.Random(1)
    words = [draw.randbytes(20).hex() for _ in range(300)]
    lines = ["".join(draw.choices(words, k=5000)) for _ in range(2)]
    numbers = Dataset.range(2, per_task=1)
    numbers = numbers if step == 1 else numbers.distinct()
    distinct = numbers.map(lambda number: lines[number]).distinct(reducers=1)
    stored_bytes = []
    for allowed_bytes in (300_000, 5_000_000):  # each of the two tasks shuffles 200,000 bytes
        monkeypatch.setattr("mapreduce.engine.runs.run.UNCOMPRESSED_BYTES", allowed_bytes)
        result = distinct.write(tmp_path / f"out{allowed_bytes}", **INLINE)
        [part] = tmp_path.glob(f"out{allowed_bytes}/part-*")
        assert part.read_text().split() == sorted(lines)
        stored_bytes.append(result.counters["shuffle_bytes"])
    assert stored_bytes[0] < 200_000 < 380_000 < stored_bytes[1]
