"""A node with several corrupt blocks loses only their contents, and repairs its copies."""

import pytest

from dynamo.disk.contract import COPIES, HINTS, INDEX
from tests.simulation.store.calm_cluster import CalmCluster, named

pytestmark = pytest.mark.slow

KEYS = named("{one partition}")


def test_a_hint_between_two_corrupt_blocks_is_delivered():
    cluster = CalmCluster(4, anti_entropy_s=0.0)
    owner = cluster.owners(KEYS[0])[-1]
    [fallback] = set(cluster.plan.node_names).difference(cluster.owners(KEYS[0]))
    cluster.machines[owner].crash()
    cluster.put(KEYS)
    cluster.corrupt(fallback, HINTS, slice(2, 4))
    cluster.corrupt(fallback, HINTS, slice(5, 15))
    cluster.machines[owner].start()
    assert cluster.reaches(lambda: not cluster.machines[fallback].node.hints.hint_counts)
    assert len(cluster.keys_on(owner)) == len(KEYS) - 12


def test_the_scrub_finds_a_corrupt_copy_whose_index_entry_is_only_in_memory():
    cluster = CalmCluster(3, scrub_interval_s=20.0)
    cluster.put(KEYS)
    machine = cluster.machines["n1"]
    cluster.corrupt("n1", INDEX, slice(None))
    machine.crash()
    machine.start()
    cluster.clock.run(for_s=30.0)
    cluster.corrupt("n1", COPIES, slice(3, 6))
    assert cluster.reaches(lambda: machine.node.corruption.repaired == 3)
