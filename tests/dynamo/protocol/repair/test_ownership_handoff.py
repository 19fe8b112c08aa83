"""A node hands off the copies that it no longer owns, whatever state the new owners are in."""

from dataclasses import replace

import pytest

from dynamo.disk.contract import COPIES, HINTS, INDEX, LEAVES, MemoryDisk, index_key
from dynamo.errors import CorruptData
from dynamo.protocol.messages import FetchHints, FetchHintsReply
from dynamo.protocol.node import Node
from dynamo.protocol.repair import ownership_handoff
from tests.dynamo.protocol.bench import SETTINGS, Bench, cluster_of, key_owned_by, ring_of
from tests.dynamo.protocol.benches import COMPARING, Benches, change_ring, version
from tests.dynamo.protocol.records import store_copies

COPY = version("a")


def test_handoff_uses_another_owner_if_the_first_has_a_full_disk() -> None:
    benches = Benches(4)
    ring = benches.ring
    key = key_owned_by(ring, "n1", "n2", "n3")
    benches.run(1.0)
    benches.hold(key, COPY, "n1")
    full = benches["n2"]
    full.node = Node("n2", cluster_of(ring), COMPARING, full.disk, 2, read_only="n2 is full")
    full.settle()
    change_ring(benches, owners=(*ring.owners[1:], ring.owners[0]))
    benches.run(10.0)
    assert benches["n1"].node.ownership.status()["stray_partitions"] == 0
    assert benches["n3"].copy(key) == COPY
    assert benches.carried["GetTreeRoots"] < 50


def test_the_last_member_keeps_hints_for_a_removed_node_as_its_own_copies() -> None:
    benches = Benches(2, replace(COMPARING, n=1, r=1, w=1))
    last = benches["n1"]
    key = key_owned_by(benches.ring, "n2")
    benches.down.add("n2")
    benches.send("n1", store_copies(1, ((key, COPY),), hint_for="n2"), sender="n1")
    benches.run(1.0)
    change_ring(benches, members=("n1",), owners=("n1",) * 8, removed=("n2",))
    benches.run(1.0)
    assert last.copy(key) == COPY
    assert last.node.hints.hint_counts == {}


def test_fetch_hints_skips_a_hint_in_a_corrupt_block() -> None:
    class BadBlock(MemoryDisk):
        is_bad = False

        def get(self, key: bytes) -> bytes | None:
            if self.is_bad and key.startswith(HINTS[0]):
                raise CorruptData("a corrupt block")
            return super().get(key)

    ring, disk = ring_of(4), BadBlock()
    bench = Bench("n4", ring, SETTINGS, disk)
    key = key_owned_by(ring, "n1", "n2", "n3")
    bench.hears(store_copies(1, ((key, COPY),), hint_for="n1"), sender="n2")
    disk.is_bad = True
    [shown] = [e.message for e in bench.hears(FetchHints(2, key)) if e.receiver == "client"]
    assert shown == FetchHintsReply(2, {})


def moved_away(keys: int) -> tuple[Benches, list[str]]:
    """Return four nodes and some keys, whose partition has just moved away from n1."""
    benches = Benches(4)
    ring = benches.ring
    prefix = key_owned_by(ring, "n1", "n2", "n3")
    moved = [f"{{{prefix}}} {number}" for number in range(keys)]
    for key in moved:
        benches.hold(key, COPY, "n1", "n2", "n3", "n4")
    benches.run(30.0)
    change_ring(benches, owners=(*ring.owners[1:], ring.owners[0]))
    return benches, moved


@pytest.mark.slow
def test_old_owner_neither_hashes_nor_searches_a_dropped_partition_again(monkeypatch) -> None:
    benches, moved = moved_away(keys=20)
    index_prefix = index_key(benches.ring.partition_of(moved[0]), 0, "")[:3]
    disk = benches["n1"].disk
    scanned = []
    scan = disk.scan
    monkeypatch.setattr(disk, "scan", lambda *span: scanned.append(span[0][:3]) or scan(*span))
    benches.run(5.0)
    assert benches["n1"].node.ownership.dropped == 20 and index_prefix not in scanned
    scanned.clear()
    benches.run(60.0)
    assert not any(start.startswith(COPIES[0]) for start in scanned)
    assert not any(any(scan(*span)) for span in (COPIES, INDEX, LEAVES))


@pytest.mark.slow
@pytest.mark.parametrize("after_s", [0.0015, 0.0025, 0.0035, 0.0045, 0.025, 0.05, 20.0])
def test_a_copy_that_is_merged_during_or_after_a_handoff_reaches_an_owner(after_s, monkeypatch):
    monkeypatch.setattr(ownership_handoff, "DROP_BATCH", 2)
    benches, moved = moved_away(keys=10)
    benches.run(after_s)
    benches.hold(moved[-1], version("late", "y"), "n1")
    benches.run(30.0)
    assert not benches.copies("n1")
    assert set(benches["n2"].copy(moved[-1]).values) == {b"a", b"late"}


@pytest.mark.slow
def test_a_copy_that_is_staged_in_the_step_of_a_ring_change_is_handed_off() -> None:
    benches, _ = moved_away(keys=0)
    key = key_owned_by(benches.ring, "n1", "n2", "n3")
    benches["n1"].node.replica.merge(key, COPY, durable=True)
    benches.run(30.0)
    assert not benches.copies("n1") and benches["n2"].copy(key) == COPY
