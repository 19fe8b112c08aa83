"""Tests that queues and sessions are bounded and report every refusal."""

from types import SimpleNamespace

import gevent
import msgspec
import pytest

from dynamo.net import wire
from dynamo.net.server.metrics import Metrics
from dynamo.net.server.session import Session
from dynamo.net.transport import queue
from dynamo.net.transport.queue import EnvelopeQueue
from dynamo.net.wire import ConnectionId
from dynamo.protocol.messages import (
    Envelope,
    ErrorReason,
    ErrorReply,
    GetReply,
    Item,
    Put,
    StoreCopiesReply,
)
from dynamo.values import versions
from tests.support.waiting import DEADLINE_S, FOREVER_S


def put(id: int, size_bytes: int = 0) -> Envelope:
    return Envelope("client", "n1", Put(id, (Item("key", bytes(size_bytes)),), 0.0))


def test_queue_returns_messages_in_order_up_to_the_limit_but_at_least_one() -> None:
    filled = EnvelopeQueue()
    assert filled.put([put(1, 5000), put(2, 5000), put(3, 5000)])
    assert [e.message.id for e in filled.take(2 * (5000 + wire.ENVELOPE_BYTES))] == [1, 2]
    assert [e.message.id for e in filled.take(1)] == [3]
    assert filled.take(1) == []
    assert filled.bytes == 0


def test_queue_refuses_the_entire_batch_if_it_does_not_fit(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(queue, "LIMIT_BYTES", 10 * wire.ENVELOPE_BYTES)
    filled = EnvelopeQueue()
    assert filled.put([put(id) for id in range(8)])
    assert not filled.put([put(8), put(9), put(10)])
    assert len(filled) == 8
    assert filled.put([put(8), put(9)])


def test_empty_queue_accepts_a_batch_over_the_limit(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(queue, "LIMIT_BYTES", wire.ENVELOPE_BYTES)
    assert EnvelopeQueue().put([put(1), put(2)])


def test_session_is_idle_once_all_replies_are_collected() -> None:
    session = Session(Metrics(0.0), of_client=True)
    session.expect([put(1), put(2)])
    session.answer(put(1).reply(StoreCopiesReply(1)))
    assert (session.in_progress, session.idle) == (1, False)
    session.answer(put(2).reply(StoreCopiesReply(2)))
    assert [e.message.id for e in session.collect(hold_s=60.0)] == [1, 2]
    assert session.idle


def test_waiting_bulk_request_does_not_delay_other_replies(monkeypatch) -> None:
    monkeypatch.setattr("dynamo.net.server.session.APPLICATION_S", FOREVER_S)
    session = Session(Metrics(0.0), of_client=True)

    def exchange(request: Envelope, answered: int = 0, **marks: object) -> list[int]:
        session.expect([msgspec.structs.replace(request, **marks)], bulk_waits=True)
        held = gevent.spawn(session.collect, FOREVER_S)
        gevent.idle()
        if answered:
            session.answer(request.reply(StoreCopiesReply(answered)))
        return [reply.message.id for reply in held.get(timeout=DEADLINE_S)]

    session.expect([msgspec.structs.replace(put(1), may_wait_s=450.0)], bulk_waits=True)
    assert exchange(put(2), answered=2) == [2]
    assert exchange(put(3), answered=3, is_application=True) == [3]
    assert exchange(put(4), may_wait_s=450.0) == []
    assert session.in_progress == 2


def test_abandoned_exchange_takes_no_replies_from_its_successor() -> None:
    session = Session(Metrics(0.0), of_client=True)
    old, new, restarted = ConnectionId(7, 1), ConnectionId(7, 2), ConnectionId(3, 1)
    session.expect([put(1)])
    given_up = gevent.spawn(session.collect, 60.0, old)
    gevent.sleep(0)
    session.expect([put(2)])
    current = gevent.spawn(session.collect, 60.0, new)
    gevent.sleep(0)
    for id in (1, 2):
        session.answer(put(id).reply(StoreCopiesReply(id)))
    assert given_up.get(timeout=DEADLINE_S) == []
    assert [e.message.id for e in current.get(timeout=DEADLINE_S)] == [1, 2]
    session.expect([put(3)])
    session.answer(put(3).reply(StoreCopiesReply(3)))
    # The old connection's exchange may also arrive after the new connection's.
    assert session.collect(0.0, old) == []
    assert [e.message.id for e in session.collect(0.0, restarted)] == [3]


def test_full_session_replaces_a_reply_with_an_overloaded_error(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(queue, "LIMIT_BYTES", 1 << 20)
    session = Session(Metrics(0.0), of_client=True)
    session.expect([put(1), put(2)])
    big = versions.update(versions.EMPTY, None, "a", bytes(1 << 20), 0.0)
    for id in (1, 2):
        session.answer(Envelope("n1", "client", GetReply(id, (big,), ("n1",))))
    refused, done = (e.message for e in session.collect(hold_s=0.0))
    assert isinstance(done, GetReply)
    assert isinstance(refused, ErrorReply)
    assert refused.reason is ErrorReason.OVERLOADED


def test_forced_messages_go_to_the_queue_front_and_reset_the_wait_time(
    monkeypatch,
) -> None:
    now = 10.0
    monkeypatch.setattr("dynamo.net.transport.queue.time", SimpleNamespace(monotonic=lambda: now))
    filled = EnvelopeQueue()
    assert filled.waiting_s == 0.0
    assert filled.put([put(1)])
    now += 3.0
    assert filled.waiting_s == 3.0
    filled.force([put(2), put(3)])
    assert filled.waiting_s == 0.0
    assert [e.message.id for e in filled.take(1 << 20)] == [2, 3, 1]
    assert filled.bytes == 0
