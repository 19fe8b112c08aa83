"""A replica merges incoming copies, and uses a new actor id after it has lost a copy."""

import pytest

from dynamo.disk import record
from dynamo.disk.contract import MemoryDisk, Write, copy_key
from dynamo.errors import CorruptData
from dynamo.protocol.messages import (
    ErrorReason,
    ErrorReply,
    FetchCopies,
    FetchCopiesReply,
    Item,
    ListCopies,
    OutlineCopies,
    Put,
    StoreCopiesReply,
)
from dynamo.values import versions
from dynamo.values.versions import EMPTY, NOTHING_SEEN, Context, Dot, Siblings, update
from tests.dynamo.protocol.bench import Bench
from tests.dynamo.protocol.records import store_copies

ONE = update(EMPTY, None, "n2-1-1", b"1", 1.0)
TWO = update(ONE, ONE.context, "n2-1-1", b"2", 2.0)
CONCURRENT = update(EMPTY, NOTHING_SEEN, "n3-1-1", b"beside", 3.0)


def actors(siblings: Siblings) -> list[str]:
    return [version.dot.actor for version in siblings.versions]


def write(
    bench: Bench, key: str, value: bytes | None, context: Context | None, at: float
) -> Siblings:
    [written] = bench.node.replica.write(Put(1, (Item(key, value, context),), at))
    return record.decode(written.record).siblings


def test_a_stored_copy_is_committed_and_acknowledged() -> None:
    bench = Bench()
    [reply] = bench.hears(store_copies(5, (("colour", ONE),)), sender="n2")
    assert (reply.receiver, reply.message) == ("n2", StoreCopiesReply(5))
    assert bench.copy("colour") == ONE


def test_incoming_copies_merge_to_the_same_result_in_any_order() -> None:
    for order in ((ONE, TWO, CONCURRENT), (CONCURRENT, TWO, ONE), (TWO, ONE, CONCURRENT)):
        bench = Bench()
        for copy in order:
            bench.hears(store_copies(5, (("colour", copy),)), sender="n2")
        assert bench.copy("colour") == versions.reconcile([TWO, CONCURRENT])


def test_writes_of_one_step_see_each_other() -> None:
    bench = Bench()
    bench.hears(
        store_copies(5, (("colour", ONE),)), store_copies(6, (("colour", CONCURRENT),)), sender="n2"
    )
    assert bench.copy("colour").values == (b"beside", b"1")


def test_only_durable_writes_make_the_commit_sync() -> None:
    bench = Bench()
    careless = bench.node.step([], 0.0, 0.0)
    assert not careless.sync
    bench.node.replica.merge("colour", ONE, durable=False)
    assert not bench.step().sync
    bench.node.replica.merge("colour", ONE, durable=False)
    bench.node.replica.merge("shape", ONE, durable=True)
    assert bench.step().sync
    assert bench.step()[:2] == ([], False)


def test_durable_write_is_synced_even_if_the_copy_is_already_stored() -> None:
    """A durable sibling can first arrive as part of another write that requests no fsync."""
    disk = MemoryDisk()
    bench = Bench(disk=disk)
    bench.hears(store_copies(5, (("colour", ONE),), durable=False), sender="n2")
    bench.hears(store_copies(6, (("colour", ONE),), durable=True), sender="n2")
    disk.crash()
    assert bench.copy("colour") == ONE


def test_fetch_returns_the_stored_copy_or_an_empty_copy() -> None:
    bench = Bench()
    bench.hears(store_copies(5, (("colour", ONE),)), sender="n2")
    replies = bench.hears(FetchCopies(6, ("colour",)), FetchCopies(7, ("shape",)), sender="n3")
    assert [reply.message for reply in replies] == [
        FetchCopiesReply(6, (ONE,)),
        FetchCopiesReply(7, (EMPTY,)),
    ]


def test_fetch_of_a_corrupt_copy_fails_and_is_counted() -> None:
    bench = Bench()
    bench.hears(store_copies(5, (("colour", ONE),)), sender="n2")
    damage(bench, "colour")
    [reply, *_] = bench.hears(FetchCopies(6, ("colour",)), sender="n2")
    assert reply.message == ErrorReply(6, ErrorReason.CORRUPT)
    assert bench.node.replica.read("colour") is None
    assert bench.node.replica.corrupt_reads == 2


