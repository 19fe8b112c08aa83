"""A batch request handles each key like a single request, and returns one reply for all keys."""

from dataclasses import replace

import pytest

from dynamo.disk.contract import Write, copy_key
from dynamo.protocol.messages import (
    Envelope,
    ErrorReason,
    ErrorReply,
    FetchCopies,
    FetchCopiesReply,
    Get,
    GetReply,
    Item,
    Put,
    PutReply,
    RequestLost,
    StoreCopies,
    StoreCopiesReply,
)
from dynamo.protocol.replica.replica import BATCH_BYTES
from dynamo.values.ring import Ring
from dynamo.values.versions import EMPTY, NOTHING_SEEN, update
from tests.dynamo.protocol.bench import (
    SETTINGS,
    Bench,
    cluster_of,
    key_owned_by,
    receivers,
    ring_of,
)
from tests.dynamo.protocol.records import store_copies

A, B, C = KEYS = ("{batch}a", "{batch}b", "{batch}c")
ITEMS = (Item(A, b"1"), Item(B, b"2"), Item(C, b"3"))
PUT = Put(7, ITEMS, written_at=5.0)
GET = Get(7, KEYS)
OLD = update(EMPTY, NOTHING_SEEN, "n2-1-1", b"old", 1.0)
NEWER = update(OLD, OLD.context, "n2-1-1", b"newer", 9.0)


def values(bench: Bench) -> list[tuple[bytes, ...]]:
    return [bench.copy(key).values for key in KEYS]


def records(bench: Bench) -> list[bytes | None]:
    return [bench.disk.get(copy_key(bench.ring.partition_of(key), key)) for key in KEYS]


def start_batch_put(*, settings: object = SETTINGS) -> tuple[Bench, StoreCopies]:
    """Start a batch put, and return the coordinator and its message to the replicas."""
    bench = Bench(settings=settings)  # type: ignore[arg-type]
    sent = bench.hears(PUT)
    assert sorted(receivers(sent)) == ["n2", "n3"]
    message = sent[0].message
    assert isinstance(message, StoreCopies)
    return bench, message


def test_batch_is_stored_locally_replicated_and_answered_at_the_quorum() -> None:
    bench, store = start_batch_put()
    assert values(bench) == [(b"1",), (b"2",), (b"3",)]
    [done] = bench.hears(StoreCopiesReply(store.id), sender="n3")
    assert (done.receiver, done.message) == ("client", PutReply(7, done.message.nodes))
    assert sorted(done.message.nodes) == ["n1", "n3"]
    bench.hears(StoreCopiesReply(store.id), sender="n2")
    assert bench.node.coordinator.pending_requests == 0


def test_replica_merges_a_batch_with_its_existing_copies() -> None:
    _, store = start_batch_put()
    replica = Bench("n2")
    replica.hears(store_copies(1, ((B, OLD),)), sender="n3")
    replica.hears(store, sender="n1")
    assert replica.copy(B).values == (b"2",)


def test_replica_and_coordinator_store_equal_copies_after_a_batch_put() -> None:
    bench, store = start_batch_put()
    replica = Bench("n2")
    replica.hears(store, sender="n1")
    assert [replica.copy(key) for key in KEYS] == [bench.copy(key) for key in KEYS]


def test_batch_put_replaces_only_older_values() -> None:
    bench = Bench()
    bench.hears(store_copies(1, ((A, OLD),)), store_copies(2, ((B, NEWER),)), sender="n2")
    bench.hears(PUT)
    assert bench.copy(A).values == (b"1",)
    assert bench.copy(B).values == (b"newer", b"2")


def test_batch_put_loses_to_a_newer_blind_write_and_reports_it() -> None:
    newer = update(EMPTY, None, "n2-1-1", b"newer", 9.0)
    bench = Bench()
    bench.hears(store_copies(1, ((B, newer),)), sender="n2")
    sent = bench.hears(PUT)
    assert values(bench) == [(b"1",), (b"newer",), (b"3",)]
    [done] = bench.hears(StoreCopiesReply(sent[0].message.id), sender="n2")
    assert [(one.key, round(one.written_at)) for one in done.message.overtakers] == [(B, 9)]


