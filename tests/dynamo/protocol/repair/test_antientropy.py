"""Anti-entropy repairs missed writes without client reads (Dynamo paper, section 4.7)."""

from dataclasses import replace

import pytest

from dynamo.disk.contract import BOOTSTRAPS, COPIES, Write, copy_key, index_key
from dynamo.protocol.messages import (
    Envelope,
    ErrorReason,
    ErrorReply,
    FetchCopies,
    FetchCopiesReply,
    Get,
    GetReply,
    GetTreeRoots,
    GetTreeRootsReply,
    Item,
    ListCopies,
    ListCopiesReply,
    ListSegments,
    ListSegmentsReply,
    Put,
    StoreCopies,
    StoreCopiesReply,
)
from dynamo.protocol.repair.exchange import ENTRIES_LIMIT, SEGMENTS_LIMIT
from dynamo.protocol.repair.repairs import WINDOW_BYTES
from dynamo.simulation.tree_checks import fresh_tree
from dynamo.values.hashtree import segment_of
from dynamo.values.ring import Ring
from dynamo.values.versions import Siblings, reconcile, update, values_bytes
from tests.dynamo.protocol.bench import SETTINGS, Bench
from tests.dynamo.protocol.benches import COMPARING, Benches, version
from tests.dynamo.protocol.records import store_copies

ROUND_S = 15.0
"""Enough time for every pair of nodes to compare their data once."""


def keys_of(ring: Ring, partition: int, count: int) -> list[str]:
    keys = (f"key {number}" for number in range(100_000))
    found = (key for key in keys if ring.partition_of(key) == partition)
    return [next(found) for _ in range(count)]


def agree(benches: Benches, *names: str) -> bool:
    held = [benches.copies(name) for name in names or benches.ring.members]
    return all(copies == held[0] for copies in held)


# Anti-entropy rounds -----------------------------------------------------------------------------


@pytest.mark.slow
@pytest.mark.guarantee("a replica missed writes")
def test_anti_entropy_repairs_missed_writes_without_reads() -> None:
    benches = Benches()
    for number in range(100):
        names = [("n1",), ("n2", "n3"), ("n3",), ("n1", "n2", "n3")][number % 4]
        benches.hold(f"key {number}", version("v"), *names)
    assert not agree(benches)
    benches.run(ROUND_S)
    assert agree(benches)
    assert len(benches.copies("n1")) == 100
    assert sum(bench.node.antientropy.repaired for bench in benches.benches.values()) >= 125


def test_copies_that_differ_on_both_sides_are_merged_on_both() -> None:
    benches = Benches()
    one, other = version("1", "n1-1-1"), version("2", "n2-1-1")
    benches.hold("colour", one, "n1")
    benches.hold("colour", other, "n2")
    benches.run(ROUND_S)
    for name in benches.ring.members:
        assert benches[name].copy("colour") == reconcile([one, other])


def test_anti_entropy_does_not_resurrect_a_deleted_value() -> None:
    benches = Benches()
    old = version("old")
    deleted = update(old, old.context, "n2-1-1", None, 2.0)
    benches.hold("colour", old, "n1")
    benches.hold("colour", deleted, "n2", "n3")
    benches.run(ROUND_S)
    assert [benches[name].copy("colour") for name in benches.ring.members] == [deleted] * 3


def test_identical_replicas_exchange_only_tree_roots() -> None:
    benches = Benches()
    for number in range(50):
        benches.hold(f"key {number}", version("v"), "n1", "n2", "n3")
    benches.run(ROUND_S)
    assert set(benches.carried) == {"GetTreeRoots", "GetTreeRootsReply"}


