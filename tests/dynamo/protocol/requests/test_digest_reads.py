"""Replicas with equal copies of a batch answer with a digest instead of the copies."""

import pytest

from dynamo.disk.contract import copy_key
from dynamo.protocol.messages import (
    ErrorReason,
    ErrorReply,
    FetchCopiesReply,
    Get,
    GetReply,
    Item,
    Put,
)
from dynamo.values.versions import EMPTY, NOTHING_SEEN, update
from tests.dynamo.protocol.bench import SETTINGS
from tests.dynamo.protocol.benches import Benches, version

KEYS = tuple(f"{{one partition}} {number}" for number in range(20))


@pytest.fixture
def benches():
    """Return three nodes with equal copies, of which n1's have an actor. One key is missing."""
    benches = Benches(3, SETTINGS)
    items = tuple(Item(key, b"v", NOTHING_SEEN) for key in KEYS[:-1])
    benches.send("n1", Put(1, items, 1.0, w=3))
    benches.run(1.0)
    return benches


def read(benches, coordinator="n1"):
    """Read `KEYS` from all nodes. Return the values, and the nodes that sent their copies."""
    requests = benches[coordinator].hears(Get(2, KEYS, r=3))
    replies = [r for e in requests for r in benches[e.receiver].hears(e.message, sender=e.sender)]
    sent = benches[coordinator].step(*replies).envelopes
    [answer] = [e.message for e in sent if isinstance(e.message, GetReply)]
    for repair in (e for e in sent if e.receiver != "client"):
        benches[repair.receiver].step(repair)
    assert all(isinstance(reply.message, FetchCopiesReply) for reply in replies)
    senders = {reply.sender for reply in replies if reply.message.siblings}
    return [set(copy.values) for copy in answer.siblings], senders


@pytest.mark.parametrize("coordinator", ["n1", "n2"])
def test_equal_replicas_send_no_copies(benches, coordinator):
    assert read(benches, coordinator) == ([{b"v"}] * 19 + [set()], set())


@pytest.mark.parametrize("ahead, senders", [("n1", {"n2", "n3"}), ("n3", {"n3"})])
def test_differing_replicas_send_their_copies_and_are_repaired(benches, ahead, senders):
    benches.hold(KEYS[5], version("sibling"), ahead)
    benches.hold(KEYS[6], update(EMPTY, None, "", None, 2.0), ahead)
    benches.hold(KEYS[-1], version("new"), ahead)
    expected = [{b"v"}] * 5 + [{b"v", b"sibling"}, set()] + [{b"v"}] * 12 + [{b"new"}]
    assert read(benches) == (expected, senders)
    assert benches.copies("n1") == benches.copies("n2") == benches.copies("n3")


def test_a_corrupt_copy_never_counts_as_equal(benches):
    benches["n3"].disk.flip_bit(copy_key(benches.ring.partition_of(KEYS[7]), KEYS[7]), 0)
    requests = benches["n1"].hears(Get(2, KEYS, r=3))
    [request] = [envelope for envelope in requests if envelope.receiver == "n3"]
    sent = benches["n3"].step(request).envelopes
    [reply] = [e.message for e in sent if isinstance(e.message, FetchCopiesReply)]
    assert (len(reply.siblings), reply.is_same) == (7, False)


def test_bootstrapping_replica_refuses_even_if_its_copies_are_equal(benches):
    benches["n3"].node.antientropy.start_bootstrap(range(8), is_lost=True)
    requests = benches["n1"].hears(Get(2, KEYS, r=3))
    [request] = [e for e in requests if e.receiver == "n3" and e.message.digest]
    sent = benches["n3"].step(request).envelopes
    [reply] = [e.message for e in sent if isinstance(e.message, FetchCopiesReply | ErrorReply)]
    assert isinstance(reply, ErrorReply) and reply.reason is ErrorReason.BOOTSTRAPPING


def test_large_batches_are_not_hashed(benches):
    benches.hold(KEYS[0], version("x" * (1 << 20)), "n1", "n2", "n3")
    assert read(benches)[1] == {"n2", "n3"}
