"""A coordinator that can't reach a quorum fails early, so the client can try another node.

The coordinator does not wait for members that have been down for a long time. It does wait for
members that are slow or have only just gone down.
"""

from dataclasses import replace

import msgspec
import pytest

from dynamo.protocol.messages import (
    ErrorReason,
    ErrorReply,
    FetchCopies,
    Get,
    Item,
    ListKeys,
    Message,
    Pong,
    Put,
    PutReply,
    RequestLost,
    StoreCopies,
    StoreCopiesReply,
)
from dynamo.values.versions import EMPTY
from tests.dynamo.protocol.bench import SETTINGS, Bench, key_owned_by, receivers, ring_of

PUT = Put(7, (Item("colour", b"green"),), 1.0)
BATCH = Put(7, (Item("colour", b"green"), Item("{colour} 2", b"blue")), written_at=1.0)


def cut_off(bench: Bench, *peers: str, for_s: float) -> None:
    """Mark `peers` as down, and advance the clock by `for_s`."""
    for peer in peers:
        bench.hears(RequestLost(99), sender=peer)
    bench.at(bench.now + for_s)


def failure(bench: Bench, request: Message) -> ErrorReply:
    """Check that `request` fails immediately with a quorum error, and return the error."""
    [sent] = bench.hears(request)
    assert isinstance(sent.message, ErrorReply)
    assert sent.message.reason == ErrorReason.QUORUM
    assert bench.node.coordinator.pending_requests == 0
    return sent.message


@pytest.mark.parametrize("put", [PUT, BATCH])
def test_put_without_a_reachable_quorum_fails_before_writing(put: Message) -> None:
    bench = Bench()
    cut_off(bench, "n2", "n3", for_s=1.0)
    failed = failure(bench, put)
    assert (failed.needed, failed.answered, failed.after_s) == (2, (), 0.0)
    assert set(failed.silent) == {"n2", "n3"}
    assert failed.detail == "nothing was written"
    assert bench.copy("colour") == EMPTY


def test_pending_put_fails_once_its_replicas_have_been_down_long_enough() -> None:
    bench = Bench()
    cut_off(bench, "n2", "n3", for_s=0.9)
    assert bench.hears(PUT) == []
    sent = bench.at(1.4)
    [failed] = [one.message for one in sent if one.receiver == "client"]
    assert isinstance(failed, ErrorReply)
    assert failed.answered == ("n1",)
    assert bench.node.coordinator.pending_requests == 0


def test_failing_put_waits_for_live_replicas_and_names_them_in_its_error() -> None:
    bench = Bench(settings=replace(SETTINGS, w=3))
    cut_off(bench, "n3", for_s=0.7)
    [store] = bench.hears(PUT)
    assert "client" not in receivers(bench.at(1.2))
    [failed] = bench.hears(StoreCopiesReply(store.message.id), sender="n2")
    assert isinstance(failed.message, ErrorReply)
    assert set(failed.message.answered) == {"n1", "n2"}
    assert failed.message.silent == ("n3",)


def test_put_succeeds_through_a_fallback_when_two_owners_are_down() -> None:
    bench = Bench(ring=ring_of(4))
    key = key_owned_by(bench.ring, "n1", "n2", "n3")
    cut_off(bench, "n2", "n3", for_s=5.0)
    [store] = bench.hears(Put(7, (Item(key, b"green"),), 1.0))
    assert store.receiver == "n4"
    assert isinstance(store.message, StoreCopies)
    assert store.message.hint_for == "n2"
    stored = StoreCopiesReply(store.message.id, store.message.hint_for)
    [done] = bench.hears(stored, sender="n4")
    assert isinstance(done.message, PutReply)


@pytest.mark.parametrize("get", [Get(7, ("colour",)), Get(7, ("colour", "{colour} 2"))])
def test_get_without_a_reachable_quorum_fails_immediately(get: Message) -> None:
    bench = Bench()
    cut_off(bench, "n2", "n3", for_s=1.0)
    failed = failure(bench, get)
    assert (failed.needed, failed.answered) == (2, ("n1",))
    assert set(failed.silent) == {"n2", "n3"}


def test_get_with_a_read_quorum_of_one_succeeds_on_an_isolated_node() -> None:
    bench = Bench()
    bench.hears(msgspec.structs.replace(PUT, w=1))
    cut_off(bench, "n2", "n3", for_s=1.0)
    [done] = bench.hears(Get(8, ("colour",), r=1))
    assert done.message.siblings[0].values == (b"green",)


def test_get_asks_all_owners_while_a_quorum_is_reachable() -> None:
    bench = Bench()
    cut_off(bench, "n2", for_s=1.0)
    asked = bench.hears(Get(7, ("colour",)))
    assert set(receivers(asked)) == {"n2", "n3"}
    assert all(isinstance(one.message, FetchCopies) for one in asked)


def test_put_is_sent_to_a_down_member_that_has_answered_a_ping() -> None:
    bench = Bench()
    cut_off(bench, "n2", "n3", for_s=1.0)
    bench.hears(Pong(1), sender="n3")
    assert "n3" in receivers(bench.hears(PUT))


def test_listing_and_conditional_put_fail_early_without_a_reachable_quorum() -> None:
    for request in (ListKeys(7, "", "", 10), msgspec.structs.replace(PUT, condition="absent")):
        bench = Bench()
        cut_off(bench, "n2", "n3", for_s=1.0)
        bench.hears(request)
        answers = [one.message for one in bench.at(1.5) if one.receiver == "client"]
        assert [type(answer) for answer in answers] == [ErrorReply]
        assert bench.node.coordinator.pending_requests == 0


def test_forwarded_get_fails_early_if_all_owners_are_down() -> None:
    bench = Bench(ring=ring_of(4))
    key = key_owned_by(bench.ring, "n2", "n3", "n4")
    cut_off(bench, "n2", "n3", "n4", for_s=1.0)
    bench.hears(Get(7, (key,)))
    answers = [one.message for one in bench.at(1.5) if one.receiver == "client"]
    assert [type(answer) for answer in answers] == [ErrorReply]
