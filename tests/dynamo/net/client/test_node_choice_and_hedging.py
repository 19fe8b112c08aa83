"""Tests of a client's router with a fake clock and slow, overdue or overloaded fake nodes."""

from itertools import count
from types import SimpleNamespace

import pytest

from dynamo.errors import Overloaded, QuorumFailed, Unreachable
from dynamo.net.client import hedged_requests, router, write_window
from dynamo.net.client.batches import LARGE_BATCH, CoalescedOperation, coalesce
from dynamo.net.client.calls import Call, Operation
from dynamo.net.client.node_choice import choose
from dynamo.net.traffic import Traffic
from dynamo.protocol.messages import (
    Condition,
    ErrorReason,
    ErrorReply,
    Get,
    GetReply,
    Item,
    Overtaker,
    Progress,
    Put,
    PutReply,
)
from dynamo.values.ring import Ring
from dynamo.values.versions import EMPTY, Dot

RING = Ring(("n1", "n2", "n3", "n1"))
KEY = next(key for key in map(str, range(99)) if RING.partition_of(key) == 0)
MIB = 1 << 20


class Nodes:
    """A router with three fake nodes, of which it prefers n1.

    `sent` contains the unanswered requests.
    """

    def __init__(self):
        self.now, self.sent, self._ids = 100.0, [], iter(range(1, 10_000))
        clock = SimpleNamespace(monotonic=lambda: self.now, time=lambda: self.now)
        self.links = {
            name: SimpleNamespace(
                up=True,
                idle=False,
                round_trip_s=0.0,
                backlog=0,
                unanswered=0,
                send=self._send,
                has_queued=lambda id: False,
                is_receiving=lambda id: False,
            )
            for name in RING.members
        }
        self.refresh = SimpleNamespace(
            known=(RING, 3),
            r=2,
            links=self.links,
            favourites=["n1", "n2", "n3"],
            near=frozenset(),
            application_until=0.0,
            addresses=[],
        )
        next_id = count(10_000).__next__
        self.router = router.Router(
            "client", self.refresh, clock, lambda: 0.5, next_id, lambda: None
        )

    def _send(self, envelopes):
        self.sent += map(self.router.prepare, envelopes)

    def call(self, request, is_strict=False, traffic=Traffic.OTHER):
        operation = Operation("call", KEY, request, 10.0, is_strict=is_strict, traffic=traffic)
        call = Call([operation], lambda outcomes: outcomes[0])
        self.router.dispatch(call)
        self.router.route()
        return call.future

    def get(self, **options):
        return self.call(Get(next(self._ids), (KEY,)), **options)

    def put(self, value=b"v", context=None, condition=Condition.NONE, **options):
        items = (Item(KEY, value, context),)
        put = Put(next(self._ids), items, self.now, condition=condition, first_try=True)
        return self.call(put, **options)

    def wait(self, for_s):
        self.now += for_s
        self.router.tick(self.now)
        self.router.route()

    @property
    def asked(self):
        return [request.receiver for request in self.sent]

    def answer(self, node, kind, *fields, **named):
        """Answer the oldest request to `node`, and return the request."""
        request = self.sent.pop(self.asked.index(node))
        self.router.on_replies([request.reply(kind(request.message.id, *fields, **named))])
        self.router.route()
        return request

    def give_back(self, node, **named):
        return self.answer(node, ErrorReply, ErrorReason.OVERDUE, **named)

    def reject(self, node, age_s=60.0):
        """Reject a put because the key has a write whose timestamp is a minute later."""
        overtaker = Overtaker(KEY, self.now + 60, age_s, node)
        return self.answer(node, PutReply, (node,), (overtaker,), (KEY,))


@pytest.fixture
def nodes():
    return Nodes()


def test_small_batches_use_the_preferred_node_and_large_the_least_busy(nodes):
    nodes.links["n1"].unanswered, nodes.links["n2"].unanswered = 2, 1
    put = Operation("put", KEY, Put(1, (Item(KEY, b""),), 1.0), timeout_s=9.0)
    for members, node in ((1, "n1"), (LARGE_BATCH - 1, "n1"), (LARGE_BATCH, "n3")):
        batch = CoalescedOperation(2, [put] * members)
        assert choose(batch, nodes.refresh, hedged_requests.HedgedRequests(), {}, nodes.now) == node


