"""A client's last write of a key wins over its earlier `put_async` calls, even unfinished ones."""

import math
import time

import pytest

from dynamo.net.client.batches import SMALL_BYTES, CoalescedOperation
from dynamo.net.client.calls import Operation
from dynamo.net.client.put_order import PutOrder
from dynamo.protocol.messages import Item, Overtaker, Put, PutReply
from tests.dynamo.net.client.pausing import sent_together
from tests.support.waiting import DEADLINE_S, wait_until

LARGE = b"x" * (SMALL_BYTES + 1)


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


@pytest.mark.parametrize("slow_options", [{}, {"context": {}}], ids=["blind", "with a context"])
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
    client, request, monkeypatch, no_hedged_requests, slow_options, write, expected
):
    key, router, delayed = request.node.name, client._router, []
    with monkeypatch.context() as patch:
        patch.setattr(router, "dispatch", delayed.append)
        slow = client.put_async(key, b"first", **slow_options)
    write(client, key)
    client._hub.post(lambda: router.dispatch(*delayed))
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


@pytest.mark.parametrize("in_a_batch", [False, True])
@pytest.mark.parametrize(
    ("is_followed", "other_age_s", "is_rewritten"),
    [
        (True, 0.0, False),
        (True, math.inf, False),  # the node has forgotten, so it may be the following write
        (True, 86400.0, True),  # the other write is older, so the client's clock is slow
        (False, 0.0, True),
        (False, math.inf, True),
    ],
)
def test_followed_put_is_rewritten_only_after_a_write_that_preceded_it(
    in_a_batch, is_followed, other_age_s, is_rewritten
):
    now, order = time.time(), PutOrder()
    put = Operation("put", "a", Put(1, (Item("a", b""),), now, first_try=True), DEADLINE_S)
    put.order = order
    order.add("a", put)
    operation = CoalescedOperation(2, [put]) if in_a_batch else put
    order.begin_write(["a" if is_followed else "b"])
    reply = PutReply(1, ("n1",), (Overtaker("a", now + 1, other_age_s),), rejected=("a",))
    assert operation.next_round(reply, id=3)
    assert (operation.request.written_at > now) == is_rewritten
