"""Jobs survive master failures on a cluster of three master and two worker processes.

Tasks wait until the test creates a gate file, so a master fails at exactly the intended moment.
Each attempt appends a line to the file `ran` when it starts, and to `done` when it finishes.
"""

import functools
import io
import signal
import threading
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from pathlib import Path

import pytest
import zerorpc

from dynamo import files
from dynamo.errors import Unreachable
from mapreduce.cluster import records
from mapreduce.cluster.connection import Connection, Unanswered
from mapreduce.engine.plan import store_keys
from mapreduce.engine.usercode.shipping import source_check
from mapreduce.errors import JobError
from mapreduce.runners.local import inline
from tests.mapreduce.cluster.serving import Cluster
from tests.mapreduce.specs import job_spec
from tests.support.waiting import DEADLINE_S, wait_until

MAPS, REDUCES = 4, 2
TEXTS = [f"to be or not to be, n{number}\n" * 3 for number in range(MAPS)]

SOURCE = b"""
import time
from pathlib import Path

from mapreduce import Mapper, Reducer

FOLDER, STAGE = Path("%s"), "%s"


class Gated:
    def setup(self):
        self._note("ran")
        task = self.context.task.partition(".")[0]
        while STAGE in task and not task.endswith("00000") and not (FOLDER / "open").exists():
            time.sleep(0.01)

    def cleanup(self):
        self._note("done")
        return ()

    def _note(self, what):
        with (FOLDER / what).open("a") as file:
            print(self.context.task.partition(".")[0], file=file)


class MyMapper(Gated, Mapper):
    def map(self, key, value):
        self.context.count("lines")
        for word in value.split():
            yield word, 1


class MyReducer(Gated, Reducer):
    def reduce(self, key, values):
        yield key, sum(values)
"""


@pytest.fixture(scope="module")
def processes(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Cluster]:
    folder = tmp_path_factory.mktemp("masters") / "store"
    folder.mkdir()
    with Cluster(folder, masters=3) as cluster:
        for number, text in enumerate(TEXTS):
            files.write(cluster.store, f"/books/{number}.txt", io.BytesIO(text.encode()))
        yield cluster


@pytest.fixture
def cluster(processes: Cluster) -> Iterator[Cluster]:
    yield processes
    processes.restore()


@pytest.mark.long
def test_worker_that_reaches_only_standby_masters_still_runs_tasks(cluster, tmp_path):
    cluster.start_worker("far", cut_off_from=cluster.wait_for_leader())
    cluster.wait_for_workers(3)
    for name in ("w1", "w2"):
        cluster.connection.drain_worker(name, True)
    wait_until(lambda: sum(w["draining"] for w in cluster.connection.workers()) == 2, "both")
    job = GatedJob(cluster, tmp_path, "through-others", "none")
    job.check_end(is_taken_over=False)
    board = cluster.connection.scoreboard()["workers"]
    assert [w["done"] for w in board if w["name"] == "far"] == [MAPS + REDUCES]
    assert cluster.end("far", signal.SIGTERM) == 0
    cluster.wait_for_workers(2)  # the stopped worker has deregistered


class GatedJob:
    """A job in which all tasks of `stage` except the first wait until `open` is called."""

    def __init__(self, cluster: Cluster, folder: Path, name: str, stage: str) -> None:
        self.cluster = cluster
        self.name = name
        self._folder = folder
        self._done_before: list[str] = []
        self._code = SOURCE % (str(folder).encode(), stage.encode())
        self._spec = job_spec(
            name, reducers=REDUCES, split_bytes=len(TEXTS[0]), backups=False, slow_start=1.0
        )
        cluster.connection.new_job(self._spec, self._code)
        cluster.connection.run_job(name)

    def lines(self, what: str) -> list[str]:
        path = self._folder / what
        return sorted(path.read_text().split()) if path.exists() else []

    def open(self) -> None:
        """Release the waiting tasks, and record the finished tasks, which must not run again."""
        self._done_before = self.lines("done")
        (self._folder / "open").touch()

    def record(self) -> dict:
        return self.cluster.connection.job_status(self.name)

    def journal(self) -> list[str]:
        """Return the store keys of the run's journal."""
        run = self.record()["run"]
        return [
            key for key in self.cluster.store.list(store_keys.run_keys(run)) if ":journal:" in key
        ]

    def output(self) -> dict[str, bytes]:
        found = files.paths_under(self.cluster.store, f"/out/{self.name}")
        return {
            path.rpartition("/")[2]: b"".join(files.read(self.cluster.store, path))
            for path in found
        }

    def check_end(self, is_taken_over: bool = True) -> None:
        """Check that the job succeeds with the output and counters of an undisturbed run.

        Finished tasks must not have run again. A running task may have been repeated, if its worker
        was late in reporting to the new leader.
        """
        wait_until(lambda: self.record()["state"] not in ("new", "running"), "the end")
        record = self.record()
        assert record["state"] == "succeeded", record["error"]
        ran, done = self.lines("ran"), self.lines("done")
        assert set(ran) == set(done)
        assert len(set(ran)) == MAPS + REDUCES
        for task in self._done_before or done:
            assert ran.count(task) == 1, task
        assert record["counters"]["lines"] == 3 * MAPS
        # The number of takeovers varies, because an overloaded leader is also replaced.
        assert bool(record["takeovers"]) == is_taken_over
        assert self._parts() == self._expected()

    def _parts(self) -> dict[str, bytes]:
        return {name: data for name, data in self.output().items() if name != "_SUCCESS"}

    def _expected(self) -> dict[str, bytes]:
        folder = self._folder / "plain"
        folder.mkdir()
        for number, text in enumerate(TEXTS):
            (folder / f"{number}.txt").write_text(text)
        code = SOURCE % (str(folder).encode(), b"none")
        steps = source_check.check_source(code, self._spec.code, self._spec.steps)
        inputs, output = (f"{folder}/*.txt",), str(folder / "out")
        spec = job_spec(self.name, inputs, output=output, steps=steps)
        inline.run(spec, code)
        return {part.name: part.read_bytes() for part in folder.glob("out/part-*")}


