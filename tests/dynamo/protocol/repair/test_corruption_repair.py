"""A node refuses to use a corrupt copy until it has repaired the copy from other replicas."""

from dataclasses import replace

import pytest

from dynamo.disk.contract import Write, copy_key
from dynamo.protocol.messages import (
    DropCorrupt,
    DropCorruptReply,
    Envelope,
    ErrorReason,
    ErrorReply,
    FetchCopies,
    FetchCopiesReply,
    Get,
    GetReply,
    Item,
    ListKeys,
    Put,
    PutReply,
    RequestLost,
    StoreCopiesReply,
)
from dynamo.protocol.repair import corruption_repair, scrub
from dynamo.values.hashtree import SEGMENTS
from dynamo.values.versions import EMPTY, NOTHING_SEEN, Siblings, reconcile
from tests.dynamo.protocol.bench import SETTINGS, Bench, receivers, ring_of
from tests.dynamo.protocol.benches import Benches, version
from tests.dynamo.protocol.records import store_copies

KEY = "colour"
OURS = version("ours", "a-1-1")
THEIRS = version("theirs", "b-1-1")
BOTH = reconcile([OURS, THEIRS])


def damage(bench: Bench, key: str = KEY) -> None:
    place = copy_key(bench.ring.partition_of(key), key)
    stored = bench.disk.get(place)
    assert stored is not None
    bench.disk.commit([Write(place, stored[:-1] + bytes([stored[-1] ^ 1]))], sync=True)


def damaged_bench(copy: Siblings = OURS, **extra: object) -> tuple[Bench, list[Envelope]]:
    """Return a node that has just detected a corrupt copy, and the repair requests it sent."""
    bench = Bench(**extra)  # type: ignore[arg-type]
    bench.hears(store_copies(1, ((KEY, copy),)), sender="n2")
    damage(bench)
    refused, *asked = bench.hears(store_copies(2, ((KEY, THEIRS),)), sender="n2")
    assert refused.message == ErrorReply(2, ErrorReason.CORRUPT)
    return bench, asked


def waits_for(bench: Bench) -> str:
    """Return the reason why the corrupt copy has not been repaired yet."""
    reasons: dict[str, str] = bench.node.status(bench.now, bench.now)["damaged"]["waits_for"]
    return reasons[KEY]


# One node ----------------------------------------------------------------------------------------


def test_corrupt_copy_is_repaired_after_enough_replicas_answer() -> None:
    """Repair needs N - W + 1 replies, because either peer may store a write's only other copy."""
    bench, asked = damaged_bench()
    assert sorted(receivers(asked)) == ["n2", "n3"]
    id = asked[0].message.id
    bench.hears(FetchCopiesReply(id, (OURS,)), sender="n2")
    assert bench.node.replica.read(KEY) is None
    bench.hears(FetchCopiesReply(id, (THEIRS,)), sender="n3")
    assert bench.copy(KEY) == BOTH
    status = bench.node.status(0.0, 0.0)["damaged"]
    assert status == {"found": 1, "healed": 1, "waiting": 0, "waits_for": {}}
    [stored] = bench.hears(store_copies(3, ((KEY, THEIRS),)), sender="n2")
    assert stored.message == StoreCopiesReply(3)


def test_corruption_repair_needs_two_replies_even_if_w_equals_n() -> None:
    """A compare-and-set is stored only on a majority of the replicas, regardless of W."""
    bench, asked = damaged_bench(settings=replace(SETTINGS, r=1, w=3))
    bench.hears(FetchCopiesReply(asked[0].message.id, (OURS,)), sender="n3")
    assert bench.node.replica.read(KEY) is None
    bench.hears(FetchCopiesReply(asked[0].message.id, (THEIRS,)), sender="n2")
    assert bench.copy(KEY) == BOTH


