"""Browsing keys, and previews of what users stored."""

import gzip
import io
import json
import lzma
import random
from urllib.parse import parse_qs

import pytest

from dynamo import files
from dynamo.cli.ui import browsing
from dynamo.cli.ui.preview import (
    COMPRESSED_BYTES,
    PARQUET_BYTES,
    TEXT_BYTES,
    Preview,
    preview,
    wanted_bytes,
)
from dynamo.errors import CorruptData
from dynamo.store import MemoryStore
from mapreduce.data import formats

LIMIT = "a preview is limited to 64 KiB"


@pytest.fixture
def store() -> MemoryStore:
    store = MemoryStore()
    for path in ("/a.txt", "/books/emma.txt", "/books/old/iliad.txt", "/books/z", "/c.txt"):
        files.write(store, path, io.BytesIO(b"words\n"))
    for number in range(250):
        store.put(f"user:{number:03d}", b"ann")
    return store


def test_subfolder_is_listed_as_a_single_entry(store: MemoryStore) -> None:
    names = [(entry.key, entry.name) for entry in browsing.page(store, "/").entries]
    assert names == [("/a.txt", "a.txt"), ("/books/", "books/"), ("/c.txt", "c.txt")]
    inside = browsing.page(store, "/books/")
    assert [entry.name for entry in inside.entries] == ["emma.txt", "old/", "z"]
    assert [entry.size_bytes for entry in inside.entries] == [6, None, 6]
    assert [entry.key for entry in browsing.page(store, "/bo").entries] == ["/books/"]


def test_plain_keys_are_listed_separately_from_files(store: MemoryStore) -> None:
    store.put("colour", b"green")
    store.put("zebra", b"striped")
    first = browsing.page(store, "")
    assert [entry.key for entry in first.entries[:2]] == ["colour", "user:000"]
    last = browsing.page(store, "", "user:248")
    assert [entry.key for entry in last.entries] == ["user:249", "zebra"]


