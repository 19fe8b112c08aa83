"""A cluster is upgraded with `mapreduce restart`, and no request fails meanwhile."""

import io
import itertools
import json
import random
import subprocess
import threading
from collections import Counter
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, contextmanager
from pathlib import Path

import pytest

from dynamo import __version__, files
from dynamo.config import load
from dynamo.net.client import Client
from mapreduce import Cluster
from mapreduce.cluster.connection import Connection
from mapreduce.cluster.launch.cluster_processes import ClusterProcesses
from mapreduce.cluster.launch.ports import free_ports
from tests.cli.cluster.restart import builds
from tests.cli.cluster.sshd import ssh_server
from tests.mapreduce.specs import job_spec
from tests.support.waiting import DEADLINE_S, wait_until

HOSTS = ("127.0.0.2", "127.0.0.3", "127.0.0.4")
BOOKS = [f"to be or not to be, n{number}\n" * 20_000 for number in range(4)]

WORD_COUNT = """
import time
from pathlib import Path

from mapreduce import Mapper, Reducer


class MyMapper(Mapper):
    def setup(self):
        while self.context.task.startswith("map-00003") and not Path({gate!r}).exists():
            time.sleep(0.05)

    def map(self, key, value):
        for word in value.split():
            yield word, 1


class MyReducer(Reducer):
    def reduce(self, key, values):
        yield key, sum(values)
"""
"""A word count job whose fourth map task waits until the `gate` file exists."""


def mapreduce(python: Path, *arguments: str) -> str:
    command = [python, "-P", "-m", "mapreduce", *arguments]
    ended = subprocess.run(command, cwd=python.parent, capture_output=True, text=True, check=False)
    assert ended.returncode == 0, ended.stdout + ended.stderr
    return ended.stdout


@pytest.fixture
def python(tmp_path: Path, hosts: tuple[str, ...]) -> Iterator[Path]:
    """Start the servers of all hosts, and yield the `python` script that runs them.

    cluster.ini is in the same folder as the script.
    """
    python = builds.install(tmp_path / "python", builds.build(tmp_path / "this"))
    ports = iter(free_ports(3 * len(hosts)))
    with ssh_server(tmp_path / "sshd") as sshd:
        sections = ["[cluster]\ntrusted_network = yes\npartitions = 16\ntimeout_s = 120\n"]
        for number, host in enumerate(hosts, 1):
            sections += [
                f"[node n{number}]\naddress = {host}:{next(ports)}\n",
                f"[master m{number}]\naddress = {host}:{next(ports)}\n",
                f"election = {host}:{next(ports)}\n",
                f"[worker w{number}]\nnode = n{number}\nslots = 2\n",
            ]
        sections += [sshd.section(one, tmp_path / one, python=str(python)) for one in {*hosts}]
        (tmp_path / "cluster.ini").write_text("".join(sections))
        try:
            mapreduce(python, "up", "--ssh")
            yield python
        finally:
            for path in tmp_path.glob("127.*/cluster.ini"):
                ClusterProcesses(load(path)).down(say=lambda line: None)