@pytest.mark.slow
def test_standby_master_answers_with_the_leaders_name_and_address(cluster):
    leader = cluster.wait_for_leader()
    other = next(name for name in cluster.places if name != leader)
    address = cluster.places[other][0]
    wait_until(lambda: cluster.connection.leader_infos()[address]["leader"] == leader, "the news")
    client = zerorpc.Client(f"tcp://{address}", timeout=DEADLINE_S, heartbeat=None)
    with pytest.raises(zerorpc.RemoteError) as caught:
        client.jobs()
    client.close()
    assert caught.value.name == "NotLeader"
    there = cluster.places[leader][0]
    assert caught.value.msg == (
        f"master {other} is not the leader; master {leader} is: ask it at {there}"
    )


@pytest.mark.max_cases(slow=1)
@pytest.mark.slow
@pytest.mark.parametrize("stage", ["map", "reduce"])
def test_job_succeeds_after_the_leader_is_killed(cluster, tmp_path, stage):
    job = GatedJob(cluster, tmp_path, f"killed-in-{stage}", stage)
    first = f"{stage}-00000"
    wait_until(lambda: first in job.lines("done"), "the first task")
    wait_until(lambda: job.record()[stage]["done"] == 1, "the news of it")
    old = cluster.wait_for_leader()
    cluster.end(old, signal.SIGKILL)
    assert cluster.wait_for_leader() != old
    assert job.record()["state"] == "running"
    job.open()
    job.check_end()


@pytest.mark.slow
def test_job_succeeds_after_the_leader_is_killed_during_the_commit(cluster, tmp_path):
    cluster.hold_commits()
    job = GatedJob(cluster, tmp_path, "killed-in-commit", "none")
    wait_until(lambda: "part-00000" in job.output(), "a half of the output")
    assert "part-00001" not in job.output()
    cluster.end(cluster.wait_for_leader(), signal.SIGKILL)
    cluster.let_commits_go_on()
    job.check_end()


@pytest.mark.slow
def test_leader_paused_during_a_commit_changes_nothing_when_it_resumes(cluster, tmp_path):
    cluster.hold_commits()
    job = GatedJob(cluster, tmp_path, "stopped-in-commit", "none")
    wait_until(lambda: "part-00000" in job.output(), "a half of the output")
    old = cluster.wait_for_leader()
    cluster.processes[old].send_signal(signal.SIGSTOP)
    cluster.let_commits_go_on()
    job.check_end()
    output, record = job.output(), job.record()
    cluster.processes[old].send_signal(signal.SIGCONT)
    wait_until(lambda: f"{old} lost leadership" in cluster.log(old), "its end as a leader")
    assert job.output() == output
    assert job.record() == record
    assert old not in cluster.leaders()


@pytest.mark.slow
def test_leader_paused_during_the_map_stage_does_not_disturb_the_job(cluster, tmp_path):
    job = GatedJob(cluster, tmp_path, "stopped-in-map", "map")
    wait_until(lambda: "map-00000" in job.lines("done"), "the first task")
    old = cluster.wait_for_leader()
    cluster.processes[old].send_signal(signal.SIGSTOP)
    wait_until(lambda: set(cluster.leaders()) - {old}, "another leader")
    cluster.processes[old].send_signal(signal.SIGCONT)
    job.open()
    job.check_end()


