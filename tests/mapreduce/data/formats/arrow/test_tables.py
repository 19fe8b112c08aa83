"""Reading a file as Arrow tables gives the same records that `map` receives."""

import datetime
import itertools
from collections.abc import Sequence
from typing import Any

import pyarrow
import pytest
from hypothesis import example, given
from hypothesis import strategies as st

from mapreduce.api import Pair
from mapreduce.data import formats
from mapreduce.data.formats.arrow import tables as tables_module
from mapreduce.data.formats.arrow.tables import (
    TablePairs,
    joined,
    table_of_lines,
)
from mapreduce.data.formats.parquet import reading
from mapreduce.data.formats.text.textfile import TextBlock
from mapreduce.data.slices import Slice
from mapreduce.engine.shuffle.reservoir import Reservoir
from mapreduce.errors import BadPair, BadRecord, JobError
from tests.mapreduce.data.formats.reads import encoded, read, tables


def read_or_same_error(
    name: str, content: bytes, cuts: list[int], block_sizes: list[int]
) -> list[Pair] | None:
    """Return the records that `map` receives, or None if reading them fails.

    After a failure, assert that reading the file as tables raises the same error.
    """
    try:
        return read(name, content, cuts, block_sizes)
    except BadRecord as error:
        with pytest.raises(BadRecord) as caught:
            tables(name, content, cuts, block_sizes)
        assert str(caught.value) == str(error)
        return None


def rows(batches: Sequence[formats.TableBatch]) -> list[Pair]:
    found = [pair for batch in batches for pair in TablePairs(batch.table)]
    keys = itertools.chain.from_iterable(batch.keys() for batch in batches)
    assert list(keys) == [key for key, _ in found]
    assert sum(batch.size for batch in batches) == len(found)
    return found


PARTS = st.sampled_from(
    [
        b"\n",
        b"\r\n",
        b"\r",
        b"a",
        b" b c",
        b"\0",
        "é😀".encode(),
        b"\xff",
        b"\xef\xbb\xbf",
        b"x" * 50,
    ]
)


@pytest.mark.slow
@given(
    name=st.sampled_from(
        [
            *("text", "text:bytes=yes", "text:errors=replace", "text:errors=ignore"),
            *("text:encoding=latin-1", "text:encoding=utf-16", "text:ends=cr"),
        ]
    ),
    content=st.lists(PARTS, max_size=20).map(b"".join),
    cuts=st.lists(st.integers(1, 100), max_size=4),
    block_sizes=st.lists(st.integers(1, 60), min_size=1, max_size=3),
)
@example("text:errors=ignore", b"a\n\xff", [], [1])  # The last line decodes to an empty string.
@example("text:errors=ignore", b"\xff", [], [1])
def test_text_tables_contain_the_same_lines_that_map_receives(
    name: str, content: bytes, cuts: list[int], block_sizes: list[int]
) -> None:
    expected = read_or_same_error(name, content, cuts, block_sizes)
    if expected is not None:
        assert rows(tables(name, content, cuts, block_sizes)) == expected


def test_surrogate_escaped_bytes_are_refused_in_tables() -> None:
    name = "text:errors=surrogateescape"
    assert rows(tables(name, "é\n".encode())) == [(0, "é")]
    with pytest.raises(BadRecord, match=r"'file', byte 0: .* errors=replace or with bytes=yes"):
        tables(name, b"a\n\xff\n")


