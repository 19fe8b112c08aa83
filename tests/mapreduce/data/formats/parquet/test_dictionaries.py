"""Choosing the columns of a Parquet file that are dictionary-encoded."""

import pyarrow
import pytest

from mapreduce.data.formats.parquet.dictionaries import MIN_ROWS, repeating_columns


@pytest.mark.parametrize("rows", [MIN_ROWS, 100_000])
def test_columns_with_repeated_values_in_any_order_are_dictionary_encoded(rows):
    ids = range(rows)
    columns = {"id": ids, "runs": [n // 5 for n in ids], "cycles": [n % (rows // 5) for n in ids]}
    assert repeating_columns(pyarrow.table(columns)) == ["runs", "cycles"]


def test_dictionary_encoding_is_left_to_pyarrow_for_small_or_nested_tables():
    assert repeating_columns(pyarrow.table({"id": range(MIN_ROWS - 1)})) is True
    assert repeating_columns(pyarrow.table({"ids": [[n] for n in range(MIN_ROWS)]})) is True
