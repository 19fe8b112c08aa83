"""How a node with a read-only disk answers requests, and how other nodes work around it."""

from collections.abc import Iterator
from dataclasses import replace

import pytest

from dynamo.disk.contract import MemoryDisk
from dynamo.errors import CorruptData
from dynamo.protocol.messages import (
    Envelope,
    ErrorReason,
    ErrorReply,
    FetchCopies,
    FetchCopiesReply,
    Get,
    GetReply,
    Item,
    ListCopies,
    ListKeys,
    Ping,
    Pong,
    Put,
    PutReply,
    RequestLost,
    StoreCopies,
    StoreCopiesReply,
)
from dynamo.protocol.node import Node, StepResult
from dynamo.values.versions import EMPTY, update
from tests.dynamo.protocol.bench import (
    SETTINGS,
    Bench,
    cluster_of,
    key_owned_by,
    receivers,
    ring_of,
)
from tests.dynamo.protocol.records import store_copies

FULL = "n1 takes no writes: the disk is full"
PUT = Put(7, (Item("colour", b"green"),), 1.0)
ONE = update(EMPTY, None, "n2-1-1", b"1", 1.0)


def refused(id: int, by: str = "n2") -> ErrorReply:
    return ErrorReply(id, ErrorReason.READ_ONLY, f"{by} is full")


class FullBench(Bench):
    """A read-only node. Any write to its disk fails the test."""

    def restart(self, incarnation: int) -> None:
        assert isinstance(self.disk, MemoryDisk)
        cluster = cluster_of(self.ring, self.settings.n)
        self.node = Node(self.name, cluster, self.settings, self.disk, incarnation, FULL)
        self.disk.refuses = FULL
        self.settle()

    def step(self, *envelopes: Envelope) -> StepResult:
        step = self.node.step(envelopes, self.now, self.now)
        assert step.writes == []
        return step


def full_bench_with_a_copy() -> FullBench:
    healthy = Bench()
    healthy.hears(store_copies(1, (("colour", ONE),)), sender="n2")
    return FullBench(disk=healthy.disk)


def test_read_only_node_refuses_writes_but_answers_reads_and_pings() -> None:
    bench = full_bench_with_a_copy()
    for hint_for in ("", "n3"):
        [answer] = bench.hears(store_copies(2, (("colour", ONE),), hint_for=hint_for), sender="n2")
        assert answer.message == ErrorReply(2, ErrorReason.READ_ONLY, FULL)
    [fetched] = bench.hears(FetchCopies(3, ("colour",)), sender="n2")
    assert fetched.message == FetchCopiesReply(3, (ONE,))
    [pong] = bench.hears(Ping(4), sender="n2")
    assert pong.message == Pong(4)


def test_read_only_node_coordinates_a_get_and_repairs_only_its_peers() -> None:
    bench = full_bench_with_a_copy()
    [fetch, _] = bench.hears(Get(7, ("colour",)))
    two = update(ONE, ONE.context, "n2-1-1", b"2", 2.0)
    [done] = bench.hears(FetchCopiesReply(fetch.message.id, (two,)), sender="n2")
    assert isinstance(done.message, GetReply)
    assert done.message.siblings == (two,)
    [repair] = bench.hears(FetchCopiesReply(fetch.message.id, (ONE,)), sender="n3")
    assert (repair.receiver, type(repair.message)) == ("n3", StoreCopies)


def test_read_only_node_forwards_a_put_until_an_owner_accepts_it() -> None:
    bench = full_bench_with_a_copy()
    [first] = bench.hears(PUT)
    assert isinstance(first.message, Put)
    [second] = bench.hears(refused(first.message.id), sender=first.receiver)
    assert {first.receiver, second.receiver} == {"n2", "n3"}
    [done] = bench.hears(PutReply(first.message.id, ("n2", "n3")), sender=second.receiver)
    assert (done.receiver, done.message) == ("client", PutReply(7, ("n2", "n3")))