def test_combined_gets_time_out_with_the_quorum_error_of_their_request(nodes):
    gets = [Operation("get", KEY, Get(id, (KEY,)), 10.0) for id in (1, 2)]
    call = Call(gets, list)
    nodes.router.dispatch(call)
    nodes.router.route()
    request = nodes.answer("n1", ErrorReply, ErrorReason.QUORUM, "", 2, ("n1",), ("n2", "n3"))
    assert request.message.keys == (KEY, KEY)
    nodes.wait(10.0)
    assert [type(error) for error in call.future.result(0)] == [QuorumFailed] * 2


# Hedged requests ---------------------------------------------------------------------------------


def test_slow_get_is_hedged_and_the_slow_node_is_avoided_for_a_while(nodes):
    got = nodes.get()
    nodes.wait(0.01)
    assert nodes.asked == ["n1"]
    nodes.wait(0.1)
    nodes.answer("n2", GetReply, (EMPTY,), ("n2", "n3"))
    assert got.result(0).nodes == ("n2", "n3")
    nodes.get()
    nodes.answer("n2", GetReply, (EMPTY,), ("n2", "n3"))
    nodes.wait(hedged_requests.AVOID_S)
    nodes.get()
    assert nodes.asked == ["n1", "n1"]


def test_get_is_not_hedged_while_its_reply_is_arriving(nodes):
    nodes.get()
    nodes.links["n1"].is_receiving = lambda id: True
    nodes.wait(0.2)
    assert nodes.asked == ["n1"]
    nodes.links["n1"].is_receiving = lambda id: False
    nodes.wait(0.05)
    assert nodes.asked == ["n1", "n2"]


# Replies that arrive slowly ----------------------------------------------------------------------


@pytest.fixture(params=["coordinated", "direct"])
def trickling(request, nodes):
    """The nodes, with a slow link to n1. The next gets are of the kind that the parameter names."""
    nodes.get()  # a client's first get is never a direct read
    nodes.answer("n1", GetReply, (EMPTY,), ("n1", "n2"))
    for link in nodes.links.values():
        link.idle = request.param == "direct"
    nodes.links["n1"].is_receiving = lambda id: True
    return nodes


def begin_get(nodes, **options):
    """Begin a get, and answer all its requests except the one for the value."""
    got = nodes.get(**options)
    for node in nodes.asked[1:]:
        nodes.answer(node, GetReply, (EMPTY,), (node,))
    return got


@pytest.mark.parametrize("winner", ["n1", "n2"])
@pytest.mark.parametrize(("is_strict", "patient_s"), [(True, 0.0), (False, 4.8)])
def test_second_owner_races_a_slow_reply_before_the_get_times_out(
    trickling, is_strict, patient_s, winner
):
    got = begin_get(trickling, is_strict=is_strict)
    for _ in range(round(patient_s / 0.3)):
        trickling.wait(0.3)
        [request] = trickling.sent
        trickling.router.on_replies([request.reply(Progress(request.message.id))])
    assert trickling.asked == ["n1"]
    trickling.wait(0.3)
    assert trickling.asked == ["n1", "n2"]
    trickling.answer(winner, GetReply, (EMPTY,), (winner,))
    assert got.result(0).nodes == (winner,)


def test_gets_prefer_the_owner_whose_replies_were_fastest(trickling):
    for link in trickling.links.values():
        link.is_receiving = lambda id: True
    senders = []
    for _ in range(5):
        begin_get(trickling)
        [sender] = trickling.asked
        senders.append(sender)
        trickling.wait(0.2 if sender == "n2" else 1.0)
        trickling.answer(sender, GetReply, (EMPTY,), (sender,))
    assert senders == ["n1", "n2", "n3", "n2", "n2"]
    trickling.wait(60.0)
    begin_get(trickling)
    assert trickling.asked == ["n1"]


# The budget, and hedged puts ---------------------------------------------------------------------