def test_replica_reports_a_newer_write_in_its_acknowledgement() -> None:
    _, store = start_batch_put()
    replica = Bench("n2")
    replica.hears(
        store_copies(1, ((B, update(EMPTY, None, "n3-1-1", b"newer", 9.0)),)), sender="n3"
    )
    [ack] = replica.hears(store, sender="n1")
    assert [(one.key, round(one.written_at)) for one in ack.message.overtakers] == [(B, 9)]
    assert replica.copy(B).values == (b"newer",)


def test_last_value_of_a_repeated_key_in_a_batch_wins() -> None:
    bench = Bench()
    bench.hears(
        Put(
            8,
            (
                Item(A, b"1"),
                Item(A, b"2"),
                Item(A, b"3"),
            ),
            written_at=6.0,
        )
    )
    assert bench.copy(A).values == (b"3",)


@pytest.mark.guarantee("a node is paused")
def test_a_batch_that_arrives_again_changes_nothing() -> None:
    bench, _ = start_batch_put()
    bench.hears(PUT)
    assert values(bench) == [(b"1",), (b"2",), (b"3",)]


def test_none_value_in_a_batch_deletes_its_key() -> None:
    bench, _ = start_batch_put()
    bench.hears(
        Put(
            8,
            (
                Item(A, None),
                Item(B, None),
            ),
            written_at=6.0,
        )
    )
    assert values(bench) == [(), (), (b"3",)]


def test_non_durable_batch_requests_no_fsync_on_any_replica() -> None:
    bench = Bench()
    batch = Put(7, ITEMS, 5.0, durable=False)
    step = bench.step(Envelope("client", "n1", batch))
    assert not step.sync
    assert [sent.message.durable for sent in step.envelopes] == [False, False]


def two_keys(bench: Bench, *owners: str) -> tuple[tuple[str, str], Put]:
    """Return one key for each of two owners, and a put of both keys."""
    keys = key_owned_by(bench.ring, owners[0]), key_owned_by(bench.ring, owners[1])
    return keys, Put(7, (Item(keys[0], b"1"), Item(keys[1], b"2")), 1.0)


def test_batch_put_may_span_partitions_with_the_same_owners() -> None:
    bench = Bench()
    keys, put = two_keys(bench, "n1", "n2")
    sent = bench.hears(put)
    assert sorted(receivers(sent)) == ["n2", "n3"]
    assert [key for key, _ in sent[0].message.copies] == list(keys)
    assert [bench.copy(key).values for key in keys] == [(b"1",), (b"2",)]


def test_batch_put_of_keys_with_different_owners_is_refused() -> None:
    bench = Bench(ring=ring_of(4))
    keys, put = two_keys(bench, "n1", "n2")
    [refused] = bench.hears(put)
    assert refused.message.concerns_one_key
    assert "2 different sets of owners" in refused.message.detail
    assert [bench.copy(key) for key in keys] == [EMPTY, EMPTY]


def test_a_get_of_several_partitions_is_refused() -> None:
    bench = Bench()
    [refused] = bench.hears(Get(7, two_keys(bench, "n1", "n2")[0]))
    assert refused.message.reason == ErrorReason.REQUEST
    assert "2 partitions" in refused.message.detail


def test_if_the_owners_of_one_key_change_during_a_put_both_keys_need_a_quorum() -> None:
    before = Ring(("n1", "n2", "n3", "n4", "n1", "n2", "n3", "n4"))
    after = Ring(("n1", "n2", "n3", "n4", "n1", "n4", "n5", "n2"), epoch=2)
    bench = Bench(ring=before)
    first, second = (
        next(key for key in map(str, range(999)) if before.partition_of(key) == partition)
        for partition in (0, 4)
    )
    sent = bench.hears(Put(7, (Item(first, b"1"), Item(second, b"2")), 1.0))
    assert sorted(receivers(sent)) == ["n2", "n3"]
    id = sent[0].message.id
    bench.node.members.set_members(after.members)
    bench.node.view.change(cluster_of(after))
    moved = list(bench.node.coordinator.on_ring_change(0.0))
    assert sorted(receivers(moved)) == ["n4", "n5"]
    assert bench.hears(StoreCopiesReply(id), sender="n2") == []  # the second key lacks a quorum
    [done] = bench.hears(StoreCopiesReply(id), sender="n4")
    assert isinstance(done.message, PutReply)


