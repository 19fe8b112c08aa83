"""Repair, handoff and membership changes finish although disks stay full or slow."""

import pytest

from dynamo.disk import record
from dynamo.protocol.messages import ErrorReason, Get, StoreCopies
from dynamo.protocol.repair.repairs import Repairs
from dynamo.simulation.plan import Plan
from dynamo.simulation.run import simulate
from dynamo.values.versions import EMPTY, update
from tests.simulation.store.calm_cluster import CalmCluster, named

pytestmark = pytest.mark.slow

OLD = named("old")
NEW = named("new")
PIECES = named("piece")
EPHEMERAL = {"n": 1, "ephemeral": True, "ttl_s": 3600.0}


@pytest.mark.parametrize("first", ["n1", "n2", "n3"])
def test_join_frees_space_on_nodes_that_filled_up_at_different_times(first):
    cluster = CalmCluster(3)
    cluster.put(PIECES, **EPHEMERAL)
    cluster.fill(first)
    cluster.put(NEW)
    cluster.fill("n1", "n2", "n3")
    cluster.join("n4")
    assert cluster.reaches(lambda: cluster.is_stable() and not cluster.has_stray_copies())
    for key in NEW + PIECES:
        assert any(copy.values for copy in cluster.stored_copies(key).values())


def test_empty_disk_is_rebuilt_while_another_disk_is_full():
    cluster = CalmCluster(3)
    cluster.fill("n1")
    cluster.put(NEW)
    machine = cluster.machines["n3"]
    machine.crash()
    machine.disk.restore({})
    machine.start()
    assert cluster.reaches(lambda: cluster.keys_on("n3") == set(NEW))
    assert cluster.reaches(lambda: not machine.node.bootstrap.pending)


@pytest.mark.parametrize(
    ("nodes", "also_full", "settings"),
    [(3, [], {}), (3, ["n2", "n3"], {}), (4, [], {"anti_entropy_s": 0.0, "handoff_batch": 2})],
    ids=["anti-entropy", "among full nodes", "hints"],
)
def test_full_node_receives_the_deletes_that_it_missed(nodes, also_full, settings):
    cluster = CalmCluster(nodes, **settings)
    cluster.put(OLD)
    cluster.fill("n1")
    cluster.put(NEW)
    cluster.machines["n1"].crash()
    cluster.fill(*also_full)
    cluster.put(OLD, None)
    cluster.clock.run(for_s=15.0)
    cluster.machines["n1"].start()
    assert cluster.values_on("n1", OLD)
    assert cluster.reaches(lambda: not cluster.values_on("n1", OLD + NEW))


@pytest.mark.parametrize("size_bytes", [10, 5000])
def test_expired_values_that_a_full_node_missed_are_reaped(size_bytes):
    cluster = CalmCluster(3, reap_after_s=5.0, clock_slack_s=1.0)
    cluster.put(OLD, b"a" * size_bytes, ttl_s=10.0)
    cluster.fill("n1")
    cluster.put(OLD + NEW, b"b" * size_bytes, ttl_s=10.0)
    assert cluster.reaches(lambda: not any(map(cluster.keys_on, cluster.machines)))


def test_replaced_value_on_a_full_node_does_not_reappear():
    cluster = CalmCluster(3, reap_after_s=2.0, clock_slack_s=1.0)
    cluster.put(OLD)
    cluster.fill("n1")
    cluster.put(OLD + NEW, bytes(5000), ttl_s=5.0)
    assert cluster.reaches(lambda: cluster.keys_on("n2") == set(OLD))
    cluster.machines["n1"].free_disk()
    assert cluster.reaches(lambda: not any(map(cluster.keys_on, cluster.machines)))


def test_large_expired_values_do_not_use_up_reserved_disk_space():
    cluster = CalmCluster(3)
    cluster.fill("n1")
    cluster.put(NEW, bytes(5000), ttl_s=5.0)
    assert not cluster.reaches(lambda: cluster.keys_on("n1"))


def test_leaving_node_passes_on_its_hints_for_a_full_node():
    cluster = CalmCluster(4)
    cluster.fill("n1")
    cluster.put(NEW)
    hints = set(cluster.hints())
    assert cluster.machines["n2"].node.hints.hint_counts
    cluster.replace("n2", "n5")
    assert cluster.reaches(cluster.is_stable)
    assert set(cluster.hints()) == hints


