"""Killing, pausing and removing jobs, and draining workers, on a real master and workers."""

import pytest

from mapreduce.cluster import history
from mapreduce.cluster.history import PastTask
from mapreduce.engine.plan import store_keys
from mapreduce.errors import JobError
from tests.mapreduce.cluster.serving import Cluster
from tests.mapreduce.cluster.wordcount import (
    WORDCOUNT,
    ended,
    expected,
    live_pids_in,
    output_of,
    run,
    spec,
)
from tests.support.waiting import wait_until

pytestmark = pytest.mark.slow

RECORDS_PID = b"""\
        import os, pathlib, time
        with open("%s", "a") as f: print(os.getpid(), file=f)
"""
LOOPS = b"        while True: pass\n"
IGNORES_SIGNALS = b"""\
        import signal
        for number in (signal.SIGTERM, signal.SIGINT, signal.SIGHUP):
            signal.signal(number, signal.SIG_IGN)
        while True: time.sleep(1)
"""
FORKS = b"""\
        import subprocess, sys
        child = subprocess.Popen([sys.executable, "-c", "while True: pass"])
        with open("%s", "a") as f: print(child.pid, file=f)
        while True: time.sleep(1)
"""
LEAVES_A_DAEMON = b"""\
        import subprocess, sys
        child = subprocess.Popen(
            [sys.executable, "-c", "while True: pass"], start_new_session=True
        )
        with open("%s", "a") as f: print(child.pid, file=f)
        while True: time.sleep(1)
"""
WAITS = b"        while not pathlib.Path('%s').exists(): time.sleep(0.01)\n"


def wordcount_with(*lines: bytes) -> bytes:
    """Return the source of a word count whose mapper also runs `lines` for each record."""
    return WORDCOUNT.replace(b'        self.context.count("lines")\n', b"".join(lines))


def start(cluster: Cluster, name: str, code: bytes, **changes: object) -> None:
    cluster.connection.new_job(spec(name, **changes), code)
    cluster.connection.run_job(name)


def running(cluster: Cluster, name: str) -> list[str]:
    return [task["attempt"] for task in cluster.connection.job_status(name)["tasks"]]


def wait_for_tasks(cluster: Cluster, name: str, count: int) -> None:
    wait_until(lambda: len(running(cluster, name)) == count, f"{count} tasks of {name}")


def past_tasks(cluster: Cluster, record: dict) -> list[PastTask]:
    """Wait until a finished run's history is stored, and return the run's tasks."""
    name, run = record["name"], record["run"]
    wait_until(lambda: run in [r.run for r in history.runs(cluster.store, name)], "the history")
    return list(history.tasks(cluster.store, name, run))


def piece_keys(cluster: Cluster, run: str) -> list[str]:
    """Return the store keys of a run's shuffle pieces."""
    return list(cluster.store.list(store_keys.pieces(run)))


PIECE = b"        yield __import__('os').urandom(9000).hex(), 1\n"
"""Mapper code whose output is too large to send with the task's result, so the output is stored."""
HANGS = {
    "loop": LOOPS,
    "deaf": IGNORES_SIGNALS,
    "forks": FORKS,
    "daemon forks": LEAVES_A_DAEMON,
}


@pytest.mark.guarantee("a job is killed")
@pytest.mark.max_cases(slow=1)
@pytest.mark.parametrize("hangs", HANGS.values(), ids=HANGS.keys())
def test_killed_job_leaves_no_processes_or_shuffle_pieces(cluster, tmp_path, hangs, request):
    """Only the last of eight map tasks hangs, so the other seven have stored their output."""
    marker = tmp_path / "pids"
    hangs = hangs.replace(b"%s", str(marker).encode())
    last = b"        if '7.txt' not in str(self.context.input):\n            return\n"
    name = f"hangs-{request.node.callspec.id.replace(' ', '-')}"
    code = wordcount_with(PIECE, last, RECORDS_PID % str(marker).encode(), hangs)
    start(cluster, name, code)
    run_id = cluster.connection.job_status(name)["run"]
    wait_until(lambda: cluster.connection.job_status(name)["map"]["done"] == 7, "7 maps")
    enough = 2 if "forks" in name else 1
    wait_until(lambda: marker.exists() and len(live_pids_in(marker)) == enough, "the hang")
    assert piece_keys(cluster, run_id)
    assert cluster.connection.kill_job(name)["state"] == "killed"
    wait_until(lambda: not live_pids_in(marker), "the end of its processes")
    wait_until(lambda: not piece_keys(cluster, run_id), "the end of its pieces")


def test_killed_task_restarts_and_is_not_counted_as_a_failure(cluster, tmp_path):
    go = tmp_path / "go"
    start(
        cluster,
        "again",
        wordcount_with(b"        import pathlib, time\n", WAITS % str(go).encode()),
    )
    wait_for_tasks(cluster, "again", 4)
    record = cluster.connection.job_status("again")
    assert record["map"]["waits"] == {"for a free slot": 4}
    assert record["reduce"]["waits"] == {"for 8 maps": 2}
    victim = running(cluster, "again")[0].partition(".")[0]
    assert cluster.connection.kill_task("again", victim)["map"]["failed_attempts"] == 0
    for task, says in (
        ("map-00009", "map-00009 of job 'again' is not running"),
        ("2/map-00000", "belongs to step 2; job 'again' is running step 1"),
        ("map", "is not a task name"),
    ):
        with pytest.raises(JobError, match=says):
            cluster.connection.kill_task("again", task)
    go.touch()
    record = ended(cluster, "again")
    assert (record["state"], record["map"]["failed_attempts"]) == ("succeeded", 0)
    assert output_of(cluster, "again") == expected()
    with pytest.raises(JobError, match="not running"):
        cluster.connection.kill_task("again", victim)
    [tried] = [task for task in past_tasks(cluster, record) if task.task == victim]
    assert [attempt.state for attempt in tried.attempts] == ["killed", "succeeded"]