@pytest.mark.slow
def test_files_and_values_are_downloaded_whole(store: MemoryStore) -> None:
    large = bytes(range(256)) * (files.CHUNK_BYTES // 100)
    files.write(store, "/large", io.BytesIO(large))
    for key, content in (("/large", large), ("user:001", b"ann")):
        size_bytes, blocks = browsing.contents(store, key)
        assert (size_bytes, b"".join(blocks)) == (len(content), content)


def test_pagination_lists_every_key_once_in_order(store: MemoryStore) -> None:
    found, after = [], ""
    for _ in range(3):
        page = browsing.page(store, "user:", after)
        found += [entry.key for entry in page.entries]
        after = page.next_after
    assert found == [f"user:{number:03d}" for number in range(250)]
    assert after == ""


def shown(name: str, content: bytes) -> Preview:
    return preview(name, content[: wanted_bytes(name, len(content))], len(content))


def test_text_csv_and_json_files_are_previewed() -> None:
    assert shown("a.txt", "grüße\n".encode()).text == "grüße\n"
    assert shown("part-00000", b'"be\t2\nor"\t1\n').rows == [['"be', "2"], ['or"', "1"]]
    assert shown("a.csv", b'name,age\n"b, c",7\n').rows == [["name", "age"], ["b, c", "7"]]
    assert shown("a.json", b'{"a":[1]}').text == '{\n  "a": [\n    1\n  ]\n}'
    assert shown("a.json", b"{").text == "{"
    assert shown("a", b"").note == "It is empty."
    assert shown("a", b"\x00\xff" * 99).text == ""


@pytest.mark.parametrize(
    "scalar",
    [
        "0.12345678901234567890123",
        "1.10",
        "1e999",
        "-0",
        pytest.param("9" * 5000, id="long integer"),
        "NaN",
        r'"\ud83d"',
        r'"a\udc80\\"',
        r'"\"\", [1]: \\u00e9"',
        '""',
    ],
)
def test_json_preview_keeps_each_value_as_it_is_written(scalar) -> None:
    content = f'{{"a":{scalar},"a":[{scalar}]}}'.encode()
    expected = f'{{\n  "a": {scalar},\n  "a": [\n    {scalar}\n  ]\n}}'
    assert shown("a.json", content).text == expected


def test_json_preview_of_ordinary_values_is_indented_like_the_standard_library() -> None:
    value = {"grüße 🙂": [1, 2.5, None, True, {}, [], {"": "a\nb"}]}
    text = shown("a.json", json.dumps(value).encode()).text
    assert text == json.dumps(value, indent=2, ensure_ascii=False)


def test_csv_preview_detects_the_delimiter() -> None:
    table = shown("a.csv", b"town;price\nOslo;1,5\nRome;2\n")
    assert (table.rows, table.note) == ([["town", "price"], ["Oslo", "1,5"], ["Rome", "2"]], "")


def test_small_parquet_file_with_a_huge_row_group_has_no_preview(monkeypatch) -> None:
    monkeypatch.setattr("dynamo.cli.ui.preview.ROW_GROUP_BYTES", 100_000)
    content = b"".join(block for block, _ in formats.encode("parquet", [("a", bytes(200_000))]))
    assert "too large" in shown("a.parquet", content).note


def test_parquet_file_is_previewed_as_a_table() -> None:
    pairs = [("be", 2), ("<b>", 1)]
    content = b"".join(block for block, _ in formats.encode("parquet", pairs))
    assert shown("a.parquet", content)[:2] == (["key", "value"], [["be", "2"], ["<b>", "1"]])
    assert "not in the format parquet" in shown("a.parquet", b"no").note
    assert "too large" in preview("a.parquet", b"", PARQUET_BYTES + 1).note


def test_long_text_preview_is_truncated_at_a_line_boundary() -> None:
    found = shown("a.txt", "é line\n".encode() * TEXT_BYTES)
    assert found.text.endswith("é line\n")
    assert len(found.text) < TEXT_BYTES
    assert found.note == f"Only the beginning is shown, because {LIMIT}."
    assert shown("a.txt", "é".encode() * TEXT_BYTES).text.startswith("éé")


def test_corrupt_file_is_not_shown_as_a_plain_value() -> None:
    store = MemoryStore()
    files.write(store, "/large", io.BytesIO(bytes(2 * files.CHUNK_BYTES)))
    for key in list(store.list("file:")):
        store.put(key, b"other bytes")
    with pytest.raises(CorruptData):
        browsing._values(store, "/large")


def test_shortened_table_with_blank_lines_says_that_rows_are_omitted() -> None:
    table = shown("a.csv", b"ann,7\n\n" * 100)
    assert (len(table.rows), table.note) == (50, "The first 50 rows.")


@pytest.mark.parametrize(
    ("name", "content", "rows", "note"),
    [
        ("a.csv", b"a,b\nc\rd,e\nf,g\n", [["a", "b"], [r"c\rd", "e"], ["f", "g"]], r"such as \r."),
        ("a.csv", b"caf\xe9,1\n", [[r"caf\xe9", "1"]], r"not UTF-8 are shown as escapes"),
        ("a.csv", b"a,caf\xe9", [["a", r"caf\xe9"]], r"such as \xe9."),
        ("a.csv", b'a,b\nc,"d\ne,f\n', (), "row 2 has a quote that does not enclose"),
        ("a.csv", b"a,b\nc\n", (), "row 2 has 1 field instead of 2"),
        ("a.csv.gz", b"a,b\n", (), "not compressed with gzip"),
        ("a", b"a\tb\x0bc\n", [["a", r"b\x0bc"]], r"such as \x0b."),
        ("a", b"a\0b", (), "zero bytes"),
    ],
)
def test_note_explains_what_is_unusual_in_a_file(name, content, rows, note) -> None:
    found = shown(name, content)
    assert found.rows == rows
    assert note in found.note


@pytest.mark.parametrize(
    ("name", "content"),
    [
        ("A.CSV", "é,\ufffd\r\n".encode()),
        ("a.csv", "é,\ufffd\n".encode("utf-8-sig")),
        ("a.csv", "é,\ufffd\n".encode("utf-16")),
        ("a.csv.gz", gzip.compress("é,\ufffd\n".encode())),
        ("a.xz", lzma.compress("é\t\ufffd\n".encode())),
    ],
    ids=["CRLF", "byte-order mark", "UTF-16", "gzip", "xz"],
)
def test_valid_table_is_shown_without_a_note(name, content) -> None:
    assert shown(name, content) == Preview(rows=[["é", "\ufffd"]])


@pytest.mark.parametrize(
    "value", ["x" * 5000, "x" * 2499 + "\n" + "x" * 2500], ids=["line", "lines"]
)
@pytest.mark.parametrize("name", ["a.csv", "a.csv.gz"])
def test_long_rows_are_shown_whole_and_counted(name, value) -> None:
    content = f'1,"{value}"\n'.encode() * 100
    table = shown(name, gzip.compress(content) if name.endswith(".gz") else content)
    assert table.rows == [["1", value]] * 13
    assert table.note == f"The first 13 rows, because {LIMIT}."


def test_row_that_exceeds_the_limit_is_not_shown_as_complete() -> None:
    found = shown("a.csv", b"a," + b"b" * TEXT_BYTES)
    assert (found.rows, found.note) == ((), f"Only the beginning is shown, because {LIMIT}.")


def test_large_compressed_file_is_previewed_from_its_beginning() -> None:
    content = b"be\t2\n" * 100 + random.Random(0).randbytes(COMPRESSED_BYTES).hex().encode()
    table = shown("a.gz", gzip.compress(content, compresslevel=0))
    assert (table.rows, table.note) == ([["be", "2"]] * 50, "The first 50 rows.")


def test_parquet_preview_shortens_only_values_that_exceed_the_limit() -> None:
    pairs = [("a", "x" * 5000), ("b", "x" * (TEXT_BYTES + 1)), ("c", "")]
    table = shown("a.parquet", b"".join(block for block, _ in formats.encode("parquet", pairs)))
    assert table.rows == [["a", "x" * 5000], ["b", "x" * TEXT_BYTES + "…"]]
    assert table.note.startswith(f"The first 2 rows, because {LIMIT}. A value is shortened")


def test_links_of_a_late_page_stay_short_and_lead_back() -> None:
    cursors = [f"k{number}" for number in range(browsing.MAX_CURSORS)]
    queries = browsing.page_links("k", cursors, "next")
    assert {label: parse_qs(query).get("after") for label, query in queries.items()} == {
        "First page": None,
        "Previous page": cursors[:-1],
        "Next page": [*cursors[1:], "next"],
    }
    assert browsing.page_links("k", [""], "") == {}
