"""Tests in which one disk is slow or hangs while clients update a key with conditional puts.

No request may fail or take long, and each successful update must appear in the result exactly once.
Each safeguard is removed in turn, and the simulation must detect its absence.
"""

import math
from itertools import count

import pytest

from dynamo.protocol.cluster.disk_watch import RECOVERY_S
from dynamo.protocol.messages import Condition, Envelope, ErrorReason, Item, Put
from dynamo.protocol.requests import coordinator
from dynamo.protocol.requests.conditional_put import PendingConditionalPut
from dynamo.protocol.requests.pending import PendingRequest
from dynamo.simulation.client import VirtualClient
from dynamo.simulation.history import Operation
from dynamo.simulation.plan import Plan
from dynamo.simulation.run import simulate
from dynamo.simulation.workload import REST_S
from dynamo.simulation.world import Machine
from tests.simulation.store.worlds import report
from tests.support import lengths

KEY = "key1"
FAULT_AT, FIXED_AT, END_AT = 1.5, 4.0, 8.0
RUSHES = (FAULT_AT, FIXED_AT + RECOVERY_S)
"""The times at which puts move to another owner. Clients don't pause around these times."""
RUSH_S = 0.2


class StickyClient(VirtualClient):
    """Reaches all owners, and works hardest while puts move to another owner."""

    def nodes_for(self, operation):
        return list(self._world.owners(operation.key))

    def _rest(self):
        now = self._world.clock.now
        until_rush_s = [max(at - RUSH_S / 2 - now, 0.0) for at in RUSHES if now < at + RUSH_S / 2]
        self._world.clock.after(min([0.4 * self._random.random(), *until_rush_s]), self._begin)

    def on_replies(self, replies):
        """Delay the retry of an already written put until other clients have replaced it."""
        is_written = getattr(replies[0].message, "dots", None)
        self._world.clock.after(0.4 if is_written else 0.0, super().on_replies, replies)


def updates(world, client):
    """Yield operations that append unique words to the value, as `dynamo.update` would."""
    for number in count():
        if world.clock.now > END_AT:
            return
        yield (get := Operation("get", KEY))
        if get.succeeded:
            read = get.siblings
            value = b" ".join([*read.values[:1], f"{client.name}.{number}".encode()])
            saw = tuple(version.written_at for version in read.versions)
            yield Operation("put", KEY, value, read.context, saw, condition=Condition.UNCHANGED)


def run(seed, fsync_s, machine_type=Machine):
    def work(world):
        first = world.machines[world.owners(KEY)[0]]
        world.clock.after(FAULT_AT, first.delay_fsync, fsync_s)
        world.clock.after(FIXED_AT, first.delay_fsync, 0.0)
        ids = count(1)
        clients = [StickyClient(name, world, ids, plan.pause_s) for name in plan.client_names]
        for client in clients:
            client.follow(updates(world, client))
        # The hanging commit may belong to another key, while puts to `KEY` are still reading.
        other = Put(0, (Item(world.neighbour_of(KEY, same_partition=True), b""),), 1.0)
        world.network.receivers["bystander"] = lambda reply: True
        world.clock.after(FAULT_AT, first.receive, Envelope("bystander", first.name, other))
        world.clock.run(until=lambda: all(client.has_ended() for client in clients))
        world.clock.run(for_s=REST_S)

    plan = Plan(seed, nodes=3 + seed % 2, clients=4, keys=1, patience_s=60.0, slow_disks=1)
    return simulate(plan, machine_type=machine_type, workload=work)


def problems_in(done):
    """Return the problems found in a finished run."""
    operations = done.history.operations
    puts = [op for op in operations if op.kind == "put"]
    found = {violation.rule for violation in done.violations}
    if any(not op.succeeded and op.refusal is not ErrorReason.CONFLICT for op in operations):
        found.add("a request has failed")
    if any(len(op.siblings.values) > 1 for op in operations if op.siblings):
        found.add("two puts have won")
    result = next(iter(done.copies[KEY].values())).values[0].split()
    if sorted(result) != sorted(op.value.split()[-1] for op in puts if op.succeeded):
        found.add("the result is not that of the successful puts")
    # Only requests at the start of the fault have to wait until a commit is overdue.
    if any(op.began_at > FAULT_AT + 1.0 and op.ended_at - op.began_at > 0.9 for op in operations):
        found.add("the disk is not avoided")
    return found


@pytest.mark.guarantee("a disk is slow")
@lengths.seeds(in_ci=2, long=40)
@pytest.mark.parametrize("fsync_s", [1.0, math.inf])
def test_slow_disk_does_not_block_clients_and_each_update_applies_once(fsync_s, seeds):
    for seed in seeds:
        done = run(seed, fsync_s)
        assert not problems_in(done), report(done)


def is_found(fault, fsync_s=math.inf, machine_type=Machine, first_seed=1):
    """Return whether any of 100 seeds exposes `fault`.

    `first_seed` saves time, because most seeds miss the moments in which two puts can both win.
    """
    seeds = range(first_seed, first_seed + 100)
    return any(fault in problems_in(run(seed, fsync_s, machine_type)) for seed in seeds)


class NeverOverdue(Machine):
    def make_watch(self):
        return None


@pytest.mark.slow
def test_a_node_that_does_not_time_its_commits_is_detected():
    assert is_found("a request has failed", math.inf, NeverOverdue)
    assert is_found("the disk is not avoided", 1.0, NeverOverdue)


@pytest.mark.slow
def test_false_conflict_for_an_already_applied_put_is_detected(monkeypatch):
    monkeypatch.setattr(PendingConditionalPut, "_was_replaced", lambda self, current: False)
    assert is_found("the result is not that of the successful puts")


@pytest.mark.slow
def test_node_that_continues_a_put_after_handing_it_back_is_detected(monkeypatch):
    monkeypatch.setattr(PendingConditionalPut, "give_back", PendingRequest.give_back)
    assert is_found("two puts have won", first_seed=30)


@pytest.mark.slow
def test_node_that_accepts_conditional_puts_too_soon_after_recovery_is_detected(monkeypatch):
    monkeypatch.setattr(coordinator, "HANDOVER_S", 0.0)
    assert is_found("two puts have won", first_seed=14)
