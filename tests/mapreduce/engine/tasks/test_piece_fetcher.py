"""Tests that a reduce that starts before all maps are done still receives all its pieces."""

import threading
from pathlib import Path

import msgspec
import pytest

from dynamo.store import MemoryStore
from mapreduce.engine.plan import store_keys
from mapreduce.engine.plan.specs import MapOutputUpdate, ReduceTask
from mapreduce.engine.runs.map_updates import MapOutputUpdates
from mapreduce.engine.scheduling.events import AttemptId, TaskId
from mapreduce.engine.shuffle.blocks import encoded_entries
from mapreduce.engine.shuffle.pieces import Piece
from mapreduce.engine.tasks import piece_fetcher
from mapreduce.engine.tasks.piece_store import make_fetch
from mapreduce.features.outcomes import FullResult
from tests.mapreduce.bench import Bench
from tests.support.waiting import DEADLINE_S, wait_until

REDUCE = AttemptId(TaskId("job.1", "reduce", 0), 1)


KEY_BY_KEY = """
class MyReducer(Reducer):
    def reduce(self, key, values):
        yield key, list(values)
"""
PIECE_BY_PIECE = """
class MyReducer(PartitionReducer):
    def setup(self):
        self.found = []
    def reduce(self, piece):
        [pair] = piece
        self.found.append(pair)
    def output(self):
        return self.found
"""


def piece(map_index: int, attempt: int = 1, partition: int = 0) -> Piece:
    return Piece(
        map_index=map_index,
        attempt=attempt,
        partition=partition,
        run=0,
        blocks=1,
        records=1,
        size_bytes=10,
    )


def result(*pieces: Piece) -> FullResult:
    return FullResult(pieces=pieces)


class TestMapOutputUpdates:
    def test_early_reduce_is_notified_once_of_each_finished_map(self) -> None:
        early = MapOutputUpdates()
        early.map_finished(result(piece(0)))
        early.started(REDUCE, "w1", early.won)
        assert early.due([], 2) == []
        early.map_finished(result(piece(2), piece(2, partition=1)))
        [(worker, more)] = early.due([], 1)
        assert worker == "w1"
        assert more == MapOutputUpdate(
            attempt=REDUCE, pieces=(piece(2),), maps_left=1, after_maps=1, known_maps=2
        )
        assert early.due([], 1) == []
        early.map_finished(result())
        [(_, last)] = early.due([], 0)
        assert (last.pieces, last.maps_left, last.after_maps, last.known_maps) == ((), 0, 2, 3)
        assert not early

    def test_reduce_that_missed_an_update_is_sent_all_pieces(self) -> None:
        early = MapOutputUpdates()
        early.map_finished(result(piece(1)))
        early.started(REDUCE, "w1", None)
        [(_, more)] = early.due([result(piece(0)), result(piece(1))], 1)
        assert (more.pieces, more.after_maps, more.known_maps) == ((piece(0), piece(1)), 0, 1)


