"""The lines of masters' and workers' logs have a time, and the logs of `up` have a size limit."""

import os
import re
import subprocess
import sys
from pathlib import Path

import pytest

from dynamo.config import load
from mapreduce.cluster.launch import log_files, processes
from mapreduce.cluster.launch.cluster_processes import ClusterProcesses, ServerFailed, servers
from mapreduce.cluster.launch.loopback import write_config
from mapreduce.cluster.launch.ports import free_ports
from tests.support.running import running
from tests.support.waiting import wait_until

pytestmark = pytest.mark.slow

TIME = r"\d{4}-\d\d-\d\d \d\d:\d\d:\d\d,\d{3} "
ALL_KINDS_OF_OUTPUT = r"""
import click, logging, threading, warnings
from dynamo.cli import log_times
log_times.add_to_output()
click.echo("one\n\ntwo")
print("three", "four", flush=True)
logging.getLogger("any").warning("five\nsix")
warnings.warn("seven")
thread = threading.Thread(target=lambda: 1 / 0)
thread.start()
thread.join()
raise KeyError("eight")
"""
PRINTS_AFTER_ROTATION = """
import os, sys
from mapreduce.cluster.launch import log_files
log_files.CHECK_S = 0.01
log_files.rotate_in_background()
while os.fstat(2).st_size or not os.path.sameopenfile(1, 2):
    os.sched_yield()
print("stdout", log_files.ENVIRONMENT in os.environ, flush=True)
print("stderr", file=sys.stderr)
"""


def fill(log: Path, text: str = "") -> None:
    """Append `text` to a log, and extend the log to the size limit."""
    with log.open("a") as file:
        file.write(text)
    os.truncate(log, log_files.MAX_BYTES)


def test_warnings_and_tracebacks_have_a_time_in_each_line() -> None:
    result = subprocess.run(
        [sys.executable, "-c", ALL_KINDS_OF_OUTPUT], capture_output=True, text=True
    )
    output = result.stdout + result.stderr
    lines = [re.fullmatch(f"{TIME}(.*)", line) for line in output.splitlines()]
    assert all(lines), output
    texts = [line[1] for line in lines if line]
    assert texts[:6] == ["one", "", "two", "three four", "five", "six"]
    assert {"ZeroDivisionError: division by zero", "KeyError: 'eight'"} <= set(texts)


def test_real_logs_have_times_and_all_kinds_of_server_rotate_them(tmp_path: Path) -> None:
    dashboard, gateway = free_ports(2)
    config = write_config(tmp_path, nodes=1, workers=1, settings=f"ui = 127.0.0.1:{dashboard}")
    with config.path.open("a") as file:
        file.write(f"[s3 g1]\naddress = 127.0.0.1:{gateway}\n")
    with running(load(config.path)) as cluster:
        logs = [cluster.log(server) for server in cluster.running()]
        assert len(logs) == 5
        for name in ("master-m1.log", "worker-w1.log"):
            assert re.fullmatch(f"({TIME}.*\n)+", (config.data / "log" / name).read_text())
        for log in logs:
            fill(log)
        wait_until(
            lambda: all(Path(f"{log}.1").exists() and log.exists() for log in logs), "new logs"
        )
        assert len(cluster.running()) == 5


def test_output_continues_in_the_new_file(tmp_path: Path) -> None:
    log = tmp_path / "server.log"
    fill(log, "old")
    process = processes.start([sys.executable, "-c", PRINTS_AFTER_ROTATION], log)
    try:
        wait_until(lambda: not process.alive, "the program's end")
    finally:
        processes.stop([process], grace_s=0)
    assert log.read_text() == "stdout False\nstderr\n"
    assert Path(f"{log}.1").read_bytes().startswith(b"old")


def test_only_the_newest_older_files_are_kept(tmp_path: Path) -> None:
    log = tmp_path / "server.log"
    for number in range(5):
        fill(log, str(number))
        log_files.rotate_if_full(log)
    log.write_text("small")
    log_files.rotate_if_full(log)
    assert {path.name: path.read_bytes()[:1] for path in tmp_path.iterdir()} == {
        "server.log": b"s",
        "server.log.1": b"4",
        "server.log.2": b"3",
        "server.log.3": b"2",
    }


def test_a_failed_start_after_a_full_log_shows_the_new_lines(tmp_path: Path) -> None:
    config = write_config(tmp_path, nodes=1, masters=0, workers=0)
    cluster = ClusterProcesses(config)
    log = cluster.log(servers(config)[0])
    log.parent.mkdir(parents=True)
    fill(log)
    (config.data / "n1").write_text("not a folder")
    with pytest.raises(ServerFailed, match=r"ends with:\n +Error: .*n1"):
        cluster.up(say=lambda line: None)
    assert log.stat().st_size < log_files.MAX_BYTES
