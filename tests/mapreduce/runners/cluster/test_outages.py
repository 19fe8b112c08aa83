"""A job is unharmed when its client loses the connection to the master of a real cluster."""

import io
import signal
import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import msgspec
import pytest

from dynamo import files
from dynamo.errors import Unreachable
from mapreduce import Cluster, Job, Mapper
from mapreduce.errors import JobError
from mapreduce.runners.cluster import outages
from tests.mapreduce.runners.cluster.link import Link
from tests.support.waiting import DEADLINE_S, wait_until

pytestmark = pytest.mark.slow

SOURCE = """
import os, time
from mapreduce import Mapper

class MyMapper(Mapper):
    def map(self, key, value):
        while not os.path.exists(self.context.params["gate"]):
            time.sleep(0.01)
        yield value, open(self.context.file("side.txt")).read()
"""
EXPECTED = [("word", "meaning")]


class Gated(Mapper):
    """A mapper that waits for the gate file before it reads its side file."""

    def map(self, key, value):
        wait_until(Path(self.context.params["gate"]).exists, "the gate")
        yield value, Path(self.context.file("side.txt")).read_text()


@pytest.fixture(scope="module")
def direct(common_cluster):
    """Yield a cluster client that connects directly, so its connection never fails."""
    with Cluster(common_cluster.path) as cluster:
        files.write(cluster.store, "/in", io.BytesIO(b"word\n"))
        yield cluster


@pytest.fixture
def link(direct, tmp_path, monkeypatch):
    """Yield a proxy to the master, and point the current folder's cluster.ini at the proxy."""
    master = direct.config.masters[0].address
    link = Link(master)
    monkeypatch.chdir(tmp_path)
    Path("cluster.ini").write_text(direct.config.path.read_text().replace(master, link.address))
    Path("side.txt").write_text("meaning")
    yield link
    link.cut()


@pytest.fixture
def proxied(link):
    with Cluster("cluster.ini") as cluster:
        yield cluster


def gated(name: str) -> Job:
    params = {"gate": str(Path("gate").absolute())}
    return Job(name, mapper=Gated, reducers=0, files=["side.txt"], params=params)


def command(*arguments: str) -> subprocess.Popen[str]:
    whole = [sys.executable, "-m", "mapreduce", *arguments, "--config", "cluster.ini"]
    return subprocess.Popen(whole, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True)


def job_file_arguments(name: str) -> tuple[str, ...]:
    Path("job.py").write_text(SOURCE)
    options = "--reducers", "0", "--file", "side.txt", "--set", f"gate={Path('gate').absolute()}"
    return "job.py", "--input", "/in", "--output", f"/out/{name}", *options


def test_a_submission_whose_reply_is_lost_is_repeated_and_runs_once(link, proxied):
    link.fails_after = b"submit_job"
    with ThreadPoolExecutor(1) as thread:
        submitting = thread.submit(proxied.submit, gated("lost"), "/in")
        assert link.has_failed.wait(DEADLINE_S)
        link.restore()
        job = submitting.result(DEADLINE_S)
    Path("gate").touch()
    assert list(job.results()) == EXPECTED
    assert len(proxied.jobs("lost-*")) == len(wait_until(job.history, "the history")) == 1


def test_side_files_are_kept_if_the_submission_reply_never_arrives(
    direct, link, proxied, monkeypatch
):
    monkeypatch.setattr(outages, "PATIENCE_S", 0)
    link.fails_after = b"submit_job"
    with pytest.raises(Unreachable, match="may have been accepted: see `mapreduce status unsure`"):
        proxied.submit(gated("unsure"), "/in", name="unsure")
    Path("gate").touch()
    assert list(direct.job("unsure").results()) == EXPECTED


def test_unsent_submission_leaves_no_side_files_in_the_store(direct, link, proxied):
    link.cut()
    before = files.paths_under(direct.store, "/_jobs")
    with pytest.raises(Unreachable, match="no master answers"):
        proxied.submit(gated("unsent"), "/in")
    assert files.paths_under(direct.store, "/_jobs") == before


