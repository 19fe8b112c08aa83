"""Expired values read as absent. Expired ephemeral copies are dropped and not stored again."""

from dynamo.disk.contract import CLUSTER, EXPIRIES, INDEXED, MemoryDisk
from dynamo.protocol.messages import (
    Envelope,
    ErrorReason,
    ErrorReply,
    FetchCopies,
    FetchCopiesReply,
    Get,
    GetReply,
    Item,
    ListKeys,
    ListKeysReply,
    Put,
    StoreCopies,
    StoreCopiesReply,
)
from dynamo.protocol.settings import Settings
from dynamo.values import versions
from dynamo.values.versions import EMPTY, update
from tests.dynamo.protocol.bench import Bench, receivers, ring_of
from tests.dynamo.protocol.records import first_copy, store_copies

SINGLE_NODE = Settings(
    n=1, r=1, w=1, clock_slack_s=60.0, expiry_batch=4, scrub_interval_s=0.0, reap_after_s=0.0
)
EPHEMERAL_COPY = update(EMPTY, None, "n2-1-1~", b"1", written_at=0.0, expires_at=10.0)


def single_node(disk: MemoryDisk | None = None) -> Bench:
    return Bench(ring=ring_of(1), settings=SINGLE_NODE, disk=disk)


def ephemeral_put(
    key: str, value: bytes | None = b"1", ttl_s: float = 10.0, at: float = 0.0
) -> Put:
    return Put(1, (Item(key, value),), at, durable=False, expires_at=at + ttl_s, ephemeral=True)


def plain_put(key: str, value: bytes | None, at: float) -> Put:
    return Put(1, (Item(key, value),), at)


def values(bench: Bench, key: str) -> tuple[bytes, ...]:
    [done] = bench.hears(Get(2, (key,)))
    assert isinstance(done.message, GetReply)
    return done.message.siblings[0].values


def run_sweep(bench: Bench, until: float) -> None:
    """Step the node at each of its wake-up times up to `until`."""
    while (wake_at := bench.node.next_wake()) is not None and wake_at <= until:
        bench.at(max(wake_at, bench.now))


def record_count(bench: Bench) -> int:
    """Count the disk's records, including expiry entries but not the node's metadata."""
    return sum(key not in (CLUSTER, INDEXED) for key, _ in bench.disk.scan(b"", b"\xff"))


# Time to live ------------------------------------------------------------------------------------


def test_expired_value_is_hidden_from_get_and_list_but_keeps_its_context() -> None:
    bench = single_node()
    bench.hears(Put(1, (Item("colour", b"green"),), 0.0, expires_at=10.0))
    assert values(bench, "colour") == (b"green",)
    bench.now = 10.0
    [done] = bench.hears(Get(2, ("colour",)))
    assert isinstance(done.message, GetReply)
    assert done.message.siblings[0].values == ()
    assert done.message.siblings[0].context == bench.copy("colour").context
    [listed] = bench.hears(ListKeys(3, "", "", 10))
    assert isinstance(listed.message, ListKeysReply)
    assert listed.message.keys == ()


def test_expired_non_ephemeral_value_is_kept_like_a_tombstone() -> None:
    bench = single_node()
    bench.hears(Put(1, (Item("colour", b"green"),), 0.0, expires_at=10.0))
    bench.at(1e6)
    run_sweep(bench, 2e6)
    assert versions.is_deleted(bench.copy("colour"), 1e6)
    assert not versions.is_deleted(bench.copy("colour"), 9.0)


def test_read_repair_sends_an_expired_copy_only_to_replicas_that_lack_it() -> None:
    bench = Bench()
    bench.now = 50.0
    old = update(EMPTY, None, "n2-1-1", b"1", written_at=1.0, expires_at=10.0)
    bench.hears(store_copies(5, (("colour", old),)), sender="n2")
    id = bench.hears(Get(7, ("colour",)))[0].message.id
    bench.hears(FetchCopiesReply(id, (EMPTY,)), sender="n3")
    [repair] = bench.hears(FetchCopiesReply(id, (old,)), sender="n2")
    assert isinstance(repair.message, StoreCopies)
    assert (repair.receiver, first_copy(repair.message)) == ("n3", old)


# Ephemeral copies --------------------------------------------------------------------------------


def test_ephemeral_copy_is_dropped_after_its_ttl_plus_clock_slack() -> None:
    bench = single_node()
    bench.hears(ephemeral_put("piece"))
    run_sweep(bench, 69.9)
    assert bench.copy("piece").versions
    run_sweep(bench, 75.0)
    assert record_count(bench) == 0
    assert bench.node.next_wake() is None
    assert bench.node.expiry.dropped == 1


