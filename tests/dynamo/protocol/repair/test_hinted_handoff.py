"""Hints are stored, delivered, and deleted once acknowledged (Dynamo paper, section 4.6)."""

from dataclasses import replace

import pytest

from dynamo.disk.contract import HINTS, MemoryDisk, Write, hint_key
from dynamo.protocol.messages import (
    Envelope,
    ErrorReason,
    ErrorReply,
    Item,
    Ping,
    Pong,
    Put,
    PutReply,
    RequestLost,
    StoreCopies,
    StoreCopiesReply,
)
from dynamo.values.versions import EMPTY, NOTHING_SEEN, reconcile, update
from tests.dynamo.protocol.bench import SETTINGS, Bench, key_owned_by, receivers, ring_of
from tests.dynamo.protocol.records import first_copy, store_copies

RING = ring_of(5)
KEY = key_owned_by(RING, "n1", "n2", "n3")
FALLBACK = RING.placements(KEY, 3, {"n1", "n3", "n4", "n5"})[1].node
NEW = update(EMPTY, NOTHING_SEEN, "n1-1-1", b"new", 1.0)
CONCURRENT = update(EMPTY, NOTHING_SEEN, "n3-1-1", b"beside", 2.0)


def coordinator() -> Bench:
    return Bench("n1", RING)


def fallback() -> Bench:
    """Return the fallback node for n2, with n2 marked as down."""
    bench = Bench(FALLBACK, RING)
    bench.hears(RequestLost(99), sender="n2")
    return bench


def hints(bench: Bench) -> list[bytes]:
    return [key for key, _ in bench.disk.scan(*HINTS)]


def stores(envelopes: list[Envelope]) -> list[tuple[str, str]]:
    """Return the receiver and the `hint_for` field of each `StoreCopies` message."""
    found = [(e.receiver, e.message) for e in envelopes]
    return [(to, message.hint_for) for to, message in found if isinstance(message, StoreCopies)]


# The coordinator ---------------------------------------------------------------------------------


def test_next_node_on_the_ring_is_the_fallback_for_a_down_owner() -> None:
    bench = coordinator()
    bench.hears(RequestLost(99), sender="n2")
    sent = bench.hears(Put(7, (Item(KEY, b"v"),), 1.0))
    assert stores(sent) == [(FALLBACK, "n2"), ("n3", "")]


def test_slow_owner_is_retried_instead_of_replaced_by_a_fallback() -> None:
    bench = coordinator()
    assert stores(bench.hears(Put(7, (Item(KEY, b"v"),), 1.0, w=3))) == [("n2", ""), ("n3", "")]
    for late in (0.5, 1.0, 5.0):
        assert stores(bench.at(late)) == [("n2", ""), ("n3", "")]
    assert bench.node.members.up == set(bench.ring.members)


def test_lost_write_request_is_sent_to_a_fallback_immediately() -> None:
    bench = coordinator()
    [to_n2, _] = bench.hears(Put(7, (Item(KEY, b"v"),), 1.0))
    assert stores(bench.hears(RequestLost(to_n2.message.id), sender="n2")) == [(FALLBACK, "n2")]


def test_unreachable_fallback_is_replaced_by_the_next_fallback() -> None:
    bench = coordinator()
    bench.hears(RequestLost(99), sender="n2")
    [hinted, _] = bench.hears(Put(7, (Item(KEY, b"v"),), 1.0, w=3))
    other = ({"n4", "n5"} - {FALLBACK}).pop()
    assert stores(bench.hears(RequestLost(hinted.message.id), sender=FALLBACK)) == [(other, "n2")]


@pytest.mark.parametrize("reason", ErrorReason)
def test_next_fallback_is_tried_after_any_refusal(reason: ErrorReason) -> None:
    bench = coordinator()
    bench.hears(RequestLost(99), sender="n2")
    [hinted, _] = bench.hears(Put(7, (Item(KEY, b"v"),), 1.0, w=3))
    assert stores(bench.hears(ErrorReply(hinted.message.id, reason), sender="n4")) == [("n5", "n2")]


