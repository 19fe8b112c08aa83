"""Where a client sends an operation, and what it says if one node after another could not do it."""

from types import SimpleNamespace

from dynamo.net.client.batches import LARGE_BATCH, CoalescedOperation
from dynamo.net.client.calls import Operation
from dynamo.net.client.router import Router, _best
from dynamo.protocol.messages import ErrorReason, ErrorReply, Get, Item, Put
from dynamo.values.ring import Ring


def test_the_attempt_that_most_replicas_answered_is_told_and_none_are_added_up() -> None:
    operation = Operation("get", "colour", Get(1, ("colour",)), timeout_s=10.0)
    operation.deadline = 100.0
    attempts = [(("n1",), ("n2", "n3")), (("n2", "n4"), ("n5",)), (("n3",), ("n1", "n2"))]
    for answered, silent in attempts:
        failed = ErrorReply(1, ErrorReason.QUORUM, "", 3, answered, silent, after_s=1.0)
        operation.failed = _best(operation, failed, now=operation.deadline - 4.0)
    assert operation.failed is not None
    assert (operation.failed.answered, operation.failed.silent) == attempts[1]
    assert round(operation.failed.after_s, 6) == 6.0


def test_small_batches_go_to_the_favourite_and_large_ones_to_the_least_busy_owner() -> None:
    links = {
        "n1": SimpleNamespace(up=True, backlog=1, unanswered=2),
        "n2": SimpleNamespace(up=True, backlog=0, unanswered=1),
        "n3": SimpleNamespace(up=True, backlog=0, unanswered=0),
        "n4": SimpleNamespace(up=True, backlog=0, unanswered=0),
    }
    ring = Ring(("n1", "n2", "n3", "n4"))
    refresh = SimpleNamespace(known=(ring, 3), links=links, favourites=("n1", "n2", "n4", "n3"))
    router = SimpleNamespace(_ring_refresh=refresh)
    key = next(key for key in map(str, range(99)) if ring.partition_of(key) == 0)
    put = Operation("put", key, Put(1, (Item(key, b""),), 1.0), timeout_s=9.0)
    for members, node in ((1, "n1"), (LARGE_BATCH - 1, "n1"), (LARGE_BATCH, "n3")):
        batch = CoalescedOperation(2, [put] * members)
        assert Router._choose(router, batch, {}) == node  # type: ignore[arg-type]
