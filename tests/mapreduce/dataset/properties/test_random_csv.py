"""Random CSV and TSV files give the same output, rejects and errors as tables and as rows."""

import csv
import gzip
import io
import random
from pathlib import Path

import pyarrow as pa
import pyarrow.parquet as pq
import pytest

from mapreduce import Dataset
from mapreduce.data import formats
from mapreduce.data.formats.arrow import tables
from mapreduce.data.formats.delimited import item_tables, row_borders
from mapreduce.data.inputs import reader
from mapreduce.dataset.plan import table_path
from mapreduce.dataset.verbs.writers import Rows
from mapreduce.errors import JobError, JobFailed
from tests.mapreduce.data.columnar.odd_texts import IN_NO_COLUMN, ODD, STRINGS, USUAL
from tests.support import lengths

DAMAGE = [b"1,2\n", b"  \n", b'"a"b', b'"', b"\xff", b"\r", b"\0", b"\xef\xbb\xbf", b"x" * 140_000]
OPERATIONS = [
    lambda rows: rows,
    lambda rows: rows.select("b", "town"),
    lambda rows: rows.drop("a").rename({"note": "remark"}),
    lambda rows: rows.sort(["town", "note"]).drop("b"),
    lambda rows: rows.aggregate("town", most=("a", "max"), rows="count").sort("town"),
]
OUTPUTS = [
    "parquet",
    "parquet",
    "csv",
    "tsv",
    "csv:header=no",
    "csv:header=town",
    "csv:compress=gzip",
]


class RandomCsv:
    """Random CSV or TSV files, and a random pipeline that reads them."""

    def __init__(self, seed: int, folder: Path) -> None:
        self.draw = draw = random.Random(seed)
        self.is_awkward = draw.random() < 0.3
        """Whether the files may force a fallback to Python's CSV parser or to rows."""
        self.forms = dict(zip("ab", draw.sample(list(USUAL), 2)))
        self.rejects = draw.random() < 0.6
        self.nulls = draw.choice([[], ["NA", "-"]])
        self.delimiter = draw.choice(",,;\t")
        for place in draw.choice([["."], ["year=2024", "year=2025"]]):
            self._save(folder / place)
        name = "tsv:escapes=yes" if self.delimiter == "\t" else "csv:split=yes"
        if self.is_awkward:
            name += draw.choice(["", "", ":trim=yes", ":encoding=latin-1", ":errors=replace"])
        rows = Dataset.read(
            folder,
            format=f"{name}:hive=yes",
            types={"note": str} | {name: USUAL[form][0] for name, form in self.forms.items()},
            nulls=self.nulls,
            columns=draw.choice([None, None, ["b", "a", "note", "town"]]),
            **({"on_error": "reject"} if self.rejects else {}),
        )
        self.pipeline = draw.choice(OPERATIONS)(rows)
        self.options = {"format": draw.choice(OUTPUTS), "split_bytes": draw.choice([900, 10**6])}

    def _text(self, form: str) -> str:
        odd = ["", *self.nulls]
        # An `is_awkward` file is corrupted later. Add no second fatal error to such a file, because
        # either error could be reported first.
        if self.rejects or (self.draw.random() < 0.03 and not self.is_awkward):
            odd += ODD[form] + (IN_NO_COLUMN.get(form, []) if self.is_awkward else [])
        return self.draw.choice(odd) if self.draw.random() < 0.2 else USUAL[form][1](self.draw)

    def _lines(self) -> str:
        draw, rows = self.draw, [["town", "a", "b", "note", "unused"]]
        for _ in range(draw.choice([0, 2, 40, 40, 40])):
            town, *others = draw.choices(STRINGS, k=3)
            rows += [[town, *map(self._text, self.forms.values()), *others]]
            rows += [[]] if draw.random() < 0.05 else []
        if self.delimiter == "\t":
            return "".join(formats.writing("tsv").lines(rows))
        quoting, end = draw.choice([csv.QUOTE_ALL, csv.QUOTE_MINIMAL]), draw.choice(["\n", "\r\n"])
        text = io.StringIO()
        csv.writer(text, delimiter=self.delimiter, quoting=quoting, lineterminator=end).writerows(
            rows
        )
        return text.getvalue()

    def _save(self, folder: Path) -> None:
        draw = self.draw
        mark, title = draw.choice(["", "\ufeff"]), draw.choice(["", "Sales\n\n"])
        lines = self._lines()
        # With semicolons and no data rows, a title line would make the header ambiguous.
        is_ambiguous = self.delimiter == ";" and lines.count("\n") == 1
        data = (mark + ("" if is_ambiguous else title) + lines).encode()
        if self.is_awkward:
            at = data.find(b"\n", draw.randrange(len(data))) + 1
            data = data[:at] + draw.choice(DAMAGE) + data[at:-1]
        folder.mkdir(parents=True, exist_ok=True)
        if draw.random() < 0.2:
            (folder / "sales.gz").write_bytes(gzip.compress(data))
        else:
            (folder / "sales").write_bytes(data)

    def outcome(self, output: Path):
        try:
            result = self.pipeline.write(
                output, rejects=True, runner="inline", max_attempts=1, **self.options
            )
        # `max` raises TypeError for a mix of naive and time-zone-aware times.
        except (JobError, JobFailed, TypeError) as error:
            print(output, error)  # pytest shows this output if the test fails
            return type(error)
        paths = sorted([*output.glob("part-*"), *output.glob("_rejected*")])
        return result.rejected, {path.name: content_of(path) for path in paths}


