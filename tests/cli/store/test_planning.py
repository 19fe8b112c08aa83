"""Zones, capacities and the number of replicas change through `dynamo plan` and `dynamo commit`."""

import shutil
import signal

import pytest

from dynamo.net.client import Client
from tests.cli.store.growing import Growing
from tests.integration.store_load import Writer
from tests.support.waiting import DEADLINE_S, wait_until

pytestmark = pytest.mark.slow

KEPT = {f"kept/{number}": b"value %d" % number for number in range(200)}


@pytest.fixture
def start(tmp_path):
    started = []

    def start(**options):
        started.append(Growing(tmp_path, **options))
        started[0].up()
        return started[0]

    yield start
    started[0].down()


def edit(cluster, old, new):
    cluster.path.write_text(cluster.path.read_text().replace(old, new))


def values(client, keys, **options):
    found = client.multi_get(keys, timeout_s=DEADLINE_S, **options)
    return {key: reading.value for key, reading in found.items()}


@pytest.mark.long
def test_new_zones_and_capacities_cause_a_warning_and_move_data_only_on_commit(start):
    cluster = start(nodes=4)
    before = cluster.found("ring")["preference_lists"]
    for node, zone, size in zip(("n1", "n2", "n3", "n4"), "aabc", (3, 1, 4, 4)):
        edit(cluster, f"[node {node}]", f"[node {node}]\nzone = {zone}\ncapacity = {size} GiB")
    status = cluster.run("status")
    assert "any one node (but not host 127.0.0.1) may be lost" in status
    assert "more replicas in one zone than necessary" in status
    plan = cluster.found("plan")
    assert plan["changes"] == [
        "new zone of n1 n2 n3 n4",
        "new capacity of n1 n2 n3 n4",
        "spread replicas",
    ]
    assert [node["held"][1] for node in plan["nodes"]] == [48, 16, 64, 64]
    assert "usable space: 4.0 GiB of data, 100% of the capacity" in cluster.run("plan")
    assert cluster.found("ring")["preference_lists"] == before

    edit(cluster, "capacity = 3 GiB", "capacity = 1 GiB")
    assert "was replaced by" in cluster.call("commit", plan["plan"]).stderr
    cluster.run("commit")
    cluster.settle()
    status = cluster.found("status")
    assert status["tolerance"] == "any one zone may be lost without losing data or service"
    assert not [line for line in status["warnings"] if "dynamo plan" in line]
    assert cluster.found("plan")["changes"] == []


@pytest.mark.long
def test_replicas_grow_with_the_nodes_and_shrink_on_request_while_a_client_writes(start):
    cluster = start(nodes=1)
    with Client(list(cluster.config.node_addresses.values())) as client, Writer(client) as writer:
        client.multi_put(KEPT)
        for name in ("n2", "n3"):
            cluster.add(name)
        cluster.up()
        for name in ("n2", "n3"):
            cluster.run("join", name)
        assert "each key gets 3 replicas instead of 1" in cluster.run("commit")
        cluster.settle()
        ring = cluster.found("ring")
        assert (ring["replicas"], ring["read_quorum"], ring["write_quorum"]) == (3, 2, 2)
        wait_until(lambda: len(client.locate("kept/0")) == 3, "the client to know the new members")
        cluster.signal("n1", signal.SIGKILL)
        shutil.rmtree(cluster.config.node("n1").data)
        assert values(client, KEPT) == KEPT
        cluster.up()

        edit(cluster, "[cluster]", "[cluster]\nreplicas = 1")
        cluster.run("leave", "n3")
        assert "also lowers replicas from 3 to 1" in cluster.call("commit").stderr
        cluster.run("commit", cluster.found("plan")["plan"])
        cluster.settle()
        wait_until(lambda: len(client.locate("kept/1")) == 1, "the client's new ring")
        assert values(client, KEPT) == KEPT
        assert writer.goes_on()
        assert (writer.wrong, writer.failed) == ([], [])


def test_replicas_do_not_grow_while_nodes_use_quorums_that_would_not_overlap(start):
    cluster = start(nodes=2, settings="replicas = 1\nread_quorum = 1\nwrite_quorum = 1")
    edit(cluster, "replicas = 1", "replicas = 2")
    assert "a get may miss an acknowledged put" in cluster.run("plan")
    edit(cluster, "write_quorum = 1", "write_quorum = 2")
    assert "n1, n2 still use quorums" in cluster.call("commit").stderr
    cluster.down()
    cluster.up()
    cluster.run("commit")
    cluster.settle()
    assert cluster.found("ring")["replicas"] == 2
