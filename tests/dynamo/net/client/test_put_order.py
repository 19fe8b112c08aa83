"""A client's last write of a key wins over its earlier `put_async` calls, even unfinished ones."""

import math
import time

import pytest

from dynamo.net.client.batches import SMALL_BYTES, CoalescedOperation
from dynamo.net.client.calls import Operation
from dynamo.net.client.put_order import PutOrder
from dynamo.protocol.messages import Item, Overtaker, Put, PutReply
from tests.dynamo.net.client.faults import clock_ahead, sent_together
from tests.support.waiting import DEADLINE_S, wait_until

LARGE = b"x" * (SMALL_BYTES + 1)


def hold_back(client, patch):
    """Delay the calls that begin while `patch` is active. Return a function that sends them."""
    calls = []
    patch.setattr(client._router, "dispatch", calls.append)
    return lambda: client._hub.post(lambda: [client._router.dispatch(call) for call in calls])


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
        send = hold_back(client, patch)
        slow = client.put_async(key, b"first")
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
    wait_until(lambda: not client._put_order._last, "the client to forget the finished puts")


def test_only_one_of_several_delayed_conditional_puts_succeeds(
    client, monkeypatch, no_hedged_requests
):
    with monkeypatch.context() as patch:
        send = hold_back(client, patch)
        puts = [client.put_async("lock", b"%d" % number, if_absent=True) for number in range(3)]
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


@pytest.mark.parametrize("other_age_s", [0.0, 86400.0, math.inf], ids=["new", "old", "forgotten"])
def test_overtaken_batch_rewrites_only_the_puts_that_are_not_followed(other_age_s):
    now, order, puts = time.time(), PutOrder(), []
    for key in "ab":
        put = Operation("put", key, Put(1, (Item(key, b""),), now, first_try=True), DEADLINE_S)
        put.order = order
        order.add(key, put)
        puts.append(put)
    batch = CoalescedOperation(2, puts)
    order.begin_write(["a"])
    overtakers = tuple(Overtaker(key, now + 1, other_age_s) for key in "ab")
    assert batch.next_round(PutReply(2, ("n1",), overtakers, rejected=("a", "b")), id=3)
    assert batch.request.keys == ("b",)
    assert batch.request.written_at > now + 1
    assert not batch.next_round(PutReply(3, ("n1",)), id=4)
    assert isinstance(batch.outcome_after(PutReply(3, ("n1",))), PutReply)
