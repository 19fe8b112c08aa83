"""Conditional puts at the node that coordinates them."""

import msgspec
import pytest

from dynamo.protocol.messages import (
    Condition,
    Envelope,
    ErrorReason,
    ErrorReply,
    FetchCopies,
    FetchCopiesReply,
    Item,
    Put,
    PutReply,
    StoreCopies,
    StoreCopiesReply,
)
from dynamo.values.versions import EMPTY, NOTHING_SEEN, Context, Siblings, reconcile, update
from tests.dynamo.protocol.bench import Bench, receivers
from tests.dynamo.protocol.records import first_copy

ONE = update(EMPTY, None, "n2-1-1", b"1", 1.0)
TWO = update(ONE, ONE.context, "n2-1-1", b"2", 2.0)
DELETED = update(ONE, ONE.context, "n2-1-1", None, 2.0)


def put(condition: Condition, context: Context | None = None, at: float = 5.0) -> Put:
    return Put(7, (Item("colour", b"green", context),), at, condition=condition)


def put_after_reading(request: Put, there: Siblings) -> tuple[Bench, list[Envelope]]:
    """Start a conditional put, and answer its read with the copy `there`.

    Return the coordinator and the envelopes that it sends next.
    """
    bench = Bench()
    asked = bench.hears(request)
    assert sorted(receivers(asked)) == ["n2", "n3"]
    assert {type(envelope.message) for envelope in asked} == {FetchCopies}
    assert bench.copy("colour") == EMPTY
    return bench, bench.hears(FetchCopiesReply(asked[0].message.id, (there,)), sender="n2")


@pytest.mark.parametrize("there", [EMPTY, DELETED], ids=["nothing", "a tombstone"])
def test_put_if_absent_succeeds_if_the_quorum_has_no_live_value(there: Siblings) -> None:
    bench, sent = put_after_reading(put(Condition.ABSENT), there)
    assert sorted(receivers(sent)) == ["n2", "n3"]
    store = sent[0].message
    assert isinstance(store, StoreCopies)
    assert first_copy(store).values == (b"green",)
    assert len(first_copy(store).versions) == 1
    [done] = bench.hears(StoreCopiesReply(store.id), sender="n3")
    assert isinstance(done.message, PutReply)
    assert (done.receiver, done.message.id) == ("client", 7)


def test_put_if_absent_fails_if_another_replica_has_a_value() -> None:
    bench, [refused] = put_after_reading(put(Condition.ABSENT), ONE)
    assert isinstance(refused.message, ErrorReply)
    assert refused.message.reason is ErrorReason.CONFLICT
    assert (refused.message.context, refused.message.values) == (ONE.context, 1)
    assert bench.copy("colour") == EMPTY
    assert bench.node.coordinator.pending_requests == 0


def test_put_if_context_succeeds_if_the_key_is_unchanged() -> None:
    _, sent = put_after_reading(put(Condition.UNCHANGED, ONE.context), ONE)
    assert {type(envelope.message) for envelope in sent} == {StoreCopies}
    store = sent[0].message
    assert isinstance(store, StoreCopies)
    assert first_copy(store).values == (b"green",)


@pytest.mark.parametrize("seen", [ONE.context, NOTHING_SEEN])
@pytest.mark.parametrize("there", [TWO, DELETED], ids=["a value", "a delete"])
def test_put_if_context_fails_after_a_newer_write(seen: Context, there: Siblings) -> None:
    _, [refused] = put_after_reading(put(Condition.UNCHANGED, seen), there)
    assert isinstance(refused.message, ErrorReply)
    assert refused.message.reason is ErrorReason.CONFLICT
    assert (refused.message.context, refused.message.values) == (there.context, len(there.values))


@pytest.mark.parametrize("condition", [Condition.ABSENT, Condition.UNCHANGED])
def test_second_concurrent_conditional_put_on_one_node_conflicts(condition: Condition) -> None:
    bench = Bench()
    context = NOTHING_SEEN if condition is Condition.UNCHANGED else None
    first = bench.hears(put(condition, context, at=5.0))[0].message.id
    second = bench.hears(put(condition, context, at=6.0))[0].message.id
    bench.hears(FetchCopiesReply(first, (EMPTY,)), sender="n2")
    [refused] = bench.hears(FetchCopiesReply(second, (EMPTY,)), sender="n2")
    assert isinstance(refused.message, ErrorReply)
    assert refused.message.reason is ErrorReason.CONFLICT


@pytest.mark.parametrize("condition", [Condition.ABSENT, Condition.UNCHANGED])
def test_retried_conditional_put_does_not_conflict_with_itself(condition: Condition) -> None:
    context = NOTHING_SEEN if condition is Condition.UNCHANGED else None
    request = put(condition, context)
    there = update(EMPTY, NOTHING_SEEN, "n2-1-1", request.items[0].value, request.written_at)
    _, sent = put_after_reading(request, there)
    store = sent[0].message
    assert isinstance(store, StoreCopies)
    assert first_copy(store).values == (b"green",)
    assert len(first_copy(store).versions) == 1


def test_put_if_context_replaces_a_seen_version_that_the_quorum_lacks() -> None:
    _, sent = put_after_reading(put(Condition.UNCHANGED, TWO.context), ONE)
    store = sent[0].message
    assert isinstance(store, StoreCopies)
    assert reconcile([first_copy(store), TWO]).values == (b"green",)


def test_retried_ephemeral_put_does_not_conflict_with_its_own_tombstone() -> None:
    long_lived = update(EMPTY, None, "n2-1-1~", b"1", 1.0, expires_at=500.0)
    request = msgspec.structs.replace(
        put(Condition.UNCHANGED, long_lived.context), expires_at=50.0, ephemeral=True
    )
    there = update(long_lived, long_lived.context, "n2-1-1~", b"green", 5.0, expires_at=50.0)
    assert len(there.versions) == 2
    _, sent = put_after_reading(request, there)
    assert {type(envelope.message) for envelope in sent} == {StoreCopies}


def test_retried_put_does_not_conflict_with_its_own_expired_value() -> None:
    request = msgspec.structs.replace(put(Condition.UNCHANGED, NOTHING_SEEN), expires_at=50.0)
    there = update(EMPTY, NOTHING_SEEN, "n2-1-1", b"green", 5.0, expires_at=50.0)
    bench = Bench()
    bench.now = 60.0
    asked = bench.hears(request)
    sent = bench.hears(FetchCopiesReply(asked[0].message.id, (there,)), sender="n2")
    assert {type(envelope.message) for envelope in sent} == {StoreCopies}


def test_conditional_put_without_a_read_quorum_fails_and_writes_nothing() -> None:
    bench = Bench()
    bench.hears(put(Condition.ABSENT))
    assert sorted(receivers(bench.at(0.5))) == ["n2", "n3"]
    failed = [e.message for e in bench.at(10.0) if e.receiver == "client"]
    assert len(failed) == 1
    assert isinstance(failed[0], ErrorReply)
    assert (failed[0].reason, failed[0].needed) == (ErrorReason.QUORUM, 2)
    assert bench.copy("colour") == EMPTY
