"""Actions return the dataset's items on any runner, and print the job's warnings and profile."""

import functools
import subprocess
import sys

import pandas
import pyarrow.parquet
import pytest

from mapreduce import Dataset

pytestmark = pytest.mark.slow

INLINE = {"runner": "inline"}
ROWS = [{"word": "be", "count": "2"}, {"word": "or", "count": "1"}]


@pytest.mark.parametrize("format", ["pickle", "parquet", "jsonlines", "csv", "tsv:compress=gzip"])
def test_result_of_write_contains_the_written_items(tmp_path, format):
    result = Dataset.from_items(ROWS).write(tmp_path / "out", format=format, **INLINE)
    assert (list(result), len(result), result[-1]) == (ROWS, 2, ROWS[-1])
    assert repr(result).splitlines()[1:] == list(map(repr, ROWS))
    pandas.testing.assert_frame_equal(result.to_pandas(), pandas.DataFrame(ROWS))
    assert Dataset.read(result, infer_types=False).collect(**INLINE) == ROWS


@pytest.mark.parametrize("runner", ["inline", "local"])
@pytest.mark.parametrize("format", [None, "csv", "pickle"])
def test_pipeline_job_without_output_path_returns_its_items(runner, format):
    items = [("a", 1), "text", {"n": 1}, (1, 2, 3), None]
    job = Dataset.from_items(items, per_task=5).to_job(format=format)
    assert list(job.run(runner=runner, processes=1)) == items


def test_partitioned_csv_is_read_back_without_header_option(tmp_path):
    Dataset.from_items(ROWS).write(tmp_path / "out", format="csv:header=count", partition_by="word")
    read = Dataset.read(tmp_path / "out", format="csv:hive=yes", infer_types=False)
    assert read.collect(**INLINE) == ROWS


def test_persist_does_not_change_which_items_are_sampled():
    half = Dataset.range(400, per_task=400).sample(0.5)
    quarter = half.sample(0.5).collect(**INLINE)
    assert 70 < len(quarter) < 130
    assert half.persist(**INLINE).sample(0.5).collect() == quarter


@pytest.mark.max_cases(slow=2)
@pytest.mark.parametrize("action", [Dataset.collect, Dataset.count, Dataset.persist, "take"])
def test_skipped_records_are_reported(action, capsys):
    act = (lambda numbers, **how: numbers.take(5, **how)) if action == "take" else action
    act(Dataset.from_items(["1", "x"], per_task=2).map(int), skip_bad_records=1, processes=1)
    assert "warning: skipped records: 1; the first error: ValueError" in capsys.readouterr().err


class Steps:
    @staticmethod
    def slow(number):
        """Burn CPU time, because the profiler may miss a short sleep on a busy machine."""
        return sum(range(10**7))


@pytest.mark.long
def test_action_prints_profile_only_when_requested(capsys):
    slow = Steps.slow
    Dataset.range(1).map(slow).collect(processes=1)
    assert capsys.readouterr().err == ""
    Dataset.range(1).map(slow).collect(processes=1, profile=True)
    assert "slow" in capsys.readouterr().err


@pytest.mark.parametrize("read", [open, pyarrow.parquet.read_table, pyarrow.parquet.ParquetFile])
def test_error_for_opening_side_file_by_bare_name_adds_a_hint(read, tmp_path):
    (tmp_path / "rate.txt").write_text("30")
    with pytest.raises(FileNotFoundError) as failure:
        Dataset.from_items(["rate.txt"]).map(lambda name: read(name)).collect(
            files=[tmp_path / "rate.txt"], **INLINE
        )
    assert "'rate.txt' is a side file" in failure.value.__notes__[-1]


class Model:
    def __init__(self, log):
        with log.open("a") as file:
            file.write("made\n")

    def __call__(self, batch):
        return [-n for n in batch]


class AsyncModel(Model):
    async def __call__(self, batch):
        return [-n for n in batch]


class YieldingModel(Model):
    async def __call__(self, batch):
        for n in batch:
            yield -n


@pytest.mark.max_cases(slow=2)
@pytest.mark.parametrize(
    ("kind", "runner"),
    [(Model, "local"), *((kind, "inline") for kind in (Model, AsyncModel, YieldingModel))],
)
def test_map_batches_class_is_instantiated_once_per_process(kind, runner, tmp_path):
    negated = Dataset.range(9, per_task=3).map_batches(functools.partial(kind, tmp_path / "log"))
    assert negated.collect(runner=runner, processes=1) == [-n for n in range(9)]
    assert (tmp_path / "log").read_text() == "made\n"


PROGRAM = """
import dataclasses
from mapreduce import Dataset

@dataclasses.dataclass
class Point:
    x: int

points = Dataset.range(1).map(Point)
assert points.persist(processes=1).collect() == [Point(0)]
points.write("points", format="pickle", runner="inline")
assert Dataset.read("points", format="pickle").collect(processes=1) == [Point(0)]
"""


def test_stored_instances_of_class_defined_in_script_can_be_read_back(tmp_path):
    (tmp_path / "program.py").write_text(PROGRAM)
    done = subprocess.run(
        [sys.executable, "program.py"], cwd=tmp_path, capture_output=True, text=True, check=False
    )
    assert done.returncode == 0, done.stderr
