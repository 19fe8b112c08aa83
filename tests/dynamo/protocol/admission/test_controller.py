"""Admission control delays bulk requests while a node misses its latency target."""

from dataclasses import replace

import pytest

from dynamo.protocol.admission.monitor import RECENT_S, SMALL_BYTES, Monitor
from dynamo.protocol.messages import (
    Envelope,
    ErrorReason,
    ErrorReply,
    Get,
    GetReply,
    Item,
    Ping,
    Pong,
    Progress,
    Put,
    PutReply,
    StoreCopies,
    StoreCopiesReply,
)
from dynamo.values import versions
from tests.dynamo.protocol.bench import SETTINGS, Bench, key_owned_by, ring_of
from tests.dynamo.protocol.benches import version
from tests.dynamo.protocol.records import store_copies

CHUNK = bytes(1 << 20)


class Late(Bench):
    """A busy node that misses its latency target.

    Its replicas don't answer, so the node admits one chunk per second.
    """

    def step(self, *envelopes):
        self.node.monitor.add(took_s=0.5, requests=100, now=self.now)
        step = super().step(*envelopes)
        self.node.admission.on_step(work_s=1.0, now=self.now)
        return step

    def load(self, ids, client="loader", may_wait_s=450.0, **marks):
        puts = [Put(id, (Item(str(id), CHUNK),), 1.0, timeout_s=8.0, first_try=True) for id in ids]
        requests = [Envelope(client, "n1", put, may_wait_s=may_wait_s, **marks) for put in puts]
        return self.step(*requests).envelopes

    @property
    def written(self):
        return [id for id in range(10) if self.copy(str(id)).versions]


def of_kind(kind, envelopes):
    return [one.message for one in envelopes if isinstance(one.message, kind)]


def test_queued_clients_take_turns_and_receive_progress_messages():
    bench = Late()
    assert of_kind(Progress, bench.load([1, 2, 3, 4])) == [Progress(id) for id in (2, 3, 4)]
    bench.load([9], client="other")
    bench.at(1.0)
    assert Progress(4) in of_kind(Progress, bench.at(2.0))
    assert bench.written == [1, 2, 9]


def test_non_bulk_requests_and_replica_writes_bypass_the_queue():
    bench = Late()
    bench.load([1, 2])
    bench.load([3], may_wait_s=0.0)
    bench.hears(store_copies(1, (("4", version("a")),)), sender="n2")
    assert bench.written == [1, 3, 4]


def test_bulk_requests_are_not_delayed_without_a_latency_target():
    bench = Late(settings=replace(SETTINGS, latency_target_s=0.0))
    bench.load([1, 2, 3])
    assert bench.written == [1, 2, 3]


def test_admission_window_doubles_after_application_requests_stop():
    bench = Late()
    bench.load(range(10))
    bench.now, counts = RECENT_S + 0.1, [1]
    while counts[-1] < 10:
        bench.node.admission.on_step(work_s=1.0, now=bench.now)
        Bench.step(bench)
        for id in bench.written[counts[-1] :]:
            request = Envelope("loader", "n1", Ping(id), may_wait_s=450.0)
            bench.node.on_answered(request, PutReply(id, ()), 0.0, bench.now)
        counts.append(len(bench.written))
        assert counts[-1] > counts[-2]
    assert counts == [1, 2, 3, 5, 9, 10]
    assert not bench.node.bulk.is_in_use


@pytest.mark.parametrize(
    ("burst", "took_s", "latency_s"), [(50, 3.0, 3.0), (50, 0.01, 0.0), (1, 3.0, 0.0)]
)
def test_latency_is_still_reported_when_slow_replies_lower_the_request_rate(
    burst, took_s, latency_s
):
    monitor = Monitor()
    monitor.add(0.01, requests=burst, now=0.0)
    for now in (3.0, 6.0, 9.0):
        monitor.add(took_s, requests=1, now=now)
    assert monitor.latency_s(9.0) == latency_s


def test_queueing_time_is_limited_and_counts_toward_the_request_timeout():
    bench = Late()
    bench.load([1, 2, 3, 4], may_wait_s=4.0)
    bench.at(4.0)
    assert bench.written == [1, 2, 3, 4]
    assert len(of_kind(ErrorReply, bench.at(8.0))) == 4


