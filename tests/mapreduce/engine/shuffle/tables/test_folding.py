"""Tests that shuffling Arrow tables gives the same result as shuffling their pairs."""

import functools
import math
import operator
import os
from collections import Counter
from collections.abc import Iterator, Sequence
from decimal import Decimal
from pathlib import Path
from typing import Any

import pyarrow
import pytest
from hypothesis import given
from hypothesis import strategies as st

from mapreduce.api import COMBINERS, REDUCERS, Count, Listed, Max, Mean, Min, Pair, Sum
from mapreduce.data.columnar import hashing
from mapreduce.data.columnar.tables import ItemTable
from mapreduce.data.formats.arrow.tables import TablePairs
from mapreduce.engine.shuffle import grouped, spill_files
from mapreduce.engine.shuffle.columns import ReducedGroups, Results
from mapreduce.engine.shuffle.combining import Fold
from mapreduce.engine.shuffle.contract import GroupingOptions
from mapreduce.engine.shuffle.pairs.collector import PairCollector
from mapreduce.engine.shuffle.partial_aggregation import aggregate_of
from mapreduce.engine.shuffle.partitioning import Partitioning
from mapreduce.engine.shuffle.piece_writer import PieceWriter
from mapreduce.engine.shuffle.pieces import Piece
from mapreduce.engine.shuffle.progress import ReduceProgress
from mapreduce.engine.shuffle.reduce_input import reduce_or_group
from mapreduce.engine.shuffle.tables import reducing as reducing_tables
from mapreduce.engine.shuffle.tables.collector import TableCollector
from mapreduce.engine.shuffle.tables.key_ranges import key_ranges
from mapreduce.errors import BadPair, ScratchFailed
from mapreduce.values.portable_hash import partitions_of

KEYS = {
    pyarrow.string(): st.sampled_from(["a", "b", "é", "", None]),
    pyarrow.large_binary(): st.sampled_from([b"a", b"b"]),
    pyarrow.int64(): st.sampled_from([0, 1, 2, -1, 127, 128, -128, 2**63 - 1, -(2**63), None]),
    pyarrow.uint64(): st.sampled_from([0, 1, 2**64 - 1]),
    pyarrow.float64(): st.sampled_from([0.0, -0.0, 1.0, 2.5]),
    pyarrow.bool_(): st.booleans(),
}
VALUES = {
    pyarrow.int64(): st.sampled_from([0, 1, -1, 7, 2**62, -(2**63), 2**63 - 1]),
    pyarrow.uint64(): st.sampled_from([1, 2**64 - 1]),
    pyarrow.int8(): st.integers(-128, 127),
    pyarrow.float64(): st.sampled_from([0.0, -0.0, 0.1, 0.5, 3.0, math.inf, -math.inf]),
    pyarrow.float32(): st.sampled_from([-0.0, 0.5, 3.0]),
    pyarrow.bool_(): st.booleans(),
    pyarrow.string(): st.sampled_from(["x", "y", None]),
    pyarrow.decimal128(5, 2): st.sampled_from([Decimal("0.10"), Decimal("3.00"), None]),
}
STEPS = (
    *((operator.add, Sum), (min, Min), (max, Max), (math.hypot, Sum)),
    *((combiner, REDUCERS[name]) for name, combiner in COMBINERS.items()),
    *((None, reducer) for reducer in (Sum, Min, Max, Count, Mean, Listed)),
)
"""The (combiner, reducer) combinations to test."""


@st.composite
def tables(draw: Any) -> Any:
    key, value = draw(st.sampled_from(list(KEYS))), draw(st.sampled_from(list(VALUES)))
    rows = draw(st.lists(st.tuples(KEYS[key], VALUES[value]), max_size=12))
    keys, values = zip(*rows) if rows else ((), ())
    return pyarrow.table({"k": pyarrow.array(keys, key), "v": pyarrow.array(values, value)})


Task = Sequence[Any]
"""The return values of a mapper's calls in one map task: tables, or lists of pairs."""


