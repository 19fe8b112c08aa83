"""Tests that the `questions` benchmark's queries match DuckDB's results on every runner.

The queries must run on columns, without falling back to row-by-row processing.
"""

from concurrent.futures import ThreadPoolExecutor

import numpy
import pyarrow.parquet
import pytest

from benchmarks.data import questions_data
from benchmarks.programs import dask_questions, duckdb_questions, our_questions, polars_questions
from benchmarks.tables import questions
from mapreduce import Cluster
from mapreduce.data.formats.parquet.reading import ReadParquet
from mapreduce.data.formats.parquet.writing import ParquetEncoder
from tests.integration.job_cluster import JobCluster
from tests.support.spark import needs_spark, stop_java

pytestmark = pytest.mark.slow
OF_PARQUET = list(questions.OF_PARQUET)


def add_missing_values(path):
    """Replace about 3% of the values in five columns of a `visits` file with nulls."""
    random = numpy.random.default_rng(2)
    table = pyarrow.parquet.read_table(path)
    for name in ("person", "aisle", "items", "stars", "price"):
        indices = pyarrow.array(numpy.arange(len(table)), mask=random.random(len(table)) < 0.03)
        table = table.set_column(table.column_names.index(name), name, table[name].take(indices))
    pyarrow.parquet.write_table(table, path)


@pytest.fixture(scope="module")
def folder(tmp_path_factory):
    folder = tmp_path_factory.mktemp("tables")
    questions_data.write_visits(folder, 2000)
    for path in folder.glob("visits/*.parquet"):
        add_missing_values(path)
    questions_data.write_tpch(folder, 0.002, for_pandas=False)
    return folder


def expected(name, folder, tmp_path):
    duckdb_questions.answer(name, tmp_path / "duckdb", folder)
    return questions.same_table(tmp_path / "duckdb")


def contents(result):
    assert not [note for note in result.notes if str(note).startswith("rows")]
    return {part: b"".join(result._read_part(part)) for part in result.parts}


@pytest.mark.max_cases(slow=2)
@pytest.mark.parametrize("name", OF_PARQUET)
def test_parquet_query_result_matches_duckdb(name, folder, tmp_path, monkeypatch):
    monkeypatch.delattr(ReadParquet, "_records")
    monkeypatch.delattr(ParquetEncoder, "add")
    assert contents(our_questions.answer(name, tmp_path / "ours", folder, runner="inline"))
    assert questions.same_table(tmp_path / "ours") == expected(name, folder, tmp_path)


@pytest.mark.long
@pytest.mark.parametrize("peer", [dask_questions, polars_questions])
@pytest.mark.parametrize("name", questions.QUESTIONS)
def test_dask_and_polars_query_results_match_duckdb(peer, name, tmp_path, monkeypatch):
    monkeypatch.setenv("POLARS_MAX_THREADS", "2")  # undoes polars_questions' change afterwards
    questions_data.write_visits(folder := tmp_path / "in", 2000)
    if name in questions.OF_CSV:
        questions_data.write_sales(folder, 10_000)
    if name.startswith("tpch"):
        questions_data.write_tpch(folder, 0.002)
    peer.answer(name, tmp_path / "peer", folder)
    assert questions.same_table(tmp_path / "peer") == expected(name, folder, tmp_path)


@pytest.mark.parametrize(
    "runner", ["local", pytest.param("spark", marks=[pytest.mark.long, needs_spark])]
)
def test_large_join_writes_the_same_bytes_as_the_inline_runner(runner, folder, tmp_path, request):
    if runner == "spark":
        request.addfinalizer(stop_java)
    inline, other = (
        our_questions.answer("large_join", tmp_path / one, folder, runner=one)
        for one in ("inline", runner)
    )
    assert contents(other) == contents(inline)


@pytest.mark.long
@pytest.mark.faults
@pytest.mark.parametrize(
    "names", [["tpch6", "tpch1", "tpch3"], pytest.param(OF_PARQUET, marks=pytest.mark.long)]
)
def test_query_output_is_unchanged_when_the_cluster_loses_a_worker(names, folder, tmp_path):
    with (
        JobCluster(tmp_path, masters=1) as servers,
        Cluster(servers.config.path) as cluster,
        ThreadPoolExecutor(len(names)) as threads,
    ):
        local = f"file://{folder}"
        answers = [
            threads.submit(our_questions.answer, name, f"/{name}", local, cluster=cluster)
            for name in names
        ]
        answers[0].result()
        servers.kill("worker", "w2")
        found = [contents(answer.result()) for answer in answers]
        servers.wait_until_no_orphan()
    inline = (our_questions.answer(one, tmp_path / one, folder, runner="inline") for one in names)
    assert found == list(map(contents, inline))