def test_an_empty_batch_is_refused() -> None:
    for batch in (Put(7, (), 1.0), Get(7, ())):
        [refused] = Bench().hears(batch)
        assert refused.message.reason == ErrorReason.REQUEST


def test_batch_timeout_reports_the_quorum_size_and_unresponsive_nodes() -> None:
    bench, store = start_batch_put(settings=replace(SETTINGS, w=3, timeout_s=0.4))
    bench.hears(StoreCopiesReply(store.id), sender="n2")
    [failed] = bench.at(0.4)
    assert failed.message.reason == ErrorReason.QUORUM
    assert (failed.message.needed, failed.message.silent) == (3, ("n3",))


def test_fallback_stores_a_hint_for_each_key_of_a_batch() -> None:
    _, store = start_batch_put()
    fallback = Bench("n1", ring=ring_of(4))
    hinted = StoreCopies(9, store.copies, hint_for="n2")
    [ack] = fallback.hears(hinted, sender="n3")[:1]
    assert ack.message == StoreCopiesReply(9, hint_for="n2")
    assert fallback.node.hints.hint_counts == {"n2": len(KEYS)}


def test_non_owner_forwards_a_batch_and_relays_the_reply() -> None:
    ring = ring_of(5)
    key = key_owned_by(ring, "n2", "n3", "n4")
    bench = Bench("n1", ring=ring)
    [asked] = bench.hears(Get(7, (key,)))
    assert asked.receiver in ("n2", "n3", "n4")
    assert asked.message.keys == (key,)
    [answer] = bench.hears(GetReply(asked.message.id, (OLD,), ("n2",)), sender=asked.receiver)
    assert (answer.receiver, answer.message) == ("client", GetReply(7, (OLD,), ("n2",)))


# Get ---------------------------------------------------------------------------------------------


def test_batch_get_merges_each_key_and_repairs_only_stale_keys() -> None:
    bench = Bench()
    bench.hears(
        store_copies(1, ((A, OLD),)),
        store_copies(2, ((B, NEWER),)),
        store_copies(3, ((C, OLD),)),
        sender="n2",
    )
    asked = bench.hears(GET)
    assert [a.message for a in asked] == [FetchCopies(asked[0].message.id, KEYS)] * 2
    id = asked[0].message.id
    [done] = bench.hears(FetchCopiesReply(id, (OLD, OLD, EMPTY)), sender="n2")
    assert done.message == GetReply(7, (OLD, NEWER, OLD), done.message.nodes)
    assert sorted(done.message.nodes) == ["n1", "n2"]
    [repair] = bench.hears(FetchCopiesReply(id, (OLD, NEWER, OLD)), sender="n3")
    assert repair.receiver == "n2"
    stale = Bench("n2")
    stale.hears(repair.message, sender="n1")
    assert [stale.copy(key) for key in KEYS] == [EMPTY, NEWER, OLD]


def test_the_coordinators_own_stale_copies_are_repaired() -> None:
    bench = Bench()
    [asked, _] = bench.hears(GET)
    full = FetchCopiesReply(asked.message.id, (OLD, NEWER, EMPTY))
    bench.hears(full, sender="n2")
    bench.hears(full, sender="n3")
    assert [bench.copy(key) for key in KEYS] == [OLD, NEWER, EMPTY]


def test_batch_reply_is_truncated_by_size_but_contains_at_least_one_key() -> None:
    large = update(EMPTY, None, "n2-1-1", bytes(BATCH_BYTES), 1.0)
    bench = Bench(settings=replace(SETTINGS, r=1))
    for number, key in enumerate(KEYS):
        bench.hears(store_copies(number, ((key, large),)), sender="n2")
    [answer] = bench.hears(GET)
    assert answer.message == GetReply(7, (large,), ("n1",))


