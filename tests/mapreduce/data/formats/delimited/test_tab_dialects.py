"""TSV files written by pandas or the csv module are read correctly, or refused if in doubt.

A job's own TSV output can always be read back.
"""

import csv
import io
import re

import pytest
from hypothesis import given
from hypothesis import strategies as st

from mapreduce import Dataset
from mapreduce.data import formats
from mapreduce.data.formats.delimited import tab_checking
from mapreduce.data.formats.ranges import BlocksReader, whole_file
from mapreduce.data.slices import Slice
from mapreduce.errors import BadRecord, JobError
from tests.mapreduce.data.formats.reads import BytesReader, encoded, read, tables

CELLS = ['say "hi"', '"', "a\tb", "two\nlines", r"C:\new", r"data\raw\all", r"\\host\share"]


def values(name, content):
    return [row for _, row in read(name, content)]


def suggested_formats(error):
    """Return the two formats that an error suggests: for literal TSV and for escaped TSV."""
    return re.findall(r'format="(\S+)"', str(error))


def values_following_advice(name, content):
    """Read a quoted TSV file that has no title, with the format that each refusal suggests."""
    try:
        return values(name, content)
    except BadRecord as error:
        # Quoted tabs make a row look wider than the header, which then resembles a title.
        if without_title := re.search(r'title.*, or with format="(\S+)"', str(error)):
            return values_following_advice(without_title[1], content)
        return values_following_advice(suggested_formats(error)[0], content)


@pytest.mark.max_cases(slow=2)
@pytest.mark.slow
@pytest.mark.parametrize("cell", CELLS)
def test_pandas_tsv_is_read(tmp_path, cell):
    pandas = pytest.importorskip("pandas")
    path = tmp_path / "a.tsv"
    notes = ["plain"] * 20_000 + [cell]  # The unusual cell comes late in the file.
    notes += [CELLS[0]]
    pandas.DataFrame({"id": "x", "note": notes, "n": "1"}).to_csv(path, sep="\t", index=False)
    expected = pandas.read_csv(path, sep="\t", dtype=str).to_dict("records")
    rows = Dataset.read(path, infer_types=False)
    assert rows.collect(runner="inline", split_bytes=100_000) == expected
    assert rows.to_arrow(runner="inline").to_pylist() == expected


@pytest.mark.slow
@given(
    st.sampled_from([csv.QUOTE_MINIMAL, csv.QUOTE_ALL, csv.QUOTE_NONNUMERIC]),
    st.lists(st.lists(st.text('a",\n', max_size=4) | st.just("a\tb"), min_size=2, max_size=2)),
    st.lists(st.integers(1, 80), max_size=4),
    st.integers(1, 40),
)
def test_quoted_tsv_gives_the_same_rows_however_it_is_split(quoting, rows, cuts, block_size):
    file = io.StringIO()
    writer = csv.writer(file, delimiter="\t", quoting=quoting)
    writer.writerows([["x", "y,", "z"], *([first, last, "1"] for first, last in rows)])
    content = file.getvalue().encode()
    expected = [{"x": first, "y,": last, "z": "1"} for first, last in rows]
    if quoting == csv.QUOTE_MINIMAL:  # the csv module leaves commas bare among tabs
        content = content.replace(b"y,", b'"y,"', 1)
    assert [row for _, row in read("tsv:header=1", content, cuts, [block_size])] == expected
    parsed = tables("tsv:header=1", content, cuts, [block_size])
    assert [row for batch in parsed for row in batch.table.to_pylist()] == expected
    whole = formats.reading("tsv:header=1").read(whole_file("a"), BlocksReader(iter([content])))
    assert [row for batch in whole for _, row in batch.pairs] == expected


@pytest.mark.slow
@given(
    st.sampled_from(["tsv", "tsv:escapes=no", "tsv:header=yes"]),
    st.sampled_from([csv.QUOTE_MINIMAL, csv.QUOTE_ALL, csv.QUOTE_NONNUMERIC]),
    st.integers(1, 3),
    st.data(),
)
def test_tsv_from_the_csv_module_is_read_correctly_or_refused(name, quoting, width, data):
    cell = st.sampled_from([*CELLS, "", "plain", "a, b", r"old\new", 1.5])
    rows = data.draw(st.lists(st.lists(cell, min_size=width, max_size=width), max_size=4))
    file = io.StringIO()
    csv.writer(file, delimiter="\t", quoting=quoting).writerows([list("xyz"[:width]), *rows])
    reader = csv.DictReader if "header" in name else csv.reader
    wanted = list(reader(io.StringIO(file.getvalue()), delimiter="\t"))
    content = file.getvalue().encode()
    assert values_following_advice(name, content) == wanted


def test_single_column_with_a_quoted_tab_is_read():
    assert values("tsv:header=yes", b'x\r\n"a\tb"\r\n') == [{"x": "a\tb"}]


@pytest.mark.parametrize(
    "rows",
    [
        [['"Call', "1"], ['"No,"', "2"], ['me."', "1"], ['"Yes', "1"]],
        [['"Call', "1"], ["me", "1"], ['now"', "1"]],
    ],
)
def test_stray_quotes_are_read_without_options(rows):
    content = encoded("tsv:keys=no", [(0, row) for row in rows])
    assert values("tsv", content) == rows


