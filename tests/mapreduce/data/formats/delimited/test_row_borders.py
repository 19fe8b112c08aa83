"""Tasks that share a CSV file read exactly the same rows as a single sequential reader."""

import csv
import io
import itertools
import random

import pytest

from mapreduce import Dataset, Job
from mapreduce.data import formats
from mapreduce.data.formats.delimited import comma_separated, row_borders
from mapreduce.data.slices import InputSpec, Slice, Split
from mapreduce.engine.scheduling.usage import Usage
from mapreduce.errors import BadRecord
from mapreduce.features.diagnostics import stragglers
from mapreduce.features.outcomes import FullResult

INLINE = {"runner": "inline"}
SMALL_SPLITS = {"split_bytes": 1000, **INLINE}
FRAGMENTS = ['"', '""', "\n", "\r\n", ",", ";", "a", "é", " ", "\\", '",', ',"', "1,2\n"]


class Content:
    def __init__(self, content):
        self._content = content

    def read(self, part, start, stop):
        return iter([self._content[start:stop]] if start < len(self._content) else [])


def in_slices(name, content, cuts, method="read"):
    """Split `content` at `cuts`, and return a list of batches for each slice."""
    size = len(content)
    read = getattr(formats.reading(f"{name}:split=yes"), method)
    return [
        list(read(Slice("f", a, b, not a, splittable=False, file_bytes=size), Content(content)))
        for a, b in itertools.pairwise(sorted({0, *cuts, size}))
    ]


def pairs_of(slices):
    return [pair for batches in slices for batch in batches for pair in batch.pairs]


def in_one_pass(name, content):
    whole = Slice("f", 0, len(content), splittable=False)
    return pairs_of([formats.reading(name).read(whole, Content(content))])


@pytest.mark.max_cases(quick=2, slow=21)
@pytest.mark.parametrize("seed", range(40))
def test_csv_split_at_any_offsets_gives_the_rows_that_were_written(seed, monkeypatch):
    draw = random.Random(seed)
    monkeypatch.setattr(row_borders, "CELL_BYTES", draw.choice([7, 40, 90]))
    monkeypatch.setattr(row_borders, "FIELD_CHARACTERS", 40)
    fragments = draw.sample(FRAGMENTS, draw.randint(1, 5))
    rows = [
        [str(number), *("".join(draw.choices(fragments, k=draw.randrange(5))) for _ in "ab")]
        for number in range(30)
    ]
    text = io.StringIO()
    quoting = draw.choice([csv.QUOTE_MINIMAL, csv.QUOTE_ALL])
    csv.writer(text, quoting=quoting).writerows([["id", "a", "b"], *rows])
    content = text.getvalue().encode(draw.choice(["utf-8", "utf-8-sig"]))
    cuts, name = draw.sample(range(len(content)), 5), "csv:header=1:delimiter=comma"
    found = pairs_of(in_slices(name, content, cuts))
    assert [list(row.values()) for _, row in found] == rows
    assert found == in_one_pass(name, content)
    tables = itertools.chain(*in_slices(name, content, cuts, "read_tables"))
    assert [list(row.values()) for one in tables for row in one.table.to_pylist()] == rows


@pytest.mark.max_cases(slow=2)
@pytest.mark.slow
@pytest.mark.parametrize(
    "options", ["", ":escapes=yes", ":trim=yes", ":escapes=yes:trim=yes", ":delimiter=semicolon"]
)
def test_split_csv_gives_the_same_rows_or_failure_as_a_sequential_read(options, monkeypatch):
    monkeypatch.setattr(row_borders, "CELL_BYTES", 6)
    name, valid = f"csv{options}", 0
    for seed in range(250):
        draw = random.Random(seed)
        content = "".join(draw.choices([*FRAGMENTS, "\n", "\n", "b\n"], k=24)).encode()
        cuts = draw.sample(range(len(content)), 3)
        try:
            expected = in_one_pass(name, content)
        except BadRecord:
            with pytest.raises(BadRecord):
                in_slices(name, content, cuts)
        else:
            assert pairs_of(in_slices(name, content, cuts)) == expected, content
            valid += 1
    assert valid > 25


