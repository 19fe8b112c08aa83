"""A real JSON master process, tested with scripted workers that follow the specification."""

import contextlib
import json
import socket
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest

from tests.mapreduce.jsonwire.site import (
    HEARTBEAT_S,
    HOST,
    ScriptedWorker,
    Site,
    site_in,
    wait_for_exit,
)
from tests.support.waiting import stall

AddWorker = Callable[..., ScriptedWorker]


@pytest.fixture
def site(tmp_path: Path) -> Iterator[Site]:
    with site_in(tmp_path) as site:
        site.start_master()
        yield site


@pytest.fixture
def add_worker(site: Site) -> Iterator[AddWorker]:
    """Yield a function that registers a scripted worker. Worker n has the pid 100 + n."""
    with contextlib.ExitStack() as ends:
        count = 0

        def call(listening: bool = True) -> ScriptedWorker:
            nonlocal count
            count += 1
            worker = ScriptedWorker(site.port, site.port + count, 100 + count, listening)
            ends.callback(worker.close)
            if listening:
                worker.acknowledged()
            return worker

        yield call


@pytest.mark.slow
def test_master_runs_a_job_with_exactly_the_specified_messages(
    site: Site, add_worker: AddWorker
) -> None:
    workers = [add_worker(), add_worker()]
    site.job()
    assert {path.name for path in (site.folder / "var").iterdir()} <= {"job-0"}

    maps = [w.work(site.folder) for w in workers for _ in range(2)]
    for task in maps:
        assert {**task, "input_files": [], "worker_pid": 0} == {
            "message_type": "new_worker_job",
            "input_files": [],
            "executable": "./map.py",
            "output_directory": "var/job-0/mapper-output",
            "worker_pid": 0,
        }
    assert sorted(len(task["input_files"]) for task in maps) == [1, 1, 1, 2]
    assert sorted(f for t in maps for f in t["input_files"]) == [f"in/f{i}" for i in range(5)]

    sorts = [w.work(site.folder) for w in workers]
    for task in sorts:
        assert set(task) == {"message_type", "input_files", "output_file", "worker_pid"}
        assert task["message_type"] == "new_sort_job"
    mapped = sorted(f for task in sorts for f in task["input_files"])
    assert mapped == [f"var/job-0/mapper-output/f{i}" for i in range(5)]

    reduces = [w.work(site.folder) for w in workers]
    assert sorted(task["input_files"] for task in reduces) == [
        ["var/job-0/grouper-output/input_0"],
        ["var/job-0/grouper-output/input_1"],
    ]
    assert {t["output_directory"] for t in reduces} == {"var/job-0/reducer-output"}
    assert {t["executable"] for t in reduces} == {"reduce.sh"}
    site.wait_for("job-0 is done")
    site.check()

    site.tell(message_type="shutdown")
    assert [w.next() for w in workers] == [{"message_type": "shutdown"}] * 2
    assert site.master
    assert wait_for_exit(site.master) == 0
    assert all(w.messages.empty() for w in workers)


@pytest.mark.slow
def test_a_worker_that_begins_to_listen_late_gets_its_ack_and_its_tasks(
    site: Site, add_worker: AddWorker
) -> None:
    worker = add_worker(listening=False)
    site.job(num_mappers=1, num_reducers=1)
    stall(HEARTBEAT_S)
    worker.listen()
    assert worker.acknowledged() == {
        "message_type": "register_ack",
        "worker_host": "localhost",
        "worker_port": worker.port,
        "worker_pid": worker.pid,
    }
    for _ in range(3):
        worker.work(site.folder)
    site.wait_for("job-0 is done")
    site.check()


@pytest.mark.long
def test_silent_workers_task_is_reassigned_and_its_late_status_is_ignored(
    site: Site, add_worker: AddWorker
) -> None:
    silent, living = add_worker(), add_worker()
    site.job(num_mappers=2)
    silent.silent = True
    late = silent.next("new_worker_job")
    site.wait_for("is dead")
    silent.answer(late, site.folder)
    site.wait_for("worker 101 at localhost")
    assert site.said("master").count("job-0: group") == 0
    tasks = [living.work(site.folder) for _ in range(5)]
    assert {**late, "worker_pid": living.pid} in tasks[:2]
    assert [t["message_type"] for t in tasks[2:]] == ["new_sort_job"] + ["new_worker_job"] * 2
    site.wait_for("job-0 is done")
    site.check()


@pytest.mark.slow
def test_master_survives_junk_over_tcp_and_udp(site: Site, add_worker: AddWorker) -> None:
    udp = socket.socket(type=socket.SOCK_DGRAM)
    big = json.dumps({"message_type": "heartbeat", "worker_pid": 1, "x": "y" * 300_000}).encode()
    unknown = b'{"message_type": "heartbeat", "worker_pid": 4711}'
    for junk in (b"", b"[]", b"{}", b"\xff\x00\xff", b'{"message_type": "register"}', unknown, big):
        with socket.create_connection((HOST, site.port)) as tcp, contextlib.suppress(OSError):
            tcp.sendall(junk)
        udp.sendto(junk[:1000], (HOST, site.port - 1))
    udp.close()
    site.tell(message_type="status", output_files=["x"], status="finished", worker_pid=4711)
    with socket.create_connection((HOST, site.port)) as hanging:
        hanging.sendall(b'{"message_type": "reg')
        worker = add_worker()
        site.job(num_mappers=1, num_reducers=1)
        for _ in range(3):
            worker.work(site.folder)
        site.wait_for("job-0 is done")
        site.tell(message_type="shutdown")
        worker.next("shutdown")
        assert site.master
        assert wait_for_exit(site.master) == 0
    assert "Traceback" not in site.said("master")


@pytest.mark.slow
def test_slow_worker_keeps_its_task_while_it_sends_heartbeats(
    site: Site, add_worker: AddWorker
) -> None:
    slow, other = add_worker(), add_worker()
    site.job(num_mappers=1, num_reducers=1)
    task = slow.next("new_worker_job")
    stall(8 * HEARTBEAT_S)
    assert other.messages.empty()
    slow.answer(task, site.folder)
    assert "dead" not in site.said("master")
