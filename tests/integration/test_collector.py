"""The collector of a real cluster with keys, and uploads that are real processes."""

import os
import signal
import subprocess
import sys

import fsspec
import pytest

from dynamo import files, keyfiles
from dynamo.catalog import keys
from dynamo.net.client import Client
from mapreduce.cluster.launch.cluster_processes import servers
from mapreduce.cluster.launch.loopback import write_config
from tests.running import running
from tests.waiting import DEADLINE_S, wait_until

pytestmark = pytest.mark.slow

DATA = os.urandom(6 << 20)
SETTINGS = "keys = keys\ntimeout_s = 9\nreap_after_s = 10\nkeep_deleted_s = 1"


@pytest.fixture
def cluster(tmp_path):
    config = write_config(tmp_path, masters=0, workers=0, settings=SETTINGS)
    key = config.keys / keyfiles.SERVER_KEY
    with running(config) as processes, Client(config.node_addresses.values(), key=key) as store:
        yield config, processes, store


def dynamo(config, *arguments):
    command = [sys.executable, "-m", "dynamo.cli.dynamo", *arguments, "--config", str(config.path)]
    return subprocess.Popen(command, stdin=subprocess.PIPE)


def uploads(store):
    return set(map(keys.upload_of, store.list(keys.CHUNKS)))


def test_a_killed_upload_goes_and_a_slow_and_a_stopped_one_stay(cluster):
    config, _, store = cluster
    with (
        dynamo(config, "put", "-", "/slow") as slow,
        dynamo(config, "put", "-", "/stopped") as stopped,
        dynamo(config, "put", "-", "/killed") as killed,
    ):
        try:
            for upload in (slow, stopped, killed):
                upload.stdin.write(DATA)
                upload.stdin.flush()
            wait_until(lambda: len(uploads(store)) == 3, "the first chunks of all")
            stopped.send_signal(signal.SIGSTOP)
            killed.kill()
            wait_until(lambda: len(uploads(store)) < 3, "the end of the killed upload")
        finally:
            stopped.send_signal(signal.SIGCONT)
    assert (slow.returncode, stopped.returncode) == (0, 0)
    assert [b"".join(files.read(store, path)) for path in store.list("/")] == [DATA, DATA]


ELSEWHERE = """
import os, signal, socket, sys
from dynamo import files
from dynamo.net.client import Client

socket.gethostname = lambda: "another machine"
moved = []

def pause_once(size_bytes):
    moved.append(size_bytes)
    if len(moved) == 1:  # the next put is under way
        os.kill(os.getpid(), signal.SIGSTOP)

with Client(sys.argv[1], key=sys.argv[2]) as store, open(sys.argv[3], "rb") as source:
    files.write(store, "/a", source, progress=pause_once)
"""


def test_an_upload_that_is_stopped_on_another_machine_ends_whole(cluster, tmp_path):
    config, _, store = cluster
    (tmp_path / "a").write_bytes(DATA)
    arguments = *config.node_addresses.values(), config.keys / keyfiles.SERVER_KEY, tmp_path / "a"
    with subprocess.Popen([sys.executable, "-c", ELSEWHERE, *arguments[-3:]]) as upload:
        try:
            wait_until(lambda: uploads(store), "the first chunks")
            wait_until(lambda: not uploads(store), "the collector to give the upload up")
        finally:
            upload.send_signal(signal.SIGCONT)
    assert upload.returncode == 0
    assert b"".join(files.read(store, "/a")) == DATA


def test_a_recursive_delete_through_fsspec_is_logged(cluster):
    config, processes, _ = cluster
    fs = fsspec.filesystem("dynamo", config=config.path, key=config.keys / keyfiles.SERVER_KEY)
    with fs.store:
        fs.pipe({"/d/a": b"12", "/d/e/b": b"345", "/single": b"6"})
        fs.rm("/single", recursive=True)
        fs.rm("/d", recursive=True)
    for node in servers(config):
        (line,) = (
            line for line in processes.log(node).read_text().splitlines() if "recurs" in line
        )
        assert "recursive delete of '/d' by " in line
        assert "2 files, 5 bytes" in line


def test_a_recursive_delete_is_logged_and_frees_space_while_the_first_node_is_down(cluster):
    config, processes, store = cluster
    with dynamo(config, "put", "-", "/d/a") as upload:
        upload.stdin.write(DATA)
    first, second, _ = servers(config)
    processes.down(lambda line: None, only=[first.label])
    with dynamo(config, "delete", "-r", "/d") as delete:
        assert delete.wait(DEADLINE_S) == 0
    logged = processes.log(second).read_text()
    assert "recursive delete of '/d' by " in logged
    assert f"1 files, {len(DATA)} bytes" in logged
    wait_until(lambda: not list(store.list("")), "an empty store")