def test_hedged_requests_are_limited_when_all_nodes_are_slow(nodes):
    extra = 0
    for number in range(200):
        nodes.get()
        # Latency keeps rising, so that every request looks unusually slow.
        nodes.wait(0.1 * 1.02**number)
        extra += len(nodes.sent) - 1
        nodes.answer("n1", GetReply, (EMPTY,), ("n1",))
        nodes.sent.clear()
    assert 1 <= extra <= 1 + 200 * hedged_requests.SHARE


@pytest.mark.parametrize(
    "options", [{"context": {}}, {"condition": Condition.ABSENT}, {"value": bytes(MIB)}]
)
def test_put_with_a_context_condition_or_large_value_is_not_hedged(nodes, options):
    nodes.put(**options)
    nodes.wait(5.0)
    assert nodes.asked == ["n1"]


def test_hedged_put_gets_a_new_timestamp_only_after_both_nodes_reject_it(nodes):
    nodes.put()
    nodes.wait(0.1)
    first = nodes.reject("n2")
    assert nodes.asked == ["n1"]
    nodes.reject("n1")
    [again] = nodes.sent
    assert again.message.written_at > first.message.written_at + 60


@pytest.mark.parametrize("end", ["written", "lost"])
def test_hedged_put_that_may_have_been_written_keeps_its_timestamp(nodes, end):
    nodes.put()
    nodes.wait(0.1)
    if end == "written":
        nodes.answer("n1", PutReply, ("n1",), (Overtaker(KEY, nodes.now + 60, 60.0, "n3"),))
    else:
        nodes.router.on_lost([nodes.sent.pop(0)], Unreachable("n1 is silent"))
    first = nodes.reject("n2")
    [again] = nodes.sent
    assert (again.message.written_at, again.message.first_try) == (first.message.written_at, False)


def test_failed_hedged_request_does_not_fail_the_original_request(nodes):
    put = nodes.put()
    nodes.wait(0.1)
    nodes.answer("n2", ErrorReply, ErrorReason.OVERLOADED)
    nodes.answer("n1", PutReply, ("n1", "n3"))
    assert put.result(0).nodes == ("n1", "n3")


# Requests that a node hands back because its disk is slow ----------------------------------------


def test_conditional_put_tries_replicas_in_order_and_waits_at_the_last(nodes):
    nodes.refresh.favourites = ["n3", "n2", "n1"]
    # The second put uses the same order, although the router now avoids n1 and n2.
    for _ in range(2):
        nodes.put(condition=Condition.ABSENT)
        assert all(nodes.give_back(node, is_unwritten=True).may_return for node in ("n1", "n2"))
        last = nodes.answer("n3", PutReply, ("n3",))
        assert (last.may_return, last.message.first_try) == (False, True)


def test_handed_back_put_keeps_its_version_and_ignores_late_replies(nodes):
    put = nodes.put(context={})
    first = nodes.give_back("n1", dots={KEY: Dot("n1-a", 4)})
    nodes.router.on_replies([first.reply(ErrorReply(first.message.id, ErrorReason.CONFLICT))])
    second = nodes.answer("n2", PutReply, ("n2", "n3")).message
    assert (second.items[0].dot, second.first_try) == (Dot("n1-a", 4), False)
    assert put.result(0).nodes == ("n2", "n3")


@pytest.mark.parametrize(("age_s", "gets_later_time"), [(0.1, False), (60.0, True)])
def test_delayed_put_does_not_overwrite_a_write_made_during_the_delay(
    nodes, age_s, gets_later_time
):
    nodes.put(bytes(MIB))
    nodes.wait(0.5)
    first = nodes.give_back("n1", is_unwritten=True)
    nodes.reject("n2", age_s)
    [again] = nodes.sent
    assert (again.message.written_at > first.message.written_at) == gets_later_time


# Overloaded nodes --------------------------------------------------------------------------------


