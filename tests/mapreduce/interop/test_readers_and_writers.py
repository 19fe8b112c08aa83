"""Tests exchanging tables with pyarrow, Polars and DuckDB.

The same checks for Spark are in `conformance/test_spark.py`.
"""

import pytest

from tests.mapreduce.interop import reference, tools

TOOLS = pytest.mark.parametrize("tool", [tools.PyArrow, tools.Polars, tools.DuckDB])


@pytest.mark.max_cases(slow=1)
@pytest.mark.slow
@TOOLS
def test_sample_tables_keep_their_values_when_exchanged_with_other_tools(tool, tmp_path):
    reference.check(tool(), reference.SAMPLE, tmp_path)


@pytest.mark.long
@TOOLS
def test_all_tables_keep_their_values_when_exchanged_with_other_tools(tool, tmp_path):
    reference.check(tool(), reference.CASES, tmp_path)


@pytest.mark.long
def test_all_tables_keep_their_values_with_an_older_duckdb(tmp_path):
    with tools.older_duckdb(tmp_path / "library") as duckdb:
        reference.check(duckdb, reference.CASES, tmp_path)


def test_incompatibilities_listed_in_the_manual_refer_to_tested_cases():
    named = {case for case, _, _ in reference.exceptions()}
    assert {"duration", "v="} <= named <= {*reference.CASES, "uuid"}