def test_a_put_that_all_owners_refuse_is_refused_at_once() -> None:
    bench = full_bench_with_a_copy()
    [first] = bench.hears(PUT)
    [second] = bench.hears(refused(first.message.id), sender=first.receiver)
    [answer] = bench.hears(refused(first.message.id, "n3"), sender=second.receiver)
    assert answer.message == ErrorReply(7, ErrorReason.READ_ONLY, "n3 is full")
    assert bench.node.coordinator.pending_requests == 0


def test_read_only_node_refuses_an_already_forwarded_put() -> None:
    [answer] = full_bench_with_a_copy().hears(PUT, sender="n2")
    assert answer.message == ErrorReply(7, ErrorReason.READ_ONLY, FULL)


def test_read_only_node_refuses_a_put_if_it_is_the_only_owner() -> None:
    bench = FullBench(ring=ring_of(1), settings=replace(SETTINGS, n=1, r=1, w=1))
    [answer] = bench.hears(PUT)
    assert answer.message == ErrorReply(7, ErrorReason.READ_ONLY, FULL)


def test_hints_are_not_delivered_while_the_local_disk_is_full() -> None:
    healthy = Bench()
    healthy.hears(store_copies(1, (("colour", ONE),), hint_for="n2"), sender="n3")
    bench = FullBench(disk=healthy.disk)
    assert bench.at(100.0) == []
    assert bench.node.status(0.0, 2.0)["hints"]["n2"]["waits_for"] == "room on the disk of n1"


# A full disk with only its reserved space left ---------------------------------------------------


class ReserveBench(Bench):
    """A node that stores the key "colour", and has free space only for deletes."""

    def __init__(self) -> None:
        super().__init__()
        self.hears(store_copies(1, (("colour", ONE),)), sender="n2")
        self.disk.full = FULL
        cluster = cluster_of(self.ring, self.settings.n)
        self.node = Node(self.name, cluster, self.settings, self.disk, 99, FULL)
        self.settle()

    def step(self, *envelopes: Envelope) -> StepResult:
        step = self.node.step(envelopes, self.now, self.now)
        self.disk.commit(step.writes, sync=step.sync, use_reserve=True)
        return step


def test_a_full_node_coordinates_deletes_and_forwards_other_puts() -> None:
    bench = ReserveBench()
    [forwarded] = bench.hears(Put(7, (Item("colour", b"green"),), 2.0))
    assert isinstance(forwarded.message, Put)
    [store, _] = bench.hears(Put(8, (Item("colour", None),), 2.0))
    [done] = bench.hears(StoreCopiesReply(store.message.id), sender="n2")
    assert done.message == PutReply(8, ("n1", "n2"))
    assert bench.node.replica.read("colour").values == ()


def test_full_node_stores_deletes_but_refuses_new_values_and_hints() -> None:
    bench = ReserveBench()
    concurrent = update(ONE, {}, "n3-1-1", None, 2.0)  # a delete concurrent with the value
    [stored] = bench.hears(store_copies(2, (("colour", concurrent),)), sender="n2")
    assert stored.message == StoreCopiesReply(2)
    deleted = update(concurrent, concurrent.context, "n3-1-1", None, 3.0)
    [mixed] = bench.hears(store_copies(3, (("new", ONE), ("colour", deleted))), sender="n2")
    assert mixed.message == ErrorReply(3, ErrorReason.READ_ONLY, FULL)
    assert (bench.node.replica.read("new"), bench.node.replica.read("colour")) == (EMPTY, deleted)
    [hinted] = bench.hears(store_copies(4, (("colour", deleted),), hint_for="n3"), sender="n2")
    assert hinted.message == ErrorReply(4, ErrorReason.READ_ONLY, FULL)


def test_read_repair_adds_no_value_to_a_full_disk() -> None:
    bench = ReserveBench()
    [fetch, _] = bench.hears(Get(7, ("new",)))
    for sender in "n2", "n3":
        bench.hears(FetchCopiesReply(fetch.message.id, (ONE,)), sender=sender)
    assert bench.node.replica.read("new") == EMPTY


# A healthy coordinator with read-only owners ----------------------------------------------------