@pytest.mark.parametrize("row", ["1,plain\n", '1,""\n', '1,"a, b"\n', '1,"two\nlines"\n'])
@pytest.mark.parametrize("encoding", ["utf-8", "utf-16"])
def test_typical_csv_files_are_split_evenly_unless_they_are_utf16(row, encoding, monkeypatch):
    monkeypatch.setattr(row_borders, "CELL_BYTES", 100)
    monkeypatch.setattr(row_borders, "FIELD_CHARACTERS", 50)
    content = ('"the\nid",text\n' + row * 400).encode(encoding)
    cuts = [len(content) * quarter // 4 for quarter in range(4)]
    slices = [pairs_of([batches]) for batches in in_slices("csv:header=1", content, cuts)]
    assert list(itertools.chain(*slices)) == in_one_pass("csv:header=1", content)
    assert min(map(len, slices)) > 80 if encoding == "utf-8" else len(slices[0]) == 400


def test_overlong_quoted_field_across_a_split_boundary_is_an_error(monkeypatch):
    monkeypatch.setattr(row_borders, "CELL_BYTES", 100)
    monkeypatch.setattr(row_borders, "FIELD_CHARACTERS", 50)
    with pytest.raises(BadRecord, match="split=no"):
        in_slices("csv", b'1,"' + b"2,3\n" * 100 + b'"\n', [200])


@pytest.fixture
def orders(tmp_path, monkeypatch):
    monkeypatch.setattr(comma_separated, "LARGE_BYTES", 3000)
    monkeypatch.setattr(row_borders, "CELL_BYTES", 100)
    path = tmp_path / "orders.csv"
    path.write_text("id,text\n" + "".join(f'{number},"a\nb"\n' for number in range(400)))
    return path


def tasks_of(dataset):
    return dataset.map_batches(lambda rows: [len(rows)]).collect(**SMALL_SPLITS)


@pytest.mark.long
@pytest.mark.parametrize("name", [None, "csv"])
def test_a_dataset_splits_a_large_file_unless_its_map_tasks_write_files(name, orders, tmp_path):
    rows = Dataset.read(orders, format=name)
    assert [int(row["id"]) for row in rows.collect(**SMALL_SPLITS)] == list(range(400))
    assert rows.take(300, **SMALL_SPLITS) == rows.collect(**INLINE)[:300]
    assert len(tasks_of(rows)) == 4
    assert len(rows.write(tmp_path / "one.jsonl", **SMALL_SPLITS).parts) == 1
    counted = rows.count_by("text").write(tmp_path / "counts", **SMALL_SPLITS)
    assert counted.summary["steps"][0]["map"]["tasks"] == 4
    chosen = Dataset.read(orders, format=f"{name or 'auto'}:split=yes")
    assert len(chosen.write(tmp_path / "four.jsonl", **SMALL_SPLITS).parts) == 4


@pytest.mark.slow
def test_csv_is_not_split_for_jobs_small_files_or_a_raised_field_limit(orders, monkeypatch):
    assert len(Job("copy", input_format="csv", split_bytes=1000).run(orders, **INLINE).parts) == 1
    assert len(tasks_of(Dataset.read(orders, format="csv:split=no"))) == 1
    limit = csv.field_size_limit(1 << 30)
    try:
        assert len(tasks_of(Dataset.read(orders))) == 1
    finally:
        csv.field_size_limit(limit)
    monkeypatch.setattr(comma_separated, "LARGE_BYTES", orders.stat().st_size)
    assert len(tasks_of(Dataset.read(orders))) == 1


@pytest.mark.parametrize(
    ("path", "name", "says"),
    [
        ("a.csv", "auto:split=large", "auto:split=yes"),
        ("a.txt", "csv:header=yes", "csv:header=yes:split=yes"),
        ("a.csv.gz", "csv", "can't be split further"),
        ("a.csv", "csv:header=3", "can't be split further"),
    ],
)
def test_straggler_note_suggests_the_split_option_only_where_it_helps(path, name, says):
    split = Split((Slice(path, 0, 1 << 30, splittable=False, in_ranges=True),))
    result = FullResult(seconds=60.0, usage=Usage(records=10**6))
    [note] = stragglers.notes([split], [result], 60.0, [InputSpec(path, name)])
    assert says in note.text