def test_paused_node_does_not_start_a_queued_put_after_its_timeout():
    bench = Late()
    bench.load([1, 2], may_wait_s=4.0)
    assert [one.id for one in of_kind(ErrorReply, bench.at(9.0)) if one.is_unwritten] == [2]
    assert bench.written == [1]


def test_admission_queue_refuses_puts_beyond_its_byte_limit():
    bench = Late(settings=replace(SETTINGS, pending_bytes=2 * len(CHUNK)))
    [refusal] = of_kind(ErrorReply, bench.load([1, 2, 3]))
    assert (refusal.id, refusal.reason, refusal.is_unwritten) == (3, ErrorReason.OVERLOADED, True)


def test_node_with_a_stalled_disk_returns_running_and_queued_puts():
    bench = Late()
    bench.load([1, 2], may_return=True)
    given_back = of_kind(ErrorReply, bench.node.give_back(0.5))
    assert [(one.id, one.is_unwritten) for one in given_back] == [(1, False), (2, True)]
    bench.at(2.0)
    assert bench.written == [1]


@pytest.mark.parametrize(("size_bytes", "keys"), [(10, 4), (len(CHUNK), 1)])
def test_bulk_gets_are_truncated_according_to_earlier_reply_sizes(size_bytes, keys):
    bench, names = Late(), tuple(f"{{route}}{number}" for number in range(4))
    bench.hears(Put(1, tuple(Item(name, bytes(size_bytes)) for name in names), 1.0))
    get = Envelope("reader", "n1", Get(2, names, r=1), may_wait_s=450.0)
    [first] = of_kind(GetReply, bench.step(get).envelopes)
    bench.node.on_answered(get, first, 0.0, bench.now)
    [second] = of_kind(GetReply, bench.step(get).envelopes)
    assert (len(first.siblings), len(second.siblings)) == (1, keys)


@pytest.mark.parametrize(("kind", "next_at"), [(Bench, 0.125), (Late, 0.375)])
def test_slow_node_pauses_hint_delivery_for_twice_the_batch_time(kind, next_at):
    bench = kind("n4", ring_of(4), replace(SETTINGS, handoff_batch=1))
    route = key_owned_by(bench.ring, "n1", "n2", "n3")
    hints = tuple((f"{{{route}}}{number}", version("a")) for number in range(2))
    bench.hears(store_copies(1, hints, hint_for="n1"), sender="n2")
    [first] = of_kind(StoreCopies, bench.at(1.0))
    bench.now += 0.125
    sent = bench.hears(StoreCopiesReply(first.id), sender="n1")
    while not of_kind(StoreCopies, sent):
        sent = bench.at(bench.node.next_wake())
    assert bench.now == 1.0 + next_at


def test_latency_report_propagates_at_most_two_hops():
    coordinator, replica, loader = Monitor(), Monitor(), Monitor()
    both = [Envelope("a", "b", Ping(1)), Envelope("a", "b", Pong(1))]
    coordinator.add(took_s=0.3, requests=100, now=0.0)
    replica.hear(coordinator.tell(both, 0.0)[0], 0.0)
    request, reply = replica.tell(both, 0.0)
    loader.hear(reply, 0.0)
    assert (request.latency_s, loader.latency_s(0.0)) == (0.0, 0.3)
    assert loader.tell(both, 0.0) == both
    assert loader.latency_s(RECENT_S + 0.1) == 0.0


@pytest.mark.parametrize(("size_bytes", "latency_s"), [(SMALL_BYTES, 0.3), (SMALL_BYTES + 1, 0.0)])
def test_latency_monitor_measures_only_requests_with_small_values(size_bytes, latency_s):
    value = bytes(size_bytes)
    copy = versions.update(versions.EMPTY, None, "a", value, 1.0)
    put = Put(1, (Item("key", value),), 1.0), PutReply(1, ())
    for request, reply in put, (Get(1, ("key",)), GetReply(1, (copy,), ())):
        monitor = Monitor()
        for _ in range(100):
            monitor.on_answered(request, reply, took_s=0.3, now=0.0)
        assert monitor.latency_s(0.0) == latency_s