def test_read_only_owner_is_neither_awaited_nor_marked_down() -> None:
    bench = Bench()
    [store, _] = bench.hears(PUT)
    assert bench.hears(refused(store.message.id), sender="n2") == []
    [done] = bench.hears(StoreCopiesReply(store.message.id), sender="n3")
    assert done.message == PutReply(7, ("n1", "n3")) or done.message == PutReply(7, ("n3", "n1"))
    assert bench.node.coordinator.pending_requests == 0
    assert bench.node.members.up == {"n1", "n2", "n3"}


def test_fallback_stores_a_hint_for_a_read_only_owner() -> None:
    bench = Bench(ring=ring_of(5), settings=replace(SETTINGS, w=3))
    key = key_owned_by(bench.ring, "n1")
    _, second, third, fourth, fifth = bench.ring.preference_list(key, 5)
    stores = bench.hears(Put(7, (Item(key, b"green"),), 1.0))
    assert receivers(stores) == [second, third]
    id = stores[0].message.id
    [hinted] = bench.hears(refused(id), sender=second)
    assert (hinted.receiver, hinted.message.hint_for) == (fourth, second)  # type: ignore[union-attr]
    [again] = bench.hears(refused(id), sender=fourth)  # the first fallback is full too
    assert (again.receiver, again.message.hint_for) == (fifth, second)  # type: ignore[union-attr]
    bench.hears(StoreCopiesReply(id), sender=third)
    [done] = bench.hears(StoreCopiesReply(id, second), sender=fifth)
    assert done.message == PutReply(7, ("n1", third, fifth))


def put_refused_by_two_of_five_nodes(reason: ErrorReason) -> tuple[Bench, int, list[Envelope]]:
    """Let n2 and n3 refuse a put, and the fallbacks n4 and n5 store it.

    Return the coordinator, the id of its requests, and what it has sent after the last hint.
    """
    bench = Bench(ring=ring_of(5))
    key = key_owned_by(bench.ring, "n1", "n2", "n3", "n4", "n5")
    id = bench.hears(Put(7, (Item(key, b"green"),), 1.0))[0].message.id
    for owner, fallback in ("n2", "n4"), ("n3", "n5"):
        hints = bench.hears(ErrorReply(id, reason, f"the disk of {owner}"), sender=owner)
        assert receivers(hints) == [fallback]
    assert bench.hears(StoreCopiesReply(id, "n2"), sender="n4") == []
    return bench, id, bench.hears(StoreCopiesReply(id, "n3"), sender="n5")


def test_put_fails_at_once_if_read_only_owners_could_answer_a_get_without_it() -> None:
    _, _, [failed] = put_refused_by_two_of_five_nodes(ErrorReason.READ_ONLY)
    assert isinstance(failed.message, ErrorReply)
    assert failed.message.detail == "the disk of n2; the disk of n3"
    assert (failed.message.needed, failed.message.answered) == (2, ("n1",))


@pytest.mark.parametrize("reason", [ErrorReason.OVERDUE, ErrorReason.CORRUPT])
def test_put_waits_for_one_of_two_owners_with_hanging_disks_or_corrupt_copies(
    reason: ErrorReason,
) -> None:
    bench, id, sent = put_refused_by_two_of_five_nodes(reason)
    assert sent == []
    assert receivers(bench.at(0.6)) == ["n2", "n3"]
    [done] = bench.hears(StoreCopiesReply(id), sender="n3")
    assert isinstance(done.message, PutReply)


def test_fallback_counts_if_one_owner_is_read_only_and_another_is_down() -> None:
    bench = Bench(ring=ring_of(4))
    key = key_owned_by(bench.ring, "n1", "n2", "n3")
    id = bench.hears(Put(7, (Item(key, b"green"),), 1.0))[0].message.id
    bench.hears(refused(id), sender="n2")
    assert bench.hears(StoreCopiesReply(id, "n2"), sender="n4") == []
    [done] = bench.hears(RequestLost(id), sender="n3")
    assert done.message == PutReply(7, ("n1", "n4"))


