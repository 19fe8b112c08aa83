"""No acknowledged write is lost when hosts or zones fail during membership and replica changes."""

from dataclasses import replace

import pytest

from dynamo.protocol.node import Node
from dynamo.simulation.network import Note
from dynamo.simulation.plan import Plan
from dynamo.simulation.run import simulate
from dynamo.simulation.world import World
from dynamo.values.domains import Domains
from tests.simulation.store import schedules
from tests.simulation.store.worlds import report

pytestmark = pytest.mark.slow


def in_domains(seed):
    return Plan.drawn(seed).in_domains()


def with_stale_replicas(seed):
    """Return a plan in which replicas miss writes, and no anti-entropy repairs them."""
    plan = Plan(seed, keys=60, operations=40, loss=0.2, cuts=6, outages=3).in_domains()
    return replace(plan, settings=replace(plan.settings, anti_entropy_s=0.0))


def shrinking(seed):
    plan = replace(with_stale_replicas(seed), lost_domains=0, changes=2, replicas=(1,))
    return replace(plan, nodes=3, hosts=3, zones=0)


def is_lost_in_a_change(run):
    notes = [e for e in run.trace if isinstance(e, Note) and "loses its disk" in e.text]
    return any(0 < note.at - at < 0.5 for note in notes for at in run.history.changed_at)


def test_losing_hosts_or_zones_or_reducing_replicas_violates_no_invariant():
    runs = [simulate(in_domains(seed)) for seed in range(1, 9)]
    runs += [simulate(shrinking(seed)) for seed in range(1, 3)]
    for run in runs:
        assert not run.violations, report(run)
    assert any(map(is_lost_in_a_change, runs))


class DoesNotCatchUp(Node):
    def __init__(self, *arguments):
        super().__init__(*arguments)
        self.gossip._catch_up = lambda partitions: None


def test_reducing_replicas_loses_writes_unless_remaining_replicas_catch_up():
    schedule = schedules.a_stale_owner_becomes_the_only_one
    assert "lost write" in schedule.broken_rules(DoesNotCatchUp)
    assert not schedule.broken_rules()


def test_a_lost_host_leaves_partitions_unknown_unless_replicas_are_spread(monkeypatch):
    monkeypatch.setattr(Domains, "crowding", lambda self, node, others: (False, 0, 0))
    monkeypatch.setattr(World, "can_lose", lambda self, names: True)

    def crowded(seed):
        # Lose only one failure domain, because otherwise all hosts might be lost.
        plan = replace(with_stale_replicas(seed), lost_domains=1)
        return replace(plan, nodes=7, hosts=3, zones=0, changes=0)

    runs = (simulate(crowded(seed)) for seed in range(1, 20))
    assert any(violation.rule == "no answer" for run in runs for violation in run.violations)
