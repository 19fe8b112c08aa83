"""`mapreduce health` on real servers that are stopped, killed, paused or full."""

import json
import re
import signal
import subprocess
import sys
from contextlib import contextmanager
from pathlib import Path

import msgspec
import pytest

from dynamo import keyfiles
from dynamo.cli.health import observation
from dynamo.net.transport.sockets import new_key
from mapreduce.cluster.launch.cluster_keys import SETTING
from mapreduce.cluster.launch.cluster_processes import ClusterProcesses
from mapreduce.cluster.launch.loopback import write_config
from tests.cli.cluster.keyed_commands import add, dynamo, mapreduce
from tests.cli.conftest import done, failed
from tests.cli.store.growing import Growing
from tests.support.running import running
from tests.support.volumes import Volume, mounted
from tests.support.waiting import wait_until

pytestmark = pytest.mark.slow


def health(config, key=""):
    """Return the exit code, and each problem as "NAME" or "NAME SERVER"."""
    place = () if key else ("--config", str(config.path))
    result = mapreduce("health", "--json", *place, key=key)
    report = json.loads(result.stdout)
    assert report["state"] == {0: "ok", 1: "outage", 3: "attention"}[result.exit_code]
    assert all(problem["message"] and problem["remedy"] for problem in report["problems"])
    names = {f"{p['name']} {p['server'] or ''}".strip() for p in report["problems"]}
    return result.exit_code, names


def await_health(config, exit_code, *names, key=""):
    def is_as_expected():
        print(actual := health(config, key))
        return actual == (exit_code, set(names))

    wait_until(is_as_expected, f"exit code {exit_code} with {names}", poll_s=0.3)


@contextmanager
def signalled(config, number, *names):
    """Send a signal to some servers, and bring them back after the `with` block."""
    processes = ClusterProcesses(config)
    victims = [process for server, process in processes.running().items() if server.name in names]
    for process in victims:
        process.signal(number)
    try:
        yield
    finally:
        if number == signal.SIGSTOP:
            for process in victims:
                process.signal(signal.SIGCONT)
        else:
            wait_until(lambda: not any(process.alive for process in victims), "their end")
            processes.up(say=lambda line: None)


@pytest.fixture(scope="module")
def shared_cluster(tmp_path_factory):
    folder = tmp_path_factory.mktemp("health")
    config = write_config(folder, masters=3, workers=2, slots=1, settings=SETTING)
    with running(config, patient=False):
        yield config


@pytest.fixture
def config(shared_cluster):
    await_health(shared_cluster, 0)
    return shared_cluster


@pytest.fixture
def users_key(config, tmp_path, monkeypatch):
    """The key file of a reader, on a machine that has no cluster.ini."""
    monkeypatch.chdir(tmp_path)
    monkeypatch.delenv("DYNAMO_CONFIG", raising=False)
    add(config, tmp_path.name[-20:].strip("_"), "--role", "reader", "-o", "reader.key")
    await_health(config, 0, key="reader.key")
    return "reader.key"


def test_all_commands_name_a_dead_node_and_a_dead_master(config, users_key):
    at = ("--config", str(config.path))
    with signalled(config, signal.SIGKILL, "n2", "m1"):
        await_health(config, 3, "node_down n2", "master_down m1")
        await_health(config, 3, "node_down n2", "master_down m1", key=users_key)
        for result in mapreduce("health", *at), mapreduce("status", *at), dynamo("status", *at):
            assert ": master m1 does not answer at 127.0.0.1" in result.output
            assert ": n2: no answer: nothing listens" in result.output
        assert "when all nodes and masters are up, " in result.stdout


def test_a_refused_key_is_reported_once_and_no_server_counts_as_down(config, users_key):
    key = keyfiles.read(users_key)
    unknown = new_key("unknown", key.role, cluster=key.cluster, servers=key.servers)
    keyfiles.write(Path("unknown.key"), msgspec.structs.replace(unknown, addresses=key.addresses))
    assert health(config, "unknown.key") == (1, {"store_unavailable"})
    for command, arguments in (mapreduce, "health"), (mapreduce, "status"), (dynamo, "status"):
        result = command(arguments, key="unknown.key")
        assert result.exit_code == 1
        assert "; ask an administrator of the cluster for a key" in result.output
        assert "`mapreduce up`" not in result.output


@pytest.mark.parametrize(
    ("setting", "remedy"),
    [(f"{SETTING}\nname = other", "the `name`"), ("trusted_network = yes", "`keys`")],
)
def test_a_wrong_setting_is_reported_once(config, setting, remedy):
    wrong = config.path.with_name("wrong.ini")
    wrong.write_text(config.path.read_text().replace(SETTING, setting))
    result = mapreduce("health", "--config", str(wrong))
    [line] = result.stdout.splitlines()
    assert line.startswith("outage: store_unavailable: no node accepts this client: ")
    assert line.endswith(f"{remedy} in cluster.ini")


@pytest.mark.long
def test_status_blames_no_running_worker_for_the_loss_of_all_masters(config):
    with signalled(config, signal.SIGKILL, "m1", "m2", "m3"):
        error = "no answer from master m1, master m2, master m3; start them"
        failed(mapreduce("status", "--config", str(config.path)), 1, error)


