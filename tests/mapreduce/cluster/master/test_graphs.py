"""A job whose steps fork and join, on three masters and two workers, each a process."""

import io
import signal

import pytest

from dynamo import files
from dynamo.cli.jobs.job_description import describe
from dynamo.cli.views import job_view
from mapreduce.features.report.record import of_reply
from mapreduce.runners.local import inline
from tests.mapreduce.cluster.serving import Cluster
from tests.support.waiting import wait_until

TEXT = b"to be or not to be\nthat is the question\n"
SOURCE = """
import time
from pathlib import Path

from mapreduce import Job, Mapper, Step


class Gated(Mapper):
    def setup(self):
        folder, name = Path(self.context.params["folder"]), type(self).__name__
        with (folder / "ran").open("a") as file:
            print(name, file=file)
        while not (folder / name).exists():
            time.sleep(0.01)
        if (folder / name).read_text():
            raise ValueError((folder / name).read_text())


class Words(Gated):
    def map(self, key, value):
        yield from ((word, 1) for word in value.split())


class Left(Gated):
    def map(self, word, count):
        self.context.emit(word, count, to="seen")
        yield len(word), count


class Right(Gated):
    def map(self, word, count):
        yield count, len(word)


class Join(Gated):
    pass


words = Step(mapper=Words, reducer="sum")
left = Step(mapper=Left, reducer="sum", inputs=[words])
right = Step(mapper=Right, reducer="max", inputs=[words])
join = Step(mapper=Join, reducer="list", reducers=2, inputs=[left, right])
job = Job("diamond", steps=[words, left, right, join], outputs={"seen": "text"}, backups=False)
"""
GATES = ["Words", "Left", "Right", "Join"]


@pytest.fixture(scope="module")
def processes(tmp_path_factory):
    folder = tmp_path_factory.mktemp("graphs") / "store"
    folder.mkdir()
    with Cluster(folder, masters=3) as cluster:
        files.write(cluster.store, "/book", io.BytesIO(TEXT))
        yield cluster


@pytest.fixture
def cluster(processes):
    yield processes
    processes.restore()


class Diamond:
    """A job with four steps in a diamond shape, each of which waits for its own gate file."""

    def __init__(self, cluster, folder, name):
        self._cluster, self._folder, self._name = cluster, folder, name
        (folder / "job.py").write_text(SOURCE)
        cluster.connection.new_job(*self._described("/book", f"/out/{name}"))
        cluster.connection.run_job(name)

    def _described(self, source, output):
        params = {"folder": str(self._folder)}
        return describe(self._name, self._folder / "job.py", (source,), output, params=params)

    def ran(self):
        path = self._folder / "ran"
        return sorted(path.read_text().split()) if path.exists() else []

    def open(self, gate, error=""):
        (self._folder / "opening").write_text(error)
        (self._folder / "opening").rename(self._folder / gate)

    def record(self):
        return self._cluster.connection.job_status(self._name)

    def end(self):
        wait_until(lambda: self.record()["state"] != "running", "the end")
        return self.record()

    def output(self):
        store = self._cluster.store
        paths = files.paths_under(store, f"/out/{self._name}")
        output = {path.rpartition("/")[2]: b"".join(files.read(store, path)) for path in paths}
        return {name: content for name, content in output.items() if name != "_SUCCESS"}

    def run_inline(self):
        (self._folder / "book").write_bytes(TEXT)
        result = inline.run(*self._described(str(self._folder / "book"), f"{self._folder}/out"))
        return {path.name: path.read_bytes() for path in self._folder.glob("out/[!_]*")}, result


@pytest.mark.slow
def test_branching_job_has_the_same_output_if_the_leader_dies_in_each_step(cluster, tmp_path):
    job = Diamond(cluster, tmp_path, "killed")
    for step, gate in enumerate(GATES, 1):
        wait_until(lambda: gate in job.ran() and job.record()["step"] == step, gate)  # noqa: B023
        leader = cluster.wait_for_leader()
        cluster.end(leader, signal.SIGKILL)
        assert cluster.wait_for_leader() != leader
        assert job.record()["state"] == "running"
        cluster.start_master(leader)
        job.open(gate)
    record = job.end()
    assert (record["state"], record["error"]) == ("succeeded", "")
    assert record["takeovers"] >= len(GATES)
    expected, result = job.run_inline()
    assert job.output() == expected
    assert len(expected) == 3
    assert record["counters"].items() >= result.summary["counters"].items()


@pytest.mark.slow
def test_parallel_steps_are_shown_and_a_failure_of_one_ends_both(cluster, tmp_path):
    job = Diamond(cluster, tmp_path, "failing")
    job.open("Words")
    wait_until(lambda: job.ran() == ["Left", "Right", "Words"], "both branches")
    shown = "\n".join(job_view.details(of_reply(job.record())))
    for line in ("1/4 reduce 1 of", "2/4 map    0 of", "3/4 map    0 of", "running  3/map-00000"):
        assert line in shown
    cluster.connection.kill_task("failing", "3/map-00000")
    wait_until(lambda: job.ran().count("Right") == 2, "the killed task to start again")
    job.open("Right", error="a mistake")
    record = job.end()
    assert record["state"] == "failed"
    assert record["error"].startswith("step 3: map-00000 failed")
    assert "a mistake" in record["error"]
    wait_until(lambda: not any(w["running"] for w in cluster.connection.workers()), "idle workers")
    assert not job.output()
