"""Tests jobs on a real cluster whose worker runs tasks in a resource-limited sandbox."""

import json
from collections import Counter
from collections.abc import Callable, Iterator
from pathlib import Path

import pyarrow.parquet as pq
import pytest
from click.testing import CliRunner, Result

from dynamo.cli.dynamo import main as dynamo
from dynamo.cli.mapreduce import main as mapreduce
from dynamo.config import ClusterConfig
from dynamo.net.client import Client
from mapreduce.cluster.launch import processes
from mapreduce.cluster.launch.cluster_keys import SETTING
from mapreduce.cluster.launch.cluster_processes import ClusterProcesses, servers
from mapreduce.cluster.launch.loopback import write_config
from mapreduce.engine.processes import sandbox
from tests.mapreduce.sandboxes import needs_bwrap
from tests.support.running import running
from tests.support.waiting import wait_until

pytestmark = [pytest.mark.slow, needs_bwrap]

WORDS = "to be or not to be that is the question\n" * 200
JOB = """
import os
import socket
import subprocess
import tempfile

import helper
from mapreduce import Mapper, Reducer


class MyMapper(Mapper):
    def setup(self):
        self.stop = self.context.file("stop").read_text().split()
        self.upper = subprocess.Popen(
            ["tr", "a-z", "A-Z"], stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True
        )
        try:
            socket.create_connection(("127.0.0.1", int(self.context.params["port"])), 1)
        except OSError:
            self.context.count("no network")
        self.context.count("secrets", sum("SECRET" in name for name in os.environ))

    def map(self, key, value):
        for word in helper.words(value):
            if word not in self.stop:
                yield word, 1

    def cleanup(self):
        told, _ = self.upper.communicate("from a program\\n")
        yield told.strip(), 1


class MyReducer(Reducer):
    def reduce(self, key, values):
        with tempfile.TemporaryFile() as file:
            file.write(bytes(1 << 20))
        yield key, sum(values)
"""
HANGS = """
import subprocess
from mapreduce import Mapper, Reducer
class MyMapper(Mapper):
    def map(self, key, value):
        subprocess.Popen(["sleep", "600"], start_new_session=True)
        while True: pass
class MyReducer(Reducer):
    def reduce(self, key, values): ...
"""
HOSTILE = """
import os
from dynamo.errors import DynamoError
from dynamo.net.transport.probe import ask
from dynamo.net.client import Client
from dynamo.net.transport.sockets import SocketContext
from dynamo.protocol.messages import DropCorrupt, GetCluster
from mapreduce import Mapper, Reducer

OTHERS = ("/user", "piece:{other-1a2b.1:00000}:00000.1.0:00000", "job:other:spec")


class MyMapper(Mapper):
    def map(self, key, value):
        node = self.context.params["node"]
        with Client([node], relay="/run/store", timeout_s=5) as store:
            for number, other in enumerate(OTHERS):
                yield f"read {number}", store.get(other).value.decode()
                yield f"put {number}", told(lambda: store.put(other, b"changed"))
                yield f"delete {number}", told(lambda: store.delete(other))
                yield f"many {number}", told(lambda: store.multi_put({other: b"", "/new": b""}))
        with SocketContext(None) as context:
            for request in (GetCluster(1), DropCorrupt(1, OTHERS[0])):
                found = ask(node, request, 5.0, context, "/run/store")
                yield type(request).__name__, found.detail
        yield "key", f"{os.path.exists(self.context.params['key'])} {os.environ.get('DYNAMO_KEY')}"


def told(change):
    try:
        return f"done {change()}"
    except DynamoError as error:
        return str(error)


class MyReducer(Reducer):
    def reduce(self, key, values):
        yield key, next(iter(values))
"""
LIMITS = "sandbox = bwrap\ncpu_share = 90%\nmemory_mb = 500\ndisk_mb = 64\nopen_files = 128\n"


@pytest.fixture(scope="module")
def config(tmp_path_factory: pytest.TempPathFactory) -> Iterator[ClusterConfig]:
    folder = tmp_path_factory.mktemp("sandboxed")
    config = write_config(
        folder, nodes=1, workers=1, slots=1, settings=SETTING, worker_settings=LIMITS
    )
    with pytest.MonkeyPatch.context() as patch:
        patch.setenv("MY_SECRET", "1")
        patch.setenv("DYNAMO_CONFIG", str(config.path))
        with running(config):
            yield config