@pytest.mark.long
def test_the_remedy_for_a_paused_server_works(tmp_path):
    config = write_config(tmp_path, masters=0, workers=0)
    at = ("--config", str(config.path))
    with running(config, patient=False) as processes:
        [node] = (process for server, process in processes.running().items() if server.name == "n3")
        node.signal(signal.SIGSTOP)
        [command] = re.findall(r"`mapreduce (down \S+)`", mapreduce("health", *at).stdout)
        done(mapreduce(*command.split(), *at))
        done(mapreduce("up", *at))
        await_health(config, 0)


@pytest.mark.long
@pytest.mark.parametrize("number", [signal.SIGKILL, signal.SIGSTOP])
@pytest.mark.parametrize(
    ("servers", "exit_code", "names"),
    [
        ("n1", 3, "node_down n1"),
        ("m1", 3, "master_down m1"),
        ("w1", 3, "worker_down w1"),
        ("m1 m2", 1, "no_leader, master_down m1, master_down m2"),
        ("w1 w2", 1, "no_worker, worker_down w1, worker_down w2"),
    ],
)
def test_lost_servers(config, users_key, number, servers, exit_code, names):
    with signalled(config, number, *servers.split()):
        await_health(config, exit_code, *names.split(", "))
        await_health(config, exit_code, *names.split(", "), key=users_key)


@pytest.mark.long
def test_draining_is_a_problem_only_if_no_worker_is_left(config):
    at = ("--config", str(config.path))
    done(mapreduce("drain", "w1", *at))
    await_health(config, 0)
    done(mapreduce("drain", "w2", *at))
    await_health(config, 1, "no_worker")
    for worker in "w1", "w2":
        done(mapreduce("drain", worker, "--undo", *at))


@pytest.mark.long
def test_answers_that_miss_the_time_limit_count_as_missing(config, monkeypatch):
    monkeypatch.setattr(observation, "LIMIT_S", 0.2)
    servers = ("n1", "n2", "n3", "m1", "m2", "m3")
    with signalled(config, signal.SIGSTOP, *servers):
        result = mapreduce("health", "--config", str(config.path))
    assert result.exit_code == 1
    assert result.stdout.startswith("outage: store_unavailable: ")
    assert f"n3: {observation.LATE}" in result.stdout
    assert "outage: no_leader: " in result.stdout


@pytest.fixture
def volume(tmp_path):
    yield from mounted(Volume, tmp_path / "var" / "n1")


@pytest.mark.long
def test_a_full_store_is_an_outage(tmp_path, volume):
    config = write_config(tmp_path, nodes=1, masters=0, workers=0)
    at = ("--config", str(config.path))
    with running(config):
        volume.fill(but_bytes=20 << 20)
        await_health(config, 1, "no_write_quorum", "disk_full n1")
        assert dynamo("put", "colour", "green", *at).exit_code == 1
        assert "its disk is full" in done(mapreduce("status", *at)).stdout


@pytest.mark.long
def test_a_removed_node_is_no_problem_although_cluster_ini_lists_it(tmp_path):
    cluster = Growing(tmp_path, nodes=4)
    with running(cluster.config, patient=False):
        await_health(cluster.config, 0)
        cluster.signal("n4", signal.SIGKILL)
        await_health(cluster.config, 3, "node_down n4")
        cluster.run("remove", "n4", "--yes")
        cluster.run("commit")
        cluster.settle()
        await_health(cluster.config, 0)
        for command in mapreduce, dynamo:
            result = command("status", "--config", str(cluster.config.path))
            failed(result, 1, "n4; the ring does not contain n4: for a removed node, delete its")
        # A member that cluster.ini lacks is checked too.
        processes = cluster.processes.running()
        cluster.take_out("n3")
        await_health(cluster.config, 0)
        next(process for server, process in processes.items() if server.name == "n3").signal(
            signal.SIGKILL
        )
        await_health(cluster.config, 3, "node_down n3")


@pytest.mark.long
def test_a_node_with_another_key_logs_that_as_the_reason(tmp_path):
    config = write_config(tmp_path, masters=0, workers=0, settings=SETTING)
    # A second folder with the same cluster.ini stands for a host that has missed a rotation.
    (tmp_path / "outdated").mkdir()
    outdated = write_config(tmp_path / "outdated", masters=0, workers=0, settings=SETTING)
    outdated.path.write_text(config.path.read_text())
    with running(config) as processes:
        processes.down(lambda line: None, only=["node-n3"])
        command = [sys.executable, "-m", "dynamo.cli.dynamo", "serve", "n3"]
        log = tmp_path / "n3.log"
        with log.open("w") as file:
            node = subprocess.Popen(command, cwd=outdated.path.parent, stdout=file, stderr=file)
        try:
            wait_until(lambda: "considers n1 down" in log.read_text(), "n1 to be given up")
            wait_until(lambda: "has another servers' key" in log.read_text(), "the reason")
            await_health(config, 3, *(f"node_incompatible n{number}" for number in (1, 2, 3)))
        finally:
            node.terminate()
            node.wait()
    print(log.read_text())
    assert "nothing listens" not in log.read_text()
