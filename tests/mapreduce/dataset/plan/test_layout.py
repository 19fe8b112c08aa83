"""Datasets control the number and size of tasks and files, and overwrite outputs safely."""

import functools
import random

import pyarrow
import pyarrow.parquet
import pytest

from mapreduce import Dataset
from mapreduce.data.outputs.folder import FolderOutput
from mapreduce.errors import JobError, JobFailed, OutputExists

pytestmark = pytest.mark.slow

INLINE = {"runner": "inline"}


def sizes_of(dataset, **needs):
    return dataset.map_batches(lambda batch: [len(batch)], **needs).collect(**INLINE)


@pytest.mark.parametrize("needs", [{}, {"cpus": 1}])
def test_repartition_spreads_items_evenly_over_tasks(needs):
    uneven = Dataset.range(1000).filter(lambda n: n < 10)
    assert sizes_of(uneven.repartition(4), **needs) == [3, 2, 3, 2]
    assert sizes_of(Dataset.range(100).repartition(1), **needs) == [100]


@pytest.mark.parametrize(("count", "files"), [(100, 1), (100, 4), (2, 3), (0, 2)])
def test_files_option_writes_that_many_files_with_items_in_order(count, files, tmp_path):
    Dataset.range(count).sort(reverse=True).write(tmp_path, format="parquet", files=files, **INLINE)
    parts = [pyarrow.parquet.read_table(path) for path in sorted(tmp_path.glob("part-*"))]
    assert len(parts) == files
    assert max(map(len, parts)) - min(map(len, parts)) <= 1
    assert [row["value"] for part in parts for row in part.to_pylist()] == [*range(count)][::-1]


@pytest.mark.max_cases(slow=1)
@pytest.mark.parametrize("format", ["parquet", "csv", "jsonlines:compress=gzip", "pickle"])
def test_output_files_are_close_to_requested_file_size(format, tmp_path):
    def row(n):  # the row size grows with n
        return {"id": f"n{n}", "text": random.Random(n).randbytes(20 + n // 10).hex()}

    result = (
        Dataset.range(4000).map(row).write(tmp_path, format=format, file_size="200kB", **INLINE)
    )
    assert list(result) == Dataset.read(result).collect(**INLINE) == list(map(row, range(4000)))
    sizes = [path.stat().st_size for path in tmp_path.glob("part-*")]
    assert min(sizes) > 150_000 and max(sizes) < 220_000


@pytest.mark.parametrize("kept", [0, 3])
@pytest.mark.parametrize("layout", [{"files": 2}, {"file_size": "1MB"}])
def test_files_and_file_size_options_keep_column_types(layout, kept, tmp_path):
    table = pyarrow.table({"id": pyarrow.array([1, 2, 3], "int16")})
    pyarrow.parquet.write_table(table, tmp_path / "in.parquet")
    rows = Dataset.read(tmp_path / "in.parquet").filter(lambda row: row["id"] <= kept)
    result = rows.write(tmp_path / "out.parquet", **layout, **INLINE)
    assert len(result.parts) == layout.get("files", 1)
    assert pyarrow.parquet.read_table(tmp_path / "out.parquet") == table[:kept]


@pytest.mark.parametrize(
    "options",
    [
        *({"files": 0}, {"files": 1.5}, {"file_size": 128}, {"file_size": "large"}),
        *({"files": 2, "file_size": "1MB"}, {"files": 2, "merged": True}),
        {"file_size": "1MB", "partition_by": "value"},
    ],
)
def test_invalid_files_and_file_size_options_are_refused(options, tmp_path):
    with pytest.raises(JobError, match="file"):
        Dataset.range(3).write(tmp_path, **options)


@pytest.fixture(params=["folder", "url"])
def output(request, tmp_path):
    """Return the path or URL of an existing output with the lines 0 to 3 in two files."""
    name = str(tmp_path / "out") if request.param == "folder" else f"local://{tmp_path}/out"
    Dataset.range(4).write(name, files=2, **INLINE)
    return name


def names_in(tmp_path):
    return sorted(path.name for path in (tmp_path / "out").iterdir())


def test_pipeline_can_repeatedly_overwrite_its_own_input(output, tmp_path):
    with pytest.raises(OutputExists):
        Dataset.range(1).write(output, **INLINE)
    for name in "pipeline", "pipeline", "another":
        longer = Dataset.read(output).map(lambda line: f"{line}!")
        longer.write(output, overwrite=True, name=name, **INLINE)
    assert names_in(tmp_path) == ["_SUCCESS", "part-00000"]
    assert Dataset.read(output).collect(**INLINE) == ["0!!!", "1!!!", "2!!!", "3!!!"]


def test_old_output_is_kept_if_overwriting_job_fails(output, tmp_path):
    with pytest.raises(ZeroDivisionError):
        Dataset.range(3).map(lambda n: 1 / (2 - n)).write(output, overwrite=True, **INLINE)
    assert names_in(tmp_path) == ["_SUCCESS", "part-00000", "part-00001"]


@pytest.mark.max_cases(slow=3)
@pytest.mark.parametrize("error", [OSError, KeyboardInterrupt])
@pytest.mark.parametrize("failing", range(7))
def test_old_output_is_restored_if_any_move_of_the_commit_fails(
    failing, error, tmp_path, monkeypatch
):
    out = tmp_path / "out"
    Dataset.range(4).write(out, files=2, **INLINE)
    move, moves = FolderOutput.move, iter(range(100))

    def unreliable(*arguments):
        if next(moves) == failing:
            raise error
        move(*arguments)

    monkeypatch.setattr(FolderOutput, "move", functools.partialmethod(unreliable))
    with pytest.raises((JobFailed, error)):
        Dataset.from_items(["a", "b"], per_task=1).write(out, overwrite=True, **INLINE)
    assert names_in(tmp_path) == ["_SUCCESS", "part-00000", "part-00001"]
    assert Dataset.read(out).collect(**INLINE) == ["0", "1", "2", "3"]


@pytest.mark.parametrize("other", ["notes.txt", "photos/a.jpg"])
def test_overwrite_refuses_to_replace_user_files(output, other, tmp_path):
    (tmp_path / "out" / other).parent.mkdir(exist_ok=True)
    (tmp_path / "out" / other).write_text("mine")
    for name in output, f"{output}/{other}":
        with pytest.raises(JobError, match=other.partition("/")[0]):
            Dataset.range(1).write(name, overwrite=True, **INLINE)


def test_overwrite_of_dynamo_url_is_refused():
    with pytest.raises(JobError, match="with the output /out"):
        Dataset.range(1).to_job(overwrite=True).run(output="dynamo://127.0.0.1:1/out")
