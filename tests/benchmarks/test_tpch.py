"""Tests that all TPC-H queries match DuckDB's results, locally and on a cluster."""

from decimal import Decimal

import pytest

from benchmarks.data import questions_data
from benchmarks.tables import tpch
from mapreduce import Cluster
from mapreduce.dataset.plan import filtered_joins, sizes

SCALE = 0.02
IN_CI = (1, 13, 21)
"""The queries that CI runs. They cover decimal sums, an outer join, and count_distinct."""
QUERIES = [
    pytest.param(number, marks=pytest.mark.slow if number in IN_CI else pytest.mark.long)
    for number in range(1, 23)
]


@pytest.fixture(scope="module")
def folder(tmp_path_factory):
    folder = tmp_path_factory.mktemp("tpch")
    questions_data.write_tpch(folder, SCALE, for_pandas=False)
    return folder


@pytest.mark.max_cases(slow=1)
@pytest.mark.parametrize("number", QUERIES)
def test_tpch_result_matches_duckdb_locally_and_on_a_cluster(
    number, folder, common_cluster, capsys, monkeypatch
):
    # Scale the thresholds with the data, so that the joins use the same methods as at full size.
    monkeypatch.setattr(sizes, "SMALL_BYTES", int(sizes.SMALL_BYTES * SCALE))
    monkeypatch.setattr(filtered_joins, "MIN_LARGE_BYTES", filtered_joins.MIN_LARGE_BYTES * SCALE)
    expected = tpch.duckdb_answer(number, folder)
    assert expected
    assert tpch.agree(tpch.our_answer(number, folder, processes=2), expected)
    with Cluster(common_cluster.path) as cluster:
        assert tpch.agree(tpch.our_answer(number, f"file://{folder}", cluster=cluster), expected)
    assert "warning" not in capsys.readouterr().err


def test_tpch_result_comparison_tolerates_only_float_rounding():
    assert tpch.agree([(0.1 + 0.2,)], [(0.3,)])
    assert not tpch.agree([(0.3,)], [(Decimal("0.3"),)])
    assert not tpch.agree([(1,), (2,)], [(2,), (1,)])
    assert not tpch.agree([], [(1,)])
