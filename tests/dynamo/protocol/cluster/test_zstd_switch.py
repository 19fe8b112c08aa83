"""A cluster switches to zstd once, and only after every node has locked out earlier releases."""

from dataclasses import replace

import pytest

from dynamo.disk.contract import ZSTD, MemoryDisk
from dynamo.protocol.messages import Gossip, GossipReply, ZstdStage
from dynamo.protocol.node import Node
from tests.dynamo.protocol.bench import SETTINGS, cluster_of
from tests.dynamo.protocol.benches import Benches

LZ4 = replace(SETTINGS, gossip_s=1.0)
WITH_ZSTD = replace(LZ4, compression="zstd")
OFF, CONFIGURED, REQUIRED, WRITTEN = ZstdStage


def restart(benches, name, settings):
    bench = benches[name]
    bench.disk.crash()
    cluster = cluster_of(benches.ring)
    bench.node = Node(name, cluster, settings, bench.disk, incarnation=2 + round(benches.now))


def stages(benches):
    return [bench.node.view.zstd for bench in benches.benches.values()]


def configured(*names, count=3):
    benches = Benches(count, LZ4)
    for name in names:
        restart(benches, name, WITH_ZSTD)
    return benches


@pytest.mark.parametrize("count", [1, 3, 8])
def test_configured_cluster_switches_without_waiting_for_random_gossip(count):
    benches = configured(*(f"n{number + 1}" for number in range(count)), count=count)
    benches.run(0.1)
    assert set(stages(benches)) == {WRITTEN}


@pytest.mark.parametrize("missing", ["n1", "n3"])
def test_one_node_without_the_setting_prevents_the_switch(missing):
    benches = configured(*{"n1", "n2", "n3"} - {missing})
    benches.run(5)
    assert sorted(stages(benches)) == [OFF, CONFIGURED, CONFIGURED]
    assert not any(bench.disk.get(ZSTD) is not None for bench in benches.benches.values())


def test_answer_of_a_node_that_has_since_dropped_the_setting_is_not_counted():
    benches = configured("n1", "n2")
    benches.run(3)
    restart(benches, "n2", LZ4)
    benches.down.add("n2")
    benches.run(2)
    restart(benches, "n3", WITH_ZSTD)
    benches.run(3)
    assert stages(benches) == [CONFIGURED, OFF, CONFIGURED]


def test_writers_wait_until_every_node_has_stored_the_requirement():
    benches = configured("n1", "n2", "n3")
    benches.drops = lambda sent: (
        sent.receiver == "n3"
        and isinstance(sent.message, Gossip | GossipReply)
        and sent.message.zstd >= REQUIRED
    )
    benches.run(3)
    assert stages(benches) == [REQUIRED, REQUIRED, CONFIGURED]
    restart(benches, "n1", LZ4)
    benches.drops = lambda sent: False
    benches.run(3)
    assert set(stages(benches)) == {WRITTEN}


def test_read_only_node_delays_the_switch_but_a_full_one_does_not():
    benches = configured("n1", "n2")
    disk = benches["n3"].disk
    benches["n3"].node = Node("n3", cluster_of(benches.ring), WITH_ZSTD, disk, 8, "read-only")
    benches.run(3)
    assert stages(benches) == [REQUIRED, REQUIRED, CONFIGURED]
    disk.full = "full"
    benches["n3"].node = Node("n3", cluster_of(benches.ring), WITH_ZSTD, disk, 9, "full")
    benches.run(3)
    assert set(stages(benches)) == {WRITTEN}


def test_switch_survives_a_crash_and_the_removal_of_the_setting():
    benches = configured("n1", "n2", "n3")
    benches.run(1)
    for name in benches.benches:
        restart(benches, name, LZ4)
    assert set(stages(benches)) == {WRITTEN}


def test_node_with_an_empty_disk_learns_of_the_switch_before_it_serves():
    benches = configured("n1", "n2", "n3")
    benches.run(1)
    benches.down.add("n1")
    benches["n3"].disk = MemoryDisk()
    restart(benches, "n3", LZ4)
    while not benches["n3"].node.gossip.settled:
        benches.run(0.0015)
    assert benches["n3"].disk.get(ZSTD)