@pytest.mark.slow
def test_anti_entropy_traffic_depends_on_differences_not_on_data_size() -> None:
    benches = Benches()
    for number in range(500):
        benches.hold(f"key {number}", version("v"), "n1", "n2", "n3")
    benches.hold("key 7", update(version("v"), {}, "n1-1-1", b"w", 2.0), "n1")
    benches.run(ROUND_S)
    assert agree(benches)
    listed = [e.message for e in benches.seen if isinstance(e.message, ListSegmentsReply)]
    assert sum(len(entries) for list_ in listed for _, entries in list_.segments) <= 3 * len(listed)
    assert 1 <= benches.carried["FetchCopies"] + benches.carried["StoreCopies"] <= 6


def test_recovered_node_is_repaired_before_the_next_scheduled_round() -> None:
    benches = Benches(settings=replace(COMPARING, anti_entropy_s=1000.0))
    benches.run(1.0)
    benches.down.add("n3")
    benches.hold("colour", version("v"), "n1", "n2")
    benches.send("n1", Put(1, (Item("colour", b"v"),), 1.0))
    benches.run(5.0)
    benches.down.clear()
    benches.run(5.0)
    assert agree(benches)


def test_recent_missed_write_is_repaired_when_hash_trees_already_exist() -> None:
    benches = Benches(settings=replace(COMPARING, anti_entropy_s=1000.0))
    for name, peer in (("n1", "n2"), ("n2", "n1"), ("n3", "n1")):
        benches.send(name, GetTreeRoots(1, tuple(range(8)), 1000.0), sender=peer)
    benches.run(1.0)  # the nodes build their hash trees
    benches.down.add("n3")
    benches.send("n1", Put(1, (Item("colour", b"v"),), 1.0))
    benches.run(5.0)
    benches.down.clear()
    benches.run(5.0)
    assert agree(benches)


def test_without_anti_entropy_nothing_is_compared() -> None:
    benches = Benches(settings=SETTINGS)
    benches.hold("colour", version("v"), "n1")
    benches.run(100.0)
    assert benches.carried == {}


def test_each_pair_of_nodes_compares_once_per_anti_entropy_period() -> None:
    benches = Benches()
    benches.run(100.0)
    assert 55 <= benches.carried["GetTreeRoots"] <= 70  # 6 ordered node pairs times 10 periods


# Batched repairs ---------------------------------------------------------------------------------


def hold_in_one_partition(benches: Benches, count: int, *names: str) -> list[str]:
    keys = keys_of(benches.ring, 3, count)
    for key in keys:
        benches.hold(key, version("v"), *names)
    return keys


def two_benches() -> Benches:
    """Return a two-node cluster in which only n1 starts comparisons."""
    benches = Benches(2, settings=replace(COMPARING, n=2, w=1, r=1))
    benches.drops = not_from_n1
    return benches


def not_from_n1(envelope: Envelope) -> bool:
    return isinstance(envelope.message, GetTreeRoots) and envelope.sender != "n1"


def repair_message_count(benches: Benches) -> int:
    """Return the number of messages that stored or requested copies."""
    return benches.carried["FetchCopies"] + benches.carried["StoreCopies"]


@pytest.mark.slow
@pytest.mark.parametrize("name", ["n1", "n2"])
def test_hundreds_of_missing_keys_are_repaired_in_a_few_messages(name: str) -> None:
    """Node n1 pushes the keys that n2 lacks, and fetches the keys that only n2 stores."""
    benches = two_benches()
    hold_in_one_partition(benches, 300, name)
    benches.run(ROUND_S)
    assert agree(benches)
    assert 3 <= repair_message_count(benches) <= 8
    assert benches["n1"].node.antientropy.repaired == 300


@pytest.mark.slow
def test_hundreds_of_conflicting_copies_are_merged_in_a_few_messages() -> None:
    benches = two_benches()
    one, other = version("1", "n1-1-1"), version("2", "n2-1-1")
    keys = keys_of(benches.ring, 3, 300)
    for key in keys:
        benches.hold(key, one, "n1")
        benches.hold(key, other, "n2")
    benches.run(ROUND_S)
    assert agree(benches)
    assert benches["n1"].copy(keys[0]) == reconcile([one, other])
    assert 6 <= repair_message_count(benches) <= 16


