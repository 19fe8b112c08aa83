"""Tests preemption between two users on a cluster without access keys, after a takeover."""

import signal
from collections.abc import Iterator
from pathlib import Path

import pytest
from click.testing import CliRunner

from dynamo.cli.mapreduce import main
from dynamo.cli.options import open_master
from dynamo.config import load
from mapreduce.cluster.launch.cluster_processes import ClusterProcesses, servers
from mapreduce.cluster.launch.loopback import write_config
from tests.support.waiting import wait_until

JOB = """
import time
from pathlib import Path

from mapreduce import Mapper, Reducer


class MyMapper(Mapper):
    def map(self, key, value):
        while not Path(self.context.params["until"]).exists():
            time.sleep(0.05)
        yield "lines", 1


class MyReducer(Reducer):
    def reduce(self, key, values):
        yield key, sum(values)
"""


@pytest.fixture
def processes(tmp_path: Path) -> Iterator[ClusterProcesses]:
    settings = "preempt_after_s = 0.5"
    config = write_config(tmp_path, nodes=1, masters=3, workers=1, slots=2, settings=settings)
    processes = ClusterProcesses(config)
    try:
        processes.up(say=lambda line: None)
        yield processes
    finally:
        processes.down(say=lambda line: None)


@pytest.mark.long
def test_new_leader_preempts_a_task_for_a_user_with_another_login_name(
    processes: ClusterProcesses, tmp_path: Path
) -> None:
    config, source, gate = load(tmp_path / "cluster.ini"), tmp_path / "job.py", tmp_path / "gate"
    source.write_text(JOB)

    def command(login: str, *words: str) -> str:
        environment = {"LOGNAME": login, "DYNAMO_CONFIG": str(config.path)}
        result = CliRunner().invoke(main, words, env=environment)
        assert result.exit_code == 0, result.output
        return result.output

    def start(login: str, name: str, until: Path) -> None:
        options = "--input", "range:3", "--output", f"/{name}", "--set", f"until={until}"
        command(login, "new_job", name, str(source), *options, "--max-attempts", "1")
        master.run_job(name)

    def has(name: str, text: str) -> bool:
        return text in command("", "status", name)

    master = open_master(config)
    try:
        start("ann", "long", gate)
        wait_until(lambda: has("long", "2 running"), "both slots to be taken")
        start("ann", "second", gate)
        [leader] = [info["master"] for info in master.leader_infos().values() if info["leads"]]
        [server] = [one for one in servers(config) if one.name == leader]
        processes.process(server).signal(signal.SIGKILL)
        wait_until(lambda: has("second", "in use: 2 by other jobs of ann"), "the next leader")

        start("bo", "tiny", until=source)
        wait_until(lambda: has("tiny", "succeeded"), "the job beside tasks that don't end")
        assert has("long", "1 attempt preempted for another user")

        gate.touch()
        wait_until(lambda: has("long", "succeeded"), "the job whose attempt was preempted")
        record = master.job_status("long")
        assert record["map"]["failed_attempts"] == 0
        assert record["counters"]["map_input_records"] == 3
    finally:
        master.close()
