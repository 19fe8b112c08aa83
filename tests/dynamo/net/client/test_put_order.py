"""A client's last write of a key wins over its earlier `put_async` calls, even unfinished ones."""

import math
import random
import time
from concurrent.futures import ThreadPoolExecutor
from itertools import count

import pytest
from msgspec.structs import replace

from dynamo.errors import OutcomeUnknown, RequestError
from dynamo.net.client.batches import SMALL_BYTES, CoalescedOperation, coalesce
from dynamo.net.client.calls import Call, Operation
from dynamo.net.client.put_order import KeyOrder, PutOrder
from dynamo.protocol.messages import Item, Overtaker, Put, PutReply
from dynamo.values.ring import Ring
from tests.dynamo.net.client.faults import clock_ahead, sent_together
from tests.support.waiting import DEADLINE_S, wait_until

pytestmark = pytest.mark.slow

LARGE = b"x" * (SMALL_BYTES + 1)


def hold_back(client, patch):
    """Delay the requests that are routed while `patch` is active.

    Return a list of the delayed operations, and a function that sends them.
    """
    operations = []
    client.get("any")  # wait for the ring
    patch.setattr(client._router, "_coalesced", lambda arrived: operations.extend(arrived) or [])
    return operations, lambda: client._hub.post(lambda: client._router._send(operations))


@pytest.mark.parametrize(
    ("value", "options"),
    [(LARGE, {}), (b"last", {"ttl_s": 3600}), (b"last", {"w": 3}), (b"last", {})],
    ids=["large", "ttl", "w", "alike"],
)
def test_put_is_not_moved_past_the_next_put_by_sharing_a_batch(client, request, value, options):
    key = f"{{order}}{request.node.name}"
    client.get(key)  # a client coalesces puts only after it has learned the ring
    with sent_together(client):
        puts = [
            client.put_async(key, b"first"),
            client.put_async(key, value, **options),
            client.put_async("{order}another key", b""),
        ]
    for put in puts:
        put.result()
    assert client.get(key).values == (value,)


@pytest.mark.parametrize(
    ("write", "expected"),
    [
        pytest.param(lambda store, key: store.put(key, b"last"), (b"last",), id="put"),
        pytest.param(lambda store, key: store.delete(key), (), id="delete"),
        pytest.param(
            lambda store, key: store.multi_put({key: b"last", "more": b""}), (b"last",), id="many"
        ),
    ],
)
def test_put_that_arrives_after_the_next_write_does_not_replace_it(
    client, request, monkeypatch, no_hedged_requests, write, expected
):
    key = request.node.name
    with monkeypatch.context() as patch:
        delayed, send = hold_back(client, patch)
        slow = client.put_async(key, b"first")
        wait_until(lambda: delayed, "the put to be routed")
    write(client, key)
    send()
    slow.result()
    assert client.get(key).values == expected


def test_keys_keep_the_last_of_many_unawaited_puts(client):
    keys = [f"progress {number}" for number in range(5)]
    puts, last = [], {}
    for number in range(2000):
        key = keys[number % len(keys)]
        last[key] = b"%d" % number + (LARGE if number % 7 == 0 else b"")
        puts.append(client.put_async(key, last[key]))
    for put in puts:
        put.result()
    assert {key: client.get(key).value for key in keys} == last
    orders = client._sessions.here().put_order._orders
    wait_until(lambda: not orders, "the client to forget the finished puts")


def test_only_one_of_several_delayed_conditional_puts_succeeds(
    client, monkeypatch, no_hedged_requests
):
    with monkeypatch.context() as patch:
        delayed, send = hold_back(client, patch)
        puts = [client.put_async("lock", b"%d" % number, if_absent=True) for number in range(3)]
        wait_until(lambda: len(delayed) == 3, "the puts to be routed")
    client.delete("lock")
    send()
    winners = [b"%d" % number for number, put in enumerate(puts) if not put.exception()]
    assert set(winners) == set(client.get("lock").values)


def test_last_put_wins_without_errors_after_a_writer_with_a_fast_clock(client, no_hedged_requests):
    with clock_ahead():
        client.put("skewed", b"from the future", w=3)
    with sent_together(client):
        puts = [client.put_async("skewed", value) for value in (b"first", b"last")]
    for put in puts:
        put.result()
    assert client.get("skewed").values == (b"last",)


def test_stream_of_puts_is_visible_while_it_lasts_despite_a_fast_clock(client, no_hedged_requests):
    with clock_ahead():
        client.put("stream", b"-1", w=3)
    numbers = count()
    puts = [client.put_async("stream", b"%d" % next(numbers)) for _ in range(8)]
    for number in range(30):
        puts[number].result()
        puts.append(client.put_async("stream", b"%d" % next(numbers)))
        assert int(client.get("stream").value) >= number


def test_put_behind_a_fast_clock_succeeds_only_with_the_write_that_follows_it(
    client, no_hedged_requests
):
    with clock_ahead():
        client.put("unreplaced", b"from the future", w=3)
    with sent_together(client):
        first = client.put_async("unreplaced", b"first")
        refused = client.put_async("unreplaced", b"last", ephemeral=True, ttl_s=60)
    assert isinstance(refused.exception(), RequestError)
    assert isinstance(first.exception(), OutcomeUnknown)
    assert client.get("unreplaced").values == (b"from the future",)