def damage(benches: Benches, name: str, keys: list[str]) -> None:
    places = [copy_key(3, key) for key in keys]
    benches[name].disk.commit([Write(place, b"rubbish") for place in places], sync=True)


@pytest.mark.slow
@pytest.mark.parametrize("damaged", ["n1", "n2"])
def test_corrupt_copies_on_the_sender_do_not_block_other_repairs(damaged: str) -> None:
    """Corrupt copies are skipped both when n1 fetches from n2 and when n1 pushes to n2."""
    benches = two_benches()
    other = "n1" if damaged == "n2" else "n2"
    keys = hold_in_one_partition(benches, 300, damaged)
    damage(benches, damaged, keys[::100])
    benches.run(ROUND_S)
    assert set(benches.copies(other)) == {
        copy_key(3, key) for key in keys if key not in keys[::100]
    }


@pytest.mark.slow
def test_corrupt_copy_on_the_receiver_does_not_block_other_repairs() -> None:
    benches = two_benches()
    keys = hold_in_one_partition(benches, 300, "n1")
    damage(benches, "n2", [keys[7]])  # it has no index entry, so n1 thinks that n2 lacks it
    # Drop fetch requests, so that the corrupt copy is not repaired.
    benches.drops = lambda e: not_from_n1(e) or isinstance(e.message, FetchCopies)
    benches.run(ROUND_S)
    disk = benches["n2"].disk
    assert [key for key in keys if disk.get(copy_key(3, key)) in (None, b"rubbish")] == [keys[7]]


@pytest.mark.slow
def test_anti_entropy_fetches_copies_from_a_bootstrapping_peer() -> None:
    benches = two_benches()
    keys = hold_in_one_partition(benches, 300, "n2")
    benches["n2"].node.antientropy.start_bootstrap([3])
    benches.run(ROUND_S)
    assert set(benches.copies("n1")) == {copy_key(3, key) for key in keys}


@pytest.mark.slow
def test_receiver_of_a_batch_repairs_its_corrupt_copy_and_converges() -> None:
    benches = Benches()
    keys = hold_in_one_partition(benches, 300, "n1", "n3")
    benches.hold(keys[7], version("old", "n2-1-1"), "n2")
    benches["n2"].disk.commit([Write(copy_key(3, keys[7]), b"rubbish")], sync=True)
    benches.run(3 * ROUND_S)
    assert benches["n2"].copy(keys[7]) == version("v")
    assert agree(benches)


@pytest.mark.slow
@pytest.mark.parametrize("name", ["n1", "n2"])
def test_repair_of_large_copies_is_split_into_bounded_batches(name: str) -> None:
    benches = two_benches()
    hold_in_one_partition(benches, 200, name)  # these keys make n1 expect small copies
    for key in keys_of(benches.ring, 4, 12):
        benches.hold(key, version("v" * (1 << 20)), name)
    weights = []

    def weigh(envelope: Envelope) -> bool:
        message = envelope.message
        if isinstance(message, FetchCopiesReply):
            weights.append(sum(map(values_bytes, message.siblings)))
        elif isinstance(message, StoreCopies):
            weights.append(sum(len(stored) for _, stored in message.copies))
        return not_from_n1(envelope)

    benches.drops = weigh
    benches.run(ROUND_S)
    assert agree(benches)
    assert len(benches.copies("n1")) == 212
    assert max(weights) <= WINDOW_BYTES + (2 << 20)


