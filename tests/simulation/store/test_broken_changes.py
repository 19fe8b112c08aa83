"""Nodes that handle a membership change or a lost disk wrongly: the checkers detect them all."""

from collections.abc import Collection
from dataclasses import replace
from typing import Any

import pytest

from dynamo.protocol.cluster.gossip import Gossiper
from dynamo.protocol.cluster.view import View
from dynamo.protocol.messages import GetReply, ListKeysReply, PutReply
from dynamo.protocol.node import Node, Step
from dynamo.protocol.repair.ownership_handoff import OwnershipHandoff
from dynamo.protocol.replica.bootstrap import Bootstrap
from dynamo.simulation.plan import Plan
from dynamo.simulation.run import simulate
from dynamo.values.cluster import ClusterState, RingState
from tests.simulation.store import schedules
from tests.support import lengths


def changing(seed: int) -> Plan:
    """Successive membership changes, and clients that write meanwhile."""
    return replace(Plan.drawn(seed), changes=4, keys=30, operations=60, pause_s=0.1)


def hurried(seed: int) -> Plan:
    """The same with many writers that hardly pause, so errors of a change soon affect a write."""
    return replace(changing(seed), clients=6, operations=100, pause_s=0.02)


def restoring(seed: int) -> Plan:
    """Disks are restored from old copies, while other nodes miss much."""
    plan = replace(changing(seed), nodes=3, changes=0, old_disks=9, cuts=9)
    return replace(plan, settings=replace(plan.settings, anti_entropy_s=0.0))


class OneRingView(View):
    """Uses the ring for reads, and ignores the other one."""

    def _apply(self, ring_state: RingState) -> None:
        super()._apply(ring_state)
        self.rings = (self.ring,)


class WritesInOneRing(Node):
    """Needs a quorum of the old owners until all are complete, and then one of the new owners."""

    def __init__(self, *arguments: Any) -> None:
        super().__init__(*arguments)
        self.view.__class__ = OneRingView
        self.view.change(self.view.cluster)


class HastyBootstrap(Bootstrap):
    @property
    def pending(self) -> Collection[int]:
        return ()

    def is_complete(self, partition: int) -> bool:
        return True


class ReadsDuringBootstrap(Node):
    """Considers a new partition complete immediately."""

    def __init__(self, *arguments: Any) -> None:
        super().__init__(*arguments)
        self.bootstrap.__class__ = HastyBootstrap


class LazyGossiper(Gossiper):
    def _is_ready(self, cluster: ClusterState) -> bool:
        return False


class IsNeverReady(Node):
    """Never reports that its bootstrap is complete."""

    def __init__(self, *arguments: Any) -> None:
        super().__init__(*arguments)
        self.gossip.__class__ = LazyGossiper


class LazyHandoff(OwnershipHandoff):
    def _refresh(self, now: float) -> None:
        super()._refresh(now)
        self.unowned = {}


class KeepsUnownedCopies(Node):
    """Never drops copies that belong to other nodes now."""

    def __init__(self, *arguments: Any) -> None:
        super().__init__(*arguments)
        self.ownership.__class__ = LazyHandoff


class TrustsItsOldDisk(Node):
    """Ignores that other members know a later incarnation of it."""

    def __init__(self, *arguments: Any) -> None:
        super().__init__(*arguments)
        self.gossip._start_rebuild = lambda partitions: None


class AnswersNoClient(Node):
    """Handles all requests, but drops the replies to clients."""

    def step(self, *arguments: Any) -> Step:
        step = super().step(*arguments)
        told = (PutReply, GetReply, ListKeysReply)
        return step._replace(
            envelopes=[e for e in step.envelopes if not isinstance(e.message, told)]
        )


FIRST_SEEDS: dict[type[Node], int] = {
    WritesInOneRing: 2,
    ReadsDuringBootstrap: 106,
    TrustsItsOldDisk: 6,
}
"""Seeds that detect the rarest faults; the search continues from there."""
BROKEN = [
    ("lost write", WritesInOneRing, hurried),
    ("lost write", ReadsDuringBootstrap, changing),
    ("unfinished change", IsNeverReady, changing),
    ("misplaced copy", KeepsUnownedCopies, changing),
    ("lost write", TrustsItsOldDisk, restoring),
    ("no answer", AnswersNoClient, Plan.drawn),
]
SCRIPTED = {
    WritesInOneRing: ("lost write", schedules.a_write_follows_the_bootstrap),
    ReadsDuringBootstrap: ("lost write", schedules.new_members_are_a_quorum),
    KeepsUnownedCopies: ("misplaced copy", schedules.new_members_are_a_quorum),
}
"""Faults that a script provokes. CI searches random plans only for the others."""


@pytest.mark.parametrize("node_type", SCRIPTED, ids=lambda node_type: node_type.__name__)
def test_a_schedule_shows_the_fault(node_type: type[Node]) -> None:
    rule, schedule = SCRIPTED[node_type]
    assert rule in schedule.broken_rules(node_type)


def test_a_correct_node_passes_the_schedule() -> None:
    assert not schedules.new_members_are_a_quorum.broken_rules()
    assert not schedules.a_write_follows_the_bootstrap.broken_rules()


@pytest.mark.max_cases(slow=1)
@pytest.mark.slow
@pytest.mark.parametrize(
    ("rule", "node_type", "world"),
    [
        pytest.param(
            rule, node, world, id=node.__name__, marks=[pytest.mark.long] * (node in SCRIPTED)
        )
        for rule, node, world in BROKEN
    ],
)
def test_a_broken_node_is_detected(rule: str, node_type: type[Node], world: Any) -> None:
    first = FIRST_SEEDS.get(node_type, 1)
    for seed in range(first, first + 200):
        if any(v.rule == rule for v in simulate(world(seed), node_type).violations):
            return
    pytest.fail(f"no {rule!r} in 200 seeds, although the node is broken on purpose")


@pytest.mark.max_cases(slow=1)
@lengths.seeds(in_ci=3, long=10)
@pytest.mark.parametrize("world", [changing, restoring])
def test_a_correct_node_breaks_no_rule_there(world: Any, seeds: range) -> None:
    for seed in seeds:
        run = simulate(world(seed))
        assert not run.violations, (run.summary, *map(str, run.violations[:5]))
