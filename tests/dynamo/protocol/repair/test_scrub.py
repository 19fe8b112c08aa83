"""The slow walk over all copies: an index is made where there is none, damage is found and told."""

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
"""Days are short here, as the node gossips all the time. A week still spans several polls."""
WEEKLY = replace(SETTINGS, scrub_interval_s=7 * DAY_S)
INDEX = (b"w", b"x")
ALL = tuple(range(8))


def held_by(*keys: str) -> MemoryDisk:
    """A disk with copies of these keys and their index."""
    disk = MemoryDisk()
    bench = Bench(disk=disk)
    for key in keys:
        bench.node.replica.merge(key, version("v"), durable=True)
    bench.step()
    return disk


def without_index(disk: MemoryDisk) -> MemoryDisk:
    """The same as it was before there was an index."""
    writes = [Write(key, None) for key, _ in disk.scan(*INDEX)]
    disk.commit([*writes, Write(INDEXED, None)], sync=True)
    return disk


def roots(bench: Bench) -> dict[int, bytes]:
    bench.hears(GetTreeRoots(1, ALL, 10.0), sender="n2")
    [done] = bench.hears(GetTreeRoots(2, ALL, 10.0), sender="n2")
    assert isinstance(done.message, GetTreeRootsReply)
    return dict(done.message.roots)


def run(bench: Bench, for_s: float) -> None:
    """Let time pass, one wake of the node after the other."""
    end = bench.now + for_s
    while (at := bench.node.next_wake()) is not None and at <= end:
        bench.at(max(bench.now, at))
    bench.now = end


KEYS = [f"key {number}" for number in range(1000)]


def test_a_disk_from_before_there_was_an_index_gets_one_and_only_then_is_compared() -> None:
    indexed = held_by(*KEYS)
    wanted = list(indexed.scan(*INDEX))
    truth = roots(Bench(disk=indexed))
    bench = Bench(disk=without_index(indexed))
    bench.step()
    assert set(roots(bench)) <= {0}  # the first slice held all of that partition
    run(bench, 60.0)
    assert list(bench.disk.scan(*INDEX)) == wanted
    assert roots(bench) == truth
    assert bench.disk.get(INDEXED) is not None
    bench.restart(incarnation=3)
    assert bench.node.trees.unindexed == set()


def test_an_index_that_was_half_made_is_made_again_after_a_restart() -> None:
    bench = Bench(disk=without_index(held_by(*KEYS)))
    for _ in range(3):
        bench.at(bench.now + 0.1)
    assert 0 < len(list(bench.disk.scan(*INDEX))) < len(KEYS)
    bench.restart(incarnation=3)
    run(bench, 60.0)
    assert len(list(bench.disk.scan(*INDEX))) == len(KEYS)


def test_one_step_reads_a_slice_only() -> None:
    in_one_partition = [f"{{colour}} {number}" for number in range(600)]
    bench = Bench(disk=without_index(held_by(*in_one_partition)))
    writes = []
    for _ in range(100):
        bench.now += 0.1
        writes.append(len(bench.step().writes))
    assert [count for count in writes if count > 1] == [256, 256, 88 + 1]


def test_what_is_written_meanwhile_is_indexed_as_it_is() -> None:
    bench = Bench(disk=without_index(held_by("colour")))
    bench.node.replica.merge("colour", version("new", "y-1-1"), durable=True)
    run(bench, 10.0)
    place = index_key(bench.ring.partition_of("colour"), segment_of("colour"), "colour")
    other = Bench()
    other.node.replica.merge("colour", version("v"), durable=True)
    other.node.replica.merge("colour", version("new", "y-1-1"), durable=True)
    other.step()
    assert bench.disk.get(place) == other.disk.get(place)


@pytest.mark.slow
def test_each_week_every_copy_is_read_and_damage_is_told() -> None:
    bench = Bench(settings=WEEKLY, disk=held_by(*KEYS))
    bench.restart(incarnation=2)
    damaged: list[str] = []
    bench.node.scrub.when_damaged.append(damaged.append)
    place = copy_key(bench.ring.partition_of("key 7"), "key 7")
    bench.disk.commit([Write(place, b"rubbish")], sync=True)
    run(bench, 6 * DAY_S)
    assert damaged == []
    run(bench, 2 * DAY_S)
    assert damaged == ["key 7"]
    bench.restart(incarnation=3)  # and the week begins again, whoever starts
    bench.node.scrub.when_damaged.append(damaged.append)
    run(bench, DAY_S)
    assert damaged == ["key 7"]
    run(bench, 7 * DAY_S)
    assert damaged == ["key 7"] * 2
    assert len(list(bench.disk.scan(*COPIES))) == len(KEYS)


def test_a_wrong_entry_is_made_good_within_the_week() -> None:
    bench = Bench(settings=WEEKLY, disk=held_by(*KEYS))
    before = list(bench.disk.scan(*INDEX))
    bench.disk.commit([Write(before[3][0], b"rubbish!"), Write(before[5][0], None)], sync=True)
    run(bench, 8 * DAY_S)
    assert list(bench.disk.scan(*INDEX)) == before
    assert bench.node.scrub.fixed_entries == 2


class BlockLost(MemoryDisk):
    """A disk on which a block of copies can't be read: scans end before it, as LevelDB's do."""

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
def test_copies_in_a_block_that_can_t_be_read_are_told_of_and_those_behind_it_are_read() -> None:
    whole = held_by(*KEYS)
    lost = [place for place, _ in whole.scan(*COPIES)][500:520]
    bench = Bench(settings=WEEKLY, disk=(disk := BlockLost(set(lost))))
    disk.restore(whole.snapshot())
    place = [place for place, _ in whole.scan(*COPIES) if place[:3] == lost[-1][:3]][-1]
    disk.flip_bit(place, 100)
    bench.restart(incarnation=2)
    damaged: list[str] = []
    bench.node.scrub.when_damaged.append(damaged.append)
    run(bench, 8 * DAY_S)
    assert set(damaged) == {key_of_copy(place) for place in [*lost, place]}
    assert bench.node.corruption.waiting == 21