@pytest.mark.slow
def test_duplicated_repair_messages_are_counted_once() -> None:
    benches = two_benches()
    hold_in_one_partition(benches, 200, "n1")
    hold_in_one_partition(benches, 100, "n2")
    for key in keys_of(benches.ring, 4, 100):
        benches.hold(key, version("v"), "n2")
    seen = set()

    def double(envelope: Envelope) -> bool:
        message = envelope.message
        place = (envelope.receiver, type(message), message.id)
        carrying = isinstance(
            message, FetchCopies | StoreCopies | FetchCopiesReply | StoreCopiesReply
        )
        if carrying and place not in seen:
            seen.add(place)
            benches.send(envelope.receiver, message, sender=envelope.sender)
        return not_from_n1(envelope)

    benches.drops = double
    benches.run(ROUND_S)
    assert seen
    assert agree(benches)
    assert benches["n1"].node.antientropy.repaired == 200


@pytest.mark.slow
def test_replicas_converge_although_repair_batches_are_lost() -> None:
    benches = Benches()
    hold_in_one_partition(benches, 300, "n1")
    hold_in_one_partition(benches, 10, "n2")
    heard = iter(range(10_000))
    carrying = FetchCopies | StoreCopies | FetchCopiesReply | StoreCopiesReply
    benches.drops = lambda e: isinstance(e.message, carrying) and next(heard) % 3 == 0
    benches.run(4 * ROUND_S)
    assert agree(benches)


# Faults during anti-entropy ----------------------------------------------------------------------


@pytest.mark.slow
def test_unresponsive_peer_does_not_block_anti_entropy() -> None:
    benches = Benches()
    silent = {
        "GetTreeRootsReply",
        "GetTreeNodesReply",
        "ListSegmentsReply",
        "FetchCopiesReply",
        "StoreCopiesReply",
    }
    benches.drops = lambda e: e.sender == "n3" and type(e.message).__name__ in silent
    for number in range(20):
        benches.hold(f"key {number}", version("v"), "n1")
    benches.run(3 * ROUND_S)
    assert agree(benches, "n1", "n2")
    assert agree(benches, "n1", "n3")  # n3's own requests are still answered


def test_empty_bootstrap_does_not_trigger_an_early_comparison() -> None:
    benches = Benches()
    benches.run(0.1)
    benches.seen.clear()
    benches["n1"].node.antientropy.start_bootstrap([])
    benches.run(0.5)
    assert not [e for e in benches.seen if isinstance(e.message, GetTreeRoots) and e.sender == "n1"]


@pytest.mark.slow
@pytest.mark.parametrize("lost", [0, 1, 2, 3, 4, 5, 6, 7, 8, 9])
def test_replicas_converge_although_every_tenth_message_is_lost(lost: int) -> None:
    benches = Benches()
    heard = iter(range(10_000))
    benches.drops = lambda e: e.sender != "client" and next(heard) % 10 == lost
    for number in range(20):
        benches.hold(f"key {number}", version("v"), "n1")
    benches.run(10 * ROUND_S)
    assert agree(benches)


@pytest.mark.slow
def test_replicas_converge_after_a_peer_restarts_during_a_comparison() -> None:
    benches = Benches()
    for number in range(200):
        benches.hold(f"key {number}", version("v"), "n1")
    restarted: list[Envelope] = []

    def restart_once(envelope: Envelope) -> bool:
        if isinstance(envelope.message, ListSegments) and not restarted:
            restarted.append(envelope)
            benches[envelope.receiver].restart(incarnation=2)
            return True
        return False

    benches.drops = restart_once
    benches.run(3 * ROUND_S)
    assert restarted
    assert agree(benches)


def test_anti_entropy_skips_a_corrupt_copy_and_repairs_the_other_keys() -> None:
    benches = Benches()
    for number in range(20):
        benches.hold(f"key {number}", version("v"), "n1")
    place = copy_key(benches.ring.partition_of("key 7"), "key 7")
    benches["n1"].disk.commit([Write(place, b"rubbish")], sync=True)
    benches.run(ROUND_S)
    assert len(benches.copies("n2")) == len(benches.copies("n3")) == 19


