"""A job's page shows the job's own records, or what `mapreduce output` says about their loss."""

import gzip
import io
import time

import pytest
from click.testing import CliRunner

import mapreduce as package
from dynamo import files
from dynamo.cli.dynamo import main as dynamo_main
from dynamo.cli.ui import job_page, job_result
from dynamo.cli.ui.job_result import Result
from mapreduce import Cluster, Dataset
from mapreduce.data.outputs import open_output
from mapreduce.engine.scheduling.events import JobState
from mapreduce.features.report.record import JobRecord, of_reply
from tests.cli.conftest import done
from tests.cli.ui.fake_cluster import record


@pytest.fixture
def cluster(config):
    with Cluster(config.path) as cluster:
        yield cluster


def write(cluster, word, output, **options) -> JobRecord:
    rows = Dataset.from_items([{"word": word, "day": 1}])
    written = rows.write(output, cluster=cluster, **{"format": "csv", **options})
    return of_reply(cluster.job(written.summary["job"]).record())


def words(result: Result) -> list[str]:
    return [row[0] for row in result.preview.rows[1:]]


@pytest.mark.long
def test_replaced_or_deleted_output_has_the_message_of_the_command(cluster, mapreduce):
    first = write(cluster, "first", "/out/replaced")
    assert words(job_result.read(cluster.store, first)) == ["first"]

    second = write(cluster, "second", "/out/replaced", overwrite=True)
    replaced = job_result.read(cluster.store, first)
    assert replaced == Result(warning=replaced.warning)
    assert mapreduce("output", first.name).stderr == f"warning: {replaced.warning}\n"
    intact = job_result.read(cluster.store, second)
    assert words(intact) == ["second"]

    files.remove(cluster.store, intact.path)
    deleted = job_result.read(cluster.store, second)
    assert "lacks 1 of" in deleted.warning
    assert deleted.warning in mapreduce("output", second.name).stderr


@pytest.mark.max_cases(slow=1)
@pytest.mark.slow
@pytest.mark.parametrize("append", [False, True])
def test_every_reader_is_warned_of_a_part_that_a_user_replaced(cluster, mapreduce, capsys, append):
    older = f"/older-{append}.csv"
    files.write(cluster.store, older, io.BytesIO(b"word,day\nold,1\n"))
    job = write(cluster, "own", f"/out/edited-{append}", append=append)
    path = job_result.read(cluster.store, job).path
    for replace in (
        lambda: files.write(cluster.store, path, io.BytesIO(b"word,day\nnew,1\n")),
        lambda: done(CliRunner().invoke(dynamo_main, ["mv", older, path])),
    ):
        replace()
        warning = f"{path} was replaced after job {job.name}, so it may have other records"
        assert job_result.read(cluster.store, job) == Result(warning=warning)
        assert mapreduce("output", job.name).stderr == f"warning: {warning}\n"
        cluster.job(job.name).results()
        assert capsys.readouterr().err == f"warning: {warning}\n"


@pytest.mark.slow
def test_each_job_that_wrote_to_a_table_shows_its_own_records(cluster, config):
    pandas = pytest.importorskip("pandas")
    jobs = {"first": write(cluster, "first", "/out/table")}
    jobs |= {word: write(cluster, word, "/out/table", append=True) for word in ("second", "third")}
    for word, job in jobs.items():
        result = job_result.read(cluster.store, job)
        assert (words(result), result.warning) == ([word], "")
        assert result.note == "The folder also contains the records of other jobs."
        code = job_page.pandas_code(job, config.path, result.is_shared)
        assert list(eval(code, {"mapreduce": package, "pandas": pandas})["word"]) == [word]


@pytest.mark.max_cases(slow=2)
@pytest.mark.slow
@pytest.mark.parametrize(
    ("output", "options", "path"),
    [
        ("/out/slash/", {}, "/out/slash/part-00000.csv"),
        ("/out/gzip", {"format": "csv:compress=gzip"}, "/out/gzip/part-00000.csv.gz"),
        ("/out/days", {"partition_by": "day"}, "/out/days/day=1/part-00000.csv"),
    ],
)
def test_records_are_found_in_each_layout_of_an_output(cluster, output, options, path):
    job = write(cluster, "found", output, **options)
    result = job_result.read(cluster.store, job)
    assert (result.path, result.note) == (path, "")
    assert "found" in result.preview.text or words(result) == ["found"]
    assert path.startswith(job_result.output_prefix(job))


@pytest.mark.parametrize("skew_s", [-30, 30])
def test_commit_by_a_master_with_another_clock_is_no_replacement(store, skew_s):
    at = time.time() + skew_s
    job = record(JobState.SUCCEEDED, output_parts=("part-00000",), started_at=at, ended_at=at + 9)
    folder = open_output("store", job.output, store)
    writer = folder.open("part-00000", "attempt")
    writer.write(b"be\t2\n", 1)
    folder.commit([writer.close()], {"job": job.name, "run": job.run})
    assert job_result.read(store, job).warning == ""


def test_compressed_file_without_records_is_passed_over(store):
    parts = {"part-00000.gz": gzip.compress(b""), "part-00001.gz": gzip.compress(b"be\t2\n")}
    for name, content in parts.items():
        files.write(store, f"/out/wc/{name}", io.BytesIO(content))
    job = record(JobState.SUCCEEDED, output_parts=tuple(parts), ended_at=time.time())
    assert job_result.read(store, job).preview.rows == [["be", "2"]]


@pytest.mark.parametrize(
    ("fields", "prefix", "note"),
    [
        ({"output": "keys:count:"}, "count:", "a set of keys"),
        ({"output": "file:///out"}, "", "`mapreduce output wc` prints"),
        ({"has_inline_output": True}, "", "returned to the program"),
        ({"is_attached": True}, "", "returned to the program"),
        ({"output": "/out/empty/"}, "/out/empty/", "is empty"),
    ],
)
def test_output_without_a_file_to_preview_is_explained(store, fields, prefix, note):
    job = record(JobState.SUCCEEDED, **fields)
    assert job_result.output_prefix(job) == prefix
    assert note in job_result.read(store, job).note
