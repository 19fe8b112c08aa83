"""Which columns of a Parquet file get a dictionary."""

import pyarrow
import pytest

from mapreduce.data.formats.parquet.dictionaries import MIN_ROWS, repeating_columns


@pytest.mark.parametrize("rows", [MIN_ROWS, 100_000])
def test_values_that_repeat_get_one_in_whatever_order_they_come(rows):
    ids = range(rows)
    columns = {"id": ids, "runs": [n // 5 for n in ids], "cycles": [n % (rows // 5) for n in ids]}
    assert repeating_columns(pyarrow.table(columns)) == ["runs", "cycles"]


def test_pyarrow_decides_for_few_rows_and_for_nested_columns():
    assert repeating_columns(pyarrow.table({"id": range(MIN_ROWS - 1)})) is True
    assert repeating_columns(pyarrow.table({"ids": [[n] for n in range(MIN_ROWS)]})) is True
