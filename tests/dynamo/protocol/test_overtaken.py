"""How nodes report an overtaken put, and how the client reacts.

A put is overtaken if its key already has a write with a later timestamp.
"""

import math

import pytest

from dynamo.protocol.messages import (
    Item,
    Overtaker,
    Put,
    PutReply,
    RequestLost,
    StoreCopiesReply,
    repeated,
)
from dynamo.protocol.overtaken import REWRITES, ROUNDS, OvertakenPut
from dynamo.protocol.replica import acknowledgements
from dynamo.values.versions import EMPTY, NOTHING_SEEN, update
from tests.dynamo.protocol.bench import Bench, key_owned_by, ring_of
from tests.dynamo.protocol.records import store_copies

PUT = Put(1, (Item("door", b"open"),), 100.0, first_try=True)


def node_with_newer_write(context=None, name="n1"):
    """Return a node that received a write newer than `PUT` three seconds ago."""
    bench = Bench(name)
    newer = update(EMPTY, context, "n3-1-1", b"shut", 200.0)
    bench.hears(store_copies(1, (("door", newer),)), sender="n3")
    bench.now = 3.0
    return bench


def reply_to(bench, put):
    [store, _] = bench.hears(put)
    [reply] = bench.hears(StoreCopiesReply(store.message.id), sender="n2")
    return reply.message


def new_writer():
    return OvertakenPut(began_at=0.0, chance=lambda: 0.5)


@pytest.mark.parametrize("context", [None, NOTHING_SEEN])
def test_first_try_of_a_put_is_rejected_if_a_newer_write_exists(context):
    bench = node_with_newer_write(context)
    reply = reply_to(bench, PUT)
    assert reply.rejected == ("door",)
    assert [one.age_s for one in reply.overtakers] == [3.0]
    assert bench.copy("door").values == (b"shut",)
    assert reply_to(bench, repeated(PUT)).rejected == ()


def test_a_replica_reports_a_newer_write_that_the_coordinator_has_too():
    [store, _] = node_with_newer_write().hears(repeated(PUT))
    [reply] = node_with_newer_write(name="n2").hears(store.message, sender="n1")
    assert [one.age_s for one in reply.message.overtakers] == [3.0]


def test_write_from_before_a_restart_is_reported_with_infinite_age():
    bench = node_with_newer_write()
    bench.restart(incarnation=2)
    bench.hears(store_copies(2, (("door", bench.copy("door")),)), sender="n3")
    assert [one.age_s for one in reply_to(bench, PUT).overtakers] == [math.inf]


@pytest.mark.parametrize(("began_at", "unknown"), [(2.9, True), (-0.1, False)])
def test_third_write_does_not_hide_a_write_that_preceded_the_put(began_at, unknown):
    bench = node_with_newer_write(name="n2")
    third = update(EMPTY, None, "", b"ajar", 203.0)
    bench.hears(store_copies(2, (("door", third),)), sender="n3")
    [store, _] = Bench("n1").hears(PUT)
    [reply] = bench.hears(store.message, sender="n1")
    writer = OvertakenPut(began_at, chance=lambda: 0.5)
    writer.sent_at = 2.95
    assert writer.next_round(PUT, PutReply(1, (), reply.message.overtakers), 3.1, 100.2) is None
    assert bool(writer.unknown) == unknown


def test_old_acknowledgements_are_forgotten(monkeypatch):
    monkeypatch.setattr(acknowledgements, "REMEMBERED", 2)
    known = acknowledgements.Acknowledgements(lambda: 7.0)
    for key in "abcde":
        known.add(key, 1, had=0)
    assert [known.age_s(key, after=0) for key in "abcde"] == [math.inf] * 2 + [0.0] * 3


def test_forgotten_write_does_not_inherit_the_age_of_its_successor(monkeypatch):
    monkeypatch.setattr(acknowledgements, "REPLACED", 2)
    known = acknowledgements.Acknowledgements(lambda: 7.0)
    for write in range(1, 7):
        known.add("door", write, had=write - 1)
    assert [known.age_s("door", after) for after in range(5)] == [math.inf] * 2 + [0.0] * 3


