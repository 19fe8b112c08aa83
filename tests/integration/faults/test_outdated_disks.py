"""Real nodes refuse outdated disks, and the remedies in their messages work."""

import json
import re
import shutil
import subprocess
import sys
from pathlib import Path

import pytest

from dynamo.config import load
from dynamo.disk import outdated
from dynamo.errors import DynamoError
from dynamo.net.client import Client
from mapreduce.cluster.launch import cluster_processes
from mapreduce.cluster.launch.cluster_processes import ClusterProcesses
from mapreduce.cluster.launch.loopback import write_config
from tests.cli.cluster.keyed_commands import dynamo, mapreduce
from tests.cli.conftest import done, failed
from tests.support.waiting import DEADLINE_S, wait_until

pytestmark = pytest.mark.faults

DYNAMO = Path(sys.executable).with_name("dynamo")


@pytest.fixture
def start(tmp_path, monkeypatch):
    """Yield a function that starts a cluster whose sorted files contain two keys."""
    folder = tmp_path / "a cluster"  # the remedies must quote this name
    folder.mkdir()
    monkeypatch.chdir(folder)
    monkeypatch.delenv("DYNAMO_CONFIG", raising=False)

    def started(nodes=3, workers=0):
        settings = "partitions = 4\ntimeout_s = 2\nreap_after_s = 2.1"
        config = write_config(
            folder, nodes=nodes, masters=workers, workers=workers, slots=1, settings=settings
        )
        done(mapreduce("up"))
        with client(config) as store:
            wait_until(
                lambda: works(store.multi_put, {"gone": b"1", "kept": b"2"}, w=min(nodes, 3)),
                "puts",
            )
        done(mapreduce("down"))
        done(mapreduce("up"))
        return config

    yield started
    ClusterProcesses(load(folder / "cluster.ini")).down(say=lambda line: None)


def client(config):
    return Client(config.node_addresses.values(), timeout_s=DEADLINE_S)


def works(call, *arguments, **options):
    try:
        call(*arguments, **options)
    except DynamoError:
        return False
    return True


def keys_on_all_nodes(config):
    with client(config) as store:
        r = len(config.nodes)
        wait_until(lambda: works(store.multi_get, ["gone", "kept"], r=r), "all replicas")
        return [key for key, reading in store.multi_get(["gone", "kept"], r=r).items() if reading]


def delete_log(node):
    for log in node.data.glob("*.log"):
        log.unlink()


def paste(message, program):
    commands = re.findall(rf"`({program} [^`]*)`", message)
    assert commands, message
    for command in commands:
        subprocess.run(["sh", "-c", command], check=True)


def problems():
    return json.loads(mapreduce("health", "--json").stdout)["problems"]


def accept_the_loss():
    wait_until(lambda: "partitions_unknown" in str(problems()), "unknown partitions")
    wait_until(
        lambda: (
            not dynamo("give-up", "--partitions", "--yes").exit_code and not dynamo("ls").exit_code
        ),
        "the loss to be accepted",
    )


@pytest.mark.max_cases(slow=1)
@pytest.mark.guarantee("a disk is an old copy")
@pytest.mark.parametrize("loss", ["log", "old copy"])
def test_deleted_value_stays_deleted_while_the_other_servers_run(start, loss, tmp_path):
    config = start(workers=1)
    node = config.node("n1")
    with client(config) as store:
        snapshot = shutil.copytree(node.data, tmp_path / "snapshot")
        store.delete("gone", w=3)
        statuses = store.status
        wait_until(lambda: all(s["dead"]["reaped"] for s in statuses().values()), "the reaping")
    done(mapreduce("down"))
    if loss == "log":
        delete_log(node)
    else:
        shutil.rmtree(node.data)
        snapshot.rename(node.data)

    mapreduce("up")  # n1 finds an old copy only when another node has started
    wait_until(lambda: outdated.has_refused("n1", node.data), "the refusal")
    [problem] = wait_until(lambda: [p for p in problems() if p["server"] == "n1"], "the problem")
    assert problem["name"] == "node_outdated"
    processes = ClusterProcesses(config)
    wait_until(lambda: len(processes.running()) == 4, "the end of n1")
    failed(mapreduce("up"), 1, "move the files aside and keep them")
    assert {server.name for server in processes.running()} == {"n2", "n3", "m1", "w1"}

    paste(problem["remedy"], "mv")
    done(mapreduce("up"))
    assert keys_on_all_nodes(config) == ["kept"]
    [old_files] = node.data.glob(".outdated-*/CURRENT")
    with client(config) as store:
        assert str(old_files.parent) in store.status()[node.address]["disk"]["set_aside"]


@pytest.mark.long
def test_remedies_lead_back_to_service_if_most_nodes_refuse(start):
    config = start()
    done(mapreduce("down"))
    for node in config.nodes[:2]:
        delete_log(node)
    alone = subprocess.run([DYNAMO, "serve", "n1"], capture_output=True, text=True)
    assert "first try to start n2 and n3" in alone.stderr
    assert "`mv" not in alone.stderr and "`touch" not in alone.stderr

    result = mapreduce("up")
    failed(result, 1, "dynamo give-up --partitions")
    assert "`touch" not in result.stderr
    paste(result.stderr, "mv")
    done(mapreduce("up"))
    accept_the_loss()
    assert keys_on_all_nodes(config) == ["gone", "kept"]


def test_operator_can_accept_the_old_records_once_if_all_logs_are_lost(start):
    config = start()
    done(mapreduce("down"))
    for node in config.nodes:
        delete_log(node)
    result = mapreduce("up")
    failed(result, 1, "node n3 does not serve")
    paste(result.stderr, "touch")
    done(mapreduce("up"))
    accept_the_loss()
    assert keys_on_all_nodes(config) == ["gone", "kept"]

    done(mapreduce("down", "n2"))
    delete_log(config.node("n2"))
    failed(mapreduce("up"), 1, "node n2 does not serve")


def test_only_replica_starts_without_its_log(start):
    config = start(nodes=1)
    done(mapreduce("down"))
    delete_log(config.node("n1"))
    done(mapreduce("up"))
    assert not outdated.MARKER.is_in(config.node("n1").data)


@pytest.mark.long
def test_up_leaves_the_nodes_running_for_give_up(start, monkeypatch):
    config = start(nodes=4, workers=1)
    done(mapreduce("down"))
    for node in config.nodes[:3]:
        shutil.rmtree(node.data)
    monkeypatch.setattr(cluster_processes, "START_S", 8.0)
    failed(mapreduce("up"), 1, "the servers keep running")
    assert "partitions_unknown" in {problem["name"] for problem in problems()}
    done(dynamo("give-up", "--partitions", "--yes"))
    wait_until(lambda: "partitions_unknown" not in str(problems()), "the end of the outage")
