"""The reference with all programs but Spark, whose part is in `conformance/test_spark.py`."""

import pytest

from tests.mapreduce.interop import reference, tools

TOOLS = pytest.mark.parametrize("tool", [tools.PyArrow, tools.Polars, tools.DuckDB])


@pytest.mark.max_cases(slow=1)
@pytest.mark.slow
@TOOLS
def test_a_sample_of_tables_keeps_its_values(tool, tmp_path):
    reference.check(tool(), reference.SAMPLE, tmp_path)


@pytest.mark.long
@TOOLS
def test_all_tables_keep_their_values(tool, tmp_path):
    reference.check(tool(), reference.CASES, tmp_path)


@pytest.mark.long
def test_all_tables_keep_their_values_with_an_older_duckdb(tmp_path):
    with tools.older_duckdb(tmp_path / "library") as duckdb:
        reference.check(duckdb, reference.CASES, tmp_path)


def test_the_manual_has_exceptions_only_for_cases_that_are_tried():
    named = {case for case, _, _ in reference.exceptions()}
    assert {"duration", "v="} <= named <= {*reference.CASES, "uuid"}