def content_of(path: Path):
    if path.suffix != ".parquet":
        return path.read_bytes()
    table = pq.read_table(path)
    return repr((table.schema.names, table.schema.types, table.to_pylist()))


def refuse_rows(writer, items):
    assert not list(items)
    yield from ()


@pytest.mark.max_cases(quick=2)
@pytest.mark.parametrize("seed", lengths.first(range(1000), quick=10, in_ci=60))
def test_random_csv_gives_same_result_as_tables_and_as_rows(seed, tmp_path, monkeypatch):
    monkeypatch.setattr(item_tables, "MIN_BYTES", 0)
    export = RandomCsv(seed, tmp_path / "in")
    if seed % 2:
        monkeypatch.setattr(reader, "BLOCK_BYTES", 200)
        monkeypatch.setattr(row_borders, "CELL_BYTES", 500)
    with monkeypatch.context() as patch:
        patch.setattr(table_path, "gains_from_tables", lambda operations: False)
        expected = export.outcome(tmp_path / "by rows")
    if not (export.is_awkward or isinstance(expected, type)):
        monkeypatch.setattr(tables, "table_of_rows", None)
        monkeypatch.setattr(Rows, "_records", refuse_rows)
    assert export.outcome(tmp_path / "by tables") == expected


@pytest.mark.max_cases(quick=1)
@pytest.mark.parametrize(
    ("form", "lines"),
    [
        ("csv:header=town", ["town", "Rome", "Oslo"]),
        ("csv:header=n,town", ["n,town", "1,Rome", "x,Oslo"]),
        ("csv:header=n", ["n", "1", "x"]),
        ("tsv:header=n,town,n", ["n\ttown\tn", "1\tRome\t1", "x\tOslo\tx"]),
    ],
)
def test_header_option_selects_fields_after_fallback_to_rows(form, lines, tmp_path):
    batches = [pa.table({"town": ["Rome"], "n": [1]}), pa.table({"town": ["Oslo"], "n": ["x"]})]
    (tmp_path / "in").mkdir()
    for number, table in enumerate(batches):
        pq.write_table(table, tmp_path / "in" / f"{number}.parquet")
    Dataset.read(tmp_path / "in").write(tmp_path / "out", format=form, runner="inline")
    [part] = (tmp_path / "out").glob("part-*")
    assert part.read_text().splitlines() == lines
