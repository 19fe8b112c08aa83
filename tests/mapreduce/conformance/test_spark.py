"""The Spark runner writes the same bytes as the sequential reference, like the other runners."""

import contextlib
import os
import signal
import socket
from collections.abc import Iterator
from pathlib import Path

import pytest

from examples import hadoop_wordcount
from mapreduce import Dataset, Executable, Job, Mapper, Reducer
from mapreduce.errors import JobFailed
from mapreduce.features.environments import library_versions
from tests.mapreduce.conformance import pipelines
from tests.mapreduce.conformance.checks import check_here
from tests.mapreduce.conformance.jobs import BATTERY, ON_SPARK
from tests.mapreduce.conformance.jobs.common import Case
from tests.mapreduce.conformance.module_checks import check_both_ways, check_large_value
from tests.mapreduce.conformance.sales_job import check_sales
from tests.mapreduce.engine.usercode.isolation import model_job
from tests.mapreduce.engine.usercode.settings.changed import check_settings
from tests.mapreduce.executor.warm.notebook import Notebook
from tests.mapreduce.interop import reference, tools
from tests.support import lengths
from tests.support.spark import needs_spark, stop_java

pytestmark = [pytest.mark.slow, needs_spark]


@pytest.fixture(scope="module", autouse=True)
def spark() -> Iterator[None]:
    """Share one Spark context between all jobs, as a notebook would."""
    from mapreduce.runners.spark import context as spark_context

    with spark_context.opened(spark_context.DEFAULTS, "local[2]", {"spark.speculation": "true"}):
        yield
    stop_java()


@pytest.mark.guarantee("the runner spark")
@pytest.mark.max_cases(slow=2)
@pytest.mark.parametrize(
    "case",
    [case if case in ON_SPARK else pytest.param(case, marks=pytest.mark.long) for case in BATTERY],
    ids=lambda case: case.name,
)
def test_spark_output_matches_sequential_evaluation(case: Case, tmp_path: Path) -> None:
    check_here(case, tmp_path, "spark")


@pytest.fixture
def given(tmp_path: Path) -> str:
    (tmp_path / "given").write_bytes(pipelines.TEXT)
    return f"{tmp_path}/given"


@pytest.mark.long
@pytest.mark.parametrize("name", ["joins", "retries", "commonest", "rounds", "portions"])
def test_pipelines_run_on_spark(name: str, given: str, tmp_path: Path) -> None:
    [pipeline] = (pipeline for pipeline in pipelines.PIPELINES if pipeline.name == name)
    # The shared Spark context has speculation enabled, so async functions need `backups=True`.
    pipelines.check(pipeline, given, f"{tmp_path}/out", runner="spark", backups=True)


def test_second_pass_of_shuffle_runs_on_spark() -> None:
    pipelines.check_shuffle(runner="spark")


@pytest.mark.long
def test_take_sample_and_shuffle_are_reproducible_on_spark(given: str) -> None:
    pipelines.check_actions(given, runner="spark")


@pytest.mark.long
def test_cleaning_pipeline_writes_kept_rows_and_rejects_on_spark(
    given: str, tmp_path: Path
) -> None:
    pipelines.check_cleaning(given, f"{tmp_path}/out", runner="spark")


@pytest.mark.long
@pytest.mark.parametrize(
    "case", lengths.first(dict.fromkeys([*reference.SAMPLE, *reference.CASES]), in_ci=1)
)
def test_spark_and_mapreduce_read_each_others_tables(case: str, tmp_path: Path) -> None:
    reference.check(tools.Spark(), [case], tmp_path)


@pytest.mark.long
def test_spark_timestamps_survive_round_trip_through_a_job(tmp_path: Path) -> None:
    reference.check_timestamps_round_trip(tools.Spark(), tmp_path)


@pytest.mark.long
def test_user_modules_reach_spark_tasks(tmp_path, monkeypatch, capsys) -> None:
    with contextlib.closing(Notebook(tmp_path, monkeypatch)) as notebook:
        check_both_ways(notebook, capsys, runner="spark")
        check_large_value(notebook, runner="spark")
        check_settings(notebook, runner="spark")


TEXT = b"to be or not to be\nthat is the question\n" * 50


