"""Tests that pieces are stored and fetched in few calls, and survive a damaged replica."""

import random
from collections.abc import Iterable
from pathlib import Path
from typing import Any

import pytest

from dynamo.errors import BatchFailed
from dynamo.net.client import Client
from dynamo.store import MemoryStore, Reading, Store, Written
from mapreduce.cluster.launch.loopback import write_config
from mapreduce.engine.plan import store_keys
from mapreduce.engine.scheduling.events import AttemptId, TaskId
from mapreduce.engine.shuffle import grouped
from mapreduce.engine.shuffle.pairs.collector import PairCollector
from mapreduce.engine.shuffle.partitioning import Partitioning
from mapreduce.engine.shuffle.piece_writer import PieceWriter
from mapreduce.engine.shuffle.pieces import PIECE_COPIES, Piece
from mapreduce.engine.tasks.piece_store import PieceSink, make_fetch, reporting_all_losses
from mapreduce.errors import PieceLost
from tests.support.running import running
from tests.support.waiting import wait_until


class CountingStore(MemoryStore):
    """A store that counts its batch calls."""

    def __init__(self) -> None:
        super().__init__()
        self.calls = 0

    def multi_get(self, keys: Iterable[str], **options: Any) -> dict[str, Reading]:
        self.calls += 1
        return super().multi_get(keys, **options)

    def multi_put(self, items: Any, **options: Any) -> dict[str, Written]:
        self.calls += 1
        return super().multi_put(items, **options)


def mapped(
    store: Store, index: int, pairs: Any, partitions: int, attached_bytes: int = 0
) -> tuple[Piece, ...]:
    sink = PieceSink(store, AttemptId(TaskId("job", "map", index), 1))
    collector = PairCollector(PieceWriter(index, 1, sink.put), Partitioning(partitions))
    collector.collect(pairs)
    return sink.finish(collector.finish(), attached_bytes)


def reduced(store: Store, pieces: Iterable[Piece], tmp_path: Path) -> dict[Any, list[Any]]:
    groups = grouped(pieces, make_fetch(store, "job"), scratch=tmp_path)
    return {key: list(values) for key, values in groups}


@pytest.mark.slow
def test_shuffling_small_pieces_takes_about_one_store_call_per_map_task(tmp_path: Path) -> None:
    store = CountingStore()
    maps, partitions = 300, 20
    words = [(f"word{number}", 1) for number in range(40)]
    pieces = [piece for index in range(maps) for piece in mapped(store, index, words, partitions)]
    assert store.calls == maps
    for partition in range(partitions):
        found = reduced(store, [p for p in pieces if p.partition == partition], tmp_path)
        assert all(values == [1] * maps for values in found.values())
    assert store.calls <= maps + 2 * partitions


def test_small_pieces_travel_with_the_result_and_are_not_stored(tmp_path: Path) -> None:
    store = MemoryStore()
    small = mapped(store, 0, [("a", 1), ("b", 1)], 2, attached_bytes=1000)
    assert list(store.list("")) == []
    assert not any(store_keys.block_keys("job", piece) for piece in small)
    large = mapped(store, 1, [("a", bytes(range(256)) * 8)], 2, attached_bytes=100)
    assert list(store.list("")) == store_keys.block_keys("job", *large)
    found = {}
    for partition in range(2):
        mine = [piece for piece in (*small, *large) if piece.partition == partition]
        found |= reduced(store, mine, tmp_path)
    assert found == {"a": [1, bytes(range(256)) * 8], "b": [1]}


def test_empty_partition_uses_no_store_key() -> None:
    store = MemoryStore()
    pieces = mapped(store, 0, [("a", 1)], 50)
    assert len(pieces) == len(list(store.list("piece:"))) == 1


class CorruptingStore(MemoryStore):
    """A store that returns corrupt bytes unless a read asks at least `whole_from` replicas."""

    def __init__(self, whole_from: int) -> None:
        super().__init__()
        self.whole_from = whole_from

    def _damaged(self, reading: Reading, replicas: int) -> Reading:
        if replicas >= self.whole_from:
            return reading
        return Reading(tuple(value[:-1] + b"?" for value in reading.values), reading.context)

    def get(self, key: str, **options: Any) -> Reading:
        return self._damaged(super().get(key), options.get("r") or 2)

    def multi_get(self, keys: Iterable[str], **options: Any) -> dict[str, Reading]:
        replicas = options.get("r") or 2
        return {key: self._damaged(MemoryStore.get(self, key), replicas) for key in keys}

    def locate(self, key: str, **options: Any) -> tuple[str, ...]:
        return "one", "two", "three"


@pytest.mark.parametrize("whole_from", [1, 2, 3])
def test_a_damaged_block_is_read_from_other_replicas(whole_from: int, tmp_path: Path) -> None:
    store = CorruptingStore(whole_from)
    pieces = mapped(store, 0, [("a", 1), ("a", 2)], 1)
    assert reduced(store, pieces, tmp_path) == {"a": [1, 2]}


def test_piece_corrupt_on_all_replicas_is_reported_lost_with_its_map_task(tmp_path: Path) -> None:
    store = CorruptingStore(4)
    pieces = mapped(store, 7, [("a", 1)], 1)
    with pytest.raises(PieceLost, match="fails its checksum") as caught:
        reduced(store, pieces, tmp_path)
    assert caught.value.map_index == 7


def lost_maps(store: Store, pieces: list[Piece], tmp_path: Path) -> set[int]:
    with pytest.raises(PieceLost) as caught, reporting_all_losses(pieces, make_fetch(store, "job")):
        reduced(store, pieces, tmp_path)
    return caught.value._map_indexes


@pytest.mark.slow
def test_all_missing_and_damaged_pieces_are_found_in_few_calls(tmp_path: Path) -> None:
    store = CountingStore()
    pieces = [piece for index in range(300) for piece in mapped(store, index, [("a", 1)], 1)]
    keys = [store_keys.block_key("job", piece, 0) for piece in pieces]
    store.multi_delete(keys[::2])
    store.put(keys[-1], b"damaged")
    store.calls = 0
    assert lost_maps(store, pieces, tmp_path) == {*range(0, 300, 2), 299}
    assert store.calls < 10


@pytest.mark.faults
@pytest.mark.parametrize("nodes", [1, pytest.param(3, marks=pytest.mark.long)])
def test_corrupt_pieces_are_reported_lost_but_unreachable_pieces_are_not(
    nodes: int, tmp_path: Path
) -> None:
    config = write_config(tmp_path, nodes=nodes, masters=0, workers=0)
    pairs = [("a", random.Random(1).randbytes(400_000))]

    def copies() -> list[Path]:
        return [one for one in tmp_path.rglob("*") if 400_000 < one.stat().st_size < 410_000]

    with running(config) as cluster, Client(config.node_addresses.values(), timeout_s=3) as store:
        pieces = [piece for index in range(2) for piece in mapped(store, index, pairs, 1)]
        wait_until(lambda: len(copies()) == 2 * min(nodes, PIECE_COPIES), "all copies")
        for copy in copies():
            copy.write_bytes(copy.read_bytes()[::-1])
        pieces += [piece for index in range(2, 12) for piece in mapped(store, index, [("a", 1)], 1)]
        assert lost_maps(store, pieces, tmp_path) == {0, 1}
        cluster.down(say=lambda line: None)
        with pytest.raises(BatchFailed):
            reduced(store, pieces, tmp_path)
