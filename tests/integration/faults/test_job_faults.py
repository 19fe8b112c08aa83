"""Tests that killing a server changes neither a job's output nor its counters, and leaks no data.

The cluster consists of real processes: three store nodes with three replicas of each key, three
masters and a worker for each node. Tasks wait for a file that the test creates, so a server can be
killed at an exact point. Killed servers are restarted after each test.
"""

import io
import itertools
import json
import os
import signal
from collections.abc import Iterator
from contextlib import closing, suppress
from pathlib import Path

import pytest

from dynamo import files
from dynamo.disk.engines import default_engine, open_disk
from dynamo.errors import NodeFailed
from mapreduce.cluster import records
from mapreduce.cluster.launch import processes
from mapreduce.engine.plan import store_keys
from mapreduce.engine.plan.specs import StepSpec
from tests.integration.job_cluster import (
    LOOK_S,
    REDUCES,
    SOURCE,
    HeldJob,
    JobCluster,
    why_no_mounts,
)
from tests.support import lengths
from tests.support.waiting import wait_until


@pytest.fixture(scope="module")
def running(tmp_path_factory: pytest.TempPathFactory) -> Iterator[JobCluster]:
    with JobCluster(tmp_path_factory.mktemp("jobs")) as cluster:
        yield cluster


@pytest.fixture
def cluster(running: JobCluster) -> Iterator[JobCluster]:
    yield running
    running.restore()


def held_in(phase: str, cluster: JobCluster, folder: Path, name: str) -> HeldJob:
    """Start a job and return it once it is paused in `phase`."""
    if phase == "commit":
        cluster.hold_commits()
        job = HeldJob(cluster, folder, name)
        wait_until(lambda: "part-00000" in job.output(), "a part of the output")
        assert "part-00001" not in job.output()
    elif phase == "store":  # a map task has stored part of its output
        job = HeldJob(cluster, folder, name, "store", memory_bytes=2 << 20, bulk_bytes=6 << 20)
        job.wait_until_held()
        wait_until(job.pieces, "pieces")
    elif phase == "fetch":  # reducers have fetched finished map output; one map task still runs
        job = HeldJob(cluster, folder, name, "last map", bulk_bytes=1 << 20)
        job.wait_until_held()
        wait_until(lambda: job.record()["reduce"]["running"] == 2, "early reduces")
    else:
        job = HeldJob(cluster, folder, name, phase)
        job.wait_until_held()
    return job


VICTIM_RUNS = {"map": "map", "store": "map", "fetch": "reduce", "reduce": "reduce"}


CI_CASES = {
    ("worker", "store"), ("worker", "reduce"),
    ("node", "fetch"), ("node", "commit"),
    ("master", "map"), ("master", "fetch"),
}  # fmt: skip
"""The (server, phase) cases that CI may run, covering each kind of server and each phase.

`make faults` and `make test-long` run the rest. tests/mapreduce/cluster/master/test_failover.py has
further cases.
"""


CASES = [
    pytest.param(*cell, marks=() if cell in CI_CASES else [pytest.mark.faults, pytest.mark.long])
    for cell in itertools.product(
        ("worker", "node", "master"), ("map", "store", "fetch", "reduce", "commit")
    )
]


@pytest.mark.max_cases(slow=2)
@pytest.mark.guarantee("a worker or the leading master dies")
@pytest.mark.slow
@pytest.mark.parametrize(("kind", "phase"), CASES)
def test_job_output_is_unchanged_when_a_server_is_killed_in_any_phase(
    cluster: JobCluster, tmp_path: Path, kind: str, phase: str
) -> None:
    job = held_in(phase, cluster, tmp_path, f"{kind}-{phase}")
    worker = job.worker_of(VICTIM_RUNS[phase]) if phase in VICTIM_RUNS else "w1"
    victims = {"worker": worker, "node": worker.replace("w", "n"), "master": cluster.leader}
    cluster.kill(kind, victims[kind])
    cluster.let_commits_go_on()
    job.let_go()
    job.check_end()


SEVERAL_SHUFFLES = b"""
class First(Mapper):
    def map(self, key, value):
        yield from ((number, random.Random(number).randbytes(5000)) for number in range(6))


class Same(Mapper):
    def map(self, key, value):
        yield key, value


class Second(Held, Reducer):
    def reduce(self, key, values):
        self.hold(f"step {self.context.step}")
        yield key, max(values)
"""


