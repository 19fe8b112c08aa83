"""No read misses a write when nodes start with empty folders and later regain their disks."""

from dataclasses import replace

import pytest

from dynamo.protocol.node import Node
from dynamo.simulation.network import Note
from dynamo.simulation.plan import Plan
from dynamo.simulation.run import simulate
from tests.simulation.store.worlds import report
from tests.support import lengths

pytestmark = pytest.mark.slow
SEEDS = range(1, 5)


def plan_with_absent_disks(seed):
    return replace(Plan(seed, nodes=4).with_absent_disks(), clients=4)


def rules_broken_by(node_type):
    for seed in SEEDS:
        yield from (
            violation.rule
            for violation in simulate(plan_with_absent_disks(seed), node_type).violations
        )


@lengths.seeds(in_ci=2, long=4)
def test_temporarily_missing_disks_violate_no_invariant(seeds):
    for run in map(simulate, map(plan_with_absent_disks, seeds)):
        assert not run.violations, report(run)
        notes = [event.text for event in run.trace if isinstance(event, Note)]
        assert notes.count("starts without its disk") == notes.count("gets its disk back") >= 2


class TakesEmptyForComplete(Node):
    def step(self, *arguments):
        self.bootstrap.give_up(list(self.bootstrap.unknown))
        return super().step(*arguments)


@pytest.mark.long
def test_writes_are_missed_if_empty_nodes_treat_their_partitions_as_complete():
    assert any(r in ("lost write", "wrong list") for r in rules_broken_by(TakesEmptyForComplete))


class DistrustsItsOwnDisk(Node):
    def __init__(self, *arguments):
        super().__init__(*arguments)
        self.gossip._start_bootstrap = self.gossip._start_rebuild


@pytest.mark.long
def test_requests_go_unanswered_if_a_remounted_disk_is_treated_as_stale():
    assert "no answer" in rules_broken_by(DistrustsItsOwnDisk)
