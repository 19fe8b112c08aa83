"""Tests that concurrent puts and gets are batched, and each caller receives its own reply."""

from itertools import count

import pytest

from dynamo.errors import RequestError, Unreachable
from dynamo.net.client import Client
from dynamo.net.client.batches import SMALL_BYTES, CoalescedOperation, coalesce
from dynamo.net.client.calls import Operation
from dynamo.protocol.messages import (
    ClientRequest,
    ErrorReason,
    ErrorReply,
    Get,
    GetReply,
    Item,
    ListKeys,
    Put,
    PutReply,
)
from dynamo.values.ring import Ring
from dynamo.values.versions import EMPTY, NOTHING_SEEN, update

ONE_PARTITION = Ring(("n1",))
COPY = update(EMPTY, None, "n1-1-1", b"value", 1.0)


def operation(request: ClientRequest, name: str = "put", timeout_s: float = 9.0) -> Operation:
    return Operation(name, getattr(request, "key", ""), request, timeout_s)


def put(id: int, key: str, written_at: float = 1.0, **options: object) -> Operation:
    return operation(Put(id, (Item(key, b"v%d" % id),), written_at, **options))  # type: ignore[arg-type]


def get(id: int, key: str, **options: int) -> Operation:
    return operation(Get(id, (key,), **options), "get")


def coalesced(*operations: Operation, ring: Ring = ONE_PARTITION, n: int = 1) -> list[Operation]:
    return list(coalesce(operations, ring, n, count(100).__next__))


def members_of(operation: Operation) -> list[Operation]:
    return list(operation.members) if isinstance(operation, CoalescedOperation) else [operation]


def single_batch(*operations: Operation) -> CoalescedOperation:
    [batch] = coalesced(*operations)
    assert isinstance(batch, CoalescedOperation)
    return batch


def test_coalesced_puts_send_the_last_value_of_each_key_with_the_latest_timestamp() -> None:
    batch = single_batch(put(1, "a", 5.0), put(2, "b", 7.0), put(3, "a", 6.0))
    assert batch.request == Put(100, (Item("a", b"v3"), Item("b", b"v2")), 7.0)


def test_gets_for_the_same_partition_are_coalesced() -> None:
    assert single_batch(get(1, "a", r=1), get(2, "b", r=1)).request == Get(100, ("a", "b"), r=1)


def test_incompatible_operations_are_not_coalesced() -> None:
    apart = [
        put(1, "a"),
        put(2, "b", durable=False),
        put(3, "c", w=1),
        put(4, "d", n=1),
        put(5, "e", expires_at=9.0),
        operation(Put(6, (Item("f", b"v"),), 1.0), timeout_s=1.0),
        operation(Put(7, (Item("g", None),), 1.0), "delete"),
        operation(Put(8, (Item("h", b"v", NOTHING_SEEN),), 1.0)),
        operation(Put(9, (Item("i", b"v", NOTHING_SEEN),), 1.0)),
        operation(Put(10, (Item("j", bytes(SMALL_BYTES + 1)),), 1.0)),
        operation(Put(11, (Item("k", bytes(SMALL_BYTES + 1)),), 1.0)),
        get(12, "a"),
        get(13, "b", r=1),
        operation(ListKeys(14, "", "", 10), "list"),
    ]
    assert sorted(coalesced(*apart), key=lambda each: each.request.id) == apart


def test_gets_for_different_partitions_are_not_coalesced() -> None:
    ring = Ring(("n1",) * 64)
    operations = [get(number, f"key {number}") for number in range(1, 200)]
    batches = [members_of(batch) for batch in coalesced(*operations, ring=ring)]
    assert all(len({ring.partition_of(member.key) for member in batch}) == 1 for batch in batches)
    assert sum(map(len, batches)) == len(operations)


def test_puts_with_the_same_replica_set_are_coalesced() -> None:
    ring = Ring(("n1", "n2", "n3", "n4") * 2)
    operations = [put(number, f"key {number}") for number in range(1, 200)]
    batches = [members_of(batch) for batch in coalesced(*operations, ring=ring, n=3)]
    owners = [{frozenset(ring.preference_list(each.key, 3)) for each in batch} for batch in batches]
    assert [len(sets) for sets in owners] == [1] * 4
    assert sum(map(len, batches)) == len(operations)
    assert len(coalesced(*operations, ring=Ring(("n1", "n2", "n3") * 2 + ("n1", "n2")), n=3)) == 1


def test_batch_reply_is_split_among_gets_and_omitted_keys_are_retried() -> None:
    batch = single_batch(get(1, "a"), get(2, "b"), get(3, "c"))
    shares = list(batch.shares(GetReply(100, (COPY, EMPTY), ("n1", "n2"))))
    assert [share for _, share in shares] == [
        GetReply(1, (COPY,), ("n1", "n2")),
        GetReply(2, (EMPTY,), ("n1", "n2")),
        None,
    ]
    assert [member.key for member, _ in shares] == ["a", "b", "c"]


@pytest.mark.parametrize(
    "outcome",
    [
        PutReply(100, ("n1",)),
        ErrorReply(100, ErrorReason.QUORUM),
        ErrorReply(100, ErrorReason.REQUEST),
        Unreachable("silent"),
    ],
)
def test_coalesced_puts_share_the_outcome_of_their_batch(outcome: object) -> None:
    batch = single_batch(put(1, "a"), put(2, "b"))
    assert [share for _, share in batch.shares(outcome)] == [outcome, outcome]  # type: ignore[arg-type]


@pytest.mark.parametrize("reason", [ErrorReason.CORRUPT, ErrorReason.KEY])
def test_batch_is_retried_key_by_key_after_a_key_specific_error(reason: ErrorReason) -> None:
    batch = single_batch(put(1, "a"), put(2, "b"))
    assert [share for _, share in batch.shares(ErrorReply(100, reason))] == [None, None]


@pytest.mark.slow
def test_concurrent_puts_and_gets_each_receive_their_own_reply(client: Client) -> None:
    keys = [f"gathered/{number}" for number in range(400)]
    puts = [client.put_async(key, key.encode()) for key in keys]
    assert all(len(done.result().nodes) >= 2 for done in puts)
    gets = {key: client.get_async(key) for key in keys}
    assert {key: got.result().value for key, got in gets.items()} == {k: k.encode() for k in keys}


@pytest.mark.slow
def test_each_get_in_a_refused_batch_raises_an_error_with_its_own_key(client: Client) -> None:
    gets = [client.get_async(f"refused/{number}", r=7) for number in range(200)]
    for number, refused in enumerate(gets):
        with pytest.raises(RequestError, match=f"'refused/{number}'.*r=7"):
            refused.result()
