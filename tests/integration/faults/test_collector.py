"""Tests garbage collection of file chunks on a real cluster, with real upload processes."""

import os
import signal
import subprocess
import sys
from contextlib import contextmanager, suppress

import fsspec
import pytest

from dynamo import files, keyfiles
from dynamo.errors import DynamoError
from dynamo.files.catalog import keys
from dynamo.net.client import Client
from mapreduce.cluster.launch.cluster_processes import ClusterProcesses, servers
from mapreduce.cluster.launch.loopback import write_config
from tests.support.running import running
from tests.support.waiting import DEADLINE_S, wait_until

pytestmark = pytest.mark.slow

DATA = os.urandom(6 << 20)
SETTINGS = "keys = keys\ntimeout_s = 9\nreap_after_s = 10\nkeep_deleted_s = 1"


IMPATIENT_NODE = """
import os
from dynamo.files.catalog import leases
from dynamo.cli.dynamo import main
from dynamo.net.transport import rpc

leases.PATIENCE = int(os.environ.get("TEST_PATIENCE", leases.PATIENCE))
rpc.PING_S, rpc.SILENCE_S = 1.0, 8.0
main()
"""
"""A node program with short timeouts.

As with the defaults, ZeroMQ drops a stopped process's connections before its lease expires.
"""


@pytest.fixture
def cluster(tmp_path, monkeypatch):
    def command(self, node):
        serve = ["serve", node.name, "--config", str(config.path)]
        return [sys.executable, "-P", "-c", IMPATIENT_NODE, *serve]

    monkeypatch.setattr(ClusterProcesses, "command", command)
    config = write_config(tmp_path, masters=0, workers=0, settings=SETTINGS)
    key = config.keys / keyfiles.SERVER_KEY
    with (
        running(config, patient=False) as processes,
        Client(config.node_addresses.values(), key=key) as store,
    ):
        yield config, processes, store


def dynamo(config, *arguments):
    command = [sys.executable, "-m", "dynamo.cli.dynamo", *arguments, "--config", str(config.path)]
    return subprocess.Popen(command, stdin=subprocess.PIPE)


def uploads(store):
    return set(map(keys.upload_of, store.list(keys.CHUNKS)))


OPEN_FILE = """
import os, select, shutil, sys
import fsspec
from dynamo import files

fs = fsspec.filesystem("dynamo", config=sys.argv[1], key=sys.argv[2])
with fs.open(sys.argv[3], "wb") as file:
    file.write(sys.stdin.buffer.read(5 << 20))
    if "fork" in sys.argv and not os.fork():
        print(flush=True)
        select.select([sys.stdout], [], [])  # until the test closes the other end
        os._exit(0)
    if "drop" in sys.argv:
        writer = files.Writer(fs.store)
        writer.write(bytes(5 << 20))
        del writer
    shutil.copyfileobj(sys.stdin.buffer, file)
"""


def python(config, program, *arguments):
    key = config.keys / keyfiles.SERVER_KEY
    command = [sys.executable, "-c", program, config.path, key, *arguments]
    return subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE)


def send(upload, data):
    upload.stdin.write(data)
    upload.stdin.flush()


@contextmanager
def stopped(*processes):
    try:
        for process in processes:
            process.send_signal(signal.SIGSTOP)
            os.waitpid(process.pid, os.WUNTRACED)
        yield
    finally:
        for process in processes:
            process.send_signal(signal.SIGCONT)


def restart(processes, nodes):
    processes.down(lambda line: None, only=[node.label for node in nodes])
    processes.up(lambda line: None)


def wait_for_uploads(store, is_expected, what):
    def look():
        with suppress(DynamoError):  # restarted nodes may not answer yet
            return is_expected(uploads(store))

    wait_until(look, what)


