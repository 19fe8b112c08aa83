"""The option formulas=escape of CSV and TSV."""

import csv
import random
from datetime import timedelta

import pyarrow
import pytest

from mapreduce import Dataset
from mapreduce.data.formats.delimited.formulas import PLAIN, WITH_BARE_QUOTES

pytestmark = pytest.mark.slow

INLINE = {"runner": "inline"}
FORMULAS = ["=1+1", "+a", "-1+1", "@SUM(A1)", "\t=1", "\r=1", "-", '=",1"', "-1\n"]
OTHERS = ["-1", "+1.5e-3", "-1,5", "-inf", "a=1", "'=1", ""]


@pytest.mark.max_cases(slow=2)
@pytest.mark.parametrize("form", ["csv", "tsv", "csv:header==text,n,took"])
@pytest.mark.parametrize("mark", ["", "'"])
def test_formulas_are_prefixed_with_a_quote_only_with_the_escape_option(form, mark, tmp_path):
    rows = [{"=text": text, "n": -0.5, "took": timedelta(-1)} for text in FORMULAS + OTHERS]
    expected = [
        {f"{mark}=text": text, "n": -0.5, "took": f"{mark}-1 day, 0:00:00"}
        for text in [mark + text for text in FORMULAS] + OTHERS
    ]
    tables = Dataset.from_arrow(pyarrow.Table.from_pylist(rows))
    for name, source in {"tables": tables, "rows": tables.map(dict)}.items():
        source.write(tmp_path / name, format=form + ":formulas=escape" * bool(mark), **INLINE)
        assert Dataset.read(tmp_path / name).collect(**INLINE) == expected


def test_rewriting_parts_for_a_common_header_escapes_formulas_only_once(tmp_path):
    rows = Dataset.from_items([{"=a": "=1"}, {"@b": "=2"}], per_task=1)
    rows.write(tmp_path / "out", format="csv:formulas=escape", **INLINE)
    texts = [path.read_text() for path in sorted(tmp_path.glob("out/*.csv"))]
    assert texts == ["'=a,'@b\n'=1,\n", "'=a,'@b\n,'=2\n"]


@pytest.mark.parametrize("pattern", [PLAIN, WITH_BARE_QUOTES])
def test_escaping_a_column_equals_escaping_each_field(pattern):
    draw = random.Random(1)
    signs = '""=++--@\t\r\n 11.,e\N{ARABIC-INDIC DIGIT THREE}'
    texts = [None, *("".join(draw.choices(signs, k=draw.randrange(6))) for _ in range(5000))]
    column = pyarrow.array(["", *texts])[1:]
    assert pattern.escape_column(column).to_pylist() == list(map(pattern.escape, texts))


def test_quotes_do_not_hide_a_formula_in_tsv(tmp_path):
    rows = [
        {'"=a"': text, "b": "x"} for text in ['"=1+1"', '""@a', '"-1', '"', '"-1.5"', '5" nail']
    ]
    tables = Dataset.from_arrow(pyarrow.Table.from_pylist(rows))
    for name, source in {"tables": tables, "rows": tables.map(dict)}.items():
        source.write(tmp_path / name, format="tsv:formulas=escape", **INLINE)
        parts = [path.read_text().splitlines() for path in sorted(tmp_path.glob(f"{name}/*.tsv"))]
        lines = parts[0][:1] + [line for part in parts for line in part[1:]]
        cells = [row[0] for row in csv.reader(lines, dialect="excel-tab")]
        assert cells == ['\'"=a"', '\'"=1+1"', '\'""@a', "'\"-1", "'\"", "-1.5", '5" nail']
