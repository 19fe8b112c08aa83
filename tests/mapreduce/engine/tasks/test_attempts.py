"""Tests of the pieces, output parts and counters of map and reduce attempts."""

import io
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import msgspec
import pytest

from dynamo import files
from dynamo.store import MemoryStore
from mapreduce.data import inputs
from mapreduce.data.inputs import InputSpec
from mapreduce.data.inputs.reader import Sources
from mapreduce.data.outputs.store import StoreOutput
from mapreduce.engine.plan import store_keys
from mapreduce.engine.plan.specs import ReduceTask, TaskResult, TaskSpec
from mapreduce.engine.scheduling.events import AttemptId, TaskId
from mapreduce.engine.tasks import attempt_context, attempts, mapping
from mapreduce.engine.usercode.shipping import loading
from mapreduce.engine.usercode.shipping.sidefiles import SideFiles
from mapreduce.errors import PieceLost
from tests.mapreduce.task_specs import map_order

SOURCE = """
from mapreduce import Mapper, Reducer

class MyMapper(Mapper):
    def setup(self):
        self.seen = 0
    def map(self, key, value):
        self.seen += 1
        self.context.count("my lines")
        for word in value.split():
            yield word, 1
    def cleanup(self):
        yield "lines:", self.seen

class MyReducer(Reducer):
    def reduce(self, key, values):
        yield key, sum(values)
    def cleanup(self):
        yield "task:", self.context.task

class MyCombiner(Reducer):
    def reduce(self, key, values):
        yield key, sum(values)
"""


class Bench:
    """A job over one file in a memory store, run task by task."""

    def __init__(self, text: bytes, reducers: int = 1) -> None:
        self.now_s = 1e9
        self.store = MemoryStore(clock=lambda: self.now_s)
        files.write(self.store, "/in", io.BytesIO(text))
        splits = inputs.plan("store", [InputSpec("/in")], self.store, split_bytes=1 << 20)
        self.phase, self.order = map_order(
            self.store, SOURCE, reducers=reducers, slices=splits[0].slices
        )
        self.program = loading.load(self.phase.spec, SOURCE.encode(), "job")

    def run(self, order: TaskSpec, *, keeps_pieces: bool = False) -> TaskResult:
        scratch = Path("nothing is spilled")
        side_files = SideFiles(self.phase.spec, self.phase.run, "store", self.store, scratch)
        bench = attempt_context.AttemptEnvironment(
            self.store, self.store, "store", scratch, side_files, keeps_pieces=keeps_pieces
        )
        with attempts.open_attempt(self.phase, order, self.program, bench) as task:
            return attempts.run_attempt(task)

    def reduce_order(self, result: TaskResult, number: int = 1) -> TaskSpec:
        attempt = AttemptId(TaskId("job.1", "reduce", 0), number)
        return ReduceTask(attempt=attempt, pieces=tuple(result.pieces))

    def text(self, result: TaskResult) -> str:
        [part] = result.parts
        StoreOutput(self.store, "/seen").commit([part], {})
        return b"".join(files.read(self.store, f"/seen/{part.name}")).decode()


def test_a_map_and_a_reduce_task_make_a_word_count() -> None:
    bench = Bench(b"to be or\nnot to be\n")
    mapped = bench.run(bench.order)
    assert mapped.parts == ()
    assert [piece.records for piece in mapped.pieces] == [5]
    reduced = bench.run(bench.reduce_order(mapped))
    expected = "be\t2\nlines:\t2\nnot\t1\nor\t1\nto\t2\ntask:\treduce-00000.1\n"
    assert bench.text(reduced) == expected


def test_pieces_expire_within_a_month_unless_keeps_pieces_is_set() -> None:
    bench = Bench(b"to be\n")
    kept = bench.run(bench.order, keeps_pieces=True)
    second = AttemptId(bench.order.attempt.task, 2)
    usual = bench.run(msgspec.structs.replace(bench.order, attempt=second))
    bench.now_s += 30 * 24 * 3600
    assert bench.text(bench.run(bench.reduce_order(kept))).startswith("be\t1\n")
    with pytest.raises(PieceLost):
        bench.run(bench.reduce_order(usual, 2))