def test_corrupt_copy_is_deleted_if_no_other_replica_has_the_key() -> None:
    bench, asked = damaged_bench()
    for peer in ("n2", "n3"):
        bench.hears(FetchCopiesReply(asked[0].message.id, (EMPTY,)), sender=peer)
    assert bench.disk.get(copy_key(bench.ring.partition_of(KEY), KEY)) is None
    entries = bench.node.trees.entries(bench.ring.partition_of(KEY), range(SEGMENTS))
    assert not any(found for _, found in entries)


def test_repaired_copy_is_synced_and_restarts_its_write_counter() -> None:
    bench, asked = damaged_bench()
    for peer in ("n2", "n3"):
        step = bench.step(Envelope(peer, "n1", FetchCopiesReply(asked[0].message.id, (THEIRS,))))
    assert step.sync
    bench.hears(Put(9, (Item(KEY, b"next", NOTHING_SEEN),), 2.0))
    [dot] = [v.dot for v in bench.copy(KEY).versions if v.value == b"next"]
    assert (dot.actor, dot.counter) == ("n1-1-1", 1)


def test_repair_waits_for_all_peers_if_a_second_copy_is_corrupt() -> None:
    bench, asked = damaged_bench(settings=replace(SETTINGS, r=1, w=3))
    id = asked[0].message.id
    bench.hears(ErrorReply(id, ErrorReason.CORRUPT), sender="n2")
    assert bench.node.replica.read(KEY) is None
    bench.hears(FetchCopiesReply(id, (OURS,)), sender="n3")
    assert bench.copy(KEY) == OURS


def test_reply_of_a_bootstrapping_peer_does_not_complete_a_repair() -> None:
    bench, asked = damaged_bench(settings=replace(SETTINGS, r=1, w=3))
    id = asked[0].message.id
    [again] = bench.hears(ErrorReply(id, ErrorReason.BOOTSTRAPPING), sender="n2")
    assert again.message == FetchCopies(id, (KEY,), even_if_incomplete=True)
    bench.hears(FetchCopiesReply(id, (EMPTY,)), sender="n2")
    assert bench.node.replica.read(KEY) is None
    bench.hears(FetchCopiesReply(id, (OURS,)), sender="n3")
    assert bench.copy(KEY) == OURS


def test_corruption_repair_is_retried_while_too_few_replicas_answer() -> None:
    bench, asked = damaged_bench()
    bench.hears(FetchCopiesReply(asked[0].message.id, (OURS,)), sender="n2")
    assert [e.receiver for e in bench.at(0.6) if isinstance(e.message, FetchCopies)] == ["n3"]
    bench.hears(RequestLost(asked[0].message.id), sender="n3")
    bench.at(1.2)
    assert waits_for(bench) == "n3 to answer"
    bench.at(1.2 + SETTINGS.hint_retry_s + 0.1)
    assert waits_for(bench) == "n3 to answer"
    bench.hears(StoreCopiesReply(77), sender="n3")  # any message marks n3 as up again
    again = [e for e in bench.at(20.0) if isinstance(e.message, FetchCopies)]
    assert sorted(receivers(again)) == ["n2", "n3"]


def test_corrupt_only_copy_makes_puts_and_gets_fail() -> None:
    bench, asked = damaged_bench(ring=ring_of(1), settings=replace(SETTINGS, n=1, r=1, w=1))
    assert asked == []
    assert waits_for(bench) == "no other copy"
    for request in (Put(5, (Item(KEY, b"2"),), 2.0), Get(6, (KEY,))):
        [refused] = bench.hears(request)
        assert refused.message == ErrorReply(request.id, ErrorReason.CORRUPT)


def test_key_stays_unreadable_if_all_its_copies_are_corrupt() -> None:
    bench, asked = damaged_bench()
    for peer in ("n2", "n3"):
        bench.hears(ErrorReply(asked[0].message.id, ErrorReason.CORRUPT), sender=peer)
    assert waits_for(bench) == "no other copy"
    assert bench.node.replica.read(KEY) is None