class TestEarlyReducesInExecutor:
    def test_executor_refuses_map_output_update_if_an_earlier_update_is_missing(
        self, bench: Bench
    ) -> None:
        phase, busy = bench.order("time.sleep(600)")
        bench.executor.start(phase, busy)
        bench.executor.start(phase, ReduceTask(attempt=REDUCE, maps_left=3, known_maps=2))
        wait_until(lambda: bench.executor.early == (REDUCE,), "the attempt")
        assert not bench.executor.update_reduce(
            MapOutputUpdate(attempt=REDUCE, maps_left=1, after_maps=4, known_maps=5)
        )
        assert bench.executor.update_reduce(
            MapOutputUpdate(attempt=REDUCE, maps_left=2, after_maps=2, known_maps=3)
        )
        assert bench.executor.update_reduce(
            MapOutputUpdate(attempt=REDUCE, maps_left=0, after_maps=0, known_maps=5)
        )
        assert bench.executor.early == ()

    @pytest.mark.max_cases(slow=1)
    @pytest.mark.slow
    @pytest.mark.parametrize(
        ("reducer", "expected"),
        [(KEY_BY_KEY, "word\t[0, 1, 2]\n"), (PIECE_BY_PIECE, "word\t0\nword\t1\nword\t2\n")],
    )
    def test_early_reduce_waits_for_all_maps_and_reads_them_in_order(
        self, bench: Bench, reducer: str, expected: str
    ) -> None:
        phase, _ = bench.order("pass")
        source = f"from mapreduce import *\nclass MyMapper(Mapper): ...\n{reducer}"
        bench.store.put(store_keys.code("early"), source.encode())
        step = msgspec.structs.replace(phase.step_spec, mapper="MyMapper", reducer="MyReducer")
        spec = msgspec.structs.replace(phase.spec, steps=(step,))
        output = str(bench.folder / "out")
        phase = msgspec.structs.replace(phase, spec=spec, run="early", output=output)
        pieces = [put_piece(bench.store, number) for number in range(3)]
        bench.executor.start(
            phase, ReduceTask(attempt=REDUCE, pieces=(pieces[2],), maps_left=2, known_maps=1)
        )
        for number in (1, 0):
            more = MapOutputUpdate(
                attempt=REDUCE, pieces=(pieces[number],), maps_left=number, after_maps=2 - number,
                known_maps=3 - number,
            )  # fmt: skip
            assert bench.executor.update_reduce(more)
        outcome = bench.done.get(timeout=DEADLINE_S)
        assert outcome.error == ""
        assert outcome.result is not None
        assert outcome.result.counters["reduce_input_records"] == 3
        [part] = (path for path in Path(output).rglob("*") if path.is_file())
        assert part.read_text() == expected

    @pytest.mark.parametrize("attempt", [1, 2], ids=["sent again", "made again"])
    def test_queued_reduce_keeps_only_the_latest_pieces_of_each_map(
        self, bench: Bench, attempt: int
    ) -> None:
        """A new leader sends all pieces again, and a map that is lost runs again."""
        phase, busy = bench.order("time.sleep(600)")
        bench.executor.start(phase, busy)
        pieces = [piece(number) for number in range(3)]
        waiting = ReduceTask(attempt=REDUCE, pieces=(pieces[2],), maps_left=2, known_maps=1)
        bench.executor.start(phase, waiting)
        latest = (*pieces[:2], piece(2, attempt))
        assert bench.executor.update_reduce(
            MapOutputUpdate(attempt=REDUCE, pieces=latest, maps_left=0, after_maps=0, known_maps=4)
        )
        task_spec = bench.executor._waiting[REDUCE].task_spec
        assert sorted(task_spec.pieces, key=lambda piece: piece.map_index) == list(latest)

    @pytest.mark.slow
    def test_updates_to_an_unresponsive_reduce_do_not_block_the_sender(self, bench: Bench) -> None:
        """Send more updates than the few hundred that a socket buffers, and a very large update.

        Only the reduce's own slot may block on them.
        """
        phase, _ = bench.order("pass")
        go_on, maps = bench.folder / "go-on", 1_000
        source = (
            "import os, time\nfrom mapreduce import *\nclass MyMapper(Mapper): ...\n"
            f"class MyReducer(Reducer): ...\nwhile not os.path.exists({str(go_on)!r}):\n"
            "    time.sleep(0.01)\n"
        )
        bench.store.put(store_keys.code("deaf"), source.encode())
        step = msgspec.structs.replace(phase.step_spec, mapper="MyMapper", reducer="MyReducer")
        spec = msgspec.structs.replace(phase.spec, steps=(step,))
        phase = msgspec.structs.replace(
            phase, spec=spec, run="deaf", output=str(bench.folder / "out")
        )
        bench.executor.start(phase, ReduceTask(attempt=REDUCE, maps_left=maps))

        def tell() -> None:
            pieces = (put_piece(bench.store, 0),)
            for left in reversed(range(maps)):
                more = MapOutputUpdate(
                    attempt=REDUCE, pieces=pieces * (3_000 * (left == 500)), maps_left=left
                )
                assert bench.executor.update_reduce(more)

        telling = threading.Thread(target=tell, daemon=True)
        telling.start()
        telling.join(DEADLINE_S)
        assert not telling.is_alive()
        go_on.touch()
        outcome = bench.done.get(timeout=DEADLINE_S)
        assert outcome.error == ""  # The reduce finishes only after hearing of every map.


def put_piece(store, map_index: int, attempt: int = 1) -> Piece:
    """Store and return a piece that contains the pair `("word", map_index)`."""
    [block] = encoded_entries([("word", [map_index])], 1 << 20)
    made = piece(map_index, attempt)
    store.put(store_keys.block_key("job.1", made, 0), block.data)
    return made


class TestFetchedPieces:
    @pytest.fixture
    def store(self) -> MemoryStore:
        return MemoryStore()

    def arrive(self, store, tmp_path: Path, first: tuple[Piece, ...], *rest: MapOutputUpdate):
        order = ReduceTask(attempt=REDUCE, pieces=first, maps_left=1)
        messages = iter(rest)
        return piece_fetcher.fetched_pieces(
            order, lambda: next(messages), make_fetch(store, "job.1"), tmp_path
        )

    def more(self, *pieces: Piece, left: int = 0) -> MapOutputUpdate:
        return MapOutputUpdate(attempt=REDUCE, pieces=pieces, maps_left=left)

    def test_fetched_piece_is_readable_after_the_store_loses_it(self, store, tmp_path) -> None:
        early, late = put_piece(store, 1), put_piece(store, 0)

        with self.arrive(store, tmp_path, (early,), self.more(late)) as arrived:
            store.delete(store_keys.block_key("job.1", early, 0))
            blocks = arrived.fetch([(late, 0), (early, 0)])
        assert set(arrived.pieces) == {early, late}
        assert None not in blocks
        assert list(tmp_path.iterdir()) == []

    def test_pieces_of_a_rerun_map_replace_its_earlier_pieces(self, store, tmp_path) -> None:
        first, again = put_piece(store, 0), put_piece(store, 0, attempt=2)
        other = MapOutputUpdate(attempt=AttemptId(REDUCE.task, 9), maps_left=0)
        with self.arrive(store, tmp_path, (first,), other, self.more(again)) as arrived:
            assert arrived.pieces == (again,)

    def test_unreadable_piece_is_requested_again(self, store, tmp_path) -> None:
        missing = piece(0)
        with self.arrive(store, tmp_path, (missing,), self.more()) as arrived:
            assert arrived.fetch([(missing, 0)]) == [None]
            put_piece(store, 0)
            assert arrived.fetch([(missing, 0)]) != [None]
