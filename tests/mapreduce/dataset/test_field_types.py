"""`Dataset.read(types=)`."""

from datetime import date, datetime
from decimal import Decimal

import pyarrow.csv
import pytest

from mapreduce import Dataset
from mapreduce.errors import JobError

INLINE = {"runner": "inline"}


def read(tmp_path, text, types, **options):
    (tmp_path / "in.csv").write_text(text)
    return Dataset.read(tmp_path / "in.csv", types=types, **options)


@pytest.mark.slow
def test_the_values_are_those_that_pyarrow_reads(tmp_path):
    text = (
        "id,price,paid,day,at,note\n"
        "9007199254740993,1e-3,TRUE,2024-02-29,2024-02-29 10:00:01,x\n"
        ",,,,,\n"
        "-1,2,false,1999-12-31,1999-12-31T23:59:59,\n"
    )
    types = {"id": int, "price": float, "paid": bool, "day": date, "at": datetime, "note": str}
    rows = read(tmp_path, text, types)
    expected = pyarrow.csv.read_csv(tmp_path / "in.csv").to_pylist()
    assert rows.collect(**INLINE) == expected
    assert rows.map_batches(lambda table: table, format="arrow").collect(**INLINE) == expected


def test_a_function_reads_other_texts_and_an_index_names_a_field_without_a_header(tmp_path):
    types = {0: Decimal, 1: lambda text: float(text.replace(",", "."))}
    rows = read(tmp_path, '0.10,"1,5",007\n', types, format="csv:header=no")
    assert rows.collect(**INLINE) == [[Decimal("0.10"), 1.5, "007"]]


@pytest.mark.slow
@pytest.mark.parametrize(("kind", "text"), [(int, "1.5"), (bool, "maybe"), (Decimal, "NA")])
def test_an_error_names_the_field_the_text_and_the_file(tmp_path, kind, text):
    rows = read(tmp_path, f"id,n\na,1\nb,{text}\n", {"n": kind})
    with pytest.raises(JobError, match=rf"'n' is '{text}' .*in\.csv"):
        rows.collect(**INLINE)
    assert rows.collect(skip_bad_records=1, processes=1) == [{"id": "a", "n": 1}]


def test_wrong_types_are_refused(tmp_path):
    with pytest.raises(JobError, match="'prize'"):
        read(tmp_path, "price\n1\n", {"prize": int}).collect(**INLINE)
    with pytest.raises(JobError, match="a type or a function"):
        read(tmp_path, "", {"price": "int32"})
