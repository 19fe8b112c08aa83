"""`LocalCluster` starts a real cluster, and stops its servers however the program ends."""

import io
import os
import signal
import socket
import subprocess
import sys
from pathlib import Path

import pytest

from dynamo import Client, files
from dynamo.config import load
from dynamo.errors import ConfigError, DynamoError
from examples.wordcount import MyMapper, MyReducer
from mapreduce import Job, LocalCluster
from mapreduce.cluster.launch.cluster_processes import ClusterProcesses
from tests.plugins.leaks import child_processes
from tests.support.waiting import DEADLINE_S, wait_until


@pytest.mark.long
def test_local_cluster_runs_jobs_and_keeps_its_data_in_the_given_folder(tmp_path: Path) -> None:
    job = Job("words", mapper=MyMapper, reducer=MyReducer)
    counts = {"to": 2, "be": 2, "or": 1, "not": 1}
    with pytest.raises(ZeroDivisionError), LocalCluster(1, 1, tmp_path) as cluster:
        files.write(cluster.store, "/book", io.BytesIO(b"to be or\nnot to be\n"))
        assert dict(cluster.run(job, "/book")) == counts
        assert dict(job.run("/book", runner="cluster", cluster=cluster)) == counts
        raise ZeroDivisionError
    assert not child_processes()

    with pytest.raises(DynamoError, match="has 1 nodes and 1 workers, not 3 and 2"):
        LocalCluster(folder=tmp_path)
    host, _, port = load(tmp_path / "cluster.ini").nodes[0].address.partition(":")
    with (
        socket.create_server((host, int(port))),
        pytest.raises(DynamoError, match="node n1 has ended; its log"),
    ):
        LocalCluster(1, 1, tmp_path)
    with LocalCluster(1, 1, tmp_path) as cluster:
        key = tmp_path / "keys" / "server.key"
        with Client(cluster.config.nodes[0].address, key=key) as client:
            assert b"".join(files.read(client, "/book")) == b"to be or\nnot to be\n"
        with pytest.raises(DynamoError, match=r"3 servers of .* are running already"):
            LocalCluster(1, 1, tmp_path)
        # The refused second `LocalCluster` has not stopped the running servers.
        assert cluster.store.get("nothing").value is None


def test_a_cluster_without_nodes_is_refused(tmp_path: Path) -> None:
    with pytest.raises(ConfigError, match="it needs at least one of each"):
        LocalCluster(nodes=0, folder=tmp_path)
    assert list(tmp_path.iterdir()) == []


PROGRAM = """
import signal, threading
from mapreduce import LocalCluster

signal.signal(signal.SIGINT, signal.default_int_handler)  # a shell may ignore it
with LocalCluster(nodes=1, workers=1) as cluster:
    print(cluster.config.path, flush=True)
    while True:  # signal.pause() would miss a signal that comes early, or to another thread
        threading.Event().wait(0.1)
"""


@pytest.mark.long
@pytest.mark.parametrize("number", [signal.SIGINT, signal.SIGKILL])
def test_program_ended_by_a_signal_leaves_no_servers_or_files(tmp_path: Path, number: int) -> None:
    program = subprocess.Popen(
        [sys.executable, "-c", PROGRAM], env={**os.environ, "TMPDIR": str(tmp_path)},
        stdout=subprocess.PIPE, stderr=subprocess.DEVNULL, text=True, start_new_session=True,
    )  # fmt: skip
    assert program.stdout
    servers = ClusterProcesses(load(program.stdout.readline().strip())).running().values()
    assert len(servers) == 3
    os.killpg(program.pid, number)  # signal the whole process group, as a terminal does
    program.communicate(timeout=DEADLINE_S)
    if number == signal.SIGKILL:
        wait_until(lambda: not list(tmp_path.iterdir()), "the end of the cluster")
    assert not any(server.alive for server in servers)
    assert list(tmp_path.iterdir()) == []