@pytest.mark.parametrize(("first", "second"), [("n2", "n3"), ("n3", "n2")])
def test_each_failed_owner_has_its_own_fallback(first: str, second: str) -> None:
    bench = coordinator()
    id = bench.hears(Put(7, (Item(KEY, b"v"),), 1.0, w=3))[0].message.id
    assert stores(bench.hears(RequestLost(id), sender=first)) == [("n4", first)]
    assert stores(bench.hears(RequestLost(id), sender=second)) == [("n5", second)]


def test_put_succeeds_without_a_hint_if_no_fallback_is_up() -> None:
    bench = coordinator()
    for down in ("n2", "n4", "n5"):
        bench.hears(RequestLost(99), sender=down)
    [to_n3] = bench.hears(Put(7, (Item(KEY, b"v"),), 1.0))
    [answer] = bench.hears(StoreCopiesReply(to_n3.message.id), sender="n3")
    assert answer.message == PutReply(7, ("n1", "n3"))
    assert stores(bench.hears(Pong(0), sender=FALLBACK) + bench.at(0.5)) == []


def test_fallback_completes_the_quorum_only_if_the_owners_cannot() -> None:
    bench = coordinator()
    bench.hears(RequestLost(99), sender="n2")
    sent = bench.hears(Put(7, (Item(KEY, b"v"),), 1.0))
    id = sent[0].message.id
    assert bench.hears(StoreCopiesReply(id, "n2"), sender=FALLBACK) == []  # n3 may yet answer
    answers = bench.hears(RequestLost(id), sender="n3")
    assert PutReply(7, ("n1", FALLBACK)) in [e.message for e in answers]


def test_failed_put_without_fallbacks_names_the_unresponsive_owners() -> None:
    bench = Bench("n1", ring_of(3))
    [to_n2, _] = bench.hears(Put(7, (Item("key", b"v"),), 1.0))
    for silent in ("n2", "n3"):
        bench.hears(RequestLost(to_n2.message.id), sender=silent)
    failed = [e.message for e in bench.at(10.0) if isinstance(e.message, ErrorReply)]
    assert [(f.needed, f.answered, set(f.silent)) for f in failed] == [(2, ("n1",), {"n2", "n3"})]


# The fallback node -------------------------------------------------------------------------------


def test_hint_is_stored_separately_from_the_nodes_own_copies() -> None:
    bench = fallback()
    [answer] = bench.hears(store_copies(5, ((KEY, NEW),), hint_for="n2"), sender="n1")
    assert answer.message == StoreCopiesReply(5, "n2")
    assert hints(bench) == [hint_key("n2", KEY)]
    assert bench.copy(KEY) == EMPTY
    assert bench.node.hints.hint_counts == {"n2": 1}


def test_hint_is_delivered_to_the_recovered_owner_and_then_deleted() -> None:
    bench = fallback()
    bench.hears(store_copies(5, ((KEY, NEW),), hint_for="n2"), sender="n1")
    [ping] = bench.at(1.0)
    assert isinstance(ping.message, Ping)
    [delivery] = bench.hears(Pong(ping.message.id), sender="n2")
    assert delivery.receiver == "n2"
    assert delivery.message == store_copies(delivery.message.id, ((KEY, NEW),))
    assert hints(bench) == [hint_key("n2", KEY)]  # kept, because the delivery may be lost
    bench.hears(StoreCopiesReply(delivery.message.id), sender="n2")
    assert hints(bench) == []
    assert bench.node.hints.hint_counts == {}
    assert bench.node.hints.since == {}
    assert bench.node.next_wake() is None


def test_hint_is_resent_until_acknowledged() -> None:
    bench = fallback()
    bench.hears(store_copies(5, ((KEY, NEW),), hint_for="n2"), sender="n1")
    bench.hears(Pong(1), sender="n2")
    [again] = bench.at(1.0)
    assert stores([again]) == [("n2", "")]
    bench.hears(StoreCopiesReply(again.message.id), sender="n2")
    assert hints(bench) == []


def test_hint_that_changes_during_delivery_is_delivered_again() -> None:
    bench = fallback()
    bench.hears(store_copies(5, ((KEY, NEW),), hint_for="n2"), sender="n1")
    [first] = bench.hears(Pong(1), sender="n2")
    bench.hears(store_copies(6, ((KEY, CONCURRENT),), hint_for="n2"), sender="n3")
    [second] = bench.hears(StoreCopiesReply(first.message.id), sender="n2")
    assert isinstance(second.message, StoreCopies)
    assert first_copy(second.message) == reconcile([NEW, CONCURRENT])
    bench.hears(StoreCopiesReply(second.message.id), sender="n2")
    assert hints(bench) == []