@pytest.mark.slow
def test_submission_to_a_frozen_leader_can_be_retried_and_creates_one_job(
    cluster, tmp_path, monkeypatch
):
    call_one, frozen = Connection._call_one, []

    def freezing(connection, route, method, args, timeout_s, leader=""):
        if method == "submit_job" and not frozen:
            frozen.append(leader)
            cluster.processes[leader].send_signal(signal.SIGSTOP)
        return call_one(connection, route, method, args, timeout_s, leader)

    monkeypatch.setattr(Connection, "_call_one", freezing)
    spec, code = (
        job_spec("frozen", submission="once", backups=False),
        SOURCE % (bytes(tmp_path), b"none"),
    )
    with pytest.raises(Unanswered, match="before another master took over"):
        cluster.connection.submit_job(spec, code)
    run = cluster.connection.submit_job(spec, code)["run"]
    [old] = frozen
    losses = cluster.log(old).count("lost leadership")
    cluster.processes[old].send_signal(signal.SIGCONT)
    wait_until(lambda: cluster.log(old).count("lost leadership") > losses, "its end as a leader")
    wait_until(lambda: cluster.connection.job_status("frozen")["state"] == "succeeded", "the end")
    assert records.read(cluster.store, "frozen").run == run
    assert (tmp_path / "ran").read_text().split().count("reduce-00000") == 1


@pytest.mark.slow
def test_workers_finish_their_tasks_while_all_masters_are_down(cluster, tmp_path):
    job = GatedJob(cluster, tmp_path, "no-master", "map")
    wait_until(lambda: len(job.lines("ran")) == MAPS, "all maps to begin")
    for name in cluster.places:
        cluster.end(name, signal.SIGKILL)
    with pytest.raises(Unreachable, match="no master answers at"):
        cluster.connection.jobs()
    job.open()
    wait_until(lambda: len(job.lines("done")) == MAPS, "the maps' end")
    for name in cluster.places:
        cluster.start_master(name)
    cluster.wait_for_leader()
    job.check_end()


@pytest.mark.slow
def test_cluster_has_no_leader_without_a_majority_of_masters(cluster):
    leader = cluster.wait_for_leader()
    for name in [name for name in cluster.places if name != leader]:
        cluster.end(name, signal.SIGKILL)
    wait_until(lambda: not cluster.leaders(), "the end of the term")
    addresses = [address for address, _ in cluster.places.values()]
    with pytest.raises(Unreachable, match="a majority of them must be up"):
        Connection(addresses, timeout_s=0.2).jobs()


@pytest.mark.slow
def test_leader_hands_over_to_the_named_master_without_failing_any_call(cluster):
    masters, is_done = cluster.connection, threading.Event()

    def create_and_remove_jobs() -> None:
        with closing(Connection(masters.addresses, timeout_s=DEADLINE_S)) as client:
            while not is_done.is_set():
                client.new_job(job_spec("brief"), SOURCE % (b"/", b"none"))
                client.remove_job("brief")

    def is_led_by(successor: str) -> bool:
        if (leader := cluster.wait_for_leader()) != successor:
            masters.hand_over(cluster.places[leader][0], successor)
        return leader == successor

    with ThreadPoolExecutor(1) as thread:
        calls = thread.submit(create_and_remove_jobs)
        try:
            for name in cluster.places:
                wait_until(functools.partial(is_led_by, name), f"{name} as the leader")
        finally:
            is_done.set()
    calls.result()
    infos = masters.leader_infos
    wait_until(lambda: [one["is_behind"] for one in infos().values()] == [False] * 3, "the log")
    with pytest.raises(JobError, match="'m9' is not another master"):
        masters.hand_over(cluster.address, "m9")


LIMITED = b"""
import time

from mapreduce import Mapper, RateLimit

limit = RateLimit(4)


class MyMapper(Mapper):
    def map(self, key, value):
        for _ in range(3):
            with limit, open("%s", "a") as file:
                print(time.monotonic(), file=file)
        yield value, 1
"""


@pytest.mark.slow
def test_rate_limit_outlives_a_master_and_a_worker(cluster, tmp_path):
    (log := tmp_path / "calls").touch()
    spec = job_spec("limited", reducers=0, split_bytes=len(TEXTS[0]))
    cluster.connection.submit_job(spec, LIMITED % bytes(log))
    wait_until(lambda: len(log.read_text().split()) > 4, "the first calls")
    cluster.end(cluster.wait_for_leader(), signal.SIGKILL)
    cluster.end("w1", signal.SIGKILL)
    wait_until(lambda: cluster.connection.job_status("limited")["state"] != "running", "the end")
    assert cluster.connection.job_status("limited")["state"] == "succeeded"
    times = sorted(map(float, log.read_text().split()))
    assert len(times) >= 9 * MAPS
    assert all(later - at > 1 for at, later in zip(times, times[8:]))
