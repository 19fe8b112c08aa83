"""The scrub scans all copies slowly, builds a missing index, and reports corruption."""

from collections.abc import Iterator
from dataclasses import replace

import pytest

from dynamo.disk.contract import (
    COPIES,
    INDEXED,
    MemoryDisk,
    Write,
    copy_key,
    index_key,
    key_of_copy,
)
from dynamo.errors import CorruptData
from dynamo.protocol.messages import GetTreeRoots, GetTreeRootsReply
from dynamo.protocol.repair.scrub import POLL_S
from dynamo.values.hashtree import segment_of
from tests.dynamo.protocol.bench import SETTINGS, Bench
from tests.dynamo.protocol.benches import version

DAY_S = POLL_S / 3
"""A shortened day, because the node gossips constantly. A week still spans several scrub polls."""
WEEKLY = replace(SETTINGS, scrub_interval_s=7 * DAY_S)
INDEX = (b"w", b"x")
ALL_PARTITIONS = tuple(range(8))


def disk_with(*keys: str) -> MemoryDisk:
    """Return a disk that contains copies of `keys` and their index entries."""
    disk = MemoryDisk()
    bench = Bench(disk=disk)
    for key in keys:
        bench.node.replica.merge(key, version("v"), durable=True)
    bench.step()
    return disk


def without_index(disk: MemoryDisk) -> MemoryDisk:
    """Delete the disk's index, to imitate a release that had no index."""
    writes = [Write(key, None) for key, _ in disk.scan(*INDEX)]
    disk.commit([*writes, Write(INDEXED, None)], sync=True)
    return disk


def roots(bench: Bench) -> dict[int, bytes]:
    bench.hears(GetTreeRoots(1, ALL_PARTITIONS, 10.0), sender="n2")
    [done] = bench.hears(GetTreeRoots(2, ALL_PARTITIONS, 10.0), sender="n2")
    assert isinstance(done.message, GetTreeRootsReply)
    return dict(done.message.roots)


def run(bench: Bench, for_s: float) -> None:
    """Advance the clock by `for_s`, and step the node at each of its wake-up times."""
    end = bench.now + for_s
    while (at := bench.node.next_wake()) is not None and at <= end:
        bench.at(max(bench.now, at))
    bench.now = end


KEYS = [f"key {number}" for number in range(1000)]


@pytest.mark.slow
def test_unindexed_disk_is_indexed_before_its_tree_roots_are_reported() -> None:
    indexed = disk_with(*KEYS)
    wanted = list(indexed.scan(*INDEX))
    truth = roots(Bench(disk=indexed))
    bench = Bench(disk=without_index(indexed))
    bench.step()
    assert set(roots(bench)) <= {0}  # the scrub's first step has indexed only partition 0
    run(bench, 60.0)
    assert list(bench.disk.scan(*INDEX)) == wanted
    assert roots(bench) == truth
    assert bench.disk.get(INDEXED) is not None
    bench.restart(incarnation=3)
    assert bench.node.trees.unindexed == set()


@pytest.mark.slow
def test_interrupted_indexing_completes_after_a_restart() -> None:
    bench = Bench(disk=without_index(disk_with(*KEYS)))
    for _ in range(3):
        bench.at(bench.now + 0.1)
    assert 0 < len(list(bench.disk.scan(*INDEX))) < len(KEYS)
    bench.restart(incarnation=3)
    run(bench, 60.0)
    assert len(list(bench.disk.scan(*INDEX))) == len(KEYS)


def test_scrub_indexes_a_bounded_number_of_copies_per_step() -> None:
    in_one_partition = [f"{{colour}} {number}" for number in range(600)]
    bench = Bench(disk=without_index(disk_with(*in_one_partition)))
    writes = []
    for _ in range(100):
        bench.now += 0.1
        writes.append(len(bench.step().writes))
    assert [count for count in writes if count > 1] == [256, 256, 88 + 1]


def test_write_during_indexing_has_a_correct_index_entry() -> None:
    bench = Bench(disk=without_index(disk_with("colour")))
    bench.node.replica.merge("colour", version("new", "y-1-1"), durable=True)
    run(bench, 10.0)
    place = index_key(bench.ring.partition_of("colour"), segment_of("colour"), "colour")
    other = Bench()
    other.node.replica.merge("colour", version("v"), durable=True)
    other.node.replica.merge("colour", version("new", "y-1-1"), durable=True)
    other.step()
    assert bench.disk.get(place) == other.disk.get(place)


@pytest.mark.slow
def test_weekly_scrub_reports_a_corrupt_copy_once_per_week() -> None:
    bench = Bench(settings=WEEKLY, disk=disk_with(*KEYS))
    bench.restart(incarnation=2)
    damaged: list[str] = []
    bench.node.scrub.when_damaged.append(damaged.append)
    place = copy_key(bench.ring.partition_of("key 7"), "key 7")
    bench.disk.commit([Write(place, b"rubbish")], sync=True)
    run(bench, 6 * DAY_S)
    assert damaged == []
    run(bench, 2 * DAY_S)
    assert damaged == ["key 7"]
    bench.restart(incarnation=3)  # a restart does not make the next scrub start early
    bench.node.scrub.when_damaged.append(damaged.append)
    run(bench, DAY_S)
    assert damaged == ["key 7"]
    run(bench, 7 * DAY_S)
    assert damaged == ["key 7"] * 2
    assert len(list(bench.disk.scan(*COPIES))) == len(KEYS)


@pytest.mark.slow
def test_weekly_scrub_fixes_wrong_and_missing_index_entries() -> None:
    bench = Bench(settings=WEEKLY, disk=disk_with(*KEYS))
    before = list(bench.disk.scan(*INDEX))
    bench.disk.commit([Write(before[3][0], b"rubbish!"), Write(before[5][0], None)], sync=True)
    run(bench, 8 * DAY_S)
    assert list(bench.disk.scan(*INDEX)) == before
    assert bench.node.scrub.fixed_entries == 2


class CorruptBlockDisk(MemoryDisk):
    """A disk with an unreadable block. Scans fail when they reach the block, as in LevelDB."""

    def __init__(self, block: set[bytes]) -> None:
        super().__init__()
        self._block = block

    def get(self, key: bytes) -> bytes | None:
        if key in self._block:
            raise CorruptData("block checksum mismatch")
        return super().get(key)

    def scan(self, start: bytes, stop: bytes) -> Iterator[tuple[bytes, bytes]]:
        for item in super().scan(start, stop):
            if item[0] in self._block:
                raise CorruptData("block checksum mismatch")
            yield item


@pytest.mark.slow
def test_scrub_reports_the_keys_of_a_corrupt_block_and_continues() -> None:
    whole = disk_with(*KEYS)
    lost = [place for place, _ in whole.scan(*COPIES)][500:520]
    bench = Bench(settings=WEEKLY, disk=(disk := CorruptBlockDisk(set(lost))))
    disk.restore(whole.snapshot())
    place = [place for place, _ in whole.scan(*COPIES) if place[:3] == lost[-1][:3]][-1]
    disk.flip_bit(place, 100)
    bench.restart(incarnation=2)
    damaged: list[str] = []
    bench.node.scrub.when_damaged.append(damaged.append)
    run(bench, 8 * DAY_S)
    assert set(damaged) == {key_of_copy(place) for place in [*lost, place]}
    assert bench.node.corruption.waiting == 21
