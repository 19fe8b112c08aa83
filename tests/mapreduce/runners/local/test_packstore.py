"""`PackStore` keeps shuffle pieces in a few pack files, and jobs survive damage to those files."""

import itertools
import os
import random
import tempfile
from collections.abc import Callable
from pathlib import Path

import pytest

from mapreduce import Job, Mapper, Reducer
from mapreduce.engine.plan import store_keys
from mapreduce.engine.scheduling.events import AttemptId, TaskId
from mapreduce.engine.shuffle import grouped
from mapreduce.engine.shuffle.pairs.collector import PairCollector
from mapreduce.engine.shuffle.partitioning import Partitioning
from mapreduce.engine.shuffle.piece_writer import PieceWriter
from mapreduce.engine.shuffle.pieces import Piece
from mapreduce.engine.tasks.piece_store import PieceSink, make_fetch
from mapreduce.errors import PieceLost
from mapreduce.runners.local.packstore import PackStore

MAPS, REDUCERS = 20, 30


def run_map(folder: Path, index: int) -> list[Piece]:
    """Write one pair per reducer through a new `PackStore`, and return the map's pieces."""
    sink = PieceSink(PackStore(folder), AttemptId(TaskId("job", "map", index), 1))
    partitioning = Partitioning(REDUCERS, lambda key, count: key % count)
    collector = PairCollector(PieceWriter(index, 1, sink.put), partitioning)
    collector.collect((key, index) for key in range(REDUCERS))
    pieces = collector.finish()
    sink.flush()
    return list(pieces)


def run_reduce(store: PackStore, pieces: list[Piece], reducer: int, scratch: Path) -> list[object]:
    wanted = [piece for piece in pieces if piece.partition == reducer]
    groups = grouped(wanted, make_fetch(store, "job"), scratch=scratch)
    return [(key, list(values)) for key, values in groups]


@pytest.mark.slow
def test_map_task_writes_one_pack_file_for_all_reducers(tmp_path: Path) -> None:
    folder = tmp_path / "pieces"
    pieces = [piece for index in range(MAPS) for piece in run_map(folder, index)]
    assert len(pieces) == MAPS * REDUCERS
    assert len(list(folder.iterdir())) == MAPS
    store = PackStore(folder)
    for reducer in range(REDUCERS):
        assert run_reduce(store, pieces, reducer, tmp_path) == [(reducer, list(range(MAPS)))]


def key(partition: int, run: int = 0, block: int = 0, map_index: int = 0) -> str:
    return store_keys.block("job", partition, map_index, 1, run, block)


@pytest.mark.parametrize("seed", range(5))
def test_pack_store_reads_the_latest_values_written_by_other_instances(
    tmp_path: Path, seed: int
) -> None:
    draw, reader, model = random.Random(seed), PackStore(tmp_path), {}
    keys = ["other", *itertools.starmap(key, itertools.product((0, 1, 9), *[range(2)] * 3))]
    for _ in range(12):
        items = {one: draw.randbytes(draw.randrange(30)) for one in draw.sample(keys, 3)}
        PackStore(tmp_path).multi_put(items)
        model |= items
        found = reader.multi_get(draw.sample(keys, len(keys)))
        assert {one: reading.value for one, reading in found.items() if reading.values} == model


def test_pack_store_reads_only_the_requested_partition(tmp_path: Path, monkeypatch) -> None:
    PackStore(tmp_path).multi_put({key(partition): b"value" for partition in range(1000)})
    pread, sizes = os.pread, []
    monkeypatch.setattr(os, "pread", lambda *args: sizes.append(args[1]) or pread(*args))
    assert PackStore(tmp_path).get(key(500)).value == b"value"
    assert sum(sizes) < 50


def test_deleting_a_key_removes_its_attempts_whole_pack_file(tmp_path: Path) -> None:
    store, other = PackStore(tmp_path), PackStore(tmp_path)
    store.multi_put({key(0): b"1", key(1): b"2", key(0, map_index=1): b"3"})
    assert other.get(key(1)).value == b"2"
    store.multi_delete([key(0)])
    assert len(list(tmp_path.iterdir())) == 1
    assert [other.get(one).value for one in (key(1), key(0, map_index=1))] == [None, b"3"]


@pytest.mark.slow
def test_damaged_pack_file_never_returns_another_keys_value(tmp_path: Path) -> None:
    items = {key(n % 2, 0, n // 2): bytes([n]) * 8 for n in range(4)}
    PackStore(tmp_path).multi_put(items)
    [pack] = tmp_path.iterdir()
    whole = pack.read_bytes()
    for place in range(len(whole)):
        for damaged in whole[:place], flipped(place)(whole):
            pack.write_bytes(damaged)
            for one, reading in PackStore(tmp_path).multi_get(items).items():
                assert reading.value is None or reading.value.count(items[one][0]) >= 7
            PackStore(tmp_path).put(key(1), b"again")
            assert PackStore(tmp_path).get(key(1)).value == b"again"


def cut_to(size_bytes: int) -> Callable[[bytes], bytes]:
    return lambda data: data[:size_bytes]


def flipped(place: int) -> Callable[[bytes], bytes]:
    return lambda data: data[:place] + bytes([data[place] ^ 0x80]) + data[place + 1 :]


DAMAGES = {
    "empty": cut_to(0),
    "cut in its records": cut_to(100),
    "cut in its table": cut_to(-1),
    "count damaged": flipped(-2),
    "position damaged": flipped(-12),
    "last value damaged": flipped(-8 * REDUCERS - 6),
}


@pytest.mark.parametrize("damage", DAMAGES.values(), ids=DAMAGES.keys())
def test_damaged_pack_file_raises_piece_lost_for_its_map_task(
    tmp_path: Path, damage: Callable[[bytes], bytes]
) -> None:
    folder = tmp_path / "pieces"
    pieces = run_map(folder, 7)
    [pack] = folder.iterdir()
    pack.write_bytes(damage(pack.read_bytes()))
    with pytest.raises(PieceLost) as caught:
        run_reduce(PackStore(folder), pieces, REDUCERS - 1, tmp_path)
    assert caught.value.map_index == 7


class Cutting(Mapper):
    """A mapper that truncates the existing pack files when it reads the line "cut"."""

    def map(self, key, value):
        if value == "cut":
            packs = list(Path(self.context.params["folder"]).glob("mapreduce-*/pieces/pack-*"))
            assert packs
            for pack in packs:
                pack.write_bytes(pack.read_bytes()[:-1])
        yield value, 1


class Counts(Reducer):
    def reduce(self, key, values):
        yield key, len(list(values))


@pytest.mark.slow
def test_map_task_runs_again_if_its_pack_file_is_damaged(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(tempfile, "tempdir", str(tmp_path))
    monkeypatch.setattr("mapreduce.engine.runs.run.ATTACHED_BYTES", 0)
    (tmp_path / "in").write_bytes(b"one\ncut\n")
    params = {"folder": tmp_path}
    job = Job("cut", mapper=Cutting, reducer=Counts, split_bytes=4, params=params)
    result = job.run(tmp_path / "in", runner="local", processes=1)
    assert list(result) == [("cut", 1), ("one", 1)]
    assert result.summary["steps"][0]["map"]["lost_attempts"] == 1