def test_slow_owner_receives_its_hints():
    cluster = CalmCluster(4)
    cluster.machines["n1"].crash()
    cluster.put(NEW)
    assert cluster.hints()
    cluster.machines["n1"].delay_fsync(3.0)
    cluster.machines["n1"].start()
    assert cluster.reaches(lambda: not cluster.hints())


def test_slow_new_owner_receives_ephemeral_copies():
    cluster = CalmCluster(1, n=1)
    cluster.put(PIECES, **EPHEMERAL)
    cluster.machines["n2"].delay_fsync(1.5)
    cluster.replace("n1", "n2")
    assert cluster.reaches(cluster.is_stable)
    assert cluster.keys_on("n2") == set(PIECES)


def test_ephemeral_copies_that_a_new_owner_refuses_are_sent_again():
    cluster = CalmCluster(1, n=2)
    cluster.put(PIECES, **EPHEMERAL)
    cluster.fill("n2")
    cluster.join("n2")
    assert cluster.reaches(cluster.is_stable)
    cluster.clock.run(for_s=20.0)
    cluster.machines["n2"].free_disk()
    assert cluster.reaches(lambda: cluster.keys_on("n2") == set(PIECES))


@pytest.mark.parametrize("reason", [ErrorReason.OVERLOADED, ErrorReason.OVERDUE])
def test_single_replica_is_kept_until_its_busy_new_owner_accepts_it(reason):
    cluster = CalmCluster(3)
    cluster.put(PIECES, **EPHEMERAL)
    receive = cluster.network.receivers["n4"]

    def refuse_copies(envelope):
        if not isinstance(envelope.message, StoreCopies):
            return receive(envelope)
        cluster.network.send(*envelope.refuse(reason))
        return True

    cluster.network.receivers["n4"] = refuse_copies
    cluster.replace("n2", "n4")
    cluster.clock.run(for_s=30.0)
    cluster.network.receivers["n4"] = receive
    assert cluster.reaches(cluster.is_stable)
    for key in PIECES:
        assert cluster.call("n1", Get, (key,), n=1).siblings[0].values


def stray_copies(*keys):
    """Return the `StoreCopies.copies` of a delayed write of `keys`."""
    return tuple((key, record.of_siblings(update(EMPTY, None, "", b"1", 1.0))) for key in keys)


def test_copy_that_all_owners_refuse_is_kept_and_holds_up_no_other_copy():
    cluster = CalmCluster(2, n=1)
    [owner] = cluster.owners("{a}")
    [other] = {"n1", "n2"} - {owner}
    cluster.call(owner, StoreCopies, stray_copies("{a}2"))
    cluster.fill(owner)
    cluster.call(other, StoreCopies, stray_copies("{a}1", "{a}2"))
    cluster.clock.run(for_s=30.0)
    assert cluster.keys_on(other) == {"{a}1"}
    cluster.machines[owner].free_disk()
    assert cluster.reaches(lambda: not cluster.has_stray_copies())
    assert cluster.keys_on(owner) == {"{a}1", "{a}2"}


def test_copy_that_arrives_during_the_hash_tree_comparison_is_handed_off():
    cluster = CalmCluster(2, n=1)
    [owner] = cluster.owners("{a}")
    [other] = {"n1", "n2"} - {owner}
    cluster.machines[owner].delay_fsync(3.0)
    cluster.call(other, StoreCopies, stray_copies("{a}1"))
    cluster.clock.run(for_s=2.0)  # the owner is now committing the first copy
    cluster.call(other, StoreCopies, stray_copies("{a}2"))
    assert cluster.reaches(lambda: not cluster.has_stray_copies())
    assert cluster.keys_on(owner) == {"{a}1", "{a}2"}


def test_simulation_detects_a_membership_change_stuck_on_a_full_node(monkeypatch):
    on_reply = Repairs.on_reply

    def count_refusals_as_incomplete(repairs, message):
        on_reply(repairs, message)
        repairs.complete &= not repairs.is_refused

    monkeypatch.setattr(Repairs, "on_reply", count_refusals_as_incomplete)
    plans = (Plan(seed, keys=30, pause_s=0.3, endless_full=2, changes=1) for seed in range(1, 20))
    assert "stuck bootstrap" in (v.rule for plan in plans for v in simulate(plan).violations)
