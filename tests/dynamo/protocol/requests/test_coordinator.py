"""How a coordinator handles client requests: quorums, retries, deadlines and read repair."""

import math
from dataclasses import replace

import msgspec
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
    GetRing,
    GetRingReply,
    Item,
    ListCopiesReply,
    ListKeys,
    Message,
    Overtaker,
    Put,
    PutReply,
    RequestLost,
    StoreCopies,
    StoreCopiesReply,
)
from dynamo.values.versions import EMPTY, NOTHING_SEEN, Context, reconcile, update
from tests.dynamo.protocol.bench import SETTINGS, Bench, key_owned_by, receivers, ring_of
from tests.dynamo.protocol.records import first_copy, store_copies

ONE = update(EMPTY, None, "n2-1-1", b"1", 1.0)
TWO = update(ONE, ONE.context, "n2-1-1", b"2", 2.0)
PUT = Put(7, (Item("colour", b"green"),), 1.0)
GET = Get(7, ("colour",))


def changed(message: Put, **changes: object) -> Put:
    return msgspec.structs.replace(message, **changes)


def envelope(bench: Bench, message: Message, sender: str = "client") -> Envelope:
    return Envelope(sender, bench.name, message)


# Put ---------------------------------------------------------------------------------------------


def test_put_is_stored_locally_replicated_and_answered_at_the_quorum() -> None:
    bench = Bench()
    sent = bench.hears(PUT)
    assert sorted(receivers(sent)) == ["n2", "n3"]
    assert bench.copy("colour").values == (b"green",)
    store = sent[0].message
    assert isinstance(store, StoreCopies)
    assert first_copy(store) == bench.copy("colour")
    assert store.durable
    [done] = bench.hears(StoreCopiesReply(store.id), sender="n3")
    assert done.receiver == "client"
    assert done.message == PutReply(7, done.message.nodes)
    assert sorted(done.message.nodes) == ["n1", "n3"]
    assert bench.hears(StoreCopiesReply(store.id), sender="n2") == []
    assert bench.node.coordinator.pending_requests == 0
    assert bench.node.coordinator.next_wake() == math.inf


def test_duplicate_acknowledgement_counts_once_toward_the_quorum() -> None:
    bench = Bench(settings=replace(SETTINGS, w=3))
    [store, _] = bench.hears(PUT)
    ack = StoreCopiesReply(store.message.id)
    assert bench.hears(ack, ack, sender="n2") == []
    assert len(bench.hears(ack, sender="n3")) == 1


def test_put_with_a_write_quorum_of_one_is_answered_immediately() -> None:
    bench = Bench()
    sent = bench.hears(changed(PUT, w=1))
    assert receivers(sent).count("client") == 1
    assert sorted(receivers(sent)) == ["client", "n2", "n3"]
    assert bench.at(99.0) == []
    assert bench.node.coordinator.pending_requests == 0


def test_a_request_may_ask_for_fewer_replicas() -> None:
    ring = ring_of(5)
    key = key_owned_by(ring, "n1")
    bench = Bench(ring=ring)
    sent = bench.hears(Put(7, (Item(key, b"green"),), 1.0, n=1, w=1))
    assert receivers(sent) == ["client"]
    assert sent[0].message.nodes == ("n1",)


def test_put_retries_unresponsive_replicas_and_fails_at_its_deadline() -> None:
    bench = Bench(settings=replace(SETTINGS, w=3))
    [store, _] = bench.hears(changed(PUT, timeout_s=0.8))
    bench.hears(StoreCopiesReply(store.message.id), sender=store.receiver)
    silent = next(node for node in ("n2", "n3") if node != store.receiver)
    assert bench.node.next_wake() == 0.5
    again = bench.at(0.5)
    assert receivers(again) == [silent]
    assert again[0].message == store.message
    assert bench.node.next_wake() == 0.8
    [failed] = bench.at(0.8)
    assert failed.message.reason == ErrorReason.QUORUM
    assert failed.message.needed == 3
    assert sorted(failed.message.answered) == sorted(["n1", store.receiver])
    assert failed.message.silent == (silent,)
    assert failed.message.after_s == 0.8
    assert bench.node.coordinator.pending_requests == 0