def test_batch_get_is_truncated_to_the_shortest_reply_of_the_quorum() -> None:
    bench = Bench()
    [asked, _] = bench.hears(GET)
    [done] = bench.hears(FetchCopiesReply(asked.message.id, (OLD, OLD)), sender="n2")
    assert done.message == GetReply(7, (OLD, OLD), done.message.nodes)


# A corrupt copy ----------------------------------------------------------------------------------


def with_corrupt_copy(name: str, key: str) -> Bench:
    """Return a node that stores all `KEYS`, with a corrupt copy of `key`."""
    bench = Bench(name)
    bench.hears(store_copies(1, tuple((each, OLD) for each in KEYS)), sender="n3")
    record = records(bench)[KEYS.index(key)]
    assert record is not None
    disk_key = copy_key(bench.ring.partition_of(key), key)
    bench.disk.commit([Write(disk_key, record[:-1] + b"!")], sync=True)
    return bench


def test_a_replica_returns_the_copies_before_a_corrupt_one() -> None:
    bench = with_corrupt_copy("n2", B)
    [fetched, *_] = bench.hears(FetchCopies(5, KEYS), sender="n1")
    assert fetched.message == FetchCopiesReply(5, (OLD,))
    [refused, *_] = bench.hears(FetchCopies(6, (B, C)), sender="n1")
    assert refused.message == ErrorReply(6, ErrorReason.CORRUPT)


def test_a_replica_stores_all_but_the_corrupt_copy() -> None:
    bench = with_corrupt_copy("n2", B)
    newer = tuple((key, NEWER) for key in KEYS)
    [refused, *_] = bench.hears(store_copies(5, newer), sender="n1")
    assert refused.message == ErrorReply(5, ErrorReason.CORRUPT)
    assert (bench.copy(A), bench.copy(C)) == (NEWER, NEWER)


def test_batch_put_fails_immediately_if_corrupt_copies_prevent_a_quorum() -> None:
    for keys, failures in ((KEYS, [ErrorReply(7, ErrorReason.CORRUPT)]), ((A,), [])):
        bench = Bench()
        put = Put(7, tuple(Item(key, b"1") for key in keys), 5.0)
        id = bench.hears(put)[0].message.id
        assert bench.hears(ErrorReply(id, ErrorReason.CORRUPT), sender="n2") == []
        failed = bench.hears(ErrorReply(id, ErrorReason.CORRUPT), sender="n3")
        assert [envelope.message for envelope in failed] == failures


def test_a_put_of_a_batch_waits_for_nodes_that_are_down() -> None:
    bench, store = start_batch_put()
    for peer in ("n2", "n3"):
        sent = bench.hears(RequestLost(store.id), sender=peer)
        assert "client" not in receivers(sent)
    [done] = bench.hears(StoreCopiesReply(store.id), sender="n2")
    assert isinstance(done.message, PutReply)


def test_batch_get_fails_immediately_if_corrupt_copies_prevent_a_quorum() -> None:
    bench = with_corrupt_copy("n1", A)
    asked = bench.hears(GET)
    id = next(a.message.id for a in asked if a.message == FetchCopies(a.message.id, KEYS))
    assert bench.hears(ErrorReply(id, ErrorReason.CORRUPT), sender="n2") == []
    [failed] = bench.hears(ErrorReply(id, ErrorReason.CORRUPT), sender="n3")
    assert (failed.receiver, failed.message) == ("client", ErrorReply(7, ErrorReason.CORRUPT))


def test_a_get_of_one_key_waits_for_the_repair_of_its_copies() -> None:
    bench = with_corrupt_copy("n1", A)
    asked = bench.hears(Get(7, (A,)))
    id = next(a.message.id for a in asked if a.message == FetchCopies(a.message.id, (A,)))
    for peer in ("n2", "n3"):
        assert bench.hears(ErrorReply(id, ErrorReason.CORRUPT), sender=peer) == []
