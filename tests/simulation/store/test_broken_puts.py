"""The checkers detect nodes that mishandle expiry, ephemeral values or conditional puts."""

import math
from collections.abc import Callable, Iterable
from dataclasses import replace
from typing import Any

import msgspec
import pytest

from dynamo.disk.record import Copy
from dynamo.protocol.messages import Condition, Envelope, Item, Put
from dynamo.protocol.node import Node
from dynamo.protocol.replica.expiry import Expiry
from dynamo.protocol.replica.replica import Replica
from dynamo.protocol.requests import conditional_put
from dynamo.simulation.plan import Plan
from dynamo.simulation.run import Run, simulate
from dynamo.values import versions
from tests.simulation.store import schedules
from tests.support import lengths

pytestmark = pytest.mark.slow


class ShowsExpiredValues(Node):
    """Reads with a clock that is far behind."""

    def __init__(self, *arguments: Any) -> None:
        super().__init__(*arguments)
        node = self.coordinator._node
        self.coordinator._node = node._replace(wall=lambda: 0.0)


class HidesValuesTooEarly(Node):
    """Reads with a clock that is ahead."""

    def __init__(self, *arguments: Any) -> None:
        super().__init__(*arguments)
        node = self.coordinator._node
        self.coordinator._node = node._replace(wall=lambda: self.wall + 30.0)


class BrokenExpiry(Node):
    expiry_type: type[Expiry] = Expiry

    def __init__(self, *arguments: Any) -> None:
        super().__init__(*arguments)
        self.expiry.__class__ = self.expiry_type


class LazyExpiry(Expiry):
    def tick(self, now: float) -> Iterable[Envelope]:
        return ()

    def next_wake(self) -> float:
        return math.inf


class NeverDrops(BrokenExpiry):
    """Keeps expired copies."""

    expiry_type = LazyExpiry


class HastyExpiry(Expiry):
    """Drops copies that have not expired."""

    def note(self, when: float, partition: int, key: str) -> None:
        super().note(when - 60.0, partition, key)

    def _drop_if_due(self, disk_key: bytes, due_by: float) -> None:
        super()._drop_if_due(disk_key, due_by + 60.0)


class DropsTooEarly(BrokenExpiry):
    expiry_type = HastyExpiry


class UnguardedReplica(Replica):
    """Omits the tombstone that is needed when a new value expires before the value it replaces."""

    def _updated(self, copy: Copy, item: Item, put: Put) -> Copy:
        written = super()._updated(copy, item, put)
        kept = tuple(v for v in written.siblings.versions if v.value is not None or not item.value)
        return Copy(written.actor, written.siblings._replace(versions=kept))


class WritesNoTombstones(Node):
    def __init__(self, *arguments: Any) -> None:
        super().__init__(*arguments)
        self.replica.__class__ = UnguardedReplica


class IgnoresExpiry(Node):
    """Writes values without their expiry."""

    def step(self, envelopes: Iterable[Envelope], *times: float) -> Any:
        return super().step(map(self._without_expiry, envelopes), *times)

    def _without_expiry(self, envelope: Envelope) -> Envelope:
        put = envelope.message
        if not isinstance(put, Put) or not put.expires_at:
            return envelope
        return msgspec.structs.replace(
            envelope, message=msgspec.structs.replace(put, expires_at=0.0)
        )


class IgnoresConditions(Node):
    """Puts without checking the condition."""

    def step(self, envelopes: Iterable[Envelope], *times: float) -> Any:
        return super().step(map(self._without_condition, envelopes), *times)

    def _without_condition(self, envelope: Envelope) -> Envelope:
        put = envelope.message
        if not isinstance(put, Put):
            return envelope
        return msgspec.structs.replace(
            envelope, message=msgspec.structs.replace(put, condition=Condition.NONE)
        )


class ReadsOnlyLocally(conditional_put.PendingConditionalPut):
    """Checks the condition with the local copy alone."""

    def __init__(self, ctx: Any, n: int, r: int, read_at: float) -> None:
        super().__init__(ctx, n, 1, read_at=read_at)


class ReadsOnce(conditional_put.PendingConditionalPut):
    """Does not reread the local copy after the other replicas have answered."""

    _has_read = False

    def _read_local(self) -> bool:
        has_read, self._has_read = self._has_read, True
        return has_read or super()._read_local()


class ConflictsWithItself(conditional_put.PendingConditionalPut):
    """Mistakes the versions from its own earlier tries for another writer's versions."""

    def _is_own(self, version: versions.Version) -> bool:
        return False

    def _was_replaced(self, current: object) -> bool:
        return False


def ephemeral(seed: int) -> Plan:
    """Return a plan in which most values expire and all clocks are correct."""
    return replace(
        Plan.drawn(seed), ephemeral_keys=2, expiring=0.5, clock_jumps=0, conditional=0.0, changes=0
    )


def ephemeral_without_crashes(seed: int) -> Plan:
    """Return a plan without crashes, so that a value may disappear only by expiring."""
    return replace(ephemeral(seed), crashes=0, blackouts=0, outages=0)


def partitioned(seed: int) -> Plan:
    """Return a plan in which nodes miss many writes to few keys, and only reads repair them."""
    return replace(
        ephemeral_without_crashes(seed),
        nodes=3,
        clients=6,
        keys=1,
        ephemeral_keys=1,
        operations=60,
        pause_s=0.02,
        cuts=10,
        splits=10,
        bit_flips=0,
        changes=0,
        faults_last_s=10.0,
        settings=replace(Plan.settings, anti_entropy_s=0.0),
    )