def test_non_durable_put_requests_no_fsync_on_any_replica() -> None:
    bench = Bench()
    step = bench.node.step([envelope(bench, changed(PUT, durable=False))], 0.0, 0.0)
    assert not step.sync
    assert [sent.message.durable for sent in step.envelopes] == [False, False]


def test_put_replaces_only_the_versions_in_its_context() -> None:
    bench = Bench()
    bench.hears(store_copies(1, (("colour", ONE),)), sender="n2")
    bench.hears(Put(7, (Item("colour", b"after", ONE.context),), 5.0))
    assert bench.copy("colour").values == (b"after",)
    bench.hears(Put(8, (Item("colour", b"beside", ONE.context),), 6.0))
    assert bench.copy("colour").values == (b"beside", b"after")


@pytest.mark.parametrize("context", [None, NOTHING_SEEN])
def test_put_reply_reports_a_newer_write_to_the_same_key(context: Context | None) -> None:
    bench = Bench()
    [store, _] = bench.hears(Put(7, (Item("colour", b"green", context),), 1.0))
    assert store.message.written_at == PUT.written_at
    newer = (Overtaker("colour", 9.0, 0.5),)
    [done] = bench.hears(StoreCopiesReply(store.message.id, overtakers=newer), sender="n2")
    assert isinstance(done.message, PutReply)
    assert (done.message.overtakers, done.message.rejected) == (newer, ())


def test_version_id_of_a_write_lost_in_a_crash_is_not_reused() -> None:
    bench = Bench()
    [first, _] = bench.hears(Put(7, (Item("colour", b"1", NOTHING_SEEN),), 1.0))
    seen = first_copy(first.message).context
    lost = envelope(bench, Put(8, (Item("colour", b"lost", seen),), 2.0))
    [sent, _] = bench.node.step([lost], bench.now, bench.now).before_commit
    bench.restart(incarnation=2)
    [later, _] = bench.hears(Put(9, (Item("colour", b"later", seen),), 3.0))
    both = reconcile([first_copy(sent.message), first_copy(later.message)])
    assert both.values == (b"later", b"lost")


def test_a_delete_is_a_put_of_a_tombstone() -> None:
    bench = Bench()
    bench.hears(store_copies(1, (("colour", ONE),)), sender="n2")
    bench.hears(Put(7, (Item("colour", None, ONE.context),), 5.0))
    assert bench.copy("colour").values == ()
    assert len(bench.copy("colour").versions) == 1


# Get ---------------------------------------------------------------------------------------------


def test_get_merges_the_copies_of_the_quorum() -> None:
    bench = Bench()
    bench.hears(store_copies(1, (("colour", ONE),)), sender="n2")
    sent = bench.hears(GET)
    assert [type(each.message) for each in sent] == [FetchCopies, FetchCopies]
    assert sorted(receivers(sent)) == ["n2", "n3"]
    [done] = bench.hears(FetchCopiesReply(sent[0].message.id, (TWO,)), sender="n2")
    assert done.receiver == "client"
    assert done.message == GetReply(7, (TWO,), done.message.nodes)
    assert sorted(done.message.nodes) == ["n1", "n2"]


def test_last_reply_to_a_get_starts_read_repair_of_all_stale_replicas() -> None:
    bench = Bench()
    bench.hears(store_copies(1, (("colour", ONE),)), sender="n2")
    id = bench.hears(GET)[0].message.id
    bench.hears(FetchCopiesReply(id, (TWO,)), sender="n2")
    repairs = bench.hears(FetchCopiesReply(id, (EMPTY,)), sender="n3")
    assert receivers(repairs) == ["n3"]
    assert first_copy(repairs[0].message) == TWO
    assert bench.copy("colour") == TWO
    assert bench.hears(StoreCopiesReply(id), sender="n3") == []
    assert bench.node.coordinator.pending_requests == 0