def test_corrupt_copy_is_not_overwritten_by_incoming_writes() -> None:
    """An overwritten copy would count toward quorums, although it may lack acknowledged writes."""
    bench = Bench()
    bench.hears(store_copies(5, (("colour", ONE),)), sender="n2")
    damage(bench, "colour")
    before = bench.disk.get(copy_key(bench.ring.partition_of("colour"), "colour"))
    [refused, *_] = bench.hears(store_copies(6, (("colour", TWO),)), sender="n2")
    assert refused.message == ErrorReply(6, ErrorReason.CORRUPT)
    with pytest.raises(CorruptData):
        write(bench, "colour", b"2", None, 2.0)
    bench.step()
    assert bench.disk.get(copy_key(bench.ring.partition_of("colour"), "colour")) == before


def test_writes_to_one_key_share_an_actor_id_while_the_node_runs() -> None:
    bench = Bench(incarnation=0x2A)
    first = write(bench, "colour", b"1", NOTHING_SEEN, 1.0)
    second = write(bench, "colour", b"2", NOTHING_SEEN, 2.0)
    assert [version.dot for version in second.versions] == [Dot("n1-2a-1", 1), Dot("n1-2a-1", 2)]
    other = write(bench, "shape", b"1", NOTHING_SEEN, 1.0)
    assert actors(first) != actors(other)


def test_a_restarted_node_writes_under_a_new_actor() -> None:
    bench = Bench(incarnation=1)
    write(bench, "colour", b"1", NOTHING_SEEN, 1.0)
    bench.step()
    bench.restart(incarnation=2)
    copy = write(bench, "colour", b"2", NOTHING_SEEN, 2.0)
    assert actors(copy) == ["n1-1-1", "n1-2-1"]


@pytest.mark.guarantee("a disk is an old copy")
def test_a_node_on_an_old_copy_of_its_disk_loses_no_write() -> None:
    """Riak lost acknowledged writes in this scenario (riak_kv issue 679)."""
    bench, peer = Bench(incarnation=1), Bench("n2").node.replica
    old = write(bench, "colour", b"old", None, 1.0)
    bench.step()
    backup = list(bench.disk.scan(b"", b"\xff"))
    newer = write(bench, "colour", b"newer", old.context, 2.0)
    peer.merge("colour", newer, durable=True)

    restored = MemoryDisk()
    restored.commit([Write(*item) for item in backup], sync=True)
    bench = Bench(disk=restored, incarnation=2)
    again = write(bench, "colour", b"again", old.context, 3.0)
    peer.merge("colour", again, durable=True)
    held = peer.read("colour")
    assert held is not None
    assert held.values == (b"again", b"newer")


def test_write_after_a_lost_copy_uses_a_new_actor_id() -> None:
    bench = Bench(incarnation=1)
    write(bench, "colour", b"1", NOTHING_SEEN, 1.0)
    bench.step()
    damage(bench, "colour")
    bench.node.replica.replace_corrupt("colour", EMPTY)
    copy = write(bench, "colour", b"2", NOTHING_SEEN, 2.0)
    assert actors(copy) == ["n1-1-2"]


def test_listing_omits_a_corrupt_copy_and_marks_its_partition_incomplete() -> None:
    bench, request = Bench(), ListCopies(9, "", "", 10)
    bench.hears(store_copies(1, (("a", ONE),)), store_copies(2, (("b", ONE),)), sender="n2")
    assert bench.node.pages.answer(request).filling == ()
    damage(bench, "a")
    listed = bench.node.pages.answer(request)
    assert [item.key for item in listed.copies] == ["b"]
    assert listed.filling == (bench.ring.partition_of("a"),)
    assert bench.node.pages.answer(OutlineCopies(9, ("a", "b"))).filling == listed.filling


def damage(bench: Bench, key: str) -> None:
    place = copy_key(bench.ring.partition_of(key), key)
    stored = bench.disk.get(place)
    assert stored is not None
    bench.disk.commit([Write(place, stored[:-1] + bytes([stored[-1] ^ 1]))], sync=True)