def conditional(seed: int) -> Plan:
    """Return a plan in which most puts are conditional."""
    return replace(Plan.drawn(seed), conditional=0.9, expiring=0.3, bit_flips=0, clock_jumps=0)


def colliding(seed: int) -> Plan:
    """Return a plan with many concurrent conditional puts to one key."""
    return replace(conditional(seed), keys=1, ephemeral_keys=0, nodes=3, clients=6, pause_s=0.005)


def missing(seed: int) -> Plan:
    """Return a plan in which nodes miss many writes, and only reads repair them."""
    return replace(
        colliding(seed),
        keys=10,
        cuts=10,
        splits=10,
        changes=0,
        faults_last_s=5.0,
        settings=replace(Plan.settings, anti_entropy_s=0.0),
    )


def without_conflicts(seed: int) -> Plan:
    """Return a plan with duplicated requests, and enough keys that puts seldom conflict."""
    return replace(conditional(seed), keys=200, duplication=0.3, ephemeral_keys=0)


SCRIPTED = pytest.mark.long
"""Keeps a random search out of CI, where a scripted run already exposes the same bug."""

BROKEN = [
    ("expired value", ShowsExpiredValues, ephemeral),
    ("hidden value", HidesValuesTooEarly, ephemeral),
    ("leftover", NeverDrops, ephemeral),
    ("lost write", DropsTooEarly, ephemeral_without_crashes),
    pytest.param("resurrected", WritesNoTombstones, partitioned, marks=SCRIPTED),
    ("invented value", IgnoresExpiry, ephemeral),
    ("condition overlooked", IgnoresConditions, conditional),
    ("both succeeded", IgnoresConditions, conditional),
    ("refused for nothing", ShowsExpiredValues, conditional),
]

BROKEN_PUTS = [
    pytest.param("condition overlooked", ReadsOnlyLocally, missing, marks=SCRIPTED),
    ("both succeeded", ReadsOnce, colliding),
    ("refused for nothing", ConflictsWithItself, without_conflicts),
]
FIRST_SEEDS = {WritesNoTombstones: 33, ReadsOnlyLocally: 9, ReadsOnce: 26}
"""The first seed to try for each bug that only a few seeds expose."""


def name_of(part: Any) -> str:
    return part if isinstance(part, str) else part.__name__


@pytest.mark.max_cases(slow=1)
@pytest.mark.parametrize(("rule", "node_type", "world"), BROKEN, ids=name_of)
def test_node_that_mishandles_expiry_or_conditions_is_detected(
    rule: str, node_type: type[Node], world: Callable[[int], Plan]
) -> None:
    expect_violation(
        rule, lambda seed: simulate(world(seed), node_type), FIRST_SEEDS.get(node_type, 1)
    )


@pytest.mark.max_cases(slow=1)
@pytest.mark.parametrize(("rule", "put_type", "world"), BROKEN_PUTS, ids=name_of)
def test_a_broken_conditional_put_is_detected(
    rule: str,
    put_type: type[conditional_put.PendingConditionalPut],
    world: Callable[[int], Plan],
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr("dynamo.protocol.requests.coordinator.PendingConditionalPut", put_type)
    expect_violation(rule, lambda seed: simulate(world(seed)), FIRST_SEEDS.get(put_type, 1))


def test_replaced_value_reappears_unless_a_tombstone_outlives_it() -> None:
    schedule = schedules.a_stale_copy_outlives_the_value_that_replaced_it
    assert not schedule.broken_rules()
    assert "resurrected" in schedule.broken_rules(WritesNoTombstones)


def test_conditional_put_misses_a_conflict_unless_it_reads_a_quorum(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    schedule = schedules.a_node_that_missed_a_key_is_asked_to_create_it
    assert not schedule.broken_rules()
    monkeypatch.setattr(
        "dynamo.protocol.requests.coordinator.PendingConditionalPut", ReadsOnlyLocally
    )
    assert "condition overlooked" in schedule.broken_rules()


def expect_violation(rule: str, run: Callable[[int], Run], first: int) -> None:
    for seed in range(first, first + 200):
        if any(violation.rule == rule for violation in run(seed).violations):
            return
    pytest.fail(f"no {rule!r} in 200 seeds, although the node is broken on purpose")


@pytest.mark.max_cases(slow=1)
@lengths.seeds(in_ci=2, long=8)
@pytest.mark.parametrize(
    "world", [ephemeral_without_crashes, partitioned, colliding, missing, without_conflicts]
)
def test_correct_node_violates_no_expiry_or_conditional_put_invariant(
    world: Callable[[int], Plan], seeds: range
) -> None:
    for seed in seeds:
        run = simulate(world(seed))
        assert not run.violations, (run.summary, *map(str, run.violations[:5]))


@pytest.mark.long
@lengths.seeds(in_ci=4, long=10)
def test_simulation_exercises_expiry_and_conditional_puts_without_violations(seeds: range) -> None:
    runs = [simulate(world(seed)) for world in (ephemeral, conditional) for seed in seeds]
    for run in runs:
        assert not run.violations, (run.summary, *map(str, run.violations[:5]))
    operations = [operation for run in runs for operation in run.history.operations]
    assert sum(op.ephemeral and op.succeeded for op in operations) > 20 * len(seeds)
    for condition in (Condition.ABSENT, Condition.UNCHANGED):
        ended = [op for op in operations if op.condition is condition]
        assert any(op.succeeded for op in ended)
        assert any(op.refusal == "conflict" for op in ended)
    shown = [v for op in operations if op.siblings for v in op.siblings.versions if v.expires_at]
    assert any(version.value is None for version in shown)
    assert any(version.value is not None for version in shown)