def test_late_acknowledgement_counts_only_for_the_copy_that_was_sent() -> None:
    bench = fallback()
    bench.hears(store_copies(5, ((KEY, NEW),), hint_for="n2"), sender="n1")
    [first] = bench.hears(Pong(1), sender="n2")
    bench.hears(store_copies(6, ((KEY, CONCURRENT),), hint_for="n2"), sender="n3")
    assert bench.at(100.0) == [first]
    [second] = acknowledge(bench, [first, first])
    assert first_copy(second.message) == reconcile([NEW, CONCURRENT])
    assert bench.at(200.0) == [second]
    acknowledge(bench, [second])
    assert hints(bench) == []


def test_hints_survive_a_restart_of_the_node_that_keeps_them() -> None:
    bench = fallback()
    bench.hears(store_copies(5, ((KEY, NEW),), hint_for="n2"), sender="n1")
    bench.restart(incarnation=2)
    assert bench.node.hints.hint_counts == {"n2": 1}
    assert bench.node.hints.since == {"n2": 1.0}
    wake_at = bench.node.next_wake()
    assert wake_at is not None  # the node schedules the delivery without any request
    [delivery] = bench.at(wake_at)  # a restarted node assumes that all members are up
    assert stores([delivery]) == [("n2", "")]


def with_batches_of_two(hint_count: int) -> Bench:
    bench = Bench(FALLBACK, RING, replace(SETTINGS, handoff_batch=2))
    bench.hears(RequestLost(99), sender="n2")
    for number in range(hint_count):
        bench.hears(store_copies(number, ((f"key{number}", NEW),), hint_for="n2"), sender="n1")
    return bench


def acknowledge(bench: Bench, batch: list[Envelope]) -> list[Envelope]:
    return bench.hears(*(StoreCopiesReply(one.message.id) for one in batch), sender="n2")


def test_hints_are_delivered_one_batch_at_a_time() -> None:
    bench = with_batches_of_two(5)
    batches = [bench.hears(Pong(1), sender="n2")]
    while batches[-1]:
        batches.append(acknowledge(bench, batches[-1]))
    assert [len(batch) for batch in batches] == [2, 2, 1, 0]
    assert hints(bench) == []


def test_hint_added_behind_the_scan_position_is_delivered_last() -> None:
    bench = with_batches_of_two(5)
    batch, keys = bench.hears(Pong(1), sender="n2"), []
    bench.hears(store_copies(9, (("early", NEW),), hint_for="n2"), sender="n1")
    while batch := acknowledge(bench, batch):
        keys.append([one.message.copies[0][0] for one in batch])
    assert keys == [["key2", "key3"], ["key4"], ["early"]]
    assert hints(bench) == []


def test_hint_beyond_the_hints_limit_is_refused() -> None:
    bench = Bench(FALLBACK, RING, replace(SETTINGS, hints_limit=1))
    bench.hears(RequestLost(99), sender="n2")
    bench.hears(store_copies(5, ((KEY, NEW),), hint_for="n2"), sender="n1")
    [refused] = bench.hears(store_copies(6, (("another", NEW),), hint_for="n2"), sender="n1")
    assert isinstance(refused.message, ErrorReply)
    assert refused.message.reason is ErrorReason.OVERLOADED


def test_a_damaged_hint_is_dropped_and_the_others_are_delivered() -> None:
    disk = MemoryDisk()
    bench = Bench(FALLBACK, RING, disk=disk)
    bench.hears(RequestLost(99), sender="n2")
    bench.hears(store_copies(5, ((KEY, NEW),), hint_for="n2"), sender="n1")
    bench.hears(store_copies(6, (("zz", NEW),), hint_for="n2"), sender="n1")
    disk.commit([Write(hint_key("n2", KEY), b"rubbish")], sync=True)
    assert receivers(bench.hears(Pong(1), sender="n2")) == ["n2"]
    assert bench.node.hints.hint_counts == {"n2": 1}