def test_anti_entropy_fetches_from_a_peer_that_refuses_writes() -> None:
    benches = Benches()
    benches.hold("here", version("v"), "n1")
    benches.hold("there", version("v"), "n2")

    refusals = []

    def refuse(envelope: Envelope) -> bool:
        refused = envelope.receiver == "n2" and isinstance(envelope.message, StoreCopies)
        if refused:
            refusals.append(envelope)
            failed = ErrorReply(envelope.message.id, ErrorReason.OVERLOADED, "full")
            benches.send(envelope.sender, failed, sender="n2")
        return refused

    benches.drops = refuse
    benches.run(ROUND_S)
    assert refusals
    assert benches["n1"].copy("there") == version("v")
    assert agree(benches, "n1", "n3")


def test_anti_entropy_removes_an_index_entry_without_a_copy() -> None:
    benches = Benches()
    key, partition = "gone", benches.ring.partition_of("gone")
    place = index_key(partition, segment_of(key), key)
    benches["n1"].disk.commit([Write(place, b"12345678")], sync=True)
    benches.run(2 * ROUND_S)
    assert benches["n1"].disk.get(place) is None
    benches.carried.clear()
    benches.run(ROUND_S)
    assert set(benches.carried) == {"GetTreeRoots", "GetTreeRootsReply"}


def test_anti_entropy_restores_missing_index_entries() -> None:
    benches = Benches()
    first, second = keys_of(benches.ring, 3, 2)
    for key in (first, second):
        benches.hold(key, version("v"), "n1", "n2", "n3")
        place = index_key(3, segment_of(key), key)
        benches["n1"].disk.commit([Write(place, None)], sync=True)
    benches.run(2 * ROUND_S)
    assert [benches["n1"].disk.get(index_key(3, segment_of(k), k)) for k in (first, second)] == [
        benches["n2"].disk.get(index_key(3, segment_of(k), k)) for k in (first, second)
    ]


# Replies to hash tree requests -------------------------------------------------------------------


@pytest.mark.slow
def test_segment_listing_replies_respect_the_segment_limit() -> None:
    bench = Bench()
    keys = keys_of(bench.ring, 0, ENTRIES_LIMIT + 500)
    for key in keys:
        bench.node.replica.merge(key, version("v"), durable=True)
    bench.step()
    wanted = tuple(sorted({segment_of(key) for key in keys}))
    answered = 0
    while answered < len(wanted):
        asked = ListSegments(1, 0, wanted[answered:])
        [answer] = bench.hears(asked, sender="n2")
        assert isinstance(answer.message, ListSegmentsReply)
        assert 1 <= len(answer.message.segments) <= SEGMENTS_LIMIT
        answered += len(answer.message.segments)


def test_tree_root_is_reported_only_after_the_partition_is_hashed() -> None:
    bench = Bench()
    bench.node.replica.merge("colour", version("v"), durable=True)
    bench.step()
    partition = bench.ring.partition_of("colour")
    [first] = bench.hears(GetTreeRoots(1, (partition,), 10.0), sender="n2")
    assert first.message == GetTreeRootsReply(1, (), {})
    [second] = bench.hears(GetTreeRoots(2, (partition,), 10.0), sender="n2")
    assert isinstance(second.message, GetTreeRootsReply)
    assert [p for p, _ in second.message.roots] == [partition]


def test_tree_root_includes_the_latest_writes_regardless_of_max_age() -> None:
    bench = Bench()
    bench.hears(GetTreeRoots(1, (0,), 10.0), sender="n2")
    key = keys_of(bench.ring, 0, 1)[0]
    bench.node.replica.merge(key, version("v"), durable=True)
    bench.at(5.0)
    current = GetTreeRootsReply(2, ((0, fresh_tree(bench.disk, 0).root),), {})
    for max_age_s in (10.0, 0.0):
        [reply] = bench.hears(GetTreeRoots(2, (0,), max_age_s), sender="n2")
        assert reply.message == current


