"""The json format agrees with the json module, and "auto" distinguishes it from JSON lines."""

import gzip
import itertools
import json
import zipfile

import pytest
from hypothesis import given
from hypothesis import strategies as st

from mapreduce import Dataset
from mapreduce.data import formats
from mapreduce.data.formats.ranges import HEAD_BYTES, BlocksReader, whole_file
from mapreduce.data.slices import Slice
from mapreduce.errors import BadRecord
from tests.mapreduce.data.formats.reads import BytesReader, read

texts = st.text('a é😀"\\\n[]{},:', max_size=20)
values = st.recursive(
    st.none() | st.booleans() | st.integers() | st.floats(allow_nan=False) | texts,
    lambda inner: st.lists(inner, max_size=3) | st.dictionaries(texts, inner, max_size=3),
    max_leaves=6,
)
ROWS = [{"id": number, "name": "é"} for number in range(3)]


def items(name, text, **options):
    return [value for _, value in read(name, text.encode(), path="a.json", **options)]


@pytest.mark.slow
@given(st.lists(values, max_size=6), st.sampled_from([None, 2]), st.booleans(), st.integers(1, 40))
def test_json_array_elements_are_records_keyed_by_byte_offset(
    elements, indent, is_ascii, block_size
):
    content = json.dumps(elements, indent=indent, ensure_ascii=is_ascii).encode()
    found = read("json", content, block_sizes=[block_size])
    assert [value for _, value in found] == elements
    for position, value in found:
        assert json.JSONDecoder().raw_decode(content[position:].decode())[0] == value
    assert read("auto", content, [block_size, 2 * block_size], path="a.json") == found


@pytest.mark.slow
@given(st.lists(values, max_size=3), st.data())
def test_damaged_text_is_refused_if_the_json_module_refuses_it(elements, data):
    text = json.dumps(elements)
    at = data.draw(st.integers(1, len(text)))
    text = text[:at] + data.draw(st.sampled_from(["", *'",]1e-\\ '])) + text[at + 1 :]
    try:
        wanted = json.loads(text)
    except ValueError:
        with pytest.raises(BadRecord, match="not JSON"):
            items("json", text, block_sizes=[3])
    else:
        assert items("json", text, block_sizes=[3]) == wanted


@pytest.mark.parametrize(
    ("text", "wanted"),
    [
        ("", []),
        ("\n[ ]\n\n", []),
        ("[1, 2]\n\n", [1, 2]),
        ("[[1],\n[2]\n]", [[1], [2]]),
        ('{\n"a": [1]\n}\n', [{"a": [1]}]),
        ('{"a": [1]}', [{"a": [1]}]),
        ('["a", 1]\n\n["b", 2]', [["a", 1], ["b", 2]]),
        ('{"a": 1}\n{"a": 2}\n', [{"a": 1}, {"a": 2}]),
        ("1\n[2]\n", [1, [2]]),
    ],
)
def test_auto_distinguishes_json_from_json_lines_at_any_split_point(text, wanted):
    for cut in range(len(text) + 1):
        assert items("auto", text, cuts=[cut], block_sizes=[2]) == wanted
    for encoding in ("utf-8-sig", "utf-16"):
        found = read("auto", text.encode(encoding), [3, 6], path="a.json")
        assert [value for _, value in found] == wanted


def test_auto_distinguishes_json_from_json_lines_with_a_long_first_line():
    long = ["x" * HEAD_BYTES, 1]
    cuts = [10, HEAD_BYTES, HEAD_BYTES + 20]
    assert items("auto", f"{json.dumps(long)}\n", cuts=cuts) == long
    assert items("auto", f"{json.dumps(long)}\n" * 2, cuts=cuts) == [long, long]
    assert items("auto", f"[{json.dumps(long)},\n2]", cuts=cuts) == [long, 2]


