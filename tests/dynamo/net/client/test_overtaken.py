"""Tests for puts that are superseded by later writes or by writers with faster clocks."""

import random
import signal
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from types import SimpleNamespace

import pytest

from dynamo.cli.health import node_problems
from dynamo.cli.views import node_view
from dynamo.errors import BatchFailed, OutcomeUnknown, ReadOnly, Unreachable
from dynamo.fencing import FencedStore
from dynamo.net.client import Client
from dynamo.net.client.batches import CoalescedOperation
from dynamo.net.client.calls import Operation
from dynamo.net.transport import link
from dynamo.protocol.messages import ErrorReason, ErrorReply, Item, Overtaker, Put, PutReply
from dynamo.values.contexts import clock_time, newest_blind
from tests.dynamo.net.client.faults import clock_ahead
from tests.dynamo.net.conftest import addresses
from tests.dynamo.net.nodes import kill
from tests.support.waiting import DEADLINE_S, FOREVER_S, wait_until


@pytest.fixture
def connect(monkeypatch, no_hedged_requests):
    """Yield a factory for clients that resend a request only if its node has died."""
    monkeypatch.setattr(link, "SILENCE_S", FOREVER_S)
    with ExitStack() as stack:
        yield lambda config, node: stack.enter_context(
            Client(addresses(config), prefer=node, timeout_s=DEADLINE_S)
        )


def values(store, keys, r=2):
    return [reading.value for reading in store.multi_get(keys, r=r).values()]


@pytest.mark.slow
def test_resent_writes_do_not_undo_later_writes(own_cluster, connect):
    waiting, other = connect(own_cluster, "n1"), connect(own_cluster, "n2")
    keys = ["single", "with context", "deleted", "{batch}1", "{batch}2"]
    waiting.multi_put(dict.fromkeys(keys, b"old"), w=3)
    context = other.get("with context").context
    # Drop n1's replies, so that the client resends every write when n1 is killed.
    waiting._router._ring_refresh.links["n1"]._writes._receive = lambda answer: None
    with ThreadPoolExecutor(4) as pool:
        writes = [
            pool.submit(waiting.put, "single", b"new"),
            pool.submit(waiting.put, "with context", b"new", context=context),
            pool.submit(waiting.delete, "deleted"),
            pool.submit(waiting.multi_put, dict.fromkeys(keys[3:], b"new")),
        ]
        wait_until(lambda: b"old" not in values(other, keys, r=3), "the writes to be visible")
        other.multi_delete(["single", "with context", "{batch}1"])
        other.delete("{batch}2", context=other.get("{batch}2", r=3).context)
        other.put("deleted", b"back")
        kill(own_cluster, "n1")
        for write in writes:
            write.result()
    assert values(other, keys) == [None, None, b"back", None, None]


@pytest.mark.slow
@pytest.mark.guarantee("a writer's clock is slow")
def test_writer_with_a_slow_clock_advances_only_superseded_timestamps(cluster, connect):
    store, keys = connect(cluster, "n1"), ["{slow}overtaken", "{slow}other"]
    with clock_ahead():
        store.put(keys[0], b"fast", w=3)
    store.multi_put(dict.fromkeys(keys, b"slow"))
    assert values(store, keys) == [b"slow", b"slow"]
    overtaken, other = (clock_time(newest_blind(store.get(key).context)) for key in keys)
    assert other < time.time() < overtaken


