"""Detection of the delimiter, the line ending, and title lines above a CSV or TSV header."""

import csv
import gzip
import io
import re
import shutil
import zipfile

import pytest
from hypothesis import given
from hypothesis import strategies as st

from mapreduce import Dataset
from mapreduce.data import formats
from mapreduce.data.formats.ranges import HEAD_BYTES
from mapreduce.data.slices import Slice
from mapreduce.errors import BadRecord
from tests.mapreduce.data.formats.reads import BytesReader, decoded, encoded, read, tables
from tests.support import lengths

ROWS = [["name", "city", "price, EUR"], ["ann", "Oslo; East", "3,5"], ["bö", "Rome", "4,0"]]
ITEMS = [dict(zip(ROWS[0], row)) for row in ROWS[1:]]
TITLES = {
    "none": [],
    "blank lines": [[], []],
    "alone": [["Sales in March"]],
    "with a gap": [["Sales in March"], []],
    "padded": [["Sales, March", "", ""], ["", "", ""]],
    "centred, with a subtitle": [["", "Sales", ""], ["2024", "", ""], []],
}


def as_csv(rows, **dialect):
    file = io.StringIO()
    csv.writer(file, **dialect).writerows(rows)
    return file.getvalue()


def items(text, name="csv:header=yes", **options):
    content = text.encode() if isinstance(text, str) else text
    return [row for _, row in read(name, content, **options)]


@pytest.mark.slow
@lengths.each(title=list(TITLES), delimiter=",;\t|")
def test_csv_dialect_encoding_and_title_lines_are_detected(title, delimiter):
    for end in ("\n", "\r\n", "\r", "\r\r\n"):
        for quoting in (csv.QUOTE_MINIMAL, csv.QUOTE_ALL):
            rows = TITLES[title] + ROWS
            text = as_csv(rows, delimiter=delimiter, lineterminator=end, quoting=quoting)
            for encoding in ("utf-8", "utf-8-sig", "utf-16"):
                assert items(text.encode(encoding), block_sizes=[7]) == ITEMS
                assert items(f"sep={delimiter}{end}{text}".encode(encoding)) == ITEMS


@pytest.mark.max_cases(slow=2)
@pytest.mark.slow
@pytest.mark.parametrize(
    ("name", "delimiter"), [("csv:header=yes:multiline=no", ";"), ("tsv:header=yes", "\t")]
)
@pytest.mark.parametrize(
    ("end", "encoding"), [("\n", "utf-8-sig"), ("\r", "utf-8"), ("\r\r\n", "utf-8")]
)
def test_records_and_tables_do_not_depend_on_split_points(name, delimiter, end, encoding):
    text = as_csv(TITLES["padded"] + ROWS, delimiter=delimiter, lineterminator=end)
    content = text.encode(encoding)
    whole = read(name, content)
    assert [row for _, row in whole] == ITEMS
    assert whole[0][0] == content.index(b"ann")
    assert read(name, content, range(len(content))) == whole
    for cut in range(1, len(content)):
        assert read(name, content, [cut]) == whole
        parts = Slice("file", 0, cut), Slice("file", cut, len(content), starts_record=False)
        tables = (formats.reading(name).read_tables(part, BytesReader(content)) for part in parts)
        assert [row for one in tables for batch in one for row in batch.table.to_pylist()] == ITEMS