class Shuffled:
    """An in-memory shuffle that holds the pieces of several map tasks."""

    def __init__(self) -> None:
        self.pieces: list[Piece] = []
        self.counters = Counter[str]()
        self._blocks: dict[tuple[int, ...], bytes] = {}

    def map(self, task: Task, step: Any, memory_bytes: int | None) -> None:
        """Store a map task's output, using the columnar shuffle only if `memory_bytes` is set."""
        combiner, reducer = step
        number = len({piece.map_index for piece in self.pieces})

        def put(partition: int, run: int, block: int, data: bytes) -> None:
            self._blocks[number, partition, run, block] = data

        results = Results(one if isinstance(one, list) else TablePairs(one) for one in task)
        has_combiner = combiner is not None
        writer = PieceWriter(number, 1, put)
        combine = Fold(combiner) if has_combiner else None
        collector = PairCollector(writer, Partitioning(2), combine=combine)
        aggregate = aggregate_of(reducer, combiner)
        if memory_bytes is not None and (aggregate or not has_combiner):
            options = aggregate, has_combiner, memory_bytes
            collector = TableCollector(writer, Partitioning(2), collector, *options)
        collector.collect(results)
        self.pieces += collector.finish()
        self.counters["map_output_records"] += collector.counters["map_output_records"]
        self.counters["combine_input_records"] += collector.counters["combine_input_records"]

    def fetch(self, wanted: Sequence[tuple[Piece, int]]) -> list[bytes]:
        return [self._blocks[p.map_index, p.partition, p.run, block] for p, block in wanted]

    def reduced(self, partition: int, reducer: Any, scratch: Path, memory_bytes: int) -> list[Pair]:
        """Return the reducer's output, computed on Arrow columns where possible."""
        aggregate = aggregate_of(reducer)
        gather = functools.partial(reduce_or_group, aggregate) if aggregate else grouped
        groups = gather(
            [piece for piece in self.pieces if piece.partition == partition],
            self.fetch,
            scratch=scratch,
            memory_bytes=memory_bytes,
            progress=ReduceProgress(),
            counters=self.counters,
        )
        if isinstance(groups, ReducedGroups):
            return list(groups.pairs)
        return [pair for key, values in groups for pair in reducer().reduce(key, values)]


@pytest.fixture(autouse=True, scope="module")
def small_parts() -> Iterator[None]:
    """Convert sorted tables to Python objects two rows at a time, and spill one-row blocks."""
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(reducing_tables, "ROWS", 2)
        patch.setattr(spill_files, "_MIN_BLOCK_BYTES", 1)
        yield


@given(
    tasks=st.lists(
        st.lists(st.one_of(tables(), st.just([("a", 1), ("b", 2)]), st.just([])), max_size=5),
        max_size=3,
    ),
    step=st.sampled_from(STEPS),
    limit_bytes=st.sampled_from([1, 400, 1 << 20]),
    memory_bytes=st.sampled_from([100, 1 << 20]),
)
def test_tables_are_shuffled_like_pairs(
    tmp_path_factory: pytest.TempPathFactory,
    tasks: list[Task],
    step: Any,
    limit_bytes: int,
    memory_bytes: int,
) -> None:
    scratch = tmp_path_factory.getbasetemp()
    expected = outcome(tasks, step, None, scratch, 1 << 20)
    assert outcome(tasks, step, limit_bytes, scratch, memory_bytes) == expected


def test_sorted_run_continues_after_a_table_slice_with_bytes_but_no_rows(tmp_path: Path) -> None:
    table = pyarrow.table({"k": ["a", "b"], "v": [False, True]})
    pairs, _ = outcome([[table]], (None, Sum), 1, tmp_path, 100)
    assert pairs == repr([[], [("a", 0), ("b", 1)]])


