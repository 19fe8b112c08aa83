"""Tombstones are reaped, and deleted values stay deleted."""

from collections.abc import Iterator
from dataclasses import replace
from itertools import count
from typing import Any

import pytest

from dynamo.protocol.node import Node
from dynamo.protocol.repair.reaper import Reaper
from dynamo.simulation.checkers import check
from dynamo.simulation.client import VirtualClient
from dynamo.simulation.history import Operation
from dynamo.simulation.plan import Plan
from dynamo.simulation.run import Run, simulate
from dynamo.simulation.workload import read_back
from dynamo.simulation.world import World
from dynamo.simulation.writes import Violation
from dynamo.values import versions
from tests.simulation.store.broken_replicas import Resurrects
from tests.simulation.store.worlds import report
from tests.support import lengths

pytestmark = pytest.mark.slow


def soon_reaped(seed: int) -> Plan:
    return Plan.drawn(seed).soon_reaped()


class ReapsAfterAQuorum(Node):
    """Reaps a tombstone when two owners agree, instead of all."""

    def __init__(self, *arguments: Any, **extra: Any) -> None:
        super().__init__(*arguments, **extra)
        self.reaper.__class__ = QuorumReaper


class QuorumReaper(Reaper):
    def _participants(self) -> tuple[str, ...]:
        me, up = self._view.me, self._members.up
        return tuple(
            [me, *(name for name in super()._participants() if name != me and name in up)][:2]
        )


class NeverReaps(Node):
    def _tickers(self) -> tuple[Any, ...]:
        return tuple(ticker for ticker in super()._tickers() if ticker is not self.reaper)


class ServesOutdatedDisks(Node):
    def _endangers_replicas(self, ring_state: Any) -> bool:
        return False


def test_checkers_catch_a_node_that_serves_from_an_outdated_disk() -> None:
    plans = (replace(soon_reaped(seed), late_losses=1) for seed in range(1, 30))
    runs = (simulate(plan, ServesOutdatedDisks) for plan in plans)
    caught = next(run for run in runs if run.violations)
    assert "resurrected" in caught.violations[0].rule
    assert not simulate(caught.plan).violations


def has_reaped(run: Run) -> bool:
    """Return whether some deleted key has been removed entirely from an owner's disk."""
    return any(
        siblings == versions.EMPTY
        for key in {op.key for op in run.history.of_kind("delete") if op.succeeded}
        for siblings in run.copies[key].values()
    )


@lengths.seeds(in_ci=6, long=40)
def test_deleted_values_stay_deleted_after_their_tombstones_are_reaped(seeds: range) -> None:
    runs = [simulate(soon_reaped(seed)) for seed in seeds]
    for run in runs:
        assert not run.violations, report(run)
    assert sum(map(has_reaped, runs)) > len(runs) // 2
    assert not any(has_reaped(simulate(soon_reaped(seed), NeverReaps)) for seed in seeds[::4])


def delete_while_one_is_down(node_type: type[Node], ttl_s: float | None = None) -> list[Violation]:
    """Delete values while n3 is down, and return the resulting violations.

    n3 stores every value, and restarts after the tombstones are old enough to be reaped. With
    `ttl_s`, each value is replaced by a value with that time to live instead of being deleted.
    """
    plan = Plan(seed=1, keys=8, settings=replace(Plan.settings, timeout_s=0.5, reap_after_s=0.5))
    world = World(plan, node_type)
    client = VirtualClient("c1", world, count(1), pause_s=0.01)

    def script() -> Iterator[Operation]:
        for key in plan.key_names:
            yield Operation("put", key, key.encode())
        for key in plan.key_names:
            yield Operation("get", key, r=3)
        world.machines["n3"].crash()
        for key in plan.key_names:
            reading = client.readings[key]
            saw = tuple(version.written_at for version in reading.versions)
            write = Operation("delete", key, None, reading.context, saw, at_node="n1")
            if ttl_s is not None:
                write.kind, write.value, write.ttl_s = "put", b"expires", ttl_s
            yield write

    client.follow(script())
    world.clock.run(until=lambda: not client.working)
    world.clock.run(for_s=5.0)
    world.machines["n3"].start()
    world.clock.run(for_s=30.0)
    read_back(world)
    owners = {key: world.owners(key) for key in plan.key_names}
    copies = {key: world.stored_copies(key) for key in plan.key_names}
    assert all(op.succeeded for op in world.history.of_kind("put", "delete"))
    return check(world.history, owners, copies, plan.settings.w, plan.settings.reap_after_s)


def test_values_deleted_while_a_node_is_down_stay_deleted_when_it_returns() -> None:
    assert delete_while_one_is_down(Node) == []


def test_replaced_value_does_not_reappear_after_its_replacement_expires() -> None:
    assert delete_while_one_is_down(Node, ttl_s=0.5) == []
    rules = {violation.rule for violation in delete_while_one_is_down(ReapsAfterAQuorum, 0.5)}
    assert "resurrected" in rules


@pytest.mark.parametrize("node_type", [ReapsAfterAQuorum, Resurrects])
def test_a_node_that_resurrects_values_is_detected_despite_reaping(
    node_type: type[Node],
) -> None:
    rules = {violation.rule for violation in delete_while_one_is_down(node_type)}
    assert "resurrected" in rules