def test_number_of_concurrent_corruption_repairs_is_limited() -> None:
    bench = Bench()
    keys = [f"key {number}" for number in range(50)]
    for key in keys:
        bench.hears(store_copies(1, ((key, OURS),)), sender="n2")
        damage(bench, key)
    sent = bench.hears(ListKeys(5, "", "", 100))
    asked = [e for e in sent if isinstance(e.message, FetchCopies)]
    assert len({e.message.id for e in asked}) == 8
    while asked:
        sent = bench.step(
            *[Envelope(e.receiver, "n1", FetchCopiesReply(e.message.id, (OURS,))) for e in asked]
        ).envelopes
        asked = [e for e in sent if isinstance(e.message, FetchCopies)]
    assert all(bench.copy(key) == OURS for key in keys)


# Client requests for a key with a corrupt copy ---------------------------------------------------


@pytest.mark.parametrize(
    "put",
    [
        Put(7, (Item(KEY, b"new"),), 2.0),
        Put(7, (Item(KEY, b"new", {}),), 2.0, condition="absent"),  # type: ignore[arg-type]
        Put(7, (Item(f"{{{KEY}}} 2", b"new"), Item(KEY, b"new")), 2.0),
    ],
    ids=["put", "checked", "lot"],
)
def test_put_is_forwarded_to_an_owner_with_an_intact_copy(put: Put) -> None:
    bench, _ = damaged_bench()
    relayed = [e for e in bench.hears(put) if isinstance(e.message, type(put))]
    assert len(relayed) == 1
    assert relayed[0].receiver in ("n2", "n3")
    id = relayed[0].message.id
    [again] = bench.hears(ErrorReply(id, ErrorReason.CORRUPT), sender=relayed[0].receiver)
    assert {again.receiver, relayed[0].receiver} == {"n2", "n3"}  # the put goes to the last owner
    [done] = bench.hears(PutReply(id, ("n2", "n3")), sender=again.receiver)
    assert done.message == PutReply(7, ("n2", "n3"))


def test_a_put_in_progress_survives_the_repair_of_its_coordinators_copy() -> None:
    """The coordinator counts toward the quorum, and the other owners may still lack the write."""
    bench = Bench(settings=replace(SETTINGS, r=1, w=3))
    bench.hears(Put(7, (Item(KEY, b"new"),), 2.0))
    damage(bench)
    asked = [e for e in bench.hears(Get(8, (KEY,))) if isinstance(e.message, FetchCopies)]
    for id in {envelope.message.id for envelope in asked}:
        for other in "n2", "n3":
            bench.hears(FetchCopiesReply(id, (EMPTY,)), sender=other)
    assert bench.copy(KEY).values == (b"new",)


def test_coordinator_writes_no_key_of_a_batch_if_one_copy_is_corrupt() -> None:
    bench, _ = damaged_bench()
    keys = (f"key {number}" for number in range(100))
    other = next(k for k in keys if bench.ring.partition_of(k) == bench.ring.partition_of(KEY))
    bench.hears(
        Put(
            7,
            (
                Item(other, b"1"),
                Item(KEY, b"1"),
            ),
            2.0,
        )
    )
    assert bench.copy(other) == EMPTY


def test_put_is_resent_to_an_owner_with_a_corrupt_copy_until_stored() -> None:
    bench = Bench()
    [to_n2, _] = bench.hears(Put(7, (Item(KEY, b"new"),), 2.0))
    id = to_n2.message.id
    assert bench.hears(ErrorReply(id, ErrorReason.CORRUPT), sender="n2") == []
    [done] = bench.hears(StoreCopiesReply(id), sender="n3")
    assert sorted(done.message.nodes) == ["n1", "n3"]
    assert receivers(bench.at(1.5)) == ["n2"]
    assert bench.node.members.status()["n2"]  # n2 has answered, so it is not marked down
    bench.hears(StoreCopiesReply(id), sender="n2")
    assert bench.node.coordinator.pending_requests == 0