@pytest.mark.guarantee("an upload is killed or stopped")
def test_collector_deletes_killed_upload_but_keeps_slow_and_paused_uploads(cluster):
    config, processes, store = cluster
    with (
        dynamo(config, "put", "-", "/slow") as slow,
        dynamo(config, "put", "-", "/piped") as piped,
        python(config, OPEN_FILE, "/open") as opened,
        dynamo(config, "put", "-", "/killed") as killed,
    ):
        for upload in (slow, piped, opened):
            send(upload, DATA)
        wait_until(lambda: len(uploads(store)) == 3, "the first chunks")
        staying = uploads(store)
        send(killed, DATA)
        wait_until(lambda: len(uploads(store)) == 4, "the chunks of the upload to kill")
        with stopped(piped, opened, killed):
            wait_until(lambda: len(store._sightings().stopped) >= 3, "the nodes to notice")
            restart(processes, servers(config)[:1])
            killed.kill()
            wait_for_uploads(store, lambda left: left <= staying, "the end of the killed upload")
            assert len(list(store.list(keys.LEASES))) == 3
        for upload in (slow, piped, opened):
            send(upload, DATA)
    assert [upload.returncode for upload in (slow, piped, opened)] == [0, 0, 0]
    assert [b"".join(files.read(store, path)) for path in store.list("/")] == [2 * DATA] * 3


@pytest.mark.long
def test_forked_child_or_second_upload_does_not_keep_abandoned_chunks_alive(cluster):
    config, _, store = cluster
    with (
        python(config, OPEN_FILE, "/killed", "fork") as forking,
        python(config, OPEN_FILE, "/a", "drop") as dropping,
    ):
        for upload in (forking, dropping):
            send(upload, DATA)
        forking.stdout.readline()
        wait_until(lambda: len(uploads(store)) == 3, "the first chunks")
        forking.kill()
        wait_until(lambda: len(uploads(store)) == 1, "the end of the killed and the dropped upload")
    assert b"".join(files.read(store, "/a")) == DATA


@pytest.mark.long
def test_paused_upload_survives_a_restart_of_all_nodes(cluster):
    config, processes, store = cluster
    with dynamo(config, "put", "-", "/piped") as piped:
        send(piped, DATA)
        wait_until(lambda: uploads(store), "the first chunks")
        staying = uploads(store)
        with stopped(piped):
            restart(processes, servers(config))
            with dynamo(config, "put", "-", "/killed") as killed:
                send(killed, DATA)
                wait_for_uploads(store, lambda left: left > staying, "the upload to kill")
                killed.kill()
            wait_for_uploads(store, lambda left: left <= staying, "the end of the killed upload")
        send(piped, DATA)
    assert piped.returncode == 0
    assert b"".join(files.read(store, "/piped")) == 2 * DATA


FILE = """
import sys
import fsspec
from dynamo import files

store = fsspec.filesystem("dynamo", config=sys.argv[1], key=sys.argv[2]).store
with open(sys.argv[3], "rb") as source:
    files.write(store, "/file", source, progress=lambda size_bytes: sys.stdin.read())
"""


@pytest.mark.long
def test_expired_upload_is_retried_from_a_file_but_fails_from_a_pipe(
    cluster, tmp_path, capfd, monkeypatch
):
    config, processes, store = cluster
    monkeypatch.setenv("TEST_PATIENCE", "1")
    (tmp_path / "file").write_bytes(DATA)
    with (
        python(config, FILE, tmp_path / "file") as file,
        dynamo(config, "put", "-", "/piped") as piped,
    ):
        send(piped, DATA)
        wait_until(lambda: len(uploads(store)) == 2, "the first chunks")
        with stopped(file, piped):
            restart(processes, servers(config))
            wait_for_uploads(store, lambda left: not left, "the collector to give the uploads up")
    assert (file.returncode, bool(piped.returncode)) == (0, True)
    assert "'/piped' was not written: its upload was interrupted" in capfd.readouterr().err
    assert [b"".join(files.read(store, path)) for path in store.list("/")] == [DATA]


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


@pytest.mark.long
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