def test_a_paused_job_starts_nothing_until_it_is_resumed(cluster, tmp_path):
    go = tmp_path / "go"
    start(
        cluster,
        "paused",
        wordcount_with(b"        import pathlib, time\n", WAITS % str(go).encode()),
    )
    wait_for_tasks(cluster, "paused", 4)
    assert cluster.connection.pause_job("paused")["paused"]
    go.touch()
    wait_for_tasks(cluster, "paused", 0)
    record = cluster.connection.job_status("paused")
    assert (record["state"], record["paused"]) == ("running", True)
    assert record["map"]["waits"] == {"the job is paused": 8 - record["map"]["done"]}
    other = run(cluster, "meanwhile")
    assert other["state"] == "succeeded"
    assert cluster.connection.job_status("paused")["map"]["done"] == record["map"]["done"]
    assert not cluster.connection.resume_job("paused")["paused"]
    with pytest.raises(JobError, match="is not paused"):
        cluster.connection.resume_job("paused")
    record = ended(cluster, "paused")
    assert (record["state"], record["paused"]) == ("succeeded", False)
    with pytest.raises(JobError, match="not running, it has succeeded"):
        cluster.connection.pause_job("paused")


def test_drained_worker_receives_no_new_tasks(cluster, tmp_path):
    def drained() -> dict[str, bool]:
        return {worker["name"]: worker["draining"] for worker in cluster.connection.workers()}

    cluster.connection.drain_worker("w2")
    wait_until(lambda: drained() == {"w1": False, "w2": True}, "w2 to be drained")
    record = run(cluster, "by-w1")
    tasks = past_tasks(cluster, record)
    assert {attempt.worker for task in tasks for attempt in task.attempts} == {"w1"}
    cluster.connection.drain_worker("w2", False)
    wait_until(lambda: not any(drained().values()), "w2 to be back")
    with pytest.raises(JobError, match="no worker 'w9' is alive"):
        cluster.connection.drain_worker("w9")


def test_job_history_records_each_run_and_its_tasks(cluster, tmp_path):
    first = tmp_path / "first"
    fails = f"        if not os.path.exists('{first}'): raise OSError('the first run fails')\n"
    code = wordcount_with(b"        import os\n", fails.encode())
    failed = run(cluster, "twice", code, max_attempts=1)
    assert failed["state"] == "failed"
    assert failed["first_error"].startswith("map-0000")
    assert "OSError: the first run fails" in failed["first_error"]
    first.touch()
    cluster.connection.run_job("twice")
    record = ended(cluster, "twice")
    assert record["state"] == "succeeded", record["error"]
    assert record["first_error"] == ""
    tasks = past_tasks(cluster, record)
    latest, oldest = history.runs(cluster.store, "twice")
    assert [latest.run, oldest.run] == [record["run"], failed["run"]]
    assert "the first run fails" in oldest.error
    assert [task.task for task in tasks] == [
        *(f"map-{number:05d}" for number in range(8)),
        "reduce-00000",
        "reduce-00001",
    ]
    won = [attempt for task in tasks for attempt in task.attempts if attempt.state == "succeeded"]
    assert len(won) == len(tasks)
    for attempt in won:
        assert record["started_at"] <= attempt.started_at <= attempt.ended_at
        assert attempt.ended_at <= record["ended_at"]
    slowest = max(attempt.seconds for attempt in won)
    assert record["slowest"][0]["seconds"] == pytest.approx(slowest)


def test_removing_a_job_deletes_its_keys_and_optionally_its_output(cluster):
    for name, with_output in (("kept", False), ("gone", True)):
        run(cluster, name)
        cluster.connection.remove_job(name, with_output)
        with pytest.raises(JobError, match=f"no job '{name}'"):
            cluster.connection.job_status(name)
    kept = {f"/out/kept/{name}" for name in ("_SUCCESS", "part-00000", "part-00001")}
    assert {key for key in _job_keys(cluster, "kept", "gone") if ".servers:" not in key} == kept
    wait_until(
        lambda: _job_keys(cluster, "kept", "gone") == kept, "servers to delete their late logs"
    )
    run(cluster, "gone")  # the removed job's name and output path can be used again
    assert output_of(cluster, "gone") == expected()


def _job_keys(cluster: Cluster, *jobs: str) -> set[str]:
    """Return all store keys of `jobs`, except for the keys of file chunks."""
    keys = (key for key in cluster.store.list("") if key.startswith(("/", "job:", "piece:")))
    return {key for key in keys if any(job in key for job in jobs)}


def test_running_job_cannot_be_removed(cluster, tmp_path):
    go = tmp_path / "go"
    start(
        cluster, "busy", wordcount_with(b"        import pathlib, time\n", WAITS % str(go).encode())
    )
    with pytest.raises(JobError, match="'busy' is running; `mapreduce kill_job busy` ends it"):
        cluster.connection.remove_job("busy")
    cluster.connection.kill_job("busy")
    cluster.connection.remove_job("busy")
    assert list(cluster.store.list(store_keys.of_job("busy"))) == []