def test_fallback_receives_a_hint_for_an_owner_with_a_corrupt_copy() -> None:
    ring = ring_of(4)
    bench = Bench(ring=ring)
    names = (f"key {number}" for number in range(1000))
    key = next(k for k in names if ring.preference_list(k, 3) == ("n1", "n2", "n3"))
    [to_n2, _] = bench.hears(Put(7, (Item(key, b"new"),), 2.0))
    [hinted] = bench.hears(ErrorReply(to_n2.message.id, ErrorReason.CORRUPT), sender="n2")
    assert (hinted.receiver, hinted.message.hint_for) == ("n4", "n2")


def test_pending_get_uses_the_local_copy_once_it_is_repaired() -> None:
    bench, asked = damaged_bench()
    sent = bench.hears(Get(7, (KEY,)))
    fetch = next(e.message for e in sent if isinstance(e.message, FetchCopies))
    bench.hears(FetchCopiesReply(fetch.id, (OURS,)), sender="n3")
    for peer in ("n2", "n3"):
        bench.hears(FetchCopiesReply(asked[0].message.id, (OURS,)), sender=peer)
    answers = [e.message for e in bench.at(0.6) if isinstance(e.message, GetReply)]
    assert [(done.siblings, sorted(done.nodes)) for done in answers] == [((OURS,), ["n1", "n3"])]


# Several nodes -----------------------------------------------------------------------------------


def test_acknowledged_write_on_two_replicas_survives_corruption_of_one() -> None:
    """Node n3 missed the write. Then n1's copy becomes corrupt, and n1 receives a new write."""
    benches = Benches()
    benches.hold(KEY, OURS, "n1", "n2")
    damage(benches["n1"])
    benches.send("n1", store_copies(1, ((KEY, THEIRS),)), sender="client")
    benches.run(0.1)
    benches.down = {"n2"}
    assert benches["n1"].copy(KEY) == OURS


def test_scrub_finds_and_repairs_corrupt_copies_without_client_reads() -> None:
    benches = Benches(settings=replace(SETTINGS, scrub_interval_s=60.0))
    benches.run(1.0)
    keys = [f"key {number}" for number in range(20)]
    for key in keys:
        benches.hold(key, OURS, "n1", "n2", "n3")
        damage(benches["n1"], key)
    benches.run(100.0)
    assert all(benches["n1"].copy(key) == OURS for key in keys)
    assert benches["n1"].node.corruption.repaired == len(keys)


def test_scrub_pauses_instead_of_overflowing_the_repair_queue(monkeypatch) -> None:
    monkeypatch.setattr(corruption_repair, "QUEUE_LIMIT", 8)
    monkeypatch.setattr(scrub, "SLICE_COPIES", 2)
    benches = Benches(settings=replace(SETTINGS, anti_entropy_s=0.0))
    benches.run(1.0)
    keys = [f"{{a}} {number}" for number in range(40)]
    for key in keys:
        benches.hold(key, OURS, "n1", "n2", "n3")
        damage(benches["n1"], key)
    with monkeypatch.context() as slow:
        slow.setattr(corruption_repair, "CONCURRENT", 0)
        benches["n1"].node.scrub.request(benches["n1"].ring.partition_of(keys[0]))
        benches.run(5.0)
    benches.run(20.0)
    assert benches["n1"].node.corruption.repaired == len(keys)


@pytest.mark.guarantee("a copy is corrupt")
def test_two_corrupt_copies_are_repaired_from_the_third() -> None:
    benches = Benches()
    benches.hold(KEY, OURS, "n1", "n2", "n3")
    for name in ("n1", "n2"):
        damage(benches[name])
        benches.send(name, FetchCopies(1, (KEY,)))
    benches.run(1.0)
    assert benches["n1"].copy(KEY) == benches["n2"].copy(KEY) == OURS


