"""Map tasks that run only built-in columnar operations receive larger splits."""

import json

import pyarrow as pa
import pyarrow.parquet as pq
import pytest

from mapreduce import Dataset

pytestmark = pytest.mark.slow


@pytest.fixture
def rows(tmp_path):
    table = pa.table({"shop": [1, 2] * 200, "note": ["x" * 1000] * 400})
    layout = {"compression": "none", "use_dictionary": False, "row_group_size": 50}
    pq.write_table(table, tmp_path / "rows.parquet", **layout)
    return Dataset.read(tmp_path / "rows.parquet")


@pytest.fixture
def map_tasks(tmp_path):
    def count(rows, **options):
        output = tmp_path / "out.parquet"
        result = rows.aggregate("shop", n="count").write(output, overwrite=True, **options)
        assert [row["n"] for row in result] == [200, 200]
        return json.loads((output / "_SUCCESS").read_text())["steps"][0]["map"]["tasks"]

    return count


def test_only_built_in_columnar_operations_receive_larger_splits(rows, map_tasks):
    assert map_tasks(rows.filter("shop > 0"), runner="inline") == 1
    assert map_tasks(rows.map(dict), runner="inline") > 1
    assert map_tasks(rows.map_batches(lambda table: table, format="arrow"), runner="inline") > 1
    assert map_tasks(rows.sample(1.0), runner="inline") > 1


@pytest.mark.parametrize(
    "options", [{"split_bytes": 200_000}, {"least_split_bytes": 1}, {"memory_limit_bytes": 4 << 30}]
)
def test_explicit_split_size_or_memory_limit_keeps_splits_small(options, rows, map_tasks):
    assert map_tasks(rows, processes=1, **options) > 1
