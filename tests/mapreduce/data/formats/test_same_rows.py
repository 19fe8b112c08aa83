"""A file's rows, or its refusal, depend neither on the split size nor on compression."""

import gzip
import json
import random

import pytest

from mapreduce import Dataset
from mapreduce.data import codecs, formats
from mapreduce.data.formats.ranges import BlocksReader, whole_file
from mapreduce.errors import BadRecord
from tests.mapreduce.data.formats.reads import read

ODD_CELLS = [
    *('5" nail', '"a, b"', '"Emma"', '"5"" nail"', '"two\nlines"', '"a\tb"', '"open', '"x" ', ""),
    *(r"old\new", r"some\dir", r"C:\new", r"\N", r"a\\b", "é"),
]
ODD_LINES = ['{"id": 1, "na', "{", "[", "]", "[1, 2]", '{"id": 1},', "", "7"]


def table(draw, delimiter):
    usual = draw.choice(["word", "12"])
    rows = [[usual, "1"] for _ in range(draw.randrange(1, 12))]
    for _ in range(draw.randrange(4)):
        draw.choice(rows)[draw.randrange(2)] = draw.choice(ODD_CELLS)
    header = [["name", "count"]] * draw.randrange(2)
    return [delimiter.join(row) for row in header + rows]


def json_lines(draw):
    rows = [{"id": number} for number in range(draw.randrange(6))]
    is_document = draw.random() < 0.3
    lines = json.dumps(rows, indent=1).splitlines() if is_document else list(map(json.dumps, rows))
    for _ in range(draw.randrange(3)):
        lines.insert(draw.choice([0, draw.randint(0, len(lines))]), draw.choice(ODD_LINES))
    return lines


FILES = {
    "tsv": lambda draw: table(draw, "\t"),
    "tsv:header=yes": lambda draw: table(draw, "\t"),
    "tsv:escapes=no": lambda draw: table(draw, "\t"),
    "csv:header=yes:multiline=no:trim=yes": lambda draw: table(draw, draw.choice(",;")),
    "json:lines=yes": json_lines,
    "json:lines=yes:invalid=bytes": json_lines,
}


def outcome(reading, *arguments):
    try:
        return reading(*arguments)
    except BadRecord:
        return "refused"


def read_compressed(name, content, block_size):
    plain = b"".join(codecs.decompressed("a.gz", [gzip.compress(content)]))
    blocks = (plain[at : at + block_size] for at in range(0, len(plain), block_size))
    batches = formats.reading(name).read(whole_file("a.gz"), BlocksReader(blocks))
    return [pair for batch in batches for pair in batch.pairs]


@pytest.mark.max_cases(slow=2)
@pytest.mark.slow
@pytest.mark.parametrize("name", FILES)
@pytest.mark.parametrize("seeds", [range(150), pytest.param(range(3000), marks=pytest.mark.long)])
def test_outcome_depends_neither_on_splits_nor_on_compression(name, seeds):
    refusals = set()
    for seed in seeds:
        draw = random.Random(seed)
        end = draw.choice(["\n", "\n", "\r\n"])
        content = "".join(line + end for line in FILES[name](draw)).encode()
        expected = outcome(read, name, content)
        split_size, block_size = draw.randint(5, 60), draw.randint(1, 60)
        cuts = range(0, len(content), split_size)
        assert outcome(read, name, content, cuts, [block_size]) == expected, content
        assert outcome(read_compressed, name, content, block_size) == expected, content
        refusals.add(expected == "refused")
    assert refusals == {False, True}


@pytest.mark.slow
def test_job_reads_tsv_with_a_late_plain_quote_whether_split_or_compressed(tmp_path):
    names = ['"Hello, world"', *["x" * 1000] * 1200, '5" nail']
    content = "\n".join(["name", *names]).encode()
    (tmp_path / "a.tsv").write_bytes(content)
    (tmp_path / "a.tsv.gz").write_bytes(gzip.compress(content))
    rows = Dataset.read(tmp_path).collect(runner="inline", split_bytes=300_000)
    assert [row["name"] for row in rows] == names * 2
