"""Tests that every shuffle implementation satisfies `mapreduce.engine.shuffle.contract`."""

import contextlib
import itertools
import random
from collections import Counter, defaultdict

import pyarrow
import pytest

from mapreduce.data.formats.arrow.tables import TablePairs
from mapreduce.engine import shuffle
from mapreduce.engine.shuffle import blocks
from mapreduce.engine.shuffle.columns import ReducedGroups, Results
from mapreduce.engine.shuffle.lines.collector import LineCollector
from mapreduce.engine.shuffle.lines.text import LinePairs
from mapreduce.engine.shuffle.pairs.collector import PairCollector
from mapreduce.engine.shuffle.partitioning import Partitioning
from mapreduce.engine.shuffle.piece_writer import PieceWriter
from mapreduce.engine.shuffle.pieces import LineForm
from mapreduce.engine.shuffle.progress import ReduceProgress
from mapreduce.engine.shuffle.reduce_input import group_by_map, reduce_or_group
from mapreduce.engine.shuffle.tables.collector import TableCollector
from mapreduce.errors import PieceLost
from mapreduce.values.portable_hash import partition_of
from tests.mapreduce.engine.shuffle.paths import using_shuffle

pytestmark = pytest.mark.slow

KINDS = ("bytes", "objects", "lines", "tables")
SMALL, LARGE = 1 << 14, 1 << 26


class Shuffle:
    """An in-memory shuffle whose map tasks cycle through the output representations in `kinds`."""

    def __init__(self, kinds, reduce_path, scratch):
        self.kinds, self.reduce_path, self.scratch = kinds, reduce_path, scratch
        self.stored, self.pieces, self.counters = {}, [], Counter()

    def map(self, maps, partitioning, memory_bytes=LARGE):
        for index, (pairs, kind) in enumerate(zip(maps, itertools.cycle(self.kinds))):

            def put(partition, run, block, data, index=index):
                self.stored[index, partition, run, block] = data

            into = PieceWriter(index, 1, put), partitioning
            with contextlib.ExitStack() as stack:
                stack.enter_context(using_shuffle("bytes" if kind == "bytes" else "objects"))
                collector, output = self._collector(kind, into, pairs, memory_bytes, stack)
                collector.collect(output)
                self.pieces += collector.finish()
            self.counters += collector.counters
        random.Random(1).shuffle(self.pieces)

    def _collector(self, kind, into, pairs, memory_bytes, stack):
        batches = [pairs[at : at + 100] for at in range(0, len(pairs), 100)]
        plain = PairCollector(*into, memory_bytes=memory_bytes)
        if kind == "tables":
            tables = (pyarrow.table(list(zip(*batch)), ["key", "value"]) for batch in batches)
            output = Results(map(TablePairs, tables))
            return TableCollector(*into, plain, memory_bytes=memory_bytes), output
        if kind == "lines":
            options = {"form": LineForm(), "scratch": self.scratch, "memory_bytes": memory_bytes}
            collector = stack.enter_context(contextlib.closing(LineCollector(*into, **options)))
            return collector, LinePairs(b"".join(b"%s\t%s\n" % p for p in b) for b in batches)
        return plain, pairs

    def fetch(self, wanted):
        return [self.stored.get((p.map_index, p.partition, p.run, block)) for p, block in wanted]

    def reduce(self, partition, gather=shuffle.grouped, **options):
        pieces = [piece for piece in self.pieces if piece.partition == partition]
        with using_shuffle(self.reduce_path):
            groups = gather(pieces, self.fetch, scratch=self.scratch, **options)
            return [(key, list(values)) for key, values in groups]


@pytest.fixture(params=[*KINDS, "all kinds"])
def kinds(request):
    return KINDS if request.param == "all kinds" else (request.param,)


@pytest.fixture(params=["bytes", "objects"])
def job(kinds, request, tmp_path):
    return Shuffle(kinds, request.param, tmp_path)


def some_maps(pairs=600):
    draw = random.Random(3)
    keys = [b"", b"\0", b"\1", b"a", b"a\0", b"\xff", *(b"key %d" % n for n in range(300))]
    return [[(draw.choice(keys), b"%d.%d" % (m, n)) for n in range(pairs)] for m in range(5)]


def expected(maps, is_in):
    groups = defaultdict(list)
    for key, value in itertools.chain.from_iterable(maps):
        groups[key].append(value)
    return sorted(group for group in groups.items() if is_in(group[0]))


def by_length(key, partitions):
    return len(key) % partitions


def listed(pieces, fetch, **options):
    groups = reduce_or_group("list", pieces, fetch, **options)
    if isinstance(groups, ReducedGroups):
        return groups.pairs
    return groups


@pytest.mark.max_cases(slow=19)
@pytest.mark.parametrize("memory_bytes", [SMALL, LARGE])
@pytest.mark.parametrize("partition", [None, by_length])
def test_groups_are_partitioned_and_in_order_whatever_the_memory(job, partition, memory_bytes):
    maps, where = some_maps(), partition or partition_of
    job.map(maps, Partitioning(2, partition), memory_bytes)
    assert (job.counters["spills"] > 0) == (memory_bytes == SMALL)
    assert job.counters["map_output_records"] == sum(piece.records for piece in job.pieces) == 3000
    for number, gather in enumerate([shuffle.grouped, listed]):
        found = job.reduce(number, gather, memory_bytes=memory_bytes)
        assert found == expected(maps, lambda key, number=number: where(key, 2) == number)
    assert list(job.scratch.iterdir()) == []


def test_each_piece_is_sorted_and_can_be_read_as_pairs(job):
    job.map(some_maps(), Partitioning(2), SMALL)
    for piece in job.pieces:
        data = job.fetch([(piece, block) for block in range(piece.blocks)])
        keys = [key for one in data for key, _ in blocks.pairs_of(blocks.decoded(one))]
        assert len(keys) == piece.records
        assert keys == sorted(keys)


def test_pieces_can_be_grouped_by_map_task(job):
    maps = some_maps(50)
    job.map(maps, Partitioning(1))
    assert job.reduce(0, group_by_map) == [
        (f"map-{index:05d}", sorted(pairs, key=lambda pair: pair[0]))
        for index, pairs in enumerate(maps)
    ]


def test_a_task_without_output_has_no_pieces(job):
    job.map([[]] * 4, Partitioning(2))
    assert job.pieces == []
    assert job.reduce(0) == []


@pytest.mark.parametrize("gather", [shuffle.grouped, group_by_map, listed])
@pytest.mark.parametrize("is_missing", [False, True])
def test_error_for_a_lost_shuffle_block_names_its_map_task(job, gather, is_missing):
    job.map(some_maps(50), Partitioning(1))
    data = job.stored.pop((3, 0, 0, 0))
    if not is_missing:
        job.stored[3, 0, 0, 0] = data[:-1] + bytes([data[-1] ^ 1])
    with pytest.raises(PieceLost) as caught:
        job.reduce(0, gather)
    assert caught.value.map_index == 3
    assert list(job.scratch.iterdir()) == []


def test_reduce_progress_is_complete_after_all_groups_are_read(job):
    job.map(some_maps(50), Partitioning(1))
    progress = ReduceProgress(250)
    job.reduce(0, progress=progress)
    assert progress.fraction() == pytest.approx(1)