@pytest.mark.slow
@pytest.mark.parametrize("cell", ['"5"" wide"', "C:\new"])
def test_ambiguous_tsv_output_needs_an_option_only_without_its_success_file(tmp_path, cell):
    rows = [{"note": cell}]
    result = Dataset.from_items(rows).write(tmp_path / "out.tsv", runner="inline")
    assert Dataset.read(result).collect(runner="inline") == rows
    assert Dataset.read(tmp_path / "out.tsv").collect(runner="inline") == rows
    (tmp_path / "out.tsv/_SUCCESS").unlink()
    with pytest.raises(JobError) as refusal:
        Dataset.read(tmp_path / "out.tsv").collect(runner="inline")
    own = suggested_formats(refusal.value)[1]
    assert Dataset.read(tmp_path / "out.tsv", format=own).collect(runner="inline") == rows


@pytest.mark.parametrize(
    ("field", "decoded"), [(r"HQ\tim", "HQ\tim"), (r"\N", None), (r"\\host", r"\host")]
)
def test_possible_escape_is_refused_with_both_readings(field, decoded):
    content = f"a\t{field}\n".encode()
    with pytest.raises(BadRecord, match="may begin an escape") as refusal:
        read("tsv", content)
    literal, escaped = suggested_formats(refusal.value)
    assert values(literal, content) == [["a", field]]
    assert values(escaped, content) == [["a", decoded]]


def test_possible_null_is_refused_in_a_quoted_file_too():
    with pytest.raises(BadRecord, match="may begin an escape"):
        read("tsv", b'1\t"Hello, world"\t1999\n2\tEmma\t\\N\n')
    assert values("tsv", b'"a, b"\t"\\N"\tC:\\new\n') == [["a, b", r"\N", r"C:\new"]]


def values_in_stored_job(content):
    part = Slice("file", 0, len(content), predates_version_6=True)
    batches = formats.reading("tsv").read(part, BytesReader(content))
    return [row for batch in batches for _, row in batch.pairs]


@pytest.mark.parametrize("constant", ["NA", "NaN", "-Inf", "TRUE", "FALSE"])
def test_constants_of_r_are_no_words_except_in_stored_jobs(constant):
    content = f'"Oslo"\t{constant}\r\n'.encode()
    assert values("tsv", content) == [["Oslo", constant]]
    assert values_in_stored_job(content) == [['"Oslo"', constant]]
    assert values("tsv", content + b"1\tNATO\n")[0] == ['"Oslo"', constant]


@pytest.mark.parametrize(("early", "late"), [('"a, b"', '5" nail'), ('"Emma"', "plain")])
def test_stored_job_searches_further_for_a_refutation(early, late, monkeypatch):
    monkeypatch.setattr(tab_checking, "MAX_SEARCH_QUOTES", 2)
    lines = [early, *["1" * 999] * 1500, late]
    assert values_in_stored_job("\n".join(lines).encode()) == [[line] for line in lines]


def test_backslashes_that_begin_no_escape_need_no_option():
    assert values("tsv", rb"C:\dir\New" + b"\tend\\\n") == [[r"C:\dir\New", "end\\"]]


def test_tsv_dialect_detection_combines_evidence_across_blocks():
    assert len(read("tsv", b'5" wide\n"a, b"\n', block_sizes=[8])) == 2


@pytest.mark.parametrize(("sign", "refutation"), [('"a, b"', '5" nail'), ('"Emma"', "plain")])
@pytest.mark.parametrize("order", [1, -1])
def test_one_distant_line_refutes_the_signs_of_quoted_tsv(sign, refutation, order):
    lines = [sign, *["1"] * 20, refutation][::order]
    content = "\n".join(lines).encode()
    unrefuted = read("tsv", content.replace(refutation.encode(), b"1"), [20], [8])
    assert [sign.strip('"')] in [row for _, row in unrefuted]
    assert read("tsv", content, cuts=[20], block_sizes=[8]) == read("tsv:escapes=yes", content)


@pytest.mark.parametrize(
    "content",
    [
        b'"two\nlong\nlines"\nx\n',
        b'"a, b"\t1\n"Call\t2\nme"\t3\n',
        b'"a, b"\t1\n2\t"Call\nme"\t3\n',
        b'"Call\t1\nme\nnow"\t3\n',
        b'"a, b"\t1\n"Call\t2\nme\t3\n',
    ],
)
def test_quotes_that_may_be_stray_swallow_no_rows(content):
    for cut in range(len(content)):
        with pytest.raises(BadRecord, match="saved by pandas"):
            read("tsv", content, cuts=[cut])


@pytest.mark.parametrize(("early", "late"), [('"a, b"', '5" nail'), ('"Emma"\nplain', '"a, b"')])
def test_line_that_contradicts_the_beginning_of_the_file_is_refused(early, late, monkeypatch):
    monkeypatch.setattr(tab_checking, "MAX_SEARCH_BYTES", 20)
    with pytest.raises(BadRecord, match="saved by pandas"):
        read("tsv", "\n".join([early, *["1" * 999] * 300, late]).encode())


class CountingReader(BytesReader):
    read_bytes = 0

    def read(self, part, start, stop):
        for block in super().read(part, start, stop):
            self.read_bytes += len(block)
            yield block


@pytest.mark.slow
def test_search_for_a_refutation_is_limited(monkeypatch):
    monkeypatch.setattr(tab_checking, "MAX_SEARCH_BYTES", 10_000)
    content = b'"a, b"\n' * 200_000
    for part in Slice("file", 700_000, 700_700), Slice("file", 0, len(content), splittable=False):
        reader = CountingReader(content, [1000])
        _, row = next(iter(next(formats.reading("tsv").read(part, reader)).pairs))
        assert row == ["a, b"]
        assert reader.read_bytes < 500_000


def test_search_ends_at_the_first_stray_quote():
    reader = CountingReader(b'5" x\n' + b'"Emma"\n' * 200_000)
    batches = formats.reading("tsv").read(Slice("file", 700_005, 700_705), reader)
    assert sum(batch.size for batch in batches) == 100
    assert reader.read_bytes < 400_000