def test_read_repair_waits_only_briefly_for_an_unresponsive_replica() -> None:
    bench = Bench()
    id = bench.hears(GET)[0].message.id
    bench.now = 0.2
    bench.hears(FetchCopiesReply(id, (ONE,)), sender="n2")
    assert bench.at(1.1) == []
    assert bench.copy("colour") == EMPTY
    assert bench.at(1.2) == []
    assert bench.copy("colour") == ONE
    assert bench.node.coordinator.pending_requests == 0


def test_equal_replicas_need_no_repair() -> None:
    bench = Bench()
    bench.hears(store_copies(1, (("colour", ONE),)), sender="n2")
    id = bench.hears(GET)[0].message.id
    bench.hears(FetchCopiesReply(id, (ONE,)), sender="n2")
    step = bench.step(envelope(bench, FetchCopiesReply(id, (ONE,)), sender="n3"))
    assert step == ([], False, [])


def test_get_with_a_read_quorum_of_one_is_answered_locally() -> None:
    bench = Bench()
    bench.hears(store_copies(1, (("colour", ONE),)), sender="n2")
    [done] = bench.hears(Get(7, ("colour",), r=1))
    assert done.message == GetReply(7, (ONE,), ("n1",))


def test_get_retries_unresponsive_replicas_and_fails_at_its_deadline() -> None:
    bench = Bench()
    bench.hears(Get(7, ("colour",), timeout_s=0.8))
    assert sorted(receivers(bench.at(0.5))) == ["n2", "n3"]
    [failed] = bench.at(0.8)
    assert failed.message.reason == ErrorReason.QUORUM
    assert (failed.message.needed, failed.message.answered) == (2, ("n1",))
    assert bench.hears(FetchCopiesReply(1, (ONE,)), sender="n2") == []


def test_corrupt_copy_does_not_count_toward_the_read_quorum() -> None:
    bench = Bench()
    bench.hears(store_copies(1, (("colour", ONE),)), sender="n2")
    bench.disk.commit(
        [Write(copy_key(bench.ring.partition_of("colour"), "colour"), b"damaged")], sync=True
    )
    sent = bench.hears(GET)
    id = sent[0].message.id
    assert bench.hears(FetchCopiesReply(id, (ONE,)), sender="n2") == []
    assert bench.hears(ErrorReply(id, ErrorReason.CORRUPT), sender="n3") == []
    [done] = bench.hears(FetchCopiesReply(id, (ONE,)), sender="n3")
    assert done.message.siblings == (ONE,)
    assert sorted(done.message.nodes) == ["n2", "n3"]


# Forwarding --------------------------------------------------------------------------------------


def relaying() -> tuple[Bench, str]:
    ring = ring_of(4)
    return Bench("n1", ring), key_owned_by(ring, "n2", "n3", "n4")


@pytest.mark.parametrize("kind", ["put", "get"])
def test_non_owner_forwards_a_request_and_relays_the_reply(kind: str) -> None:
    bench, key = relaying()
    request = Put(7, (Item(key, b"green"),), 1.0) if kind == "put" else Get(7, (key,))
    [passed] = bench.hears(request)
    assert (passed.sender, passed.receiver) == ("n1", "n2")
    assert type(passed.message) is type(request)
    assert passed.message.timeout_s == 10.0
    id = passed.message.id
    done = PutReply(id, ("n2", "n3")) if kind == "put" else GetReply(id, (ONE,), ("n2", "n3"))
    [answer] = bench.hears(done, sender="n2")
    assert answer.receiver == "client"
    assert answer.message.id == 7
    assert bench.copy(key) == EMPTY


