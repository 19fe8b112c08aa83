"""Tests examples/demo.py, and its word count while servers are killed."""

import os
import re
import signal
import subprocess
import sys
from pathlib import Path

import pytest

from dynamo.cli.options import open_master
from dynamo.config import ClusterConfig, load
from examples import demo
from mapreduce.cluster.launch import processes
from mapreduce.cluster.launch.cluster_processes import ClusterProcesses
from mapreduce.cluster.launch.loopback import write_config
from mapreduce.cluster.launch.processes import Process
from tests.support.paths import ROOT
from tests.support.running import running
from tests.support.waiting import DEADLINE_S, wait_until

JOB = "wordcount"


@pytest.mark.long
@pytest.mark.parametrize(
    ("worker", "node"),
    [("w2", "n3"), pytest.param("w1", "n1", marks=[pytest.mark.faults, pytest.mark.long])],
    ids=["apart", "side by side"],
)
def test_word_count_is_correct_when_a_worker_and_a_node_are_killed_mid_job(
    tmp_path: Path, worker: str, node: str
) -> None:
    config = write_config(tmp_path, slots=1)
    shell = demo.Shell(tmp_path)
    expected = demo.copy_library(tmp_path / "python")
    with running(config, patient=False) as cluster:
        shell.run("dynamo put -r python/ /python && mapreduce examples wordcount > wc.py")
        options = "--reducers 4 --task-per-file"
        shell.run(f"mapreduce new_job {JOB} wc.py --input /python -o /out {options}")
        orphans: list[Process] = []
        open_master(config).run_job(JOB)
        kill_in_the_middle(config, cluster, worker, node, orphans)
        counters = shell.ask(f"mapreduce status {JOB} --wait")["counters"]
        demo.compare(shell.run(f"mapreduce output {JOB}"), expected)
        sizes = (path.stat().st_size for path in tmp_path.glob("python/*"))
        assert counters["map_input_bytes"] == sum(sizes)
        assert counters["map_output_records"] == sum(expected.values())
        wait_until(
            lambda: not any(process.alive for process in orphans),
            what="the end of the killed worker's task processes",
        )


def kill_in_the_middle(
    config: ClusterConfig,
    cluster: ClusterProcesses,
    worker: str,
    node: str,
    orphans: list[Process],
) -> None:
    """SIGKILL a worker and a node in the middle of the map phase.

    Their child processes are appended to `orphans`.
    """
    master = open_master(config)

    def in_the_middle() -> bool:
        record = master.job_status(JOB)
        assert record["state"] == "running", f"the job ended too early: {record}"
        return record["map"]["done"] >= 2

    wait_until(in_the_middle, what="two map tasks done")
    servers = {str(server): process for server, process in cluster.running().items()}
    victims = [servers[f"worker {worker}"], servers[f"node {node}"]]
    orphans += processes.descendants(victims)
    for victim in victims:
        victim.signal(signal.SIGKILL)
    wait_until(
        lambda: not any(victim.alive for victim in victims),
        what="the end of the killed processes",
    )
    record = master.job_status(JOB)
    assert record["map"]["done"] < record["map"]["total"]


@pytest.mark.slow
def test_demo_script_succeeds_and_reports_correct_output(capsys, monkeypatch) -> None:
    monkeypatch.setenv("DYNAMO_CONFIG", "/absent/cluster.ini")  # the demo must ignore this setting
    monkeypatch.setattr(demo, "is_in_the_foreground", lambda: False)
    assert demo.main() == 0
    printed = capsys.readouterr().out
    assert printed.count("\nRIGHT: ") == 5
    assert printed.count("\n") < 100
    assert "holds a hint for" in printed
    assert re.search(r"map +(\d+) of \1 tasks", printed)
    assert re.search(r"reduce +2 of 2 tasks", printed)


@pytest.mark.long
def test_ctrl_c_stops_the_demo_and_leaves_no_process(tmp_path: Path) -> None:
    with subprocess.Popen(
        [sys.executable, "-m", "examples.demo"],
        cwd=ROOT,
        env=os.environ | {"TMPDIR": str(tmp_path)},
        stdout=subprocess.PIPE,
        stderr=subprocess.PIPE,
        text=True,
        start_new_session=True,
    ) as shown:
        assert any(line.startswith("$ dynamo put") for line in shown.stdout)
        [path] = tmp_path.glob("dynamo-demo-*/cluster.ini")
        family = ClusterProcesses(load(path)).running().values()
        os.killpg(shown.pid, signal.SIGINT)
        _, errors = shown.communicate(timeout=DEADLINE_S)
    assert shown.returncode == 1
    assert not path.parent.exists()
    assert errors == "demo: stopped by Ctrl-C\n"
    assert len(family) >= 11  # five nodes, a master, five workers
    wait_until(lambda: not any(one.alive for one in family), "the end of all servers")


def test_demo_detects_wrong_word_counts() -> None:
    counts = demo.Counter({"to": 2, "be": 2})
    demo.compare("to\t2\nbe\t2\n", counts)
    for wrong in ("be\t2\nto\t3\n", "be\t2\n", "be\t2\nto\t2\nto\t2\n"):
        with pytest.raises(demo.Failed, match="WRONG"):
            demo.compare(wrong, counts)
