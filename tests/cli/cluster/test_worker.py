"""Workers without a cluster.ini, as real processes: they join, work, leave and are forgotten."""

import os
import re
import signal
import subprocess
import sys
from contextlib import closing, suppress
from pathlib import Path

import psutil
import pytest
from click.testing import CliRunner

from dynamo import files
from dynamo.cli.mapreduce import main
from dynamo.net.client import Client
from mapreduce.cluster.connection import Connection
from mapreduce.cluster.launch.loopback import write_config
from mapreduce.cluster.launch.ports import free_ports
from tests.cli.conftest import done, failed
from tests.support.paths import ROOT
from tests.support.running import running
from tests.support.waiting import DEADLINE_S, wait_until

SCRIPT = (ROOT / "examples/deploy/workers.sbatch").read_text()
JOB = """
import os, pathlib, time
import fsspec
from mapreduce import Mapper

class MyMapper(Mapper):
    def map(self, key, value):
        folder = pathlib.Path(value)
        (folder / "began").touch()
        while not (folder / "go").exists():
            time.sleep(0.01)
        with fsspec.open("dynamo:///greeting", "r") as file:
            yield file.read(), 1
"""


class Site:
    """A cluster with keys and no configured workers, and the worker processes that join it."""

    def __init__(self, config, folder):
        self.config, self.folder = config, folder
        self.key = folder / "server.key"
        self.key.touch(0o600)
        self.key.write_bytes((config.keys / "server.key").read_bytes())
        self.address = config.masters[-1].address
        self.master = Connection(config.master_addresses.values(), key=self.key)
        self.processes = []

    def start(self, *command, **variables):
        path = f"{Path(sys.executable).parent}:{os.environ['PATH']}"
        env = {**os.environ, "PATH": path, "HOME": str(self.folder), **variables}
        self.processes.append(subprocess.Popen(command, cwd=self.folder, env=env))
        return self.processes[-1]

    def join(self, *options):
        command = sys.executable, "-m", "mapreduce", "worker", "--join", self.address, *options
        return self.start(*command, DYNAMO_KEY=str(self.key))

    def mapreduce(self, *arguments):
        arguments = [*map(str, arguments), "--config", str(self.config.path)]
        return done(CliRunner().invoke(main, arguments)).stdout

    def listed(self):
        board = self.master.scoreboard()
        return {worker["name"]: worker for worker in board["workers"] + board["gone"]}

    def close(self):
        for process in self.processes:
            process.terminate()
            process.wait(DEADLINE_S)
        self.master.close()


@pytest.fixture(scope="module")
def keyed(tmp_path_factory):
    folder = tmp_path_factory.mktemp("cluster")
    config = write_config(folder, nodes=1, masters=2, workers=0, settings="keys = keys\nname = lab")
    with running(config):
        with closing(
            Connection(config.master_addresses.values(), key=config.keys / "server.key")
        ) as master:
            wait_until(
                lambda: any(one["leads"] for one in master.leader_infos().values()), "a leader"
            )
        yield config


@pytest.fixture
def site(keyed, tmp_path):
    with closing(Site(keyed, tmp_path)) as site:
        yield site


@pytest.mark.long
def test_terminated_slurm_worker_returns_its_task_and_the_next_worker_finishes_it(site):
    with Client(site.config.node_addresses.values(), key=site.key) as store:
        for path, text in {"/in": f"{site.folder}\n", "/greeting": "hello"}.items():
            (site.folder / "local").write_text(text)
            with (site.folder / "local").open("rb") as local:
                files.write(store, path, local)
    (site.folder / "job.py").write_text(JOB)
    (site.folder / "workers.sh").write_text(SCRIPT)
    first = site.start(
        "bash", "workers.sh", site.address, SLURM_JOB_ID="77", SLURM_CPUS_PER_TASK="1"
    )
    assert wait_until(site.listed, "the worker")["slurm-77"]["slots"] == 1
    assert re.search(r"slurm-77 +on 127.0.0.1", site.mapreduce("status"))
    options = "--input", "/in", "--output", "/out", "--max-attempts", 1, "--reducers", 0
    site.mapreduce("new_job", "held", site.folder / "job.py", *options)
    site.mapreduce("run_job", "held")
    wait_until((site.folder / "began").exists, "the task")

    for process in (*psutil.Process(first.pid).children(recursive=True), first):
        with suppress(psutil.NoSuchProcess):
            process.send_signal(signal.SIGTERM)
    assert first.wait(DEADLINE_S) == 0
    wait_until(lambda: not site.listed(), "that the worker is forgotten")
    assert site.master.job_status("held")["state"] == "running"

    (site.folder / "go").touch()
    site.join("--slots", "1")
    wait_until(lambda: site.master.job_status("held")["state"] != "running", "the job's end")
    assert site.mapreduce("output", "held").split() == ["hello", "1"]
    history = site.mapreduce("history", "held")
    assert history.splitlines()[1].split()[-4:] == ["1", "0", "0", "0"]  # no attempt failed
    assert "map-00000.2  succeeded" in history


@pytest.mark.slow
def test_idle_worker_exits_and_leaves_no_temporary_files(site, tmp_path_factory, monkeypatch):
    temporary = tmp_path_factory.mktemp("tmp")
    monkeypatch.setenv("TMPDIR", str(temporary))
    assert site.join("--idle-exit", "1", "--slots", "1").wait(DEADLINE_S) == 0
    wait_until(lambda: not site.listed(), "that the worker is forgotten")
    assert not list(temporary.iterdir())


@pytest.mark.slow
def test_joining_with_a_wrong_setting_a_wrong_address_or_a_user_key_is_refused(site, monkeypatch):
    site.mapreduce("keys", "add", "ann", "-o", site.folder / "ann.key")
    join = "worker", "w", "--join", site.address
    monkeypatch.setenv("DYNAMO_KEY", str(site.key))
    refused = CliRunner().invoke(main, [*join, "--set", "memory_mb=512"])
    failed(refused, 2, "Error: memory_mb = 512 in [worker w]: this limit needs a sandbox")
    refused = CliRunner().invoke(main, ["worker", "--join", site.config.nodes[0].address])
    failed(refused, 2, "that is a store node")
    monkeypatch.setenv("DYNAMO_KEY", str(site.folder / "ann.key"))
    refused = CliRunner().invoke(main, join)
    assert refused.exit_code and "servers' key" in refused.stderr, refused.output


@pytest.mark.parametrize(
    ("arguments", "text"),
    [
        ("", "give --join ADDRESS"),
        ("w1 --slots 2", "need --join"),
        ("--join nowhere", "has no port"),
        ("--join 127.0.0.1:1 --set node=n1", "expected KEY=VALUE"),
        ("--join 127.0.0.1:1 --idle-exit 0", "seconds above 0"),
        ("--join 127.0.0.1:1 --config a.ini", "either --join or --config"),
    ],
)
def test_invalid_worker_options_are_refused(arguments, text):
    failed(CliRunner().invoke(main, ["worker", *arguments.split()]), 2, text)


def test_joining_worker_exits_if_no_master_answers():
    address = f"127.0.0.1:{free_ports(1)[0]}"
    failed(CliRunner().invoke(main, ["worker", "--join", address]), 1, "no master answers at")


@pytest.mark.slow
def test_status_shows_the_resources_that_a_worker_declares(site):
    site.join("large", "--slots", "1", "--cpus", "8", "--memory", "2GiB", "--gpus", "1")
    wait_until(lambda: "large" in site.listed(), "the worker")
    assert "0 of 1 slots in use; 8 CPUs, 2 GiB, 1 GPU" in site.mapreduce("status")