@pytest.mark.long
@pytest.mark.parametrize(
    "kind", ["worker", pytest.param("master", marks=[pytest.mark.faults, pytest.mark.long])]
)
def test_node_that_missed_job_cleanup_loses_its_shuffle_pieces_after_restart(
    cluster: JobCluster, tmp_path: Path, kind: str
) -> None:
    first = StepSpec(mapper="First", reducer="Second", reducers=REDUCES)
    steps = first, *[StepSpec(mapper="Same", reducer="Second", reducers=REDUCES)] * 2
    code = SOURCE + SEVERAL_SHUFFLES
    job = HeldJob(cluster, tmp_path, f"missed-{kind}", "step 2", steps=steps, code_text=code)
    job.wait_until_held()
    run = job.record()["run"]
    of_first = store_keys.pieces_of_subjob(store_keys.subjob(run, 0))
    wait_until(lambda: not cluster.keys(of_first), "the end of the first step's pieces")
    assert job.pieces()
    cluster.kill("node", "n3")
    cluster.kill(kind, cluster.leader if kind == "master" else job.worker_of("reduce"))
    job.let_go()
    job.check_end()
    assert cluster.keys(store_keys.PENDING_DROPS)
    cluster.start()
    wait_until(lambda: not cluster.keys("piece:"), "the repeated deletions", poll_s=LOOK_S)
    for name in "n1", "n2":
        cluster.kill("node", name)
    assert list(cluster.store.list(store_keys.pieces(run), r=1)) == []


FAILS_WHEN_LET_GO = b"""
class MyReducer(Held, Reducer):
    def reduce(self, key, values):
        self.hold("reduce")
        raise ValueError("it is meant to fail")
"""


def traces_on_disk(cluster: JobCluster, name: str, run: str) -> list[bytes]:
    """Kill a node and return the keys on its disk that refer to the run's shuffle pieces.

    These include replicas, hints, tombstones and index entries.
    """
    cluster.kill("node", name)
    [node] = [node for node in cluster.config.nodes if node.name == name]
    prefix, pending = store_keys.pieces(run).encode(), store_keys.PENDING_DROPS.encode()
    engine = node.engine or default_engine()

    def try_to_open():
        with suppress(NodeFailed):  # the database lock briefly outlives the process
            return open_disk(node.data, engine, node=name, fsync=True, reserve_bytes=0)

    with closing(wait_until(try_to_open, f"the disk of {name}")) as disk:
        return [key for key, _ in disk.outlines(b"", b"z") if prefix in key and pending not in key]


@pytest.mark.long
@pytest.mark.parametrize("end", lengths.first(["killed", "succeeded", "failed"], in_ci=1))
def test_shuffle_pieces_leave_all_disks_if_job_ends_while_a_node_is_down(
    cluster: JobCluster, tmp_path: Path, end: str
) -> None:
    code = SOURCE + (FAILS_WHEN_LET_GO if end == "failed" else b"")
    job = HeldJob(cluster, tmp_path, f"down-{end}", "reduce", bulk_bytes=1 << 20, code_text=code)
    job.wait_until_held()
    run = job.record()["run"]
    assert traces_on_disk(cluster, "n3", run)
    if end == "killed":
        cluster.master.kill_job(job.name)
    else:
        job.let_go()
    assert job.wait_for_end()["state"] == end
    wait_until(lambda: records.read(cluster.store, job.name).state.ended, "the cleanup")
    assert cluster.keys(store_keys.PENDING_DROPS + store_keys.pieces(run))
    assert not cluster.keys(store_keys.PENDING_DELETIONS), "none was deleted by name"
    cluster.start()
    wait_until(lambda: not cluster.keys("piece:"), "the repeated drops", poll_s=LOOK_S)
    assert [traces_on_disk(cluster, name, run) for name in ("n1", "n2", "n3")] == [[], [], []]


# Slow workers and full disks ---------------------------------------------------------------------


@pytest.mark.guarantee("a task is slow")
@pytest.mark.slow
def test_stalled_task_is_overtaken_by_its_backup_attempt(
    cluster: JobCluster, tmp_path: Path
) -> None:
    job = HeldJob(cluster, tmp_path, "straggler", "store", backups=True)
    job.wait_until_held()
    wait_until(lambda: job.record()["map"]["done"] == 3, "the other maps")
    [(slow, pid)] = job.held().items()
    os.kill(pid, signal.SIGSTOP)
    job.let_go()
    record = job.check_end()
    assert record["backups"] >= 1  # on a busy machine, a reduce task may get a backup too
    [tried] = [task for task in job.past_tasks() if task.task == slow.partition(".")[0]]
    told = [(attempt.state, attempt.backup) for attempt in tried.attempts]
    assert told == [("killed", False), ("succeeded", True)]
    wait_until(lambda: processes.start_time(pid) is None, "the end of the slow one")