class Load:
    """A client workload. Each method sends one round of requests, without retries."""

    def __init__(self, store: Client, masters: Connection, gate: Path) -> None:
        self._store, self._masters = store, masters
        self._code = WORD_COUNT.format(gate=str(gate)).encode()

    def keys(self, round: int) -> None:
        self._store.put(f"key-{round}", b"%d" % round)
        assert self._store.get(f"key-{round // 2}").values == (b"%d" % (round // 2),)

    def conditional_puts(self, round: int) -> None:
        self._store.put(f"once-{round}", b"first", if_absent=True)
        reading = self._store.get(f"once-{round}")
        self._store.put(f"once-{round}", b"second", if_context=reading.context)
        assert self._store.get(f"once-{round}").values == (b"second",)

    def compare_and_set(self, round: int) -> None:
        current = self._store.get_current("counter")
        assert int(current.value or 0) == round
        self._store.compare_and_set("counter", current.version, b"%d" % (round + 1))

    def uploads(self, round: int) -> None:
        data = random.Random(round).randbytes(50_000)
        files.write(self._store, f"/uploads/{round}", io.BytesIO(data))
        assert b"".join(files.read(self._store, f"/uploads/{round}")) == data
        assert len(list(self._store.list("/uploads/"))) == round + 1

    def jobs(self, round: int) -> None:
        """Run a short job, using the calls that a client can't retry if the reply is lost."""
        name = f"short-{round}"
        self._masters.new_job(job_spec(name, inputs=("/line",), reducers=1), self._code)
        self._masters.run_job(name)
        self.check_job(name, "to be or not to be")

    def start_long_job(self) -> None:
        for number, text in enumerate(BOOKS):
            files.write(self._store, f"/books/{number}.txt", io.BytesIO(text.encode()))
        spec = job_spec("long", reducers=2, task_per_file=True, backups=False, slow_start=1.0)
        self._masters.submit_job(spec, self._code)
        wait_until(lambda: self._done_tasks("long") == 3, "three map tasks")

    def _done_tasks(self, name: str) -> int:
        attempts = (one for task in self._masters.latest_tasks(name) for one in task["attempts"])
        return sum(attempt["state"] == "succeeded" for attempt in attempts)

    def check_job(self, name: str, text: str) -> None:
        wait_until(lambda: self._masters.await_job(name)["state"] != "running", name)
        record = self._masters.job_status(name)
        assert record["state"] == "succeeded", record
        for stage in (record["map"], record["reduce"]):
            assert (stage["failed_attempts"], stage["lost_attempts"]) == (0, 0), record
        parts = self._store.list(f"{record['output']}/part-")
        output = b"".join(block for part in parts for block in files.read(self._store, part))
        expected = [f"{word}\t{count}" for word, count in Counter(text.split()).items()]
        assert sorted(output.decode().splitlines()) == sorted(expected)


@contextmanager
def repeating(pauses_s: dict[Callable[[int], None], float]) -> Iterator[None]:
    """Call each function in a thread of its own, before, during and after the block."""
    stop = threading.Event()

    def repeat(work: Callable[[int], None]) -> None:
        for round in itertools.count(1):
            is_last = stop.wait(pauses_s[work])
            work(round)
            if is_last:
                return

    for work in pauses_s:
        work(0)
    with ThreadPoolExecutor(len(pauses_s)) as threads:
        futures = [threads.submit(repeat, work) for work in pauses_s]
        try:
            yield
        finally:
            stop.set()
    for future in futures:
        future.result()


def versions(python: Path) -> list[str]:
    return [server["version"] for server in json.loads(mapreduce(python, "status", "--json"))]


@pytest.mark.long
@pytest.mark.systems
@pytest.mark.parametrize(
    ("hosts", "servers_in_a_step"),
    [
        pytest.param(HOSTS, 3, id="host by host"),
        pytest.param(HOSTS[:1] * 3, 1, id="server by server", marks=pytest.mark.long),
    ],
)
def test_upgrade_under_load_fails_no_request_and_loses_no_task_attempt(
    python, tmp_path, servers_in_a_step
) -> None:
    config = load(tmp_path / "cluster.ini")
    with (
        Cluster(config.path) as cluster,
        closing(Connection(config.master_addresses.values(), timeout_s=DEADLINE_S)) as masters,
    ):
        work = Load(cluster.store, masters, tmp_path / "gate")
        files.write(cluster.store, "/line", io.BytesIO(b"to be or not to be\n"))
        work.start_long_job()
        assert versions(python) == [__version__] * 9
        builds.install(python, builds.next_build(tmp_path / "next"))

        with ThreadPoolExecutor(1) as waiting:
            waited = waiting.submit(cluster.job("long").wait)
            try:
                quick = (work.keys, work.conditional_puts, work.compare_and_set)
                with repeating({**dict.fromkeys(quick, 0.05), work.uploads: 0.2, work.jobs: 2.0}):
                    report = mapreduce(python, "restart", "--ssh", "--drain", "0.5", "--json")
            finally:
                (tmp_path / "gate").touch()
        assert waited.result().state == "succeeded"
        work.check_job("long", "".join(BOOKS))

    steps = json.loads(report)["steps"]
    assert {(len(step["servers"]), step["state"]) for step in steps} == {
        (servers_in_a_step, "done")
    }
    assert versions(python) == [builds.NEXT_VERSION] * 9