# Bootstrapping -----------------------------------------------------------------------------------


def lose_disk(benches: Benches, name: str) -> None:
    """Restart a node on an empty disk, and start bootstrapping all its partitions."""
    disk = benches[name].disk
    disk.commit([Write(key, None) for key, _ in disk.scan(b"", b"\xff")], sync=True)
    benches[name].restart(incarnation=9)
    benches[name].node.antientropy.start_bootstrap(range(8))


def is_bootstrapped(benches: Benches, name: str) -> bool:
    return not benches[name].node.bootstrap.pending


@pytest.mark.slow
@pytest.mark.guarantee("a disk is lost")
def test_lost_disk_is_rebuilt_from_the_other_replicas() -> None:
    benches = Benches(settings=replace(COMPARING, anti_entropy_s=0.0))
    for number in range(100):
        benches.hold(f"key {number}", version("v"), "n1", "n2" if number % 2 else "n3")
    benches.run(1.0)
    lose_disk(benches, "n1")
    benches.run(10.0)
    assert is_bootstrapped(benches, "n1")
    assert len(benches.copies("n1")) == 100
    assert list(benches["n1"].disk.scan(*BOOTSTRAPS)) == []


def test_bootstrap_waits_for_both_other_replicas() -> None:
    benches = Benches()
    benches.hold("colour", version("v"), "n1", "n3")
    benches.down.add("n3")
    lose_disk(benches, "n1")
    benches.run(3 * ROUND_S)
    assert not is_bootstrapped(benches, "n1")
    assert benches["n1"].copy("colour") == Siblings({}, ())
    benches.down.clear()
    benches.run(ROUND_S)
    assert is_bootstrapped(benches, "n1")
    assert benches["n1"].copy("colour") == version("v")


def test_replicas_converge_when_all_of_them_bootstrap_at_once() -> None:
    benches = Benches()
    for name in benches.ring.members:
        benches[name].node.antientropy.start_bootstrap(range(8))
    benches.hold("one", version("v"), "n1")
    benches.hold("two", version("v"), "n2")
    benches.run(2 * ROUND_S)
    assert all(is_bootstrapped(benches, name) for name in benches.ring.members)
    assert agree(benches)


def test_pending_bootstrap_survives_a_restart() -> None:
    bench = Bench()
    bench.node.antientropy.start_bootstrap([2, 5])
    bench.step()
    bench.restart(incarnation=2)
    assert sorted(bench.node.bootstrap.pending) == [2, 5]


def test_bootstrap_completes_in_a_single_node_cluster() -> None:
    benches = Benches(1, settings=replace(COMPARING, n=1, r=1, w=1))
    benches["n1"].node.antientropy.start_bootstrap(range(8))
    benches.run(1.0)
    assert is_bootstrapped(benches, "n1")


def bootstrapping_bench(key: str) -> Bench:
    bench = Bench()
    bench.step()
    bench.node.antientropy.start_bootstrap([bench.ring.partition_of(key)])
    bench.step()  # the node starts comparing with its peers
    return bench


def test_bootstrapping_node_refuses_reads_instead_of_reporting_missing_keys() -> None:
    bench = bootstrapping_bench("colour")
    assert "copying" in (why := bench.node.replica.obstacle("colour"))
    [refused] = bench.hears(FetchCopies(1, ("colour",)), sender="n2")
    assert refused.message == ErrorReply(1, ErrorReason.BOOTSTRAPPING, why)
    [told] = bench.hears(FetchCopies(2, ("colour",), even_if_incomplete=True), sender="n2")
    assert told.message == FetchCopiesReply(2, (Siblings({}, ()),), is_behind=True)
    [refused] = bench.hears(FetchCopies(5, ("colour",)), sender="n2")
    assert refused.message == ErrorReply(5, ErrorReason.BOOTSTRAPPING, why)
    [told] = bench.hears(FetchCopies(6, ("colour",), even_if_incomplete=True), sender="n2")
    assert told.message == FetchCopiesReply(6, (Siblings({}, ()),), is_behind=True)
    stored, *_ = bench.hears(store_copies(3, (("colour", version("v")),)), sender="n2")
    assert stored.message.id == 3
    assert bench.copy("colour") == version("v")
    [page] = bench.hears(ListCopies(4, "", "", 10), sender="n2")
    assert page.message == ListCopiesReply(
        4, (), end="", epoch=1, filling=(bench.ring.partition_of("colour"),), obstacle=why
    )


