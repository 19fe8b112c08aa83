"""A disk scan that hits a corrupt block is never treated as complete."""

import pytest

from dynamo.disk.contract import COPIES, EXPIRIES, HINTS, INDEX, Write, key_of_copy
from dynamo.protocol.messages import DropEphemeral, ErrorReply, Get
from dynamo.simulation.faults import TOMBSTONES
from tests.simulation.store.calm_cluster import CalmCluster, named

pytestmark = pytest.mark.slow

KEYS = named("{one partition}")
BLOCK = slice(3, 6)


@pytest.mark.parametrize("damage", ["corrupt block", "missing entries"])
def test_replacement_of_a_node_with_a_damaged_index_loses_nothing(damage):
    cluster = CalmCluster(1, n=1)
    cluster.put(KEYS)
    machine = cluster.machines["n1"]
    if damage == "corrupt block":
        cluster.corrupt("n1", INDEX, BLOCK)
    else:
        machine.disk.commit([Write(key, None) for key in machine.disk_keys(INDEX)], sync=True)
    cluster.replace("n1", "n2")
    assert cluster.reaches(cluster.is_stable)
    assert cluster.keys_on("n2") == set(KEYS)


def test_partition_is_unknown_if_its_only_source_can_not_list_it():
    cluster = CalmCluster(1, n=1)
    cluster.put(KEYS)
    cluster.corrupt("n1", INDEX, slice(None))
    cluster.corrupt("n1", COPIES, BLOCK)
    cluster.replace("n1", "n2")
    assert not cluster.reaches(cluster.is_stable)
    assert cluster.machines["n2"].node.bootstrap.unknown
    assert len(cluster.keys_on("n1")) == len(KEYS) - 3


def test_ephemeral_copies_after_a_corrupt_block_are_handed_off():
    cluster = CalmCluster(1, n=1)
    cluster.put(KEYS, ephemeral=True, ttl_s=3600.0)
    lost = map(key_of_copy, cluster.corrupt("n1", COPIES, slice(3)))
    cluster.replace("n1", "n2")
    assert cluster.reaches(cluster.is_stable)
    assert cluster.keys_on("n2") == set(KEYS).difference(lost)


@pytest.mark.parametrize("restarts", [False, True])
def test_hints_after_a_corrupt_block_are_delivered(restarts):
    cluster = CalmCluster(4, anti_entropy_s=0.0)
    owner = cluster.owners(KEYS[0])[-1]
    [fallback] = set(cluster.plan.node_names).difference(cluster.owners(KEYS[0]))
    cluster.machines[owner].crash()
    cluster.put(KEYS)
    cluster.corrupt(fallback, HINTS, BLOCK)
    if restarts:
        cluster.machines[fallback].crash()
        cluster.machines[fallback].start()
    cluster.machines[owner].start()
    assert cluster.reaches(lambda: not cluster.machines[fallback].node.hints.hint_counts)
    assert len(cluster.keys_on(owner)) == len(KEYS) - 3


@pytest.mark.parametrize(
    ("index", "scrub_interval_s", "remaining"),
    [(EXPIRIES, 0.0, 3), (EXPIRIES, 20.0, 0), (TOMBSTONES, 0.0, 3)],
    ids=["expiry", "scrub", "reaper"],
)
def test_expired_values_after_a_corrupt_block_are_removed(index, scrub_interval_s, remaining):
    cluster = CalmCluster(1, n=1, reap_after_s=2.0, scrub_interval_s=scrub_interval_s)
    cluster.put(KEYS, ephemeral=index == EXPIRIES, ttl_s=5.0)
    cluster.corrupt("n1", index, BLOCK)
    assert cluster.reaches(lambda: len(cluster.keys_on("n1")) == remaining)


def test_dropping_ephemeral_keys_continues_after_a_corrupt_block():
    cluster = CalmCluster(1, n=1)
    cluster.put(KEYS, ephemeral=True, ttl_s=3600.0)
    cluster.corrupt("n1", COPIES, BLOCK)
    assert cluster.call("n1", DropEphemeral, "{one").copies == len(KEYS) - 3


def test_corrupt_copy_is_not_repaired_from_an_empty_disk():
    cluster = CalmCluster(2)
    cluster.put(["key"])
    cluster.corrupt("n1", COPIES, slice(1))
    cluster.machines["n2"].crash()
    cluster.machines["n2"].disk.restore({})
    cluster.machines["n2"].start()
    cluster.clock.run(for_s=30.0)
    assert isinstance(cluster.call("n1", Get, ("key",)), ErrorReply)