def test_blocking_put_keeps_its_quorum_when_another_thread_writes_its_key(
    client, monkeypatch, no_hedged_requests
):
    with clock_ahead():
        client.put("shared", b"from the future", w=3)
    with ThreadPoolExecutor(1) as thread:
        with monkeypatch.context() as patch:
            delayed, send = hold_back(client, patch)
            before = client.put_async("shared", b"before")
            blocking = thread.submit(client.put, "shared", b"blocking", w=3, durable=True)
            wait_until(lambda: len(delayed) == 2, "the blocking put to be routed")
            after = client.put_async("shared", b"after", w=1, durable=False)
            wait_until(lambda: len(delayed) == 3, "the last put to be routed")
        send()
        assert len(blocking.result().nodes) == 3
    before.result()
    after.result()


def test_blocking_put_does_not_share_the_batch_of_a_followed_put():
    order = PutOrder()
    blocking, followed, _ = (ordered_put(order, "a", 100.0, turn) for turn in (1, 2, 3))
    Call([blocking], list)
    blocking.is_ahead = True
    assert list(coalesce([blocking, followed], Ring(("n1",)), 1, lambda: 4)) == [blocking, followed]


def test_timestamp_that_is_ahead_does_not_spread_to_other_keys_of_a_multi_put(client):
    hot, other = "{spread}hot", "{spread}other"
    # Holding the order has the same effect as an unfinished put_async of the key.
    orders = client._sessions.here().put_order.for_async_put(hot)
    with clock_ahead():
        client.put(hot, b"from the future", w=3)
    assert orders[hot].latest_at > time.time()
    client.multi_put({hot: b"last", other: b"other"})
    reading, siblings = client._read_with_versions(other)
    assert (client.get(hot).value, reading.value) == (b"last", b"other")
    assert siblings.versions[0].written_at <= time.time()


def ordered_put(order, key, written_at, turn):
    request = Put(turn, (Item(key, b""),), written_at, first_try=True)
    put = Operation("put", key, request, DEADLINE_S)
    put.orders = order.for_async_put(key)
    put.take_turn(turn)
    return put


@pytest.mark.parametrize("other_age_s", [0.0, 86400.0, math.inf], ids=["new", "old", "forgotten"])
def test_overtaken_batch_rewrites_only_the_puts_that_are_not_followed(other_age_s):
    now, order = time.time(), PutOrder()
    batch = CoalescedOperation(
        3, [ordered_put(order, "a", now, 1), ordered_put(order, "b", now, 2)]
    )
    ordered_put(order, "a", now, 4)
    overtakers = tuple(Overtaker(key, now + 1, other_age_s) for key in "ab")
    assert batch.next_round(
        PutReply(3, ("n1",), overtakers, rejected=("a", "b")), 5, time, random.random
    )
    assert batch.request.keys == ("b",)
    assert batch.request.written_at > now + 1
    assert ordered_put(order, "b", now, 6).request.written_at > batch.request.written_at
    assert batch.next_round(PutReply(5, ("n1",)), 7, time, random.random)
    assert (batch.request.keys, batch.request.written_at) == (("a",), now)
    assert ordered_put(order, "a", now, 8).request.written_at > now + 1


def test_later_put_has_a_later_timestamp_even_if_the_clock_was_set_back():
    order = PutOrder()
    first = ordered_put(order, "a", 100.0, 1)
    assert ordered_put(order, "a", 50.0, 2).request.written_at > first.request.written_at


def batched(puts):
    """Return the timestamp and the members of each request that carries these puts."""
    requests = coalesce(puts, Ring(("n1",)), 1, count(100).__next__)
    return [(sent.request.written_at, list(getattr(sent, "members", [sent]))) for sent in requests]


def test_followed_puts_join_the_batch_of_their_follower():
    order = PutOrder()
    puts = [ordered_put(order, key, 100.0 + turn, turn) for turn, key in enumerate("ababca", 1)]
    for put in puts:
        put.request = replace(put.request, items=(Item(put.key, b"%d" % put.turn),))
    [batch] = coalesce(puts, Ring(("n1",)), 1, lambda: 7)
    assert batch.request.items == (Item("a", b"6"), Item("b", b"4"), Item("c", b"5"))
    assert set(batch.members) == set(puts)


@pytest.mark.parametrize("follower", ["not yet routed", "with other options", "large"])
def test_puts_keep_their_timestamp_if_their_follower_travels_apart(follower):
    order = PutOrder()
    first, second, last, other = (
        ordered_put(order, key, 100.0 + turn, turn) for turn, key in enumerate("aaab", 1)
    )
    change = {"items": (Item("a", LARGE),)} if follower == "large" else {"w": 3}
    last.request = replace(last.request, **change)
    puts = [first, second, other] if follower == "not yet routed" else [first, second, last, other]
    assert (102.0, [first, second]) in batched(puts)


def test_followed_put_fails_with_the_follower_that_has_replaced_its_value(client):
    client.put("ordinary", b"before", w=3)
    with sent_together(client):
        puts = [client.put_async("ordinary", v, ephemeral=True, ttl_s=60) for v in (b"1", b"2")]
    assert all(isinstance(put.exception(), RequestError) for put in puts)


def test_waiting_put_succeeds_only_through_a_later_write():
    order = KeyOrder()
    for turn in 1, 2, 3:
        order.begin(turn, 100.0 + turn)
    order.wait(2)
    assert order.end(2, None) == []
    assert order.end(1, PutReply(1, ("n1",))) == []
    assert order.end(3, None) == [(2, None)]


def test_waiting_put_is_not_decided_by_a_write_that_succeeded_before_it_began_to_wait():
    order = KeyOrder()
    for turn in 1, 2, 3:
        order.begin(turn, 100.0 + turn)
    order.end(1, PutReply(1, ("n1",)))
    order.wait(2)
    assert order.end(2, None) == []
    later = PutReply(3, ("n2",))
    assert order.end(3, later) == [(2, later)]