def outcome(
    tasks: Sequence[Task], step: Any, limit_bytes: int | None, scratch: Path, memory_bytes: int
) -> Any:
    """Return the output of both partitions and the counters, or None after an error."""
    shuffled = Shuffled()
    try:
        for task in tasks:
            shuffled.map(task, step, limit_bytes)
        pairs = [shuffled.reduced(number, step[1], scratch, memory_bytes) for number in range(2)]
    except (TypeError, ValueError, BadPair):
        return None
    counted = ("map_output_records", "combine_input_records")
    return repr(pairs), {name: shuffled.counters[name] for name in counted}


@given(
    values=st.lists(
        st.lists(st.sampled_from([0.0, -0.0, 0.1, 1e16, -1e16, math.nan, math.inf]), min_size=1),
        min_size=1,
        max_size=3,
    ),
    reducer=st.sampled_from([Sum, Min, Max, Mean, Listed]),
)
def test_float_columns_are_reduced_in_the_same_order_as_pairs(
    tmp_path_factory: pytest.TempPathFactory, values: list[list[float]], reducer: Any
) -> None:
    tasks = [
        [pyarrow.table({"k": pyarrow.array([n % 2 for n in range(len(one))]), "v": one})]
        for one in values
    ]
    scratch, step = tmp_path_factory.getbasetemp(), (None, reducer)
    expected = outcome(tasks, step, None, scratch, 1 << 20)
    assert outcome(tasks, step, 1 << 20, scratch, 1 << 20) == expected


@pytest.mark.parametrize("reducer", [Sum, Mean, Listed])
def test_spilled_tables_are_reduced_without_falling_back_to_python_objects(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, reducer: Any
) -> None:
    # Make the fallback to Python objects fail.
    monkeypatch.setattr(reducing_tables, "SortedGroups", None)
    tasks = [
        [pyarrow.table({"k": [n % 7 for n in range(30)], "v": [start + n / 8 for n in range(30)]})]
        for start in range(3)
    ]
    expected = outcome(tasks, (None, reducer), None, tmp_path, 1 << 20)
    assert outcome(tasks, (None, reducer), 1 << 20, tmp_path, 100) == expected
    assert list(tmp_path.iterdir()) == []


@pytest.mark.parametrize(
    ("damage", "message"),
    [
        (lambda run: run.with_name("run-00001").symlink_to("/dev/full"), "No space left.*TMPDIR"),
        (lambda run: run.write_bytes(run.read_bytes()[:-1] + b"?"), "can't be read again"),
    ],
)
def test_full_disk_or_corrupt_table_spill_raises_scratch_failed(
    tmp_path: Path, damage, message: str
) -> None:
    pairs = ItemTable.of((pyarrow.array([1, 2]), pyarrow.array([os.urandom(9999)] * 2)), 2)

    def tables():
        yield pairs
        damage(*tmp_path.glob("*/run-00000"))
        yield pairs

    with pytest.raises(ScratchFailed, match=message):
        list(key_ranges(tables(), GroupingOptions(tmp_path, memory_bytes=1000)))
    assert list(tmp_path.iterdir()) == []


@pytest.mark.parametrize("memory_bytes", [100, 1 << 20])
def test_error_in_columnar_reduce_names_the_key(tmp_path: Path, memory_bytes: int) -> None:
    shuffled = Shuffled()
    values = [1.0, 1e308, 1e308]
    shuffled.map([pyarrow.table({"k": [7, 9, 9], "v": values})], (None, Mean), 1 << 20)
    with pytest.raises(OverflowError, match="overflow") as caught:
        for partition in range(2):
            shuffled.reduced(partition, Mean, tmp_path, memory_bytes)
    assert caught.value.__notes__ == ['in the reducer "mean", at the key 9']


@given(
    keys=st.lists(st.integers(1, 63).flatmap(lambda bits: st.integers(1 - 2**bits, 2**bits - 1))),
    partitions=st.integers(1, 1000),
)
def test_integer_columns_are_partitioned_like_python_integers(
    keys: list[int], partitions: int
) -> None:
    keys += [0, 127, 128, -127, -128, -129, 2**63 - 1]
    found = hashing.partitions_of(ItemTable.of(pyarrow.array(keys), len(keys)), partitions)
    assert found.tolist() == partitions_of(keys, partitions)
