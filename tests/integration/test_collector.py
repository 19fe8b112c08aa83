"""The collector of a real cluster with keys, and uploads that are real processes."""

import os
import signal
import subprocess
import sys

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