def test_text_tables_support_large_offsets_and_large_strings(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    block = TextBlock(Slice("file", 0, 1 << 40), 1 << 33, b"a\nb\n", "utf-8", "strict")
    expected = [((1 << 33), "a"), ((1 << 33) + 2, "b")]
    usual = table_of_lines(block, as_bytes=False)
    monkeypatch.setattr(tables_module, "LARGE_BYTES", 1)
    large = table_of_lines(block, as_bytes=False)
    assert rows([usual]) == rows([large]) == expected
    assert [one.table["line"].type for one in (usual, large)] == ["string", "large_string"]


@pytest.mark.slow
def test_parquet_file_is_read_unchanged_in_several_tables(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(reading, "TABLE_ROWS", 40_000)
    pairs = [(f"é{number}", None if number % 3 else number) for number in range(70_000)]
    [first, second] = tables("parquet", encoded("parquet", pairs))
    assert [*TablePairs(first.table), *TablePairs(second.table)] == pairs
    assert next(iter(second.keys())) == first.size


def test_parts_and_samples_of_tables_keep_their_keys() -> None:
    [batch] = tables("text", b"a\nbb\nc\nd\n")
    part = batch.part(1, 4).part(1, 5)
    assert rows([part]) == [(5, "c"), (7, "d")]
    reservoir = Reservoir(10)
    reservoir.add("file", part)
    [records] = reservoir.rounds(10)
    assert rows([*joined([record for _, _, record in records])]) == [(5, "c"), (7, "d")]


NANOSECOND = pyarrow.array([1], pyarrow.timestamp("ns"))


@pytest.mark.parametrize(
    ("table", "says"),
    [
        (pyarrow.table({"a": [1]}), "the table has the columns a: return two"),
        (
            pyarrow.table({"a": [1], "b": [1], "c": [1]}),
            "the table has the columns a, b, c",
        ),
        (pyarrow.table({"a": [1], "b": NANOSECOND}), "lose data.*; cast times to"),
    ],
)
def test_table_that_cannot_be_converted_to_pairs_is_refused(table: Any, says: str) -> None:
    with pytest.raises(BadPair, match=says):
        list(TablePairs(table))


def test_nanosecond_timestamp_column_is_converted_to_datetime() -> None:
    moment = datetime.datetime(2024, 2, 29, 12)
    table = pyarrow.table({"a": pyarrow.array([moment], pyarrow.timestamp("ns")), "b": [None]})
    [(key, value)] = TablePairs(table)
    assert (type(key), key, value) == (datetime.datetime, moment, None)


PLAIN = st.sampled_from(
    ["", " a", "é", "😀", "\u2028", "1", "\\", "NA", "null", '"b,c"', '""', '"NA"', '"d""e"']
)
ODD = st.sampled_from(
    [
        '"d""\n"',
        '"\n,"',
        '""""',
        '","',
        '"f"g',
        '"h\\"i"',
        '5" "',
        '"',
        "e\r",
        "\\N",
        "\\t",
        "\0",
        "\ufeff",
        "\n",
        "x,",
    ]
)


@pytest.mark.slow
@given(
    name=st.sampled_from(
        [
            *("csv:header=yes", "csv:header=yes:multiline=no", "csv:header=yes:trim=yes"),
            *("csv:header=yes:quotes=no", "csv:header=yes:escapes=yes", "csv:header=2"),
            *("tsv:header=yes", "tsv:header=yes:blank=yes", "tsv:header=yes:escapes=no"),
            *("csv:header=yes:delimiter=tab", "csv:header=yes:delimiter=ß"),
        ]
    ),
    names=st.sampled_from([["x", "y"], ["x"]]),
    end=st.sampled_from(["\n", "\r\n"]),
    rows=st.lists(st.lists(PLAIN, min_size=2, max_size=2), max_size=20),
    odd=st.lists(st.tuples(st.integers(0, 19), st.integers(0, 1), ODD), max_size=2),
    cuts=st.lists(st.integers(1, 60), max_size=3),
    block_sizes=st.lists(st.integers(1, 60), min_size=1, max_size=3),
)
def test_csv_tables_contain_the_same_rows_that_map_receives(
    name: str,
    names: list[str],
    end: str,
    rows: list[list[str]],
    odd: list[tuple[int, int, str]],
    cuts: list[int],
    block_sizes: list[int],
) -> None:
    for row, column, field in odd:
        if row < len(rows):
            rows[row][column] = field
    between = "ß" if "ß" in name else "\t" if "tsv" in name or "tab" in name else ","
    lines = [between.join(row[: len(names)]) + end for row in [names, *rows]]
    content = ("above\n" * ("=2" in name) + "".join(lines)).encode()
    cuts = cuts if formats.reading(name).splittable else []
    expected = read_or_same_error(name, content, cuts, block_sizes)
    if expected is not None:
        found = tables(name, content, cuts, block_sizes)
        records = (zip(batch.keys(), batch.table.to_pylist()) for batch in found)
        assert list(itertools.chain.from_iterable(records)) == expected
        assert {str(kind) for batch in found for kind in batch.table.schema.types} <= {"string"}


@pytest.mark.parametrize(
    ("name", "says"),
    [
        (
            "pairs",
            "it supports only the formats text, csv, tsv, jsonlines, json, parquet and pickle",
        ),
        ("csv", "add header=yes"),
    ],
)
def test_reading_tables_from_an_unsupported_format_is_refused(name: str, says: str) -> None:
    with pytest.raises(JobError, match=says):
        tables(name, b"a,b\n")