def test_later_slices_do_not_read_all_of_a_long_array():
    class Counting(BytesReader):
        def read(self, part, start, stop):
            ends.append(stop)
            return super().read(part, start, stop)

    ends = []
    reader = Counting(json.dumps(["x" * 1000] * 2000).encode())
    part = Slice("a.json", 200_000, 300_000, starts_record=False)
    assert list(formats.reading("auto").read(part, reader)) == []
    assert max(ends) == 300_000


def test_json_array_is_streamed_without_reading_to_its_end():
    endless = itertools.chain([b"["], itertools.repeat(b'{"a": 1},' * 100))
    batches = formats.reading("json").read(whole_file("a"), BlocksReader(endless))
    assert next(next(batches).pairs) == (1, {"a": 1})


@pytest.mark.parametrize(
    ("name", "text", "says"),
    [
        ("json", '["é", oops]', "byte 7: not JSON: Expecting value; .*'oops]'"),
        ("auto", '[\n{"a": 1},\n{"a"', "byte 16: .*cut off"),
        ("auto", "[1, 2", "cut off"),
        ("json", "[1]\n[2]\n", "byte 4: .*format jsonlines"),
        ("json:max_depth=2", "[[[1]], [[[1]]]]", "byte 8: .*deeper than the limit of 2"),
        ("json", "[" * 100_000, "deeper than the limit of 256"),
        ("json:max_line_mib=1", '[1, "' + "x" * (1 << 20) + '"]', "byte 4: .*limit of 1 MiB"),
        ("json:pairs=yes", "[[1, 2], 3]", "byte 9: with pairs=yes"),
    ],
    ids=lambda text: text[:20],
)
def test_json_errors_give_the_cause_and_position(name, text, says):
    with pytest.raises(BadRecord, match=says):
        items(name, text)


@pytest.mark.slow
def test_datasets_read_plain_and_compressed_json_arrays_as_items_and_tables(tmp_path):
    folder = tmp_path / "year=2024"
    folder.mkdir()
    (folder / "a.json").write_text(json.dumps(ROWS))
    (folder / "b.json.gz").write_bytes(gzip.compress(json.dumps(ROWS, indent=2).encode()))
    with zipfile.ZipFile(folder / "c.zip", "w") as archive:
        archive.writestr("c.json", json.dumps(ROWS, indent=2))
    for name, added in ((None, {"year": 2024}), ("json", {})):
        rows, wanted = Dataset.read(folder, format=name), [row | added for row in ROWS] * 3
        assert rows.collect(runner="inline") == wanted
        assert rows.map_batches(lambda table: table).collect(runner="inline") == wanted


@pytest.mark.slow
def test_first_json_line_may_be_cut_off_anywhere():
    first = json.dumps({"id": 9, "tags": ["a", {"b": 1}]})
    rest = "".join(f"\n{json.dumps(row)}\n" for row in ROWS)
    for end in range(1, len(first)):
        records = items("auto:invalid=bytes", first[:end] + rest, cuts=[5, 40], block_sizes=[7])
        assert records == [first[:end].encode(), *ROWS]


@pytest.mark.parametrize("text", ['[\n{"a": 1}\n{"a": 2}\n]', '[{"a": 1},\n{"a": 2},\n{"a": 3}\n'])
def test_damaged_document_is_not_read_as_json_lines(text):
    with pytest.raises(BadRecord, match="not JSON"):
        items("auto:invalid=bytes", text)


@pytest.mark.parametrize("name", ["json", "json:lines=yes"])
@pytest.mark.parametrize("letter", ["x", "€"])
def test_oversized_document_is_refused_as_soon_as_it_passes_the_limit(name, letter):
    block = letter.encode() * 30_000
    sizes = []

    def endless():
        yield b'{\n"text": "'
        while True:
            sizes.append(len(block))
            yield block

    batches = formats.reading(f"{name}:max_line_mib=1").read(
        whole_file("a"), BlocksReader(endless())
    )
    with pytest.raises(BadRecord, match="limit of 1 MiB"):
        next(batches)
    assert sum(sizes[:-1]) <= 1 << 20