def test_coordinator_measures_the_age_of_a_write_from_its_acknowledgement():
    [late, _] = Bench("n3").hears(PUT)
    bench = Bench("n1")
    [store, _] = bench.hears(Put(2, (Item("door", b"shut"),), 200.0, first_try=True))

    def age_at(now):
        bench.now = now
        [reply] = [e for e in bench.hears(late.message, sender="n3") if e.receiver == "n3"][-1:]
        [overtaker] = reply.message.overtakers
        return overtaker.age_s

    assert age_at(0.25) == 0.0
    bench.hears(StoreCopiesReply(store.message.id), sender="n2")
    assert age_at(0.375) == 0.125


def test_rejection_is_not_relayed_after_a_put_was_forwarded_twice():
    ring = ring_of(4)
    bench, key = Bench("n1", ring), key_owned_by(ring, "n2", "n3", "n4")
    [first] = bench.hears(Put(1, (Item(key, b""),), 1.0, first_try=True))
    id = first.message.id
    [second] = bench.hears(RequestLost(id), sender="n2")
    assert (first.message.first_try, second.message.first_try) == (True, False)
    assert bench.hears(PutReply(id, (), (Overtaker(key, 2.0, 0.0),), (key,)), sender="n2") == []
    [reply] = bench.hears(PutReply(id, ("n3", "n4")), sender="n3")
    assert reply.receiver == "client"


def test_retry_of_an_overtaken_batch_is_decided_per_key():
    keys = ("plain", "rejected", "raced", "older", "forgotten", "unclear")
    put = Put(1, tuple(Item(key, None) for key in keys), 100.0, first_try=True)
    age_s = {"rejected": 9.0, "raced": 0.0, "older": 9.0, "forgotten": math.inf, "unclear": 0.5}
    found = tuple(Overtaker(key, 100.25, age_s[key], "n1") for key in age_s)
    writer = new_writer()
    later = writer.next_round(put, PutReply(1, (), found, ("rejected",)), 1.0, 101.0)
    assert (later.keys, later.written_at, later.first_try) == (("rejected",), 101.0, True)
    same = writer.next_round(later, PutReply(1, ()), 2.0, 102.0)
    assert (same.keys, same.written_at, same.first_try) == (("unclear",), 100.0, False)
    last = PutReply(1, (), (Overtaker("unclear", 100.25, 1.6, "n1"),))
    assert writer.next_round(same, last, 2.1, 102.1) is None
    assert writer.unknown == {"older": 0.25, "forgotten": 0.25}


def test_resent_put_keeps_its_timestamp_after_a_late_rejection():
    reply = reply_to(node_with_newer_write(), PUT)
    assert new_writer().next_round(repeated(PUT), reply, 1.0, 101.0) == repeated(PUT)


@pytest.mark.parametrize("later_s", [100.0, 2**-10])
def test_put_outcome_is_unknown_if_a_newer_write_may_have_preceded_it(later_s):
    writer, put, sent = new_writer(), PUT, 0
    while put:
        overtaker = Overtaker("door", 100.0 + later_s, sent + 0.001, "n2")
        sent += 1
        put = writer.next_round(put, PutReply(1, ("n1", "n2"), (overtaker,)), sent, 100.0 + sent)
    assert (sent, writer.unknown) == (ROUNDS, {"door": later_s})


def test_overtaken_put_is_resolved_by_replies_from_different_rounds():
    def reply(doubtful, age_s):
        return PutReply(1, ("n1", "n2"), (Overtaker("door", 100.1, age_s, doubtful),))

    writer = new_writer()
    again = writer.next_round(PUT, reply("n2", 0.5), 1.0, 101.0)
    assert writer.next_round(again, reply("n1", 1.5), 2.0, 102.0) is None
    assert not writer.unknown


def test_put_is_rejected_only_a_limited_number_of_times():
    writer, put = new_writer(), PUT
    for _ in range(REWRITES):
        newer = Overtaker("door", put.written_at + 1, 0.0)
        put = writer.next_round(put, PutReply(1, (), (newer,), ("door",)), 0.0, 100.0)
        assert put.written_at > newer.written_at
    assert not put.first_try


@pytest.mark.parametrize(("context", "rewritten"), [(None, True), (NOTHING_SEEN, False)])
def test_put_older_than_its_context_is_rewritten_or_reported_as_unknown(context, rewritten):
    read = node_with_newer_write(context).copy("door").context
    put, writer = Put(1, (Item("door", b"open", read),), 100.0), new_writer()
    later = writer.next_round(put, PutReply(1, (), (Overtaker("door", 100.1, 0.0),)), 1.0, 101.0)
    assert (later is not None, not writer.unknown) == (rewritten, rewritten)
