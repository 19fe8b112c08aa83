"""A node limits the total size of its pending requests, and refuses requests beyond the limit."""

from dataclasses import replace

import pytest

from dynamo.protocol.messages import (
    Envelope,
    ErrorReason,
    ErrorReply,
    FetchCopiesReply,
    Get,
    GetReply,
    Item,
    Put,
    PutReply,
    StoreCopiesReply,
)
from dynamo.values.versions import EMPTY, update
from tests.dynamo.protocol.bench import SETTINGS, Bench, ring_of

SMALL = replace(SETTINGS, pending_bytes=1000)
LARGE = update(EMPTY, None, "n2-1-1", bytes(600), 1.0)


def put(id: int, size_bytes: int) -> Put:
    return Put(id, (Item("colour", bytes(size_bytes)),), 1.0)


def reasons(envelopes: list[Envelope]) -> list[ErrorReason]:
    return [e.message.reason for e in envelopes if isinstance(e.message, ErrorReply)]


@pytest.mark.parametrize("nodes", [3, 5])  # n1 owns the key with 3 nodes, and forwards with 5
def test_puts_beyond_the_pending_byte_limit_are_refused_until_others_finish(nodes: int) -> None:
    ring = ring_of(nodes)
    keys = (f"key {number}" for number in range(100))
    key = next(key for key in keys if ("n1" in ring.preference_list(key, 3)) == (nodes == 3))
    bench = Bench(ring=ring, settings=SMALL)
    sent = bench.hears(Put(1, (Item(key, bytes(600)),), 1.0), Put(2, (Item(key, bytes(600)),), 1.0))
    assert reasons(sent) == []
    refused = bench.hears(Put(3, (Item(key, b""),), 1.0))
    assert reasons(refused) == [ErrorReason.OVERLOADED]
    assert "1,200 bytes of values are in flight" in refused[0].message.detail  # type: ignore[union-attr]
    for envelope in sent:
        done = StoreCopiesReply if nodes == 3 else lambda id: PutReply(id, ())
        bench.hears(done(envelope.message.id), sender=envelope.receiver)
    assert bench.node.coordinator.held_bytes == 0
    assert reasons(bench.hears(Put(3, (Item(key, b""),), 1.0))) == []


def test_pending_size_of_a_batch_is_the_sum_of_its_values() -> None:
    bench = Bench(settings=SMALL)
    batch = Put(
        1,
        (
            Item("colour", bytes(300)),
            Item("colour", bytes(400)),
        ),
        1.0,
    )
    bench.hears(batch)
    assert bench.node.coordinator.held_bytes == 700


def test_answered_put_is_released_early_above_half_the_pending_byte_limit() -> None:
    bench = Bench(settings=SMALL)
    [store, _] = bench.hears(put(1, 600))
    bench.hears(StoreCopiesReply(store.message.id), sender="n2")
    assert bench.node.coordinator.held_bytes == 0


def test_get_beyond_the_pending_byte_limit_is_refused_and_released() -> None:
    bench = Bench(settings=replace(SMALL, r=3))
    sent = bench.hears(Get(1, ("one",)), Get(2, ("two",)))
    first, second = (e.message.id for e in sent if e.receiver == "n2")
    assert bench.hears(FetchCopiesReply(first, (LARGE,)), sender="n2") == []
    [refused] = bench.hears(FetchCopiesReply(second, (LARGE,)), sender="n2")
    assert (refused.message.id, reasons([refused])) == (2, [ErrorReason.OVERLOADED])
    assert bench.node.coordinator.held_bytes == 600
    [done, *_] = bench.hears(FetchCopiesReply(first, (EMPTY,)), sender="n3")
    assert isinstance(done.message, GetReply)
    assert bench.node.coordinator.held_bytes == 0
