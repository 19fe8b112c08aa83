"""Tests for concurrent Delta Lake writers.

Delta Lake commits with `If-None-Match: *`. If two writers won the same commit, a row would be lost.
"""

import signal
import subprocess
import sys
from collections import Counter
from contextlib import ExitStack, closing
from pathlib import Path

import pytest

from dynamo.config import load
from mapreduce.cluster.launch.loopback import write_config
from mapreduce.cluster.launch.ports import free_ports
from tests.dynamo.s3.gateways import boto
from tests.support import lengths
from tests.support.running import running
from tests.support.waiting import DEADLINE_S, wait_until

CLIENT = [sys.executable, "-P", str(Path(__file__).with_name("delta_client.py"))]
WRITERS = {"a": "g", "b": "h", "c": "g", "d": "h"}
"""The gateway that each writer uses."""
ROWS_IN_A_PHASE = 8
"""The rows to wait for after a fault. Up to four may have been committed before the fault."""
URL = "s3://bucket/table"


@pytest.fixture
def config(tmp_path):
    """Configure a private cluster, because the shared cluster waits a minute for a paused node."""
    path = write_config(tmp_path, masters=0, workers=0).path
    gateways = (f"[s3 {n}]\naddress = 127.0.0.1:{port}\n" for n, port in zip("gh", free_ports(2)))
    path.write_text("\n".join([path.read_text(), *gateways]))
    return load(path)


@pytest.fixture
def servers(config):
    with running(config, patient=False) as processes:
        yield processes


def environment(config, gateway):
    return {
        "AWS_ENDPOINT_URL": config.gateway(gateway).url,
        "AWS_ACCESS_KEY_ID": "anyone",
        "AWS_SECRET_ACCESS_KEY": "anyone",
        "AWS_REGION": "us-east-1",
        "AWS_ALLOW_HTTP": "true",
        "AWS_EC2_METADATA_DISABLED": "true",
    }


@pytest.mark.long
@pytest.mark.parametrize("rounds", lengths.first([1, 6], in_ci=1))
def test_delta_table_has_each_acknowledged_row_once_despite_node_faults(
    config, servers, tmp_path, rounds
):
    def run(command):
        options = {"env": environment(config, "g"), "timeout": DEADLINE_S, "text": True}
        return subprocess.check_output([*CLIENT, command, URL], **options)

    def start(name, stack):
        output = stack.enter_context((tmp_path / name).open("w"))
        options = {"env": environment(config, WRITERS[name]), "stdin": subprocess.PIPE}
        writer = subprocess.Popen([*CLIENT, "append", URL, name], stdout=output, **options)
        stack.enter_context(writer)
        stack.callback(writer.kill)
        return writer

    def acknowledged():
        return [row for name in WRITERS for row in (tmp_path / name).read_text().split()]

    def await_more_rows():
        enough = len(acknowledged()) + ROWS_IN_A_PHASE
        wait_until(lambda: len(acknowledged()) >= enough, "more rows")

    with closing(boto(config.gateway("g").url, "anyone", "anyone")) as s3:
        s3.create_bucket(Bucket="bucket")
    run("create")
    with ExitStack() as stack:
        writers = [start(name, stack) for name in WRITERS]
        wait_until(lambda: {row[0] for row in acknowledged()} == set(WRITERS), "all writers")
        for number in range(rounds):
            by_label = {server.label: process for server, process in servers.running().items()}
            paused, killed = (by_label[f"node-n{(number + step) % 3 + 1}"] for step in (0, 1))
            paused.signal(signal.SIGSTOP)
            await_more_rows()
            killed.signal(signal.SIGKILL)  # The cluster briefly has no majority.
            paused.signal(signal.SIGCONT)
            await_more_rows()
            servers.up(say=str)
        for writer in writers:
            writer.stdin.close()
        assert [writer.wait(DEADLINE_S) for writer in writers] == [0] * len(WRITERS)
    rows = Counter(run("read").split())
    assert rows.keys() >= {"first", *acknowledged()}
    assert set(rows.values()) == {1}