@pytest.mark.slow
def test_put_with_a_slow_clock_and_a_lost_attempt_has_an_unknown_outcome(own_cluster, connect):
    store, keys = connect(own_cluster, "n1"), ["{slow}overtaken", "{slow}other"]
    with clock_ahead():
        store.put(keys[0], b"fast", w=3)
    kill(own_cluster, "n1", with_signal=signal.SIGSTOP)
    to_n1 = store._router._ring_refresh.links["n1"]
    with ThreadPoolExecutor(1) as pool:
        batch = pool.submit(store.multi_put, dict.fromkeys(keys, b"slow"))
        wait_until(lambda: to_n1.unanswered, "the batch to be on its way")
        singles = [store.put_async(key, b"slow") for key in keys]
        wait_until(lambda: to_n1.unanswered > 1, "a single put to be on its way")
        kill(own_cluster, "n1")
    with pytest.raises(BatchFailed) as raised:
        batch.result()
    assert (list(raised.value.failed), list(raised.value.done)) == (keys[:1], keys[1:])
    with pytest.raises(OutcomeUnknown, match="get the key and decide again"):
        singles[0].result()
    singles[1].result()
    assert values(store, keys) == [b"fast", b"slow"]
    store.delete(keys[0])
    assert store.get(keys[0]).value is None


@pytest.mark.slow
def test_writers_that_race_through_different_nodes_get_no_error(cluster, connect):
    stores = [connect(cluster, node) for node in ("n1", "n2", "n3")]
    with ThreadPoolExecutor(12) as pool:
        list(pool.map(lambda n: stores[n % 3].put(f"raced{n // 30}", b"%d" % n), range(300)))


def coalesced(*keys):
    puts = [Put(n, (Item(key, b""),), float(n), first_try=True) for n, key in enumerate(keys)]
    return CoalescedOperation(9, [Operation("put", put.key, put, DEADLINE_S, 1.0) for put in puts])


def test_put_retried_outside_its_batch_keeps_the_timestamp_it_was_sent_with():
    batch = coalesced("a", "a", "b")
    alone = [member for member, _ in batch.shares(ErrorReply(9, ErrorReason.CORRUPT))]
    assert [member.request.written_at for member in alone] == [0.0, 2.0, 2.0]
    assert all(member.sent_at for member in alone)


def test_error_in_a_batch_retry_fails_only_the_retried_keys():
    batch, reply = coalesced("a", "b"), PutReply(9, ("n1",), (Overtaker("b", 5.0, 1.0),), ("b",))
    assert batch.next_round(reply, 10, time, random.random)
    outcome = batch.outcome_after(ErrorReply(10, ErrorReason.READ_ONLY))
    assert [type(share) for _, share in batch.shares(outcome)] == [PutReply, ReadOnly]


@pytest.mark.slow
@pytest.mark.parametrize(("days", "text"), [(0, ""), (9, "9 days behind"), (-9, "9 days ahead")])
def test_status_warns_of_clocks_that_differ(cluster, client, days, text):
    patient = SimpleNamespace(status=lambda: client.status(DEADLINE_S))
    with clock_ahead("dynamo.cli.views.node_view", days * 86400):
        found = node_view.statuses(patient, cluster)
    problems = node_problems.problems(found, {})
    warned = [problem.server for problem in problems if f"its clock is {text}" in problem.message]
    assert warned == (["n1", "n2", "n3"] if days else [])


@pytest.mark.max_cases(slow=1)
@pytest.mark.slow
@pytest.mark.parametrize("keys", [["fenced"], ["{fenced}1", "{fenced}2", "fenced3"]])
def test_fenced_write_advances_its_timestamp_only_after_confirmation(own_cluster, connect, keys):
    store, times = connect(own_cluster, "n1"), []

    def confirm_and_pause(written_at):
        if times:
            raise Unreachable("there is a successor")
        times.append(written_at)
        successor = FencedStore(store, times.append, written_at, lambda: time.time() - 30)
        successor.multi_put(dict.fromkeys(keys, b"new"), w=3)

    with pytest.raises(Unreachable, match="successor"):
        FencedStore(store, confirm_and_pause).multi_put(dict.fromkeys(keys, b"old"))
    assert set(values(store, keys)) == {b"new"}
    slow = FencedStore(store, times.append, clock=lambda: time.time() - 3600)
    slow.multi_delete(keys)
    assert set(values(store, keys)) == {None}