def test_put_fails_immediately_with_reasons_if_refusals_prevent_a_quorum() -> None:
    bench = Bench()
    [store, _] = bench.hears(PUT)
    assert bench.hears(refused(store.message.id, "n2"), sender="n2") == []
    [failed] = bench.hears(refused(store.message.id, "n3"), sender="n3")
    assert isinstance(failed.message, ErrorReply)
    assert failed.message.reason is ErrorReason.QUORUM
    assert failed.message.detail == "n2 is full; n3 is full"
    assert failed.message.answered == ("n1",)
    assert bench.node.coordinator.pending_requests == 0


def test_put_refused_by_a_required_owner_fails_at_the_last_acknowledgement() -> None:
    bench = Bench(settings=replace(SETTINGS, w=3))
    [store, _] = bench.hears(PUT)
    assert bench.hears(refused(store.message.id, "n2"), sender="n2") == []
    [failed] = bench.hears(StoreCopiesReply(store.message.id), sender="n3")
    assert isinstance(failed.message, ErrorReply)
    assert sorted(failed.message.answered) == ["n1", "n3"]


def test_put_continues_after_a_refusal_while_a_quorum_is_possible() -> None:
    bench = Bench()
    [store, _] = bench.hears(PUT)
    bench.hears(refused(store.message.id), sender="n2")
    [again] = bench.at(0.6)
    assert again.receiver == "n3"  # n2 has refused, so the put is not resent to n2
    [done] = bench.hears(StoreCopiesReply(store.message.id), sender="n3")
    assert isinstance(done.message, PutReply)


def test_a_hinted_copy_that_its_owner_refuses_is_kept_and_tried_again_later() -> None:
    bench = Bench()
    bench.hears(store_copies(1, (("colour", ONE),), hint_for="n2"), sender="n3")
    [delivery] = bench.at(2.0)
    assert bench.hears(refused(delivery.message.id), sender="n2") == []
    assert bench.at(2.0 + SETTINGS.hint_retry_s - 0.1) == []
    waits = bench.node.status(0.0, 2.0)["hints"]["n2"]["waits_for"]
    assert waits == "another try: n2 is full"
    [again] = bench.at(2.0 + SETTINGS.hint_retry_s + 0.1)
    bench.hears(StoreCopiesReply(again.message.id), sender="n2")
    assert bench.node.hints.hint_counts == {}
    assert bench.node.hints.refusals == {}


@pytest.mark.slow
def test_hint_batches_are_bounded_in_bytes() -> None:
    bench = Bench()
    for number in range(6):
        large = update(EMPTY, None, "n2-1-1", bytes(3 << 20), 1.0)
        bench.hears(store_copies(1, ((f"key {number}", large),), hint_for="n2"), sender="n3")
    assert len(bench.at(10.0)) == 2


# A corrupt disk ----------------------------------------------------------------------------------


class CorruptDisk(MemoryDisk):
    """A disk on which every read of a copy or hint fails with LevelDB's checksum error."""

    def get(self, key: bytes) -> bytes | None:
        if key[:1] in b"vh":
            raise CorruptData("block checksum mismatch")
        return super().get(key)

    def scan(self, start: bytes, stop: bytes) -> Iterator[tuple[bytes, bytes]]:
        if start[:1] in b"vh":
            raise CorruptData("block checksum mismatch")
        yield from super().scan(start, stop)


@pytest.mark.slow
def test_unreadable_copy_is_reported_as_corrupt_instead_of_missing() -> None:
    bench = Bench(disk=CorruptDisk())
    assert bench.node.replica.read("colour") is None
    [fetched, *asked] = bench.hears(FetchCopies(3, ("colour",)), sender="n2")
    assert fetched.message == ErrorReply(3, ErrorReason.CORRUPT)
    assert sorted(receivers(asked)) == ["n2", "n3"]  # n1 fetches their copies for the repair
    [listed] = bench.hears(ListCopies(4, "", "", 10), sender="n2")
    assert listed.message == ErrorReply(4, ErrorReason.CORRUPT)
    assert sorted(receivers(bench.hears(ListKeys(5, "", "", 10)))) == ["n2", "n3"]
    assert bench.node.replica.corrupt_reads == 3 + 1
    bench.hears(store_copies(6, (("colour", ONE),), hint_for="n3"), sender="n2")
