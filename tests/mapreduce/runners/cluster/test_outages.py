"""A client loses its link to the master of a real cluster, and its job takes no harm."""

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
    """Needs its side file only when the gate is open."""

    def map(self, key, value):
        wait_until(Path(self.context.params["gate"]).exists, "the gate")
        yield value, Path(self.context.file("side.txt")).read_text()


@pytest.fixture(scope="module")
def near(common_cluster):
    """The cluster for a client whose link never fails."""
    with Cluster(common_cluster.path) as cluster:
        files.write(cluster.store, "/in", io.BytesIO(b"word\n"))
        yield cluster


@pytest.fixture
def link(near, tmp_path, monkeypatch):
    """The link of clients that use the cluster.ini in the current folder."""
    master = near.config.masters[0].address
    link = Link(master)
    monkeypatch.chdir(tmp_path)
    Path("cluster.ini").write_text(near.config.path.read_text().replace(master, link.address))
    Path("side.txt").write_text("meaning")
    yield link
    link.cut()


@pytest.fixture
def far(link):
    with Cluster("cluster.ini") as cluster:
        yield cluster


def gated(name: str) -> Job:
    params = {"gate": str(Path("gate").absolute())}
    return Job(name, mapper=Gated, reducers=0, files=["side.txt"], params=params)


def command(*arguments: str) -> subprocess.Popen[str]:
    whole = [sys.executable, "-m", "mapreduce", *arguments, "--config", "cluster.ini"]
    return subprocess.Popen(whole, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True)


def of_source(name: str) -> tuple[str, ...]:
    Path("job.py").write_text(SOURCE)
    options = "--reducers", "0", "--file", "side.txt", "--set", f"gate={Path('gate').absolute()}"
    return "job.py", "--input", "/in", "--output", f"/out/{name}", *options


def test_a_submission_whose_reply_is_lost_is_repeated_and_runs_once(link, far):
    link.fails_after = b"submit_job"
    with ThreadPoolExecutor(1) as thread:
        submitting = thread.submit(far.submit, gated("lost"), "/in")
        assert link.has_failed.wait(DEADLINE_S)
        link.mend()
        job = submitting.result(DEADLINE_S)
    Path("gate").touch()
    assert list(job.results()) == EXPECTED
    assert len(far.jobs("lost-*")) == len(wait_until(job.history, "the history")) == 1


def test_a_client_that_never_gets_the_reply_leaves_the_side_files(near, link, far, monkeypatch):
    monkeypatch.setattr(outages, "PATIENCE_S", 0)
    link.fails_after = b"submit_job"
    with pytest.raises(Unreachable, match="may have been accepted: see `mapreduce status unsure`"):
        far.submit(gated("unsure"), "/in", name="unsure")
    Path("gate").touch()
    assert list(near.job("unsure").results()) == EXPECTED


def test_a_job_that_was_never_sent_leaves_nothing(near, link, far):
    link.cut()
    before = files.paths_under(near.store, "/_jobs")
    with pytest.raises(Unreachable, match="no master answers"):
        far.submit(gated("unsent"), "/in")
    assert files.paths_under(near.store, "/_jobs") == before


def test_the_master_takes_a_submission_once_and_refuses_another_of_that_name(near):
    job = Job("twice", mapper=Gated, reducers=0, max_attempts=1)
    spec, code = job.pickled("/in", output="/out/twice", as_objects=True)
    spec = msgspec.structs.replace(spec, submission="first")
    with ThreadPoolExecutor(4) as threads:
        runs = set(threads.map(lambda _: near._master.submit_job(spec, code)["run"], range(4)))
    near.job("twice").wait(DEADLINE_S)
    assert runs == {near._master.submit_job(spec, code)["run"]}
    for other in ("second", ""):
        with pytest.raises(JobError, match="there is a job 'twice' already"):
            near._master.submit_job(msgspec.structs.replace(spec, submission=other), code)


def test_a_run_outlasts_an_outage(link, far, monkeypatch, capsys):
    monkeypatch.setattr(outages, "BRIEF_S", 0)
    link.fails_after = b"await_job"
    with ThreadPoolExecutor(1) as thread:
        result = thread.submit(far.run, gated("patient"), "/in")
        wait_until(lambda: "lost the cluster" in capsys.readouterr().err, "the notice")
        link.mend()
        Path("gate").touch()
        assert list(result.result(DEADLINE_S)) == EXPECTED


def test_a_run_that_gives_up_does_not_kill_its_job_when_the_link_is_back(near, link, far):
    def lose_cluster(status):
        raise Unreachable("no master answers")

    with pytest.raises(Unreachable, match=r"job left-\w+ was not killed; `mapreduce status left-"):
        far.run(gated("left"), "/in", progress=lose_cluster)
    Path("gate").touch()
    assert list(near.jobs("left-*")[0].results()) == EXPECTED


def test_ctrl_c_without_a_link_does_not_claim_to_have_killed_the_job(near, link, far):
    def press(status):
        link.cut()
        raise KeyboardInterrupt

    with pytest.raises(KeyboardInterrupt, match="may still be running, `mapreduce kill_job cut-"):
        far.run(gated("cut"), "/in", progress=press)
    Path("gate").touch()
    assert list(near.jobs("cut-*")[0].results()) == EXPECTED


def test_a_wait_with_a_timeout_ends_in_an_outage_too(link, far, monkeypatch):
    monkeypatch.setattr(outages, "BRIEF_S", 0)
    job = far.submit(gated("hurried"), "/in")
    link.cut()
    with pytest.raises(Unreachable, match="was not killed"):
        job.wait(timeout_s=0)


@pytest.mark.parametrize("call", ["new_job", "replace_job"])
def test_a_command_repeats_the_creation_of_a_job(near, link, call):
    link.fails_after = call.encode()
    with command("new_job", call, *of_source(call), *["--replace"] * ("replace" in call)) as client:
        assert link.has_failed.wait(DEADLINE_S)
        created = near.job(call).record()
        link.mend()
        assert f"job {call} is ready" in client.communicate(timeout=DEADLINE_S)[0]
    assert near.job(call).record() == created
    Path("gate").touch()
    near.job(call).run()
    assert list(near.job(call).results()) == EXPECTED


@pytest.mark.parametrize("call", ["submit_job", "await_job"])
def test_ctrl_c_ends_a_command_in_an_outage_and_the_job_goes_on(near, link, call):
    link.fails_after = call.encode()
    name = call.replace("_", "-")  # the link would fail at the first call with this name
    with command("submit", *of_source(name), "--name", name) as client:
        assert link.has_failed.wait(DEADLINE_S)
        client.send_signal(signal.SIGINT)
        assert f"`mapreduce status {name}" in client.communicate(timeout=DEADLINE_S)[0]
    assert client.returncode == 1
    Path("gate").touch()
    assert list(near.job(name).results()) == EXPECTED
