"""A node refuses a disk that could bring deleted values back, before it shares any copy."""

from dataclasses import replace
from itertools import count

import pytest

from dynamo.disk.contract import MemoryDisk
from dynamo.protocol.messages import OPERATORS, Envelope, FetchCopies, Get, Gossip, Item, Put
from dynamo.protocol.node import Node
from tests.dynamo.protocol.bench import cluster_of, key_owned_by
from tests.dynamo.protocol.benches import COMPARING, Benches, version

pytestmark = pytest.mark.slow

SETTINGS = replace(COMPARING, gossip_s=1.0, anti_entropy_s=1.0, timeout_s=1.0, reap_after_s=2.0)


class Cluster(Benches):
    """Three nodes that have deleted `key` and reaped its tombstone, without a restart.

    `old_disks` are snapshots from before the delete.
    """

    def __init__(self):
        super().__init__(3, SETTINGS)
        self._incarnations = count(2)
        self.run(2.0)
        self.key = key_owned_by(self.ring, "n1")
        self.hold(self.key, version("deleted"), *self.benches)
        self.old_disks = {name: bench.disk.snapshot() for name, bench in self.benches.items()}
        self.send("n1", Put(1, (Item(self.key, None),), written_at=2.0))
        self.run(9.0)
        assert self.holders() == []

    def start(self, name, snapshot=None, **flags):
        bench = self[name]
        if snapshot is not None:
            bench.disk = MemoryDisk()
            bench.disk.restore(snapshot)
        vars(bench.disk).update(flags)
        bench.node = Node(
            name, cluster_of(self.ring), SETTINGS, bench.disk, next(self._incarnations)
        )
        self.down.discard(name)

    def holders(self):
        return [name for name in self.benches if self.copies(name)]

    def refusing(self):
        return [name for name, bench in self.benches.items() if bench.node.gossip.has_refused]


@pytest.fixture
def cluster():
    return Cluster()


def test_snapshot_of_a_running_node_is_refused_at_each_start(cluster):
    for snapshot in cluster.old_disks["n1"], None:
        cluster.start("n1", snapshot)
        cluster.run(4.0)
        assert cluster.refusing() == cluster.holders() == ["n1"]


@pytest.mark.parametrize("gossip_is_late", [False, True])
def test_old_disk_that_has_served_alone_shares_no_copy_when_the_others_start(
    cluster, gossip_is_late
):
    cluster.down = {"n2", "n3"}
    cluster.start("n1", cluster.old_disks["n1"])
    cluster.run(8.0)
    assert cluster["n1"].node.gossip.settled

    def is_gossip_of_n1(envelope):
        return "n1" in (envelope.sender, envelope.receiver) and (
            type(envelope.message).__name__.startswith((Gossip.__name__, "Rumour"))
        )

    if gossip_is_late:
        cluster.drops = is_gossip_of_n1
    cluster.start("n2")
    cluster.start("n3")
    for number in range(2, 14):  # each get could repair the other replicas
        cluster.send(f"n{number % 3 + 1}", Get(number, (cluster.key,), r=3))
        cluster.run(0.4)
    cluster.drops = lambda envelope: False
    cluster.run(2.0)
    assert cluster.refusing() == cluster.holders() == ["n1"]


def test_two_old_disks_are_refused_although_they_agree_with_each_other(cluster):
    cluster.down = {"n3"}
    for name in "n1", "n2":
        cluster.start(name, cluster.old_disks[name])
    cluster.run(3.0)
    cluster.start("n3")
    cluster.run(4.0)
    assert cluster.refusing() == cluster.holders() == ["n1", "n2"]


def test_lost_log_is_refused_without_asking_a_member(cluster):
    cluster.down = {"n2", "n3"}
    cluster.start("n1", cluster.old_disks["n1"], is_outdated=True, needs_rebuild=True)
    assert cluster.refusing() == ["n1"]
    assert cluster["n1"].step() == ([], False, [])


def test_outdated_disk_without_records_is_rebuilt(cluster):
    cluster.hold("live", version("kept"), "n2", "n3")
    cluster.start("n1", is_outdated=True, needs_rebuild=True)
    cluster.run(4.0)
    assert cluster.refusing() == []
    assert cluster["n1"].copy("live").values == (b"kept",)


def test_accepted_disk_spreads_its_records(cluster):
    cluster.start("n1", cluster.old_disks["n1"], accepts_outdated=True)
    cluster.run(4.0)
    assert (cluster.refusing(), cluster.holders()) == ([], ["n1", "n2", "n3"])


def test_power_failure_of_all_nodes_is_no_reason_to_refuse(cluster):
    cluster.hold("live", version("kept"), *cluster.benches)
    for ran_s in 0.0, 0.001, 0.002, 0.003, 0.1, 3.0:
        for name, bench in cluster.benches.items():
            bench.disk.crash()
            cluster.start(name)
        cluster.run(ran_s)
        assert cluster.refusing() == []


def test_operator_can_inspect_a_node_that_has_started_alone(cluster):
    cluster.down = {"n2", "n3"}
    cluster.start("n1", cluster.old_disks["n1"])
    cluster.run(8.0)
    senders = "n2", f"{OPERATORS}1"
    requests = (Envelope(sender, "n1", FetchCopies(1, (cluster.key,))) for sender in senders)
    sent = cluster["n1"].step(*requests).envelopes
    answered = [envelope.receiver for envelope in sent if hasattr(envelope.message, "siblings")]
    assert answered == [f"{OPERATORS}1"]