def test_expired_copies_are_dropped_in_batches() -> None:
    bench = single_node()
    bench.hears(*(ephemeral_put(f"piece {number}") for number in range(10)))
    assert record_count(bench) == 20
    bench.now = 100.0
    dropped = []
    while (wake_at := bench.node.next_wake()) is not None:
        before = record_count(bench)
        bench.at(max(wake_at, bench.now))
        dropped.append((before - record_count(bench)) // 2)
    assert sum(dropped) == 10
    assert max(dropped) == SINGLE_NODE.expiry_batch


def test_ephemeral_copy_from_before_a_restart_is_dropped_on_expiry() -> None:
    disk = MemoryDisk()
    single_node(disk).hears(ephemeral_put("piece"))
    bench = single_node(disk)
    run_sweep(bench, 200.0)
    assert record_count(bench) == 0


def test_ephemeral_put_writes_its_copy_and_expiry_entry_together() -> None:
    bench = single_node()
    step = bench.node.step([], 0.0, 0.0)
    assert not step.writes
    bench.hears(ephemeral_put("piece"))
    assert record_count(bench) == 2
    assert not bench.node.step([], 0.0, 0.0).sync


def test_second_ephemeral_put_extends_the_lifetime_of_a_key() -> None:
    bench = single_node()
    bench.hears(ephemeral_put("piece", b"1", ttl_s=10.0))
    bench.now = 5.0
    bench.hears(ephemeral_put("piece", b"2", ttl_s=1000.0, at=5.0))
    run_sweep(bench, 500.0)
    assert values(bench, "piece") == (b"2",)
    run_sweep(bench, 2000.0)
    assert record_count(bench) == 0


def test_put_with_a_shorter_ttl_makes_the_expiry_sweep_run_earlier() -> None:
    bench = single_node()
    bench.hears(ephemeral_put("late", ttl_s=10_000.0))
    bench.hears(ephemeral_put("soon", ttl_s=1.0))
    run_sweep(bench, 70.0)
    assert bench.copy("soon") == EMPTY
    assert bench.copy("late").versions


def test_expiry_sweep_notices_a_forward_clock_jump() -> None:
    bench = single_node()
    bench.hears(ephemeral_put("piece", ttl_s=1e6))
    assert not bench.node.step([], 59.0, 2e6).writes
    step = bench.node.step([], 61.0, 2e6)
    assert [write.value for write in step.writes] == [None, None]


def test_ephemeral_tombstone_expires_with_the_deleted_value() -> None:
    bench = single_node()
    bench.hears(ephemeral_put("piece"))
    bench.now = 1.0
    bench.hears(plain_put("piece", None, at=1.0))
    assert values(bench, "piece") == ()
    assert versions.droppable_at(bench.copy("piece")) == 10.0
    run_sweep(bench, 69.0)
    assert bench.copy("piece").versions
    run_sweep(bench, 100.0)
    assert record_count(bench) == 0


def test_non_ephemeral_put_cancels_the_expiry_of_an_ephemeral_key() -> None:
    bench = single_node()
    bench.hears(ephemeral_put("piece"))
    bench.now = 1.0
    bench.hears(plain_put("piece", b"2", at=1.0))
    run_sweep(bench, 1000.0)
    assert values(bench, "piece") == (b"2",)
    assert not list(bench.disk.scan(*EXPIRIES))


def test_deleting_a_missing_key_leaves_a_non_ephemeral_tombstone() -> None:
    bench = single_node()
    bench.hears(plain_put("piece", None, at=0.0))
    run_sweep(bench, 1000.0)
    assert bench.copy("piece").versions


def test_ephemeral_put_over_a_non_ephemeral_value_is_refused() -> None:
    bench = single_node()
    bench.hears(plain_put("colour", b"green", at=0.0))
    before = bench.copy("colour")
    [refused] = bench.hears(ephemeral_put("colour", b"red", at=1.0))
    assert isinstance(refused.message, ErrorReply)
    assert refused.message.reason is ErrorReason.KEY
    assert "persistent value" in refused.message.detail
    assert bench.copy("colour") == before


def test_expired_ephemeral_copy_is_acknowledged_but_not_stored() -> None:
    bench = Bench()
    bench.now = 10.0
    [reply] = bench.hears(store_copies(5, (("piece", EPHEMERAL_COPY),)), sender="n2")
    assert reply.message == StoreCopiesReply(5)
    assert bench.copy("piece") == EMPTY
    bench.now = 9.9
    bench.hears(store_copies(6, (("piece", EPHEMERAL_COPY),)), sender="n2")
    assert bench.copy("piece") == EPHEMERAL_COPY


def test_ephemeral_copies_are_repaired_without_fsync() -> None:
    bench = Bench()
    id = bench.hears(Get(7, ("piece",)))[0].message.id
    bench.hears(FetchCopiesReply(id, (EPHEMERAL_COPY,)), sender="n2")
    step = bench.step(Envelope("n3", "n1", FetchCopiesReply(id, (EMPTY,))))
    assert not step.sync
    assert bench.copy("piece") == EPHEMERAL_COPY
    assert receivers(step.envelopes) == ["n3"]


def test_ephemeral_put_with_a_context_reads_from_a_quorum_first() -> None:
    """The coordinator may lack the old value, which must not return when the new value expires."""
    bench = Bench()
    long_lived = update(EMPTY, None, "n2-1-1~", b"1", written_at=0.0, expires_at=500.0)
    request = Put(
        1,
        (Item("piece", b"2", long_lived.context),),
        1.0,
        durable=False,
        expires_at=5.0,
        ephemeral=True,
    )
    asked = bench.hears(request)
    assert {type(envelope.message) for envelope in asked} == {FetchCopies}
    stores = bench.hears(FetchCopiesReply(asked[0].message.id, (long_lived,)), sender="n2")
    assert {type(envelope.message) for envelope in stores} == {StoreCopies}
    assert bench.copy("piece").values == (b"2",)
    assert versions.droppable_at(bench.copy("piece")) == 500.0