@pytest.mark.long
def test_job_output_is_correct_when_a_paused_worker_resumes_after_its_timeout(
    cluster: JobCluster, tmp_path: Path
) -> None:
    job = HeldJob(cluster, tmp_path, "asleep", "map")
    job.wait_until_held(3)
    worker = cluster.process("worker", job.worker_of("map"))
    worker.signal(signal.SIGSTOP)
    wait_until(lambda: len(cluster.master.workers()) == 2, "the worker to be missed")
    worker.signal(signal.SIGCONT)
    job.let_go()
    job.check_end()


@pytest.mark.long
def test_tasks_that_fail_on_a_full_worker_disk_are_retried_on_other_workers(
    cluster: JobCluster, tmp_path: Path
) -> None:
    if reason := why_no_mounts():
        pytest.skip(reason)
    disk = tmp_path / "disk"
    disk.mkdir()
    cluster.kill("worker", "w2")
    with cluster.processes.small_disk_of("w2", disk):
        cluster.start()
        cluster.wait_for_workers()
        job = HeldJob(cluster, tmp_path, "full", "setup", memory_bytes=1 << 20, bulk_bytes=6 << 20)
        job.wait_until_held(REDUCES)
        job.let_go()
        record = job.check_end()
        assert "reduce-0000" in record["first_error"]
        assert " on w2: " in record["first_error"]
        assert "ScratchFailed" in record["first_error"]
        assert f"{disk}" in record["first_error"]
        tried = [attempt for task in job.past_tasks() for attempt in task.attempts]
        failed = [attempt for attempt in tried if attempt.state == "failed"]
        assert {attempt.worker for attempt in failed} == {"w2"}
        cluster.kill("worker", "w2")


# Bad records --------------------------------------------------------------------------------------

POISONED = SOURCE.replace(
    b'        self.context.count("lines")\n',
    b"""\
        self.context.count("lines")
        if value == "exit":
            os._exit(3)
        if value == "crash":
            import ctypes
            ctypes.string_at(0)
""",
)


@pytest.fixture
def poison(cluster: JobCluster) -> str:
    """The path of an input file in which two lines crash the mapper's process."""
    text = "to be\nexit\nor not\ncrash\nto be\n"
    files.write(cluster.store, "/poison", io.BytesIO(text.encode()))
    return "/poison"


@pytest.mark.slow
def test_records_that_crash_a_task_are_skipped_and_reported(
    cluster: JobCluster, tmp_path: Path, poison: str
) -> None:
    given = {"code_text": POISONED, "inputs": (poison,), "skip_bad_records": 2}
    job = HeldJob(cluster, tmp_path, "skips", **given)
    record = job.wait_for_end()
    assert record["state"] == "succeeded", record["error"]
    output = job.output()
    told = json.loads(output.pop("_SUCCESS"))
    assert sorted(b"".join(output.values()).splitlines()) == [
        b"be\t2",
        b"not\t1",
        b"or\t1",
        b"to\t2",
    ]
    assert told["counters"]["lines"] == 3
    assert told["counters"]["skipped_records"] == 2
    assert [(s["input"], s["position"]) for s in told["skipped"]] == [(poison, "6"), (poison, "18")]
    assert "exit code 3" in told["skipped"][0]["error"]
    assert "SIGSEGV" in told["skipped"][1]["error"]
    assert list(record["skipped"]) == told["skipped"]
    job.check_nothing_is_left()


@pytest.mark.long
def test_record_that_crashes_its_task_fails_the_job_without_skip_bad_records(
    cluster: JobCluster, tmp_path: Path, poison: str
) -> None:
    given = {"code_text": POISONED, "inputs": (poison,), "max_attempts": 2}
    job = HeldJob(cluster, tmp_path, "fails", **given)
    record = job.wait_for_end()
    assert record["state"] == "failed"
    assert "map-00000 failed in all 2 attempts" in record["error"]
    assert "ended with exit code 3" in record["error"]
    assert f"its input was {poison}, bytes 0 to 30" in record["error"]
    assert "skip_bad_records" in record["error"]
    assert job.output() == {}
    job.check_nothing_is_left()