@pytest.mark.slow
@pytest.mark.parametrize("end", ["\n", "\r"])
@pytest.mark.parametrize("cell", ["é", "é" * 30_000, "two\nlines" * 7], ids=len)
def test_csv_file_longer_than_the_detection_sample_is_read_whole(end, cell):
    rows = [[str(number), cell] for number in range(2 + HEAD_BYTES // len(cell) // 2)]
    text = as_csv([["n", "text"], *rows], delimiter=";", lineterminator=end, quoting=csv.QUOTE_ALL)
    assert items(text) == [{"n": number, "text": cell} for number, cell in rows]


@pytest.mark.slow
def test_csv_dialect_is_detected_in_gzip_and_zip_files(tmp_path):
    content = as_csv(TITLES["padded"] + ROWS, delimiter=";").encode()
    (tmp_path / "a.csv.gz").write_bytes(gzip.compress(content))
    with zipfile.ZipFile(tmp_path / "b.zip", "w") as archive:
        archive.writestr("b.csv", content)
    assert Dataset.read(tmp_path, infer_types=False).collect(runner="inline") == ITEMS * 2


@pytest.mark.parametrize(
    "text",
    [
        ",price\n0,3\n1,4\n",  # how pandas saves a Series
        ",,price\na,b,3\n",
        ",speed,note\nfiat,NA,x\nford,21,y\nopel,22,z\n",  # how R saves a data frame
        "name,\nann,\nbo,\n",
        "name,\nann,3\nbo,4\n",
        "name,\nann,\nbo,late\ncy,\ndi,\n",
        "a,b,\nx,y,note\nz,w,other\n",
        "tags\na;b\nc;d\n",
        "sizes\nM\nL\nS;M\n38;40\n42;44\n",
        "a;b\nx\ny\n",
        'genres\nDrama\n""\nCrime|Drama\nAction|War\nComedy\n',
        "id,tags\n1,a;b\n2,c;3\n",
        "id,home|away\n1,2|0\n",
        "id,size; unit\n1,3; cm\n",
        "id,name,a;b\n1,ann,x;y\n",
        'id,"a;b"\n1,"x;y"\n',
    ],
)
def test_detection_defaults_to_a_first_line_header_and_commas(text):
    assert items(text) == items(text, "csv:header=1:delimiter=comma")
    assert len(items(text)) == text.count("\n") - 1


@pytest.mark.parametrize("delimiter", ",;\t|")
def test_header_below_a_title_and_a_gap_is_no_row(delimiter):
    assert items(as_csv([["Sales"], [], ["a", "b", "c"]], delimiter=delimiter)) == []
    two_names = as_csv([["Sales"], [], ["a", "b"]], delimiter=delimiter)
    assert items(two_names, advised_formats(two_names)[0]) == []


def test_single_column_may_have_one_row_with_semicolons():
    assert items("tags\na;b;c\n") == [{"tags": "a;b;c"}]
    assert items("tags\n\na;b;c\n", "csv:header=1") == [{"tags": "a;b;c"}]


def test_stored_job_reads_a_title_without_rows_as_a_single_column():
    content = b"Sales\n\na;b;c\n"
    part = Slice("file", 0, len(content), predates_version_6=True)
    [batch] = formats.reading("csv:header=yes").read_tables(part, BytesReader(content))
    assert batch.table.to_pylist() == [{"Sales": "a;b;c"}]


@pytest.mark.slow
@given(st.integers(2, 4), st.data())
def test_first_line_of_plain_names_is_the_header_whatever_follows(width, data):
    cell = st.text('a1 ,;|\t"\n', max_size=4)
    rows = data.draw(st.lists(st.lists(cell, min_size=width, max_size=width), max_size=6))
    text = as_csv([list("wxyz"[:width]), *rows])
    assert items(text) == [row for row in csv.DictReader(io.StringIO(text)) if any(row.values())]


def advised_formats(text):
    with pytest.raises(BadRecord) as refusal:
        items(text)
    return re.findall(r'format="(.*?)"', str(refusal.value))


@pytest.mark.parametrize(
    ("title", "table"),
    [
        ("Stock,,as of May\n,,\n", "shop,item,count\na,nail,4\nb,bolt,12\n"),
        (",,as of May\n", "shop,item,count\na,nail,4\nb,bolt,12\n"),
        ("Staff,,as of May\n\n", "name,team,desk\nann,a,x\nbo,b,y\n"),
        ("Guests\n\n", "name\nann\nbo\n"),
    ],
)
def test_title_as_wide_as_its_table_is_refused_with_the_line_of_the_header(title, table):
    assert items(title + table, advised_formats(title + table)[0]) == items(table)


@pytest.mark.parametrize(
    "text",
    [
        "7,nail,0.5\n8,bolt,2\n",
        "2024-05-01;-3,5\n2024-05-02;4\n",
        "6.3e-03,1.8e+01\n2.7e+00,0.0e+00\n",
        "12\n7\n",
        "0,a\n1,b\n",
    ],
)
def test_first_row_of_numbers_is_refused_as_a_header(text):
    with_names, as_header = advised_formats(text)
    assert len(items(text, with_names)) == 2
    assert len(items(text, as_header)) == 1


@pytest.mark.parametrize(
    "header", ["town,2023,2024", "0,1,2", "town,0,1", "town,0-14,65+", "town,5%,95%", "town,n,0.5"]
)
def test_periods_numberings_and_ranges_are_names(header):
    assert items(f"{header}\nOslo,5,6\n") == [dict(zip(header.split(","), ["Oslo", "5", "6"]))]


@pytest.mark.parametrize("empty", [";;", '"";"";""', ";", ";;\r"])
@pytest.mark.parametrize("other", ["1;;", ';"a";'])
def test_empty_rows_of_a_spreadsheet_are_skipped_in_rows_and_tables(empty, other):
    text = f"a;b;c\n{other}\n{empty}\n;;3\n{empty}"
    expected = items(f"a;b;c\n{other}\n;;3\n")
    assert items(text) == expected
    batches = tables("csv:header=yes", text.encode())
    assert [row for batch in batches for row in batch.table.to_pylist()] == expected


@pytest.mark.slow
def test_row_without_values_is_kept_if_a_job_wrote_it(tmp_path):
    rows = [{"a": "x", "b": "y"}, {"a": "", "b": ""}]
    Dataset.from_items(rows).write(tmp_path, format="csv", runner="inline")
    assert Dataset.read(tmp_path).collect(runner="inline") == rows


@pytest.mark.slow
def test_row_without_values_is_kept_in_an_archived_output(tmp_path):
    rows = [{"a": "x", "b": "y"}, {"a": "", "b": ""}]
    Dataset.from_items(rows).write(tmp_path / "out", format="csv", runner="inline")
    archive = shutil.make_archive(tmp_path / "out", "tar", tmp_path / "out")
    assert Dataset.read(archive).collect(runner="inline") == rows


@pytest.mark.parametrize(
    ("text", "wanted"),
    [
        ("name;price, EUR\nann;3,5\n", {"name": "ann", "price, EUR": "3,5"}),
        ("name;price, EUR\nann;3\n", {"name": "ann", "price, EUR": "3"}),
        ("Sales, March\n\nname;price\nann;3,5\n", {"name": "ann", "price": "3,5"}),
        ("Sales\nname,n\na,1\n", {"name": "a", "n": "1"}),
        ('Sales "Q1\n\nname;n\na;1\n', {"name": "a", "n": "1"}),
        ("People,,\n,,\nland,2020,2021\nNo,5,6\n", {"land": "No", "2020": "5", "2021": "6"}),
    ],
)
def test_header_and_delimiter_of_unambiguous_files_are_detected(text, wanted):
    assert items(text) == [wanted]


@pytest.mark.parametrize(
    ("text", "says"),
    [
        ("a;b,c\n1;2,3\n", 'delimiter=comma" or format="csv:header=yes:delimiter=semicolon"'),
        (
            "Staff,\nname,city\nann,Oslo\n",
            r"header=2\" if the names are \['name', 'city'\].*header=1",
        ),
        ("name,,\nann,Oslo,n/a\nbo,Rome,3\n", 'header=2" if .* or with format="csv:header=1" if'),
        ("name\nSmith, John\nDoe, Jane\n", "title above its header"),
        ("Account,12,\nMonth,May,\n,,\nday,text,sum\n1,tea,3\n2,jam,4\n", 'header=4" if'),
        ("a,b\n1,2\n\nx,y,z\nq,r,s\nt,u,v\n", 'header=4" if'),
        ("a;b\n1;2\n3\n4;5\n", "names 2 fields, and the row has 1"),
        ('"a;b"\n"1;2"\n', "single name"),
        ("a;b;c\n1;2;3;\n4;5;6;7\n", "delimiter=semicolon"),
        ("id;name;note\n1;Ann\n2;Bob\n3;Cy;x\n", "delimiter=semicolon"),
        ("Preis\n3,5\n4,25\n5,5\n", "delimiter=semicolon"),
        ("<!DOCTYPE html>\n<html>\n", "web page"),
    ],
)
def test_ambiguous_csv_file_is_refused_with_the_options_to_choose_from(text, says):
    with pytest.raises(BadRecord, match=says):
        items(text)


@pytest.mark.slow
@given(st.integers(2, 4), st.data())
def test_a_header_with_one_name_is_not_taken_for_a_title(width, data):
    cell = st.sampled_from(["1", "2.5", "1e-05", "2020", "nan", "ann"])
    rows = data.draw(st.lists(st.lists(cell, min_size=width, max_size=width), max_size=4))
    text = as_csv([["name"] + [""] * (width - 1), *rows])
    try:
        found = items(text)
    except BadRecord as error:
        assert 'or with format="csv:header=1' in str(error)
        assert not {"1", "2.5"} & set(rows[0])
        found = items(text, "csv:header=1")
    assert [list(row.values()) for row in found] == rows


@pytest.mark.parametrize(("name", "delimiter"), [("csv", ","), ("tsv", "\t")])
def test_rows_ending_in_cr_cr_lf_are_read_as_by_the_csv_module(name, delimiter):
    file = io.StringIO(newline="\r\n")
    csv.writer(file, delimiter=delimiter).writerows([*ROWS, [], ["cy", "", ""]])
    text = file.getvalue()
    assert text.endswith("\r\r\n")
    wanted = csv.reader(io.StringIO(text, newline=""), delimiter=delimiter)
    assert items(text, name, block_sizes=[5]) == [row for row in wanted if row]


def test_explicit_header_line_resolves_an_ambiguous_file():
    text = "Staff;\nname;city\nann;Oslo\n"
    assert items(text, "csv:header=2") == [{"name": "ann", "city": "Oslo"}]
    assert items(text, "csv:header=1")[0] == {"Staff": "name", "": "city"}


@pytest.mark.parametrize(
    ("name", "value"),
    [("csv:keys=no:header=a;b", "1;2"), ("csv:keys=no:dicts=yes", {"a;b": "1;2"})],
)
def test_an_output_is_read_back_with_its_own_delimiter(name, value):
    assert decoded(name, encoded(name, [(0, value)])) == [(6, {"a;b": "1;2"})]
