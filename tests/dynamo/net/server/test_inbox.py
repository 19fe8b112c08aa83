"""Tests for the order in which a node processes its inbox."""

from dynamo.net.server.inbox import SLICE_BYTES, Inbox
from dynamo.net.transport import queue
from dynamo.protocol.messages import Envelope, Item, Pong, Put, StoreCopies

VALUE = bytes(SLICE_BYTES)


def put(id):
    return Envelope("client", "n1", Put(id, (Item("key", VALUE),), 1.0))


def copy(id):
    return Envelope("n2", "n1", StoreCopies(id, (("key", VALUE),)))


def step(inbox, slices=100):
    taken = inbox.slices(slices * SLICE_BYTES, lambda: True)
    return [envelope.message.id for envelopes, _ in taken for envelope in envelopes]


def test_inbox_yields_replies_then_replica_writes_then_client_puts():
    inbox = Inbox()
    inbox.put([put(1), copy(2), put(3), copy(4)])
    inbox.force([Envelope("n2", "n1", Pong(5))])
    assert (step(inbox), len(inbox), inbox.bytes) == ([5, 2, 4, 1, 3], 0, 0)


def test_replica_writes_do_not_starve_client_puts():
    inbox = Inbox()
    inbox.put([put(1), put(2), *map(copy, range(3, 9))])
    assert [step(inbox, slices=2) for _ in range(3)] == [[3, 4, 1], [5, 6, 2], [7, 8]]


def test_inbox_full_of_client_puts_still_accepts_replica_writes(monkeypatch):
    monkeypatch.setattr(queue, "LIMIT_BYTES", SLICE_BYTES)
    inbox = Inbox()
    assert inbox.put([put(1)]) == []
    assert inbox.put([put(2), copy(3)]) == [put(2)]
    inbox.remove(lambda envelope: envelope.message.id == 1)
    assert inbox.put([put(4)]) == []
    assert (step(inbox), inbox.bytes) == ([3, 4], 0)