def test_bootstrapping_node_forwards_requests_instead_of_coordinating() -> None:
    bench = bootstrapping_bench("colour")
    [passed_on] = bench.hears(Get(7, ("colour",)))
    assert passed_on.receiver in ("n2", "n3")
    assert isinstance(passed_on.message, Get)
    id = passed_on.message.id
    failed = ErrorReply(id, ErrorReason.BOOTSTRAPPING)
    [again] = bench.hears(failed, sender=passed_on.receiver)
    assert {passed_on.receiver, again.receiver} == {"n2", "n3"}
    done = GetReply(again.message.id, (version("v"),), ("n2", "n3"))
    [answer] = bench.hears(done, sender=again.receiver)
    assert answer.message == GetReply(7, (version("v"),), ("n2", "n3"))
    # A request that another node has forwarded is not forwarded again, to avoid a loop.
    [refused] = bench.hears(Get(8, ("colour",)), sender="n3")
    assert (refused.message.id, refused.message.reason) == (8, ErrorReason.BOOTSTRAPPING)


def test_bootstrap_does_not_rely_on_an_outdated_hash_tree() -> None:
    """A peer's old tree may lack a write that was acknowledged just before the disk was lost."""
    benches = Benches(settings=replace(COMPARING, anti_entropy_s=1000.0))
    benches.hold("old", version("v"), "n1", "n2", "n3")
    for partition in range(8):
        benches.send("n2", GetTreeRoots(1, (partition,), 1000.0), sender="n3")
    benches.run(1.0)
    partition = benches.ring.partition_of("old")
    late = keys_of(benches.ring, partition, 3)[-1]
    benches.hold(late, version("v"), "n2")
    lose_disk(benches, "n1")
    benches.run(20.0)
    assert is_bootstrapped(benches, "n1")
    assert benches["n1"].copy(late) == version("v")


# Status ------------------------------------------------------------------------------------------


def test_status_reports_anti_entropy_rounds_and_bootstraps() -> None:
    benches = Benches()
    benches.hold("colour", version("v"), "n1", "n3")
    benches.drops = lambda e: isinstance(e.message, GetTreeRoots) and e.sender != "n2"
    benches.run(ROUND_S)
    status = benches["n2"].node.status(benches.now, benches.now)["anti_entropy"]
    assert set(status["peers"]) == {"n1", "n3"}
    assert status["peers"]["n1"]["partitions"] == 8
    assert 0.0 <= status["peers"]["n1"]["age_s"] <= ROUND_S
    assert status["repaired"] == 1
    benches.down.update(("n1", "n3"))
    benches["n2"].node.antientropy.start_bootstrap([3])
    benches.run(30.0)
    status = benches["n2"].node.status(benches.now, benches.now)["anti_entropy"]
    assert status["filling"] == {"3": []}
    assert status["peers"]["n1"]["waits_for"] == "n1 to answer"


@pytest.mark.slow
def test_anti_entropy_leaves_the_source_copies_unchanged() -> None:
    benches = Benches()
    for number in range(300):
        benches.hold(f"key {number}", version(str(number)), "n2")
    before = dict(benches["n2"].disk.scan(*COPIES))
    benches.run(ROUND_S)
    after = dict(benches["n2"].disk.scan(*COPIES))
    assert {key: after[key] for key in before} == before
    assert agree(benches)
