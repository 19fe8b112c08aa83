"""Several nodes start with empty folders, and their disks return: no read misses a write."""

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


def absent(seed):
    return replace(Plan(seed, nodes=4).with_absent_disks(), clients=4)


def rules_broken_by(node_type):
    for seed in SEEDS:
        yield from (violation.rule for violation in simulate(absent(seed), node_type).violations)


@lengths.seeds(in_ci=2, long=4)
def test_no_rule_is_broken(seeds):
    for run in map(simulate, map(absent, seeds)):
        assert not run.violations, report(run)
        notes = [event.text for event in run.trace if isinstance(event, Note)]
        assert notes.count("starts without its disk") == notes.count("gets its disk back") >= 2


class TakesEmptyForComplete(Node):
    def step(self, *arguments):
        self.bootstrap.give_up(list(self.bootstrap.unknown))
        return super().step(*arguments)


@pytest.mark.long
def test_writes_are_missed_if_empty_owners_call_their_partitions_complete():
    assert any(r in ("lost write", "wrong list") for r in rules_broken_by(TakesEmptyForComplete))


class DistrustsItsOwnDisk(Node):
    def __init__(self, *arguments):
        super().__init__(*arguments)
        self.gossip._start_bootstrap = self.gossip._start_rebuild


@pytest.mark.long
def test_partitions_stay_unknown_if_a_disk_that_returns_counts_as_an_old_copy():
    assert "no answer" in rules_broken_by(DistrustsItsOwnDisk)