@pytest.mark.parametrize(
    "job",
    [
        Job("programs", mapper=Executable("tr -s ' ' '\\n'"), reducer=Executable("uniq -c")),
        hadoop_wordcount.job(),
    ],
    ids=lambda job: job.name,
)
def test_executables_and_hadoop_style_classes_run_on_spark(job: Job, tmp_path: Path) -> None:
    (tmp_path / "given").write_bytes(TEXT)
    job.run(tmp_path / "given", output=tmp_path / "expected", runner="inline")
    result = job.run(tmp_path / "given", output=tmp_path / "out", runner="spark")
    assert result.parts
    for part in result.parts:
        assert (tmp_path / "out" / part).read_bytes() == (tmp_path / "expected" / part).read_bytes()


@pytest.mark.long
def test_lists_broadcasts_and_partition_folders_work_on_spark(tmp_path: Path) -> None:
    check_sales(output=tmp_path / "out", runner="spark")


def test_tasks_on_spark_are_measured_and_profiled(tmp_path: Path) -> None:
    class Computes(Mapper):
        def setup(self) -> None:
            sum(range(10**7))

    (tmp_path / "given").write_bytes(TEXT)
    job = Job("profiled", mapper=Computes, reducers=0, profile=True)
    result = job.run(tmp_path / "given", runner="spark")
    assert "sum(range(10**7))" in [line.source for line in result.profile]
    assert result.summary["steps"][0]["map"]["usage"]["records"] == TEXT.count(b"\n")


USAGE_PATTERN = r"\d+\.\d\d s of CPU time, and [1-9][\d,]* MiB of memory at its peak"


def test_attempts_that_fail_or_are_killed_are_retried(tmp_path: Path) -> None:
    class Fails(Mapper):
        def cleanup(self) -> None:
            if self.context.task.endswith(".1"):
                raise ValueError("once \x1e")
            if self.context.task.endswith(".2"):
                os.kill(os.getpid(), signal.SIGKILL)

    class FailsToo(Reducer):
        def cleanup(self) -> None:
            assert not self.context.task.endswith(".1")

    result = Job("retried", mapper=Fails, reducer=FailsToo, reducers=1).run(
        "range:1", output=tmp_path / "out", runner="spark"
    )
    assert len(result) == 1
    assert {path.name for path in (tmp_path / "out").iterdir()} == {"_SUCCESS", "part-00000"}


def test_an_error_outside_retry_on_ends_the_job_without_another_call(tmp_path: Path) -> None:
    def call(number: int) -> tuple[int, int]:
        with (tmp_path / f"calls of {number}").open("a") as file:
            file.write("x")
        return 0, 1 // number

    calls = Dataset.range(2, per_task=1).map(call, retries=3, retry_on=TimeoutError)
    groups = calls.map_groups(lambda key, values: [(tmp_path / "reduced").touch()])
    with pytest.raises(JobFailed, match="ZeroDivisionError"):
        groups.collect(runner="spark")
    assert (tmp_path / "calls of 0").read_text() == "x"
    assert not (tmp_path / "reduced").exists()


def test_a_job_whose_processes_are_killed_fails(tmp_path: Path) -> None:
    job = Job("killed", mapper=lambda key, value: os.kill(os.getpid(), signal.SIGKILL))
    with pytest.raises(JobFailed, match="crashed"):
        job.run("range:1", output=tmp_path / "out", runner="spark")
    assert not (tmp_path / "out").exists()


def test_job_error_shows_resource_usage_and_masks_short_env_value() -> None:
    job = Job("fails", mapper=lambda key, value: {}[value + 1], env={"DEBUG": "1"})
    with pytest.raises(JobFailed, match=rf"(?s)KeyError: \*\*\*.*\nIt had used {USAGE_PATTERN}\.$"):
        job.run("range:1", runner="spark")


def test_tasks_report_library_versions_when_spark_spans_machines(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    def uses_click(key, value):
        import click

        return [(key, click.__name__)]

    results = []
    monkeypatch.setattr("mapreduce.runners.spark.context.is_on_one_machine", lambda spark: False)
    monkeypatch.setattr(library_versions, "notes", lambda ran: results.extend(ran) or ())
    Job("versions", mapper=uses_click).run("range:1", runner="spark")
    assert ("click" in results[0].libraries, results[0].worker) == (True, socket.gethostname())


def test_per_process_results_are_not_shared_between_runs() -> None:
    one, two = (model_job.check(model_job.job.run("range:4", runner="spark")) for _ in range(2))
    assert one.isdisjoint(two)