def test_map_and_reduce_counters_report_records_and_bytes() -> None:
    bench = Bench(b"to be or\nnot to be\n")
    mapped = bench.run(bench.order)
    counted: dict[str, Any] = dict(mapped.counters)
    assert counted.pop("shuffle_bytes") > 0
    size_bytes = sum(piece.size_bytes for piece in mapped.pieces)
    assert counted == {
        "map_input_bytes": 19,
        "map_input_records": 2,
        "map_output_records": 7,
        "map_output_bytes": size_bytes,
        "combine_input_records": 4,
        "combine_output_records": 2,
        "my lines": 2,
    }
    reduced = bench.run(bench.reduce_order(mapped))
    assert reduced.counters == {
        "reduce_input_records": 5,
        "reduce_input_bytes": size_bytes,
        "reduce_input_groups": 5,
        "reduce_output_records": 6,
        "output_bytes": 51,
    }


def test_a_job_without_reducers_writes_what_the_mapper_yields() -> None:
    bench = Bench(b"b a\n", reducers=0)
    mapped = bench.run(bench.order)
    assert mapped.pieces == ()
    assert bench.text(mapped) == "b\t1\na\t1\nlines:\t1\n"


def test_two_attempts_at_a_task_give_the_same_bytes_under_different_names() -> None:
    bench = Bench(b"to be or\nnot to be\n", reducers=3)
    again = msgspec.structs.replace(bench.order, attempt=AttemptId(bench.order.attempt.task, 2))
    blocks = []
    for order in (bench.order, again):
        pieces = bench.run(order).pieces
        keys = [key for piece in pieces for key in store_keys.block_keys("job.1", piece)]
        blocks.append([bench.store.get(key).value for key in keys])
    assert blocks[0] == blocks[1]
    assert None not in blocks[0]
    assert len(set(bench.store.list(store_keys.pieces("job")))) == 2 * len(blocks[0])


def test_missing_piece_error_names_its_map_task() -> None:
    bench = Bench(b"to be\n")
    mapped = bench.run(bench.order)
    bench.store.delete(store_keys.block_keys("job.1", next(iter(mapped.pieces)))[0])
    with pytest.raises(PieceLost, match="the output of map task 0 is lost") as caught:
        bench.run(bench.reduce_order(mapped))
    assert caught.value.map_index == 0


def test_task_specs_and_results_round_trip_through_msgpack_and_json() -> None:
    bench = Bench(b"to be\n")
    mapped = bench.run(bench.order)
    order = bench.reduce_order(mapped)
    for value in (bench.order, order, mapped, bench.run(order)):
        for codec in (msgspec.msgpack, msgspec.json):
            assert codec.decode(codec.encode(value), type=type(value)) == value


@pytest.mark.slow
def test_sampling_reads_little_more_than_its_samples(monkeypatch: pytest.MonkeyPatch) -> None:
    bench = Bench(b"x", reducers=2)
    files.write(bench.store, "/in", io.BytesIO((b"word " * 19 + b"last\n") * 320_000))
    [split] = inputs.plan("store", [InputSpec("/in")], bench.store, split_bytes=1 << 30)
    bench.phase = msgspec.structs.replace(bench.phase, sampling=True)
    sampled = msgspec.structs.replace(split, share=1 / 64)
    read, sizes = bench.store._read, []

    def counted(key, options):
        reading = read(key, options)
        sizes.append(sum(map(len, reading.values)))
        return reading

    monkeypatch.setattr(bench.store, "_read", counted)
    b"".join(files.read(bench.store, "/in"))
    whole_bytes = sum(sizes)
    sizes.clear()
    assert bench.run(msgspec.structs.replace(bench.order, split=sampled)).pieces
    assert sum(sizes) < whole_bytes / 2.5


@pytest.mark.slow
def test_stored_parquet_file_is_divided_into_row_groups_for_sampling() -> None:
    parquet, content = pytest.importorskip("pyarrow.parquet"), io.BytesIO()
    table = pytest.importorskip("pyarrow").table({"id": range(30)})
    parquet.write_table(table, content, row_group_size=10)
    bench, given = Bench(content.getvalue()), InputSpec("/in", "parquet:split=yes")
    [split] = inputs.plan("store", [given], bench.store, split_bytes=1 << 20)
    task = SimpleNamespace(
        input=given,
        map_task=SimpleNamespace(split=split),
        environment=SimpleNamespace(sources=lambda: Sources(bench.store), folder=""),
    )
    groups = map(parquet.read_metadata(content).row_group, range(3))
    starts = [group.column(0).dictionary_page_offset for group in groups]
    assert [section.start for section in mapping.find_sections(task)] == starts
