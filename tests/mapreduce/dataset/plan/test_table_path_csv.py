"""Large CSV files are read and written as Arrow tables, and fallbacks to rows are reported.

`test_random_csv.py` compares the results with row-by-row processing.
"""

import subprocess
import sys
from decimal import Decimal
from pathlib import Path

import pytest

from mapreduce import Dataset
from mapreduce.data.formats.arrow import csv_blocks, tables
from mapreduce.data.formats.delimited.row_writing import WriteRows
from mapreduce.data.inputs import reader
from mapreduce.errors import BadRecord, JobError

pytestmark = pytest.mark.slow

INLINE = {"runner": "inline", "max_attempts": 1}
ROWS = 6000


@pytest.fixture(autouse=True)
def in_own_folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)


def sales_csv(first="", rows=ROWS, **options):
    lines = (f'{n},{n % 3},1.50,"two\nlines"\n' for n in range(rows))
    Path("sales.csv").write_text("id,shop,price,note\n" + first + "".join(lines))
    return Dataset.read("sales.csv", **options)


def written(folder):
    return "".join(path.read_text() for path in sorted(Path(folder).rglob("part-*")))


def record_third_argument(patch, module, name):
    """Patch a function, and return a list that collects the third argument of each call."""
    calls, function = [], getattr(module, name)
    patch.setattr(
        module, name, lambda *given, **named: calls.append(given[2]) or function(*given, **named)
    )
    return calls


def test_only_used_or_typed_csv_columns_are_parsed(monkeypatch):
    chosen = record_third_argument(monkeypatch, csv_blocks, "parse")
    shops = sales_csv(types={"price": float}).rename({"note": "remark"}).count_by("shop")
    assert len(shops.collect(**INLINE)) == 3
    assert chosen == [["shop", "price"]]


def test_irregular_csv_row_sends_only_its_block_to_python_parser(monkeypatch):
    monkeypatch.setattr(reader, "BLOCK_BYTES", 1000)
    by_python = record_third_argument(monkeypatch, tables, "table_of_rows")
    assert sales_csv("0,0,0,lone\rCR\n").count(**INLINE) == ROWS + 1
    assert 0 < sum(map(len, by_python)) < 100


def test_oversized_csv_field_fails_even_if_unused():
    with pytest.raises(BadRecord, match="field larger"):
        sales_csv('0,0,0,"' + "x\n" * 70_000 + '"\n').count(**INLINE)


@pytest.mark.parametrize(("rows", "has_tables"), [(ROWS, True), (10, False)])
def test_explain_shows_that_only_large_csv_files_are_read_as_tables(
    rows, has_tables, capsys, monkeypatch
):
    parsed = record_third_argument(monkeypatch, csv_blocks, "parse")
    shops = sales_csv(rows=rows).count_by("shop")
    shops.explain()
    shops.collect(**INLINE)
    assert ("[tables]" in capsys.readouterr().out) == bool(parsed) == has_tables


def test_join_with_small_csv_file_needs_no_conversion_to_rows(monkeypatch):
    Path("shops.csv").write_text("shop,town\n1,Rome\n2,Oslo\n,Nowhere\n1,Roma\n")
    sales, shops = (
        sales_csv("0,,,\n", types={"shop": int}),
        Dataset.read("shops.csv", types={"shop": int}),
    )
    sales.map(dict).join(shops, "left", on="shop").write("rows.csv", **INLINE)
    monkeypatch.setattr(WriteRows, "write", None)
    sales.join(shops, "left", on="shop").write("tables.csv", **INLINE)
    assert written("tables.csv") == written("rows.csv")


@pytest.mark.parametrize("options", [{}, {"partition_by": "shop"}])
def test_tables_from_map_batches_are_written_to_csv_without_row_writer(options, monkeypatch):
    sales_csv(infer_types=False).map(dict).write("rows.csv", **options, **INLINE)
    monkeypatch.setattr(WriteRows, "write", None)
    sales_csv(infer_types=False).map_batches(lambda table: table, format="arrow").write(
        "tables.csv", **options, **INLINE
    )
    assert written("tables.csv") == written("rows.csv")


@pytest.mark.parametrize(
    ("first", "says"),
    [("0,0,1.5,\n", "'price': its decimals differ"), ("0,0\n", "more or fewer fields")],
)
def test_note_explains_why_csv_fell_back_to_rows(first, says):
    result = sales_csv(first, types={"price": Decimal}, on_error="reject").write(
        "out.csv", **INLINE
    )
    assert any(says in str(note) for note in result.notes)


def test_bad_rows_after_limit_is_reached_are_not_rejected():
    sales = sales_csv("0,0,1,\n" * 5 + "0,0,?,\n", types={"price": float}, on_error="reject")
    assert not sales.limit(2).write("out.csv", **INLINE).rejected


@pytest.mark.max_cases(slow=1)
@pytest.mark.parametrize(("rows", "missing"), [(ROWS, "pyarrow"), (ROWS, "numpy"), (10, "nothing")])
def test_csv_job_avoids_pyarrow_for_small_files_or_missing_libraries(rows, missing):
    sales_csv(rows=rows)
    program = (
        f"import sys; sys.modules[{missing!r}] = None; from mapreduce import Dataset\n"
        "Dataset.read('sales.csv').sort('id').write('out.csv', runner='inline')\n"
        "assert not sys.modules.get('pyarrow')"
    )
    subprocess.run([sys.executable, "-c", program], check=True)
    assert written("out.csv").count("two") == rows


# Error messages for CSV headers and values -------------------------------------------------------


@pytest.mark.max_cases(slow=2)
@pytest.mark.parametrize(
    ("name", "says"),
    [
        (" price", "trim=yes"),
        ("PRICE", "'PRICE' differs only in case"),
        ("Price ", "spaces or case"),
    ],
)
@pytest.mark.parametrize("rows", [1, 30_000])
def test_error_points_out_header_differing_only_in_case_or_spaces(name, says, rows):
    Path("a.csv").write_text(f"id,{name}\n" + "1,2\n" * rows)
    plain = Dataset.read("a.csv")
    for wrong in (
        Dataset.read("a.csv", types={"price": int}),
        plain.select("price"),
        plain.count_by("price"),
    ):
        with pytest.raises(JobError, match=says):
            wrong.count(**INLINE)
    with pytest.raises(JobError, match=f"spells '{name}'"):
        Dataset.read("a.csv", columns=["price"]).count(**INLINE)
    rejecting = Dataset.read("a.csv", types={"price": int}, on_error="reject")
    assert any(says in str(note) for note in rejecting.write("out.csv", **INLINE).notes)


@pytest.mark.parametrize(("text", "kind"), [("19,99", float), ("1.019,99", Decimal)])
def test_error_for_regional_number_or_date_format_advises_a_function(text, kind):
    with pytest.raises(JobError, match=r"types=\{'price': lambda text: "):
        sales_csv(f'0,0,"{text}",\n', types={"price": kind}).count(**INLINE)
