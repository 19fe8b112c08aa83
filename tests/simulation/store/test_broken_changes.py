"""The checkers detect nodes that mishandle a membership change or a lost disk."""

from collections.abc import Collection, Iterator
from dataclasses import replace
from typing import Any

import pytest

from dynamo.protocol.cluster.gossip import Gossiper
from dynamo.protocol.cluster.view import View
from dynamo.protocol.messages import Envelope, GetReply, ListKeysReply, PutReply
from dynamo.protocol.node import Node, StepResult
from dynamo.protocol.repair.ownership_handoff import OwnershipHandoff
from dynamo.protocol.replica.bootstrap import Bootstrap
from dynamo.simulation.plan import Plan
from dynamo.simulation.run import simulate
from dynamo.values.cluster import ClusterState, RingState
from tests.simulation.store import schedules
from tests.support import lengths

pytestmark = pytest.mark.slow


def changing(seed: int) -> Plan:
    """Return a plan in which clients write during successive membership changes."""
    return replace(Plan.drawn(seed), changes=4, keys=30, operations=60, pause_s=0.1)


def hurried(seed: int) -> Plan:
    """Return a plan with membership changes and many fast writers, which expose bugs sooner."""
    return replace(changing(seed), clients=6, operations=100, pause_s=0.02)


def restoring(seed: int) -> Plan:
    """Return a plan in which disks are restored from old copies while other nodes miss writes."""
    plan = replace(changing(seed), nodes=3, changes=0, old_disks=9, cuts=9)
    return replace(plan, settings=replace(plan.settings, anti_entropy_s=0.0))


class OneRingView(View):
    """A view that uses only the read ring during a membership change."""

    def _apply(self, ring_state: RingState) -> None:
        super()._apply(ring_state)
        self.rings = (self.ring,)


class WritesInOneRing(Node):
    """Writes to a quorum of the old owners until bootstrap ends, then only of the new owners."""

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
    def _find_unowned(self) -> Iterator[int]:
        return iter(())  # or a leaving node would find and forget its copies endlessly

    def _work(self, now: float) -> list[Envelope]:
        self.unowned = {}
        return []


class KeepsUnownedCopies(Node):
    """Never drops copies that belong to other nodes now."""

    def __init__(self, *arguments: Any) -> None:
        super().__init__(*arguments)
        self.ownership.__class__ = LazyHandoff


class TrustsItsOldDisk(Node):
    """Trusts its restored disk, although other members know a later incarnation of the node."""

    def __init__(self, *arguments: Any) -> None:
        super().__init__(*arguments)
        self.gossip._start_rebuild = lambda partitions: None


class AnswersNoClient(Node):
    """Handles all requests, but drops the replies to clients."""

    def step(self, *arguments: Any) -> StepResult:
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
"""The first seed to try for each bug that only a few seeds expose."""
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
"""The bugs that a scripted run exposes. CI searches random plans only for the other bugs."""


@pytest.mark.parametrize("node_type", SCRIPTED, ids=lambda node_type: node_type.__name__)
def test_scripted_run_exposes_a_membership_change_bug(node_type: type[Node]) -> None:
    rule, schedule = SCRIPTED[node_type]
    assert rule in schedule.broken_rules(node_type)


def test_correct_node_passes_the_scripted_membership_changes() -> None:
    assert not schedules.new_members_are_a_quorum.broken_rules()
    assert not schedules.a_write_follows_the_bootstrap.broken_rules()


@pytest.mark.max_cases(slow=1)
@pytest.mark.parametrize(
    ("rule", "node_type", "world"),
    [
        pytest.param(
            rule, node, world, id=node.__name__, marks=[pytest.mark.long] * (node in SCRIPTED)
        )
        for rule, node, world in BROKEN
    ],
)
def test_random_runs_detect_a_node_that_mishandles_membership_or_recovery(
    rule: str, node_type: type[Node], world: Any
) -> None:
    first = FIRST_SEEDS.get(node_type, 1)
    for seed in range(first, first + 200):
        if any(v.rule == rule for v in simulate(world(seed), node_type).violations):
            return
    pytest.fail(f"no {rule!r} in 200 seeds, although the node is broken on purpose")


@pytest.mark.max_cases(slow=1)
@lengths.seeds(in_ci=3, long=10)
@pytest.mark.parametrize("world", [changing, restoring])
def test_membership_changes_and_restored_disks_violate_no_invariant(
    world: Any, seeds: range
) -> None:
    for seed in seeds:
        run = simulate(world(seed))
        assert not run.violations, (run.summary, *map(str, run.violations[:5]))