def test_queued_puts_keep_their_order_and_wait_while_others_succeed(nodes, monkeypatch):
    monkeypatch.setattr(write_window, "WINDOW_BYTES", MIB)
    monkeypatch.setattr(router, "IN_FLIGHT_LIMIT_BYTES", MIB)
    puts = [nodes.put(bytes([number]) * MIB) for number in range(20)]
    nodes.get()
    assert isinstance(nodes.sent[1].message, Get)
    nodes.router.on_replies([nodes.sent[1].reply(GetReply(nodes.sent.pop().message.id, (), ()))])
    for number, put in enumerate(puts):
        nodes.wait(6.0)
        assert len(nodes.sent) == 1
        assert nodes.answer("n1", PutReply, ("n1",)).message.items[0].value[0] == number
        assert isinstance(put.result(0), PutReply)


def test_without_progress_all_waiting_puts_fail_after_one_timeout(nodes, monkeypatch):
    monkeypatch.setattr(write_window, "WINDOW_BYTES", MIB)
    puts = [nodes.put(bytes(MIB)) for _ in range(5)]
    nodes.wait(10.0)
    assert all(isinstance(put.result(0), Unreachable) for put in puts)
    assert not nodes.router._window.waiting


@pytest.mark.parametrize("is_strict", [False, True])
def test_a_put_waits_for_overloaded_nodes_unless_its_own_timeout_ends(nodes, is_strict):
    put = nodes.put(bytes(MIB), is_strict=is_strict)
    for _ in range(30):
        if not put.done():
            nodes.answer(nodes.asked[0], ErrorReply, ErrorReason.OVERLOADED, is_unwritten=True)
            assert not nodes.sent
            nodes.wait(1.0)
    if not is_strict:
        assert nodes.answer(nodes.asked[0], PutReply, ("n1",)).message.first_try
    assert isinstance(put.result(0), Overloaded if is_strict else PutReply)


def test_throttled_bulk_put_is_not_hedged_and_obeys_only_explicit_timeouts(nodes):
    nodes.refresh.application_until = nodes.now + 1000
    patient, strict = (nodes.put(traffic=Traffic.BULK, is_strict=one) for one in (False, True))
    assert [request.may_wait_s for request in nodes.sent] == [450.0, 4.5]
    for _ in range(30):
        nodes.wait(1.0)
        nodes.router.on_replies([one.reply(Progress(one.message.id)) for one in nodes.sent])
    assert nodes.asked == ["n1", "n1"]
    assert not patient.done()
    assert "after 10 s, while bulk work yields" in str(strict.result())


def test_application_put_is_not_queued_behind_bulk_puts(nodes, monkeypatch):
    monkeypatch.setattr(write_window, "WINDOW_BYTES", MIB)
    for _ in range(2):
        nodes.put(bytes(MIB), traffic=Traffic.BULK)
    nodes.put(traffic=Traffic.APPLICATION)
    assert [request.is_application for request in nodes.sent] == [False, True]


def test_coalescing_keeps_application_and_bulk_traffic_separate():
    gets = [Get(id, (KEY,)) for id in range(200)]
    kinds = [Traffic.APPLICATION, Traffic.BULK] * 100
    operations = [Operation("get", KEY, get, 10.0, traffic=kind) for get, kind in zip(gets, kinds)]
    batches = coalesce(operations, RING, 3, lambda: 0)
    assert [(one.traffic, len(one.members)) for one in batches] == [(k, 100) for k in kinds[:2]]


def test_bulk_work_uses_an_owner_on_its_host_even_after_a_slow_reply(nodes):
    nodes.refresh.near = frozenset(["n3"])
    nodes.router._hedged.on_arriving("n3", 1.0, nodes.now)
    nodes.links["n3"].unanswered = 50
    nodes.get(traffic=Traffic.BULK)
    nodes.put(bytes(MIB), traffic=Traffic.BULK)
    nodes.get()
    assert nodes.asked == ["n3", "n3", "n1"]
    nodes.links["n3"].up = False
    nodes.get(traffic=Traffic.BULK)
    assert nodes.asked[-1] == "n1"


def test_bulk_work_is_hedged_on_another_host_only_if_its_own_node_hangs(nodes):
    nodes.refresh.near = frozenset(["n3"])
    nodes.get(traffic=Traffic.BULK)
    nodes.wait(hedged_requests.NEAR_WAIT_S - 0.1)
    assert nodes.asked == ["n3"]
    nodes.wait(0.2)
    assert nodes.asked == ["n3", "n1"]
