"""A command or program acts on the run that it started, whatever happens to the job's name."""

import pytest

from dynamo.cli.jobs import job_creation
from dynamo.cli.store import file_transfer
from dynamo.errors import DynamoError
from examples import wordcount
from mapreduce import Cluster, Items, Job
from mapreduce.cluster.connection import Connection
from mapreduce.runners.cluster.submission import Submission
from tests.cli.conftest import done, failed
from tests.support.interleaving import after_first_call
from tests.support.waiting import DEADLINE_S, stall

pytestmark = pytest.mark.slow

ENDLESS = Job("endless", mapper=lambda seconds: stall(seconds)), Items([3600])


@pytest.fixture
def cluster(config):
    with Cluster(config.path) as cluster:
        yield cluster
        for job in cluster.jobs(state="running"):
            job.kill()


def submit(mapreduce, name, *options):
    job = wordcount.__file__, "/texts", "-o", f"/out/{name}"
    return mapreduce("submit", *job, "--name", name, *options)


def start_again(job):
    job.kill()
    job.wait(DEADLINE_S)
    job.run()


def press_ctrl_c():
    raise KeyboardInterrupt


@pytest.mark.max_cases(slow=1)
@pytest.mark.parametrize("mistake", [("--gpus", 60), ("--input", "/absent"), ("-o", "/texts")])
def test_refused_submission_replaces_nothing(mapreduce, cluster, mistake):
    done(submit(mapreduce, "kept", "--replace"))
    run = cluster.job("kept").record()["run"]
    assert submit(mapreduce, "kept", "--replace", *mistake).exit_code == 2
    assert cluster.job("kept").record()["run"] == run
    assert "question\t50" in done(mapreduce("output", "kept")).stdout


def test_update_uploads_changed_inputs_from_the_jobs_folder(mapreduce, monkeypatch, tmp_path):
    source = "from mapreduce import Dataset\njob = Dataset.read('in.txt').map(str.upper)"
    (tmp_path / "upper.py").write_text(source)
    (tmp_path / "in.txt").write_text("one")
    monkeypatch.chdir(tmp_path)
    done(mapreduce("submit", "upper.py", "-o", "/out/upper"))
    (tmp_path / "in.txt").write_text("two")
    monkeypatch.chdir(tmp_path.parent)
    done(mapreduce("run_job", "upper", "--update", "--wait"))
    assert done(mapreduce("output", "upper")).stdout == "TWO\n"


def test_submit_fails_if_its_job_was_replaced(mapreduce, cluster, monkeypatch, tmp_path):
    def replace():
        cluster.job("shared").wait(DEADLINE_S)
        done(submit(mapreduce, "shared", "--replace", "-o", "/out/colleague"))

    after_first_call(monkeypatch, Submission, "start", replace)
    failed(submit(mapreduce, "shared", "--fetch", tmp_path), 1, "job shared was replaced")
    assert not list(tmp_path.iterdir())


@pytest.mark.max_cases(slow=1)
@pytest.mark.parametrize("name", ["fetcher", "other"])
def test_fetch_refuses_the_output_of_a_later_run(mapreduce, monkeypatch, tmp_path, name):
    options = "--replace", "--overwrite", "-o", "/out/contested"

    def overwrite():
        done(submit(mapreduce, name, *options))

    after_first_call(monkeypatch, job_creation, "run_and_wait", overwrite)
    failed(submit(mapreduce, "fetcher", *options, "--fetch", tmp_path), 1, "nothing was fetched")
    assert not list(tmp_path.iterdir())


@pytest.mark.parametrize(("name", "exit_code"), [("part-00099", 2), ("notes.txt", 0)])
def test_fetch_keeps_a_file_that_appears_meanwhile(
    mapreduce, monkeypatch, tmp_path, name, exit_code
):
    after_first_call(monkeypatch, file_transfer, "download", (tmp_path / name).touch)
    assert submit(mapreduce, name, "--fetch", tmp_path).exit_code == exit_code
    assert (tmp_path / name).exists()
    assert (tmp_path / "_SUCCESS").exists() == (exit_code == 0)


@pytest.mark.max_cases(slow=1)
@pytest.mark.parametrize("error", [DynamoError, KeyboardInterrupt])
def test_run_neither_awaits_nor_kills_a_later_run(cluster, monkeypatch, error):
    def interfere():
        start_again(*cluster.jobs(state="running"))
        if error is KeyboardInterrupt:
            press_ctrl_c()

    after_first_call(monkeypatch, Connection, "await_job", interfere)
    with pytest.raises(error, match="was replaced or started again"):
        cluster.run(*ENDLESS)
    assert cluster.jobs()[-1].status().state == "running"


def test_ctrl_c_before_the_masters_answer_kills_the_job(cluster, monkeypatch):
    after_first_call(monkeypatch, Connection, "submit_job", press_ctrl_c)
    with pytest.raises(KeyboardInterrupt, match=r"job endless-\w+ was killed"):
        cluster.run(*ENDLESS)
    assert cluster.jobs()[-1].wait(DEADLINE_S).state == "killed"


def test_ctrl_c_after_the_commit_reports_the_success(cluster, monkeypatch):
    def press_late():
        cluster.jobs()[-1].wait(DEADLINE_S)
        press_ctrl_c()

    after_first_call(monkeypatch, Connection, "submit_job", press_late)
    with pytest.raises(KeyboardInterrupt, match="had already succeeded"):
        cluster.run(Job("brief", mapper=lambda line: [(line, 1)]), "/texts", output="/out/brief")


def test_interrupted_submit_names_the_job(cluster, monkeypatch):
    after_first_call(monkeypatch, Connection, "submit_job", press_ctrl_c)
    with pytest.raises(KeyboardInterrupt, match="job unsure may have been accepted"):
        cluster.submit(*ENDLESS, name="unsure")


def test_update_finds_a_job_file_that_changes_the_folder(mapreduce, monkeypatch, tmp_path):
    source = f"import os\nfrom mapreduce import Dataset\nos.chdir('{tmp_path}/data')\n"
    source += "job = Dataset.read('in.txt').map(%s)"
    (tmp_path / "data").mkdir()
    (tmp_path / "data/in.txt").write_text("one")
    (tmp_path / "moving.py").write_text(source % "str.upper")
    monkeypatch.chdir(tmp_path)
    done(mapreduce("submit", "moving.py", "-o", "/out/moving"))
    assert done(mapreduce("output", "moving")).stdout == "ONE\n"
    (tmp_path / "moving.py").write_text(source % "str.title")
    (tmp_path / "data/moving.py").write_text(source % "str.lower")
    done(mapreduce("run_job", "moving", "--update", "--wait"))
    assert done(mapreduce("output", "moving")).stdout == "One\n"