def test_submission_is_idempotent_and_a_different_job_of_that_name_is_refused(direct):
    job = Job("twice", mapper=Gated, reducers=0, max_attempts=1)
    spec, code = job._pickled("/in", output="/out/twice", as_objects=True)
    spec = msgspec.structs.replace(spec, submission="first")
    with ThreadPoolExecutor(4) as threads:
        runs = set(threads.map(lambda _: direct._master.submit_job(spec, code)["run"], range(4)))
    direct.job("twice").wait(DEADLINE_S)
    assert runs == {direct._master.submit_job(spec, code)["run"]}
    for other in ("second", ""):
        with pytest.raises(JobError, match="there is a job 'twice' already"):
            direct._master.submit_job(msgspec.structs.replace(spec, submission=other), code)


def test_a_run_outlasts_an_outage(link, proxied, monkeypatch, capsys):
    monkeypatch.setattr(outages, "BRIEF_S", 0)
    link.fails_after = b"await_job"
    with ThreadPoolExecutor(1) as thread:
        result = thread.submit(proxied.run, gated("patient"), "/in")
        wait_until(lambda: "lost the cluster" in capsys.readouterr().err, "the notice")
        link.restore()
        Path("gate").touch()
        assert list(result.result(DEADLINE_S)) == EXPECTED


def test_client_that_gives_up_during_an_outage_does_not_kill_its_job(direct, link, proxied):
    def lose_cluster(status):
        raise Unreachable("no master answers")

    with pytest.raises(Unreachable, match=r"job left-\w+ was not killed; `mapreduce status left-"):
        proxied.run(gated("left"), "/in", progress=lose_cluster)
    Path("gate").touch()
    assert list(direct.jobs("left-*")[0].results()) == EXPECTED


def test_ctrl_c_during_an_outage_does_not_claim_to_have_killed_the_job(direct, link, proxied):
    def press(status):
        link.cut()
        raise KeyboardInterrupt

    with pytest.raises(KeyboardInterrupt, match="may still be running, `mapreduce kill_job cut-"):
        proxied.run(gated("cut"), "/in", progress=press)
    Path("gate").touch()
    assert list(direct.jobs("cut-*")[0].results()) == EXPECTED


def test_wait_obeys_its_timeout_during_an_outage(link, proxied, monkeypatch):
    monkeypatch.setattr(outages, "BRIEF_S", 0)
    job = proxied.submit(gated("hurried"), "/in")
    link.cut()
    with pytest.raises(Unreachable, match="was not killed"):
        job.wait(timeout_s=0)


@pytest.mark.parametrize("call", ["new_job", "replace_job"])
def test_new_job_command_retries_after_a_lost_reply(direct, link, call):
    link.fails_after = call.encode()
    with command(
        "new_job", call, *job_file_arguments(call), *["--replace"] * ("replace" in call)
    ) as client:
        assert link.has_failed.wait(DEADLINE_S)
        created = direct.job(call).record()
        link.restore()
        assert f"job {call} is ready" in client.communicate(timeout=DEADLINE_S)[0]
    assert direct.job(call).record() == created
    Path("gate").touch()
    direct.job(call).run()
    assert list(direct.job(call).results()) == EXPECTED


@pytest.mark.parametrize("call", ["submit_job", "await_job"])
def test_ctrl_c_ends_a_command_in_an_outage_and_the_job_goes_on(direct, link, call):
    link.fails_after = call.encode()
    # The link fails at the first message that contains `call`, so the job's name must differ.
    name = call.replace("_", "-")
    with command("submit", *job_file_arguments(name), "--name", name) as client:
        assert link.has_failed.wait(DEADLINE_S)
        client.send_signal(signal.SIGINT)
        assert f"`mapreduce status {name}" in client.communicate(timeout=DEADLINE_S)[0]
    assert client.returncode == 1
    Path("gate").touch()
    assert list(direct.job(name).results()) == EXPECTED