def test_forwarding_retries_a_slow_owner_and_skips_an_unreachable_owner() -> None:
    bench, key = relaying()
    [passed] = bench.hears(Get(7, (key,), timeout_s=1.7))
    assert [receivers(bench.at(now)) for now in (0.5, 1.0)] == [["n2"], ["n2"]]
    lost = RequestLost(passed.message.id)
    assert receivers(bench.hears(lost, sender="n2")) == ["n3"]
    assert receivers(bench.hears(lost, sender="n3")) == ["n4"]
    assert bench.hears(lost, sender="n4") == []
    [failed] = bench.at(1.7)
    assert failed.message.silent == ("n2", "n3", "n4")
    assert failed.message.reason == ErrorReason.QUORUM


def test_forwarding_node_relays_the_owners_error() -> None:
    bench, key = relaying()
    [passed] = bench.hears(Get(7, (key,)))
    failed = ErrorReply(passed.message.id, ErrorReason.OVERLOADED, "too much")
    [answer] = bench.hears(failed, sender="n2")
    assert answer.message == ErrorReply(7, ErrorReason.OVERLOADED, "too much")


# List --------------------------------------------------------------------------------------------


def test_a_list_waits_until_every_partition_is_covered() -> None:
    ring = ring_of(5)
    bench = Bench(ring=ring)
    sent = bench.hears(ListKeys(7, "", "", 10, timeout_s=0.8))
    assert receivers(sent) == ["n2", "n3", "n4", "n5"]
    id = sent[0].message.id
    assert bench.hears(ListCopiesReply(id, (), end="", epoch=1), sender="n2") == []
    assert receivers(bench.at(0.5)) == ["n3", "n4", "n5"]
    [failed] = bench.at(0.8)
    assert failed.message.reason == ErrorReason.QUORUM
    assert failed.message.answered == ()  # neither n1 nor n2 owns the reported partition
    assert failed.message.silent == ("n3", "n4", "n5")


@pytest.mark.parametrize("limit", [0, -1, 2001])
def test_listing_with_an_invalid_page_size_is_refused(limit: int) -> None:
    [failed] = Bench().hears(ListKeys(7, "", "", limit))
    assert failed.message.reason == ErrorReason.REQUEST
    assert str(limit) in failed.message.detail


# Refusals and other requests ---------------------------------------------------------------------


@pytest.mark.parametrize(
    "request_",
    [
        Put(7, (Item("colour", b""),), 1.0, w=4),
        Put(7, (Item("colour", b""),), 1.0, n=1, w=2),
        Put(7, (Item("colour", b""),), 1.0, w=-1),
        Put(7, (Item("colour", b""),), 1.0, n=-1, w=1),
        Get(7, ("colour",), n=-1, r=1),
        Get(7, ("colour",), r=4),
        Get(7, ("colour",), n=3, r=4),
    ],
)
def test_impossible_quorum_is_refused_before_anything_is_written(
    request_: Put | Get,
) -> None:
    bench = Bench()
    step = bench.step(envelope(bench, request_))
    [failed] = step.envelopes
    assert failed.message.reason == ErrorReason.REQUEST
    assert "can't be met by a cluster of 3 nodes" in failed.message.detail
    assert step.writes == []


def test_request_beyond_the_pending_limit_is_refused_as_overloaded() -> None:
    bench = Bench(settings=replace(SETTINGS, pending_limit=2))
    sent = bench.hears(PUT, GET, PUT)
    refused = [each.message for each in sent if isinstance(each.message, ErrorReply)]
    assert [failed.reason for failed in refused] == [ErrorReason.OVERLOADED]
    assert "2 requests are in flight" in refused[0].detail


def test_get_ring_returns_owners_addresses_and_settings() -> None:
    bench = Bench()
    [told] = bench.hears(GetRing(7))
    ring = told.message
    assert isinstance(ring, GetRingReply)
    assert ring.owners == bench.ring.owners
    assert ring.addresses["n2"] == "host-of-n2"
    assert (ring.id, ring.epoch, ring.n, ring.r, ring.w, ring.timeout_s) == (7, 1, 3, 2, 2, 10.0)