@pytest.fixture
def call(
    config: ClusterConfig, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> Callable[..., Result]:
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("DYNAMO_CONFIG", str(config.path))

    def call(command: object, *arguments: str) -> Result:
        result = CliRunner().invoke(command, arguments)  # type: ignore[arg-type]
        assert result.exit_code == 0, result.output
        return result

    return call


def test_sandboxed_job_is_correct_and_sees_no_network_or_worker_secrets(
    config: ClusterConfig, call: Callable[..., Result]
) -> None:
    Path("words").write_text(WORDS)
    Path("job.py").write_text(JOB)
    Path("helper.py").write_text("def words(line):\n    return line.split()\n")
    Path("stop").write_text("to or")
    call(dynamo, "put", "words", "/words")
    port = config.nodes[0].address.rpartition(":")[2]
    options = ["--file", "stop", "--module", "helper.py", "--set", f"port={port}"]
    call(mapreduce, "new_job", "wc", "job.py", "--input", "/words", "--output", "/out/wc", *options)
    call(mapreduce, "run_job", "wc", "--wait")
    [record] = json.loads(call(mapreduce, "jobs", "--name", "wc", "--json").stdout)
    assert record["state"] == "succeeded"
    assert record["counters"]["no network"] == 1
    assert record["counters"].get("secrets", 0) == 0
    counts = Counter(word for word in WORDS.split() if word not in ("to", "or"))
    counts["FROM A PROGRAM"] = 1
    lines = call(mapreduce, "output", "wc").stdout.splitlines()
    assert lines == [f"{word}\t{count}" for word, count in sorted(counts.items())]


def test_sandboxed_tasks_unify_the_schemas_of_parquet_parts(call: Callable[..., Result]) -> None:
    Path("job.py").write_text(
        "from mapreduce import Dataset\n"
        "job = Dataset.range(2, per_task=1).map(lambda n: {'level': [7, 0.5][n]})\n"
    )
    options = ["--output", "/out/levels", "--output-format", "parquet"]
    call(mapreduce, "new_job", "levels", "job.py", *options)
    call(mapreduce, "run_job", "levels", "--wait")
    call(dynamo, "get", "/out/levels/part-00000.parquet", "-o", "first.parquet")
    assert repr(pq.read_table("first.parquet").to_pylist()) == "[{'level': 7.0}]"


def test_sandboxed_task_can_read_but_not_change_keys_it_does_not_own(
    config: ClusterConfig, call: Callable[..., Result]
) -> None:
    others = ("/user", "piece:{other-1a2b.1:00000}:00000.1.0:00000", "job:other:spec")
    address = config.nodes[0].address
    Path("job.py").write_text(HOSTILE)
    Path("one").write_text("line\n")
    call(dynamo, "put", "one", "/one")
    assert config.keys
    key = str(config.keys / "server.key")
    with Client([address], key=key) as store:
        store.multi_put(dict.fromkeys(others, b"as it was"))
        job = ["new_job", "hostile", "job.py", "--input", "/one", "--output", "/out/hostile"]
        options = ["--set", f"node={address}", "--set", f"key={key}"]
        call(mapreduce, *job, *options, "--total-order", "--reducers", "2")
        call(mapreduce, "run_job", "hostile", "--wait")
        lines = call(mapreduce, "output", "hostile").stdout.splitlines()
        assert {store.get(other).value for other in others} == {b"as it was"}
        assert store.get("/new").value is None
        store.multi_delete(others)
    found = dict(line.split("\t") for line in lines)
    assert list(found) == sorted(found)
    for number, other in enumerate(others):
        assert found[f"read {number}"] == "as it was"
        for change in ("put", "delete", "many"):
            assert f"can write only its own keys, not {other!r}" in found[f"{change} {number}"]
    assert found["GetCluster"] == found["DropCorrupt"] == "a sandboxed task can only get and put"
    assert found["key"] == "False None"


def test_streaming_programs_run_in_the_sandbox(
    config: ClusterConfig, call: Callable[..., Result]
) -> None:
    Path("fruit").write_text("pear\nplum\npear\n")
    Path("upper.sh").write_text("#!/bin/sh\ntr a-z A-Z\n")
    Path("upper.sh").chmod(0o755)
    call(dynamo, "put", "fruit", "/fruit")
    programs = ["--mapper", "./upper.sh", "--reducer", "uniq -c"]
    call(mapreduce, "new_job", "count", *programs, "--input", "/fruit", "--output", "/out/count")
    call(mapreduce, "run_job", "count", "--wait")
    words = call(mapreduce, "output", "count").stdout.split()
    assert words == ["2", "PEAR", "1", "PLUM"]


def test_kill_job_ends_all_task_processes_in_the_sandbox(
    config: ClusterConfig, call: Callable[..., Result]
) -> None:
    Path("job.py").write_text(HANGS)
    Path("one").write_text("line\n")
    call(dynamo, "put", "one", "/one")
    call(mapreduce, "new_job", "hangs", "job.py", "--input", "/one", "--output", "/out/hangs")
    call(mapreduce, "run_job", "hangs")
    [worker] = [s for s in servers(config) if s.kind == "worker"]
    process = ClusterProcesses(config).process(worker)
    assert process is not None
    idle = sandbox.OWN_PROCESSES + 1
    wait_until(
        lambda: len(processes.descendants([process])) > idle,
        "the program that the task has started",
    )
    call(mapreduce, "kill_job", "hangs")
    wait_until(
        lambda: len(processes.descendants([process])) <= idle,
        "the end of all that it has started",
    )
    call(mapreduce, "rm", "hangs")


def test_sandboxed_worker_refuses_to_start_without_bubblewrap(
    config: ClusterConfig, monkeypatch: pytest.MonkeyPatch, tmp_path: Path
) -> None:
    monkeypatch.setenv("PATH", str(tmp_path))
    result = CliRunner().invoke(mapreduce, ["worker", "w1", "--config", str(config.path)])
    assert result.exit_code == 1
    _date, _time, message = result.output.split(" ", 2)
    assert message == (
        "Error: worker w1 does not start: it has sandbox = bwrap in cluster.ini, but "
        "bubblewrap is not installed: apt install bubblewrap; or set sandbox = none if you "
        "trust everyone who submits jobs\n"
    )
