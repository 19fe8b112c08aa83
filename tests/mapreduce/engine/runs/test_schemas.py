"""All parts of a Parquet output have one schema, in every runner, or nothing is committed."""

import errno
from decimal import Decimal

import duckdb
import pandas
import pyarrow as pa
import pyarrow.parquet as pq
import pytest

from dynamo import files
from mapreduce import Job, LocalCluster, Mapper, Reducer
from mapreduce.data.outputs.folder import FolderOutput
from mapreduce.errors import JobError, JobFailed
from tests.support.spark import needs_spark, stop_java


def job_of(values, **options):
    """Return a job that writes an empty part, and then a part for each value."""

    class Given(Mapper):
        def map(self, key, value):
            return list(enumerate(values, 1))

    options = {"reducer": Reducer, "output_format": "parquet", **options}
    return Job("parts", mapper=Given, reducers=len(values) + 1, do_hash=lambda key: key, **options)


def one_table(folder, pattern="part-*"):
    # Concatenation fails unless all parts have the same schema.
    return pa.concat_tables(map(pq.read_table, sorted(folder.glob(pattern))))


@pytest.mark.slow
@pytest.mark.parametrize(
    ("values", "kind"),
    [
        ([7, None, 0.75], pa.float64()),
        ([1, 2**63], pa.uint64()),
        ([3, Decimal("0.5"), Decimal("0.125")], pa.decimal128(38, 3)),
        ([[], [None], ["x"]], pa.list_(pa.string())),
        ([pandas.Timestamp(0).to_pydatetime(), pandas.Timestamp(1)], pa.timestamp("ns")),
    ],
)
def test_parquet_parts_are_widened_to_a_type_that_fits_all_values(values, kind, tmp_path):
    job_of(values).run("range:1", output=tmp_path, runner="inline")
    column = one_table(tmp_path)["value"]
    assert (column.type, column.to_pylist()) == (kind, values)


@pytest.mark.max_cases(slow=2)
@pytest.mark.slow
@pytest.mark.parametrize("values", [[1, "1"], [0.5, True], [0.5, 2**53 + 1], [2**63, -1]])
def test_parquet_parts_without_a_common_type_are_not_committed(values, tmp_path):
    with pytest.raises(JobFailed, match=r"part-00002.*types="):
        job_of(values).run("range:1", output=tmp_path / "out", runner="inline")
    assert not list(tmp_path.iterdir())


@pytest.mark.slow
def test_full_disk_during_part_rewrite_leaves_no_output(tmp_path, monkeypatch):
    create, rewritten = FolderOutput.create, []

    def create_one(self, name):
        rewritten.extend([name] if "rewritten" in name else [])
        if len(rewritten) > 1:
            raise OSError(errno.ENOSPC, "No space left on device")
        return create(self, name)

    monkeypatch.setattr(FolderOutput, "create", create_one)
    with pytest.raises(JobFailed, match="No space left"):
        job_of([1, 0.5]).run("range:1", output=tmp_path / "out", runner="inline")
    assert not list(tmp_path.iterdir())


@pytest.mark.slow
def test_each_named_output_has_a_schema_of_its_own(tmp_path):
    class Both(Reducer):
        def reduce(self, key, values):
            self.context.emit(key, next(values), to="extra")
            yield key, "text"

    job = job_of([{"a": 1}, {"b": 2}], reducer=Both, outputs={"extra": "parquet:keys=no"})
    job.run("range:1", output=tmp_path, runner="inline")
    assert one_table(tmp_path, "extra-*").to_pydict() == {"a": [1, None], "b": [None, 2]}
    assert one_table(tmp_path)["value"].to_pylist() == ["text"] * 2


# Preserving the input's column types -------------------------------------------------------------

READINGS = pa.table(
    {
        "id": pa.array([1, 2, 3], "int16"),
        "at": pa.array([1, None, 3], "timestamp[ns]"),
        "level": [None, "4", "0.75"],
    }
)


@pytest.fixture
def readings(tmp_path):
    pq.write_table(READINGS, tmp_path / "readings.parquet")
    return tmp_path / "readings.parquet"


def parsing_job():
    """Return a job that parses the string column `level`.

    The job's four parts contain no rows, a missing value, an integer and a float, respectively.
    """

    class Parse(Mapper):
        def map(self, key, row):
            yield row["id"], {**row, "level": {"4": 4, "0.75": 0.75}.get(row["level"])}

    return Job(
        "parse", mapper=Parse, reducer=Reducer, reducers=4, do_hash=lambda key: key,
        input_format="parquet", output_format="parquet:keys=no",
    )  # fmt: skip


def assert_parsed(folder):
    assert one_table(folder) == READINGS.set_column(2, "level", [[None, 4, 0.75]])
    assert duckdb.sql(f"SELECT sum(level) FROM '{folder}/*.parquet'").fetchall() == [(4.75,)]


@pytest.mark.parametrize("runner", ["inline", pytest.param("local", marks=pytest.mark.slow)])
def test_unchanged_columns_keep_their_types_and_changed_columns_are_unified(
    runner, readings, tmp_path
):
    parsing_job().run(readings, output=tmp_path / "out", runner=runner)
    assert_parsed(tmp_path / "out")


@pytest.mark.long
@needs_spark
def test_spark_writes_all_parts_with_the_same_schema(readings, tmp_path):
    try:
        parsing_job().run(readings, output=tmp_path / "out", runner="spark")
    finally:
        stop_java()
    assert_parsed(tmp_path / "out")


@pytest.mark.long
def test_cluster_writes_all_parts_with_the_same_schema(readings, tmp_path):
    (tmp_path / "out").mkdir()
    with LocalCluster(nodes=1, workers=1) as cluster, readings.open("rb") as file:
        files.write(cluster.store, "/readings", file)
        result = parsing_job().run("/readings", output="/out", runner="cluster", cluster=cluster)
        for name in result.parts:
            content = b"".join(files.read(cluster.store, f"/out/{name}"))
            (tmp_path / "out" / name).write_bytes(content)
    assert_parsed(tmp_path / "out")


class Same(Mapper):
    def map(self, key, value):
        yield key, value


@pytest.mark.slow
@pytest.mark.parametrize(("mapper", "option"), [(None, ""), (Same, ":types=input")])
def test_pairs_keep_the_types_of_the_input_by_position(mapper, option, readings, tmp_path):
    written = f"parquet:columns=a,b,c{option}"
    job = Job("copy", mapper=mapper, input_format="parquet:pairs=yes", output_format=written)
    job.run(readings, output=tmp_path / "out", runner="inline")
    assert one_table(tmp_path / "out") == READINGS.rename_columns(["a", "b", "c"])


@pytest.mark.slow
def test_float32_in_first_input_file_does_not_round_values_of_later_files(tmp_path):
    pq.write_table(pa.table({"x": pa.array([0.5], "float32")}), tmp_path / "a.parquet")
    pq.write_table(pa.table({"x": [0.1]}), tmp_path / "b.parquet")
    job = Job("copy", input_format="parquet", output_format="parquet:keys=no", task_per_file=True)
    job.run(tmp_path, output=tmp_path / "out", runner="inline")
    assert one_table(tmp_path / "out")["x"].to_pylist() == [0.5, 0.1]


@pytest.mark.parametrize(
    "options", [{"output_format": "parquet:types=input"}, {"outputs": {"a": "parquet:types=input"}}]
)
def test_types_input_option_is_refused_for_an_untyped_input(options, tmp_path):
    with pytest.raises(JobError, match="types=input"):
        Job("copy", **options).run("range:1", output=tmp_path, runner="inline")
