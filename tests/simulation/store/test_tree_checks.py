"""Hash trees match their index under faults, and the simulation detects any mismatch."""

from dataclasses import replace

import pytest

from dynamo.disk.contract import index_key
from dynamo.protocol.replica.saved_trees import SavedTrees
from dynamo.protocol.replica.trees import Trees
from dynamo.simulation.plan import Plan
from dynamo.simulation.run import simulate
from dynamo.values.hashtree import segment_of
from tests.support.lengths import first

pytestmark = pytest.mark.slow

PLAN = Plan(seed=1, nodes=4, keys=30, operations=60, restarts=8, crashes=6, full_disks=3, changes=2)


def broken_rules(plan):
    return {violation.rule for violation in simulate(plan).violations}


def finds_wrong_tree():
    return any("wrong tree" in broken_rules(replace(PLAN, seed=seed)) for seed in range(1, 11))


@pytest.mark.parametrize("seed", first(list(range(1, 21)), in_ci=2))
def test_hash_trees_stay_correct_when_hashing_spans_many_writes_and_faults(seed, monkeypatch):
    monkeypatch.setattr("dynamo.protocol.replica.trees.SLICE", 1)
    monkeypatch.setattr("dynamo.protocol.replica.trees.PAUSE_S", 0.01)
    assert not broken_rules(replace(PLAN, seed=seed, bit_flips=3).scrubbed())


def test_hash_tree_that_keeps_dropped_copies_is_detected(monkeypatch):
    def remove(trees, partition, key):
        trees._staging.delete(index_key(partition, segment_of(key), key))

    monkeypatch.setattr(Trees, "remove", remove)
    assert finds_wrong_tree()


def test_saved_hash_tree_that_misses_a_write_is_detected(monkeypatch):
    monkeypatch.setattr(SavedTrees, "save_leaves", lambda saved, partition, tree, segments: None)
    assert finds_wrong_tree()
