"""Splits follow the cost of their tasks: columnar operations, tiny files and wide files."""

import json

import pyarrow as pa
import pyarrow.parquet as pq
import pytest

from mapreduce import Dataset
from mapreduce.data.formats.parquet import opening
from mapreduce.data.inputs import wide_files
from mapreduce.engine.plan import plan_version
from mapreduce.engine.runs import effects
from mapreduce.errors import BadRecord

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


@pytest.mark.max_cases(slow=2)
@pytest.mark.parametrize(
    "options", [{"split_bytes": 200_000}, {"least_split_bytes": 1}, {"memory_limit_bytes": 4 << 30}]
)
def test_explicit_split_size_or_memory_limit_keeps_splits_small(options, rows, map_tasks):
    assert map_tasks(rows, processes=1, **options) > 1


def map_tasks_of(result):
    return result.summary["steps"][0]["map"]["tasks"]


@pytest.mark.parametrize(("version", "is_divided"), [(4, False), (plan_version.LATEST, True)])
def test_many_small_parquet_files_are_divided_among_tasks(
    version, is_divided, tmp_path, monkeypatch
):
    monkeypatch.setattr(effects, "MIN_TABLE_FILE_BYTES", 1 << 20)
    monkeypatch.setattr(plan_version, "LATEST", version)
    for number in range(20):
        pq.write_table(pa.table({"shop": [1], "price": [number]}), tmp_path / f"{number}.parquet")
    totals = Dataset.read(tmp_path / "*.parquet").aggregate("shop", total=("price", "sum"))
    result = totals.write(tmp_path / "out", format="parquet", runner="inline")
    assert list(result) == [{"shop": 1, "total": 190}]
    assert (map_tasks_of(result) > 1) == is_divided


@pytest.mark.max_cases(slow=1)
@pytest.mark.parametrize(("files", "is_divided"), [(1000, False), (2000, True)])
def test_thousands_of_tiny_files_are_divided_among_tasks(files, is_divided, tmp_path):
    for number in range(files):
        (tmp_path / f"{number:04}.jsonl").write_text(f"{number}\n")
    result = Dataset.read(tmp_path / "*.jsonl").write(tmp_path / "out", runner="inline")
    lines = (part.read_text().split() for part in sorted((tmp_path / "out").glob("part-*")))
    assert [int(line) for part in lines for line in part] == list(range(files))
    assert (map_tasks_of(result) > 1) == is_divided


@pytest.fixture
def wide_file(tmp_path):
    """Return a file of three row groups, each larger than a split, whose rows are all equal."""
    table = pa.table({f"gene{number}": [f"{number:200}"] * 12 for number in range(200)})
    layout = {"compression": "none", "use_dictionary": False, "row_group_size": 4}
    pq.write_table(table, tmp_path / "genes.parquet", **layout)
    return tmp_path / "genes.parquet"


def test_wide_file_gets_no_task_without_rows(wide_file, tmp_path):
    Dataset.read(wide_file).write(tmp_path / "out.parquet", runner="inline")
    parts = sorted((tmp_path / "out.parquet").glob("part-*"))
    assert [pq.read_metadata(part).num_rows for part in parts] == [4, 4, 4]


def test_planning_examines_only_one_of_several_narrow_files(tmp_path, monkeypatch):
    examined = []
    footer_bytes = opening.footer_bytes

    def recorded(file, reader):
        examined.append(file.path)
        return footer_bytes(file, reader)

    monkeypatch.setattr(opening, "footer_bytes", recorded)
    for number in range(3):
        pq.write_table(pa.table({"id": range(100_000)}), tmp_path / f"{number}.parquet")
    ids = Dataset.read(tmp_path / "*.parquet").to_arrow(runner="inline")
    assert len(ids) == 300_000
    assert len(examined) == 1


@pytest.mark.long
def test_sample_of_a_wide_file_does_not_depend_on_its_empty_splits(wide_file, monkeypatch):
    def sizes_of_samples():
        samples = (Dataset.read(wide_file).select("gene0").sample(0.5, seed=n) for n in range(3))
        return [sample.count(runner="inline") for sample in samples]

    merged = sizes_of_samples()
    monkeypatch.setattr(wide_files, "MAX_SPLITS", 0)
    assert sizes_of_samples() == merged


def test_damaged_footer_of_a_wide_file_is_reported_by_a_task(wide_file):
    wide_file.write_bytes(wide_file.read_bytes()[:-4] + b"oops")
    with pytest.raises(BadRecord, match="is not in the format parquet"):
        Dataset.read(wide_file).collect(runner="inline")
