"""Files with a long preamble or aligned columns are read, and header=no writes no header."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from mapreduce.data.formats.delimited.row_borders import Quoting
from mapreduce.errors import BadRecord
from tests.mapreduce.data.formats.reads import decoded, encoded, read


def values(name, text):
    return [row for _, row in read(name, text.encode(), block_sizes=[5000])]


@pytest.mark.parametrize(("lines", "width"), [(59, 9), (60, 9), (500, 9), (2, 40_000)])
@pytest.mark.parametrize(("delimiter", "end"), [(";", "\n"), (",", "\r\n"), ("\t", "\r")])
def test_delimiter_is_detected_below_a_long_preamble(lines, width, delimiter, end):
    text = end.join(["#" * width] * lines + [f"a{delimiter}b", f"1{delimiter}2", ""])
    assert values(f"csv:header={lines + 1}", text) == [{"a": "1", "b": "2"}]


def test_comma_wins_a_tie_below_a_long_preamble():
    assert values("csv:header=71", "#\n" * 70 + "a;b,c\n1;2,3\n") == [{"a;b": "1;2", "c": "3"}]


@pytest.mark.slow
@given(st.lists(st.lists(st.text('a ",\n', max_size=6), min_size=1, max_size=3)), st.data())
def test_trim_ignores_spaces_around_quoted_fields(rows, data):
    def padded(cell):
        before, after = (
            data.draw(st.sampled_from(["", "  "])),
            data.draw(st.text(" \t", max_size=2)),
        )
        return before + '"' + cell.replace('"', '""') + '"' + after

    text = "".join(",".join(map(padded, row)) + "\r\n" for row in rows)
    assert values("csv:trim=yes", text) == [[cell.strip() for cell in row] for row in rows]
    quoting = Quoting(",", escapes=False, trim=True)
    in_quotes = False
    for line in text.split("\n"):
        assert (in_quotes := quoting.ends_in_quotes(line, in_quotes)) is not None


def test_trim_ignores_spaces_after_a_field_with_escaped_quotes():
    assert values("csv:trim=yes:escapes=yes", '"a\\" ,b" ,c\n') == [['a" ,b', "c"]]


@pytest.mark.parametrize("text", ['"a" b,c\n', '"a" ,"b" "c" \n', '"a" ,"b\n'])
def test_trim_still_refuses_text_after_a_closing_quote(text):
    with pytest.raises(BadRecord):
        values("csv:trim=yes", text)


@pytest.mark.parametrize("name", ["csv", "tsv", "csv:keys=no", "tsv:keys=no"])
def test_header_no_writes_no_header(name):
    pairs = [("a", "1"), ("b", "2")]
    content = encoded(f"{name}:header=no", pairs)
    assert content == encoded(name, pairs)
    assert decoded(f"{name}:header=no", content) == decoded(name, content)