def test_corrupt_copy_is_repaired_when_a_down_owner_returns() -> None:
    benches = Benches()
    benches.hold(KEY, OURS, "n1", "n2", "n3")
    damage(benches["n1"])
    benches.down = {"n3"}
    benches.send("n1", FetchCopies(1, (KEY,)))
    benches.run(30.0)
    assert waits_for(benches["n1"]) == "n3 to answer"
    benches.down = set()
    benches.run(10.0)
    assert benches["n1"].copy(KEY) == OURS


# Dropping copies that cannot be repaired ---------------------------------------------------------


def test_unrepairable_copy_is_dropped_on_request() -> None:
    bench = Bench(ring=ring_of(1), settings=replace(SETTINGS, n=1, r=1, w=1))
    bench.hears(Put(1, (Item(KEY, b"lost"),), 1.0))
    damage(bench)
    [refused] = bench.hears(Put(2, (Item(KEY, b"new"),), 2.0))
    assert refused.message == ErrorReply(2, ErrorReason.CORRUPT)
    bench.step()
    [given_up] = bench.hears(DropCorrupt(3, KEY))
    assert given_up.message == DropCorruptReply(3)
    assert bench.copy(KEY) == EMPTY
    assert bench.node.corruption.waiting == 0
    [done] = bench.hears(Put(4, (Item(KEY, b"new"),), 2.0))
    assert isinstance(done.message, PutReply)
    for later in range(1, 30):
        bench.at(float(later))
    assert bench.copy(KEY).values == (b"new",)
    assert bench.node.status(30.0, 30.0)["damaged"]["waits_for"] == {}


def test_drop_corrupt_refuses_repairable_and_intact_copies() -> None:
    bench, asked = damaged_bench()
    before = bench.disk.get(copy_key(bench.ring.partition_of(KEY), KEY))
    refused = [e.message for e in bench.hears(DropCorrupt(3, KEY)) if e.receiver == "client"]
    detail = "n1 may still repair its copy; it waits for the other replicas to answer"
    assert refused == [ErrorReply(3, ErrorReason.REQUEST, detail)]
    assert bench.disk.get(copy_key(bench.ring.partition_of(KEY), KEY)) == before
    for peer in ("n2", "n3"):
        bench.hears(FetchCopiesReply(asked[0].message.id, (OURS,)), sender=peer)
    [refused_too] = bench.hears(DropCorrupt(4, KEY))
    assert refused_too.message == ErrorReply(
        4, ErrorReason.REQUEST, "the copy on n1 is not corrupt"
    )
    assert bench.copy(KEY) == OURS


def test_failed_get_names_the_nodes_with_corrupt_copies() -> None:
    bench, _ = damaged_bench()
    asked = bench.hears(Get(9, (KEY,)))
    id = next(e.message.id for e in asked if e.receiver == "n2")
    bench.hears(ErrorReply(id, ErrorReason.CORRUPT), sender="n2")
    failed = [e.message for e in bench.at(10.0) if e.receiver == "client"]
    assert isinstance(failed[0], ErrorReply)
    assert failed[0].detail == "corrupt on n1 and n2, see `dynamo explain`"


def test_dropping_one_of_three_corrupt_copies_unblocks_the_other_replicas() -> None:
    bench, asked = damaged_bench()
    id = asked[0].message.id
    for peer in ("n2", "n3"):
        bench.hears(ErrorReply(id, ErrorReason.CORRUPT), sender=peer)
    assert waits_for(bench) == "no other copy"
    [given_up] = bench.hears(DropCorrupt(3, KEY))
    assert given_up.message == DropCorruptReply(3)
    other, asked = damaged_bench()
    other.hears(ErrorReply(asked[0].message.id, ErrorReason.CORRUPT), sender="n3")
    other.hears(FetchCopiesReply(asked[0].message.id, (bench.copy(KEY),)), sender="n2")
    assert other.copy(KEY) == EMPTY
    assert other.node.corruption.waiting == 0
