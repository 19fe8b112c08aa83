"""Tests that the compiled core matches the Python shuffle, and uses memory and threads safely."""

import dataclasses
import gc
import itertools
import math
import operator
import os
import pickle
import random
import shutil
import signal
import subprocess
import sys
import tempfile
import threading
import tracemalloc
from collections import Counter
from datetime import date, datetime, timedelta
from decimal import Decimal
from pathlib import Path
from types import SimpleNamespace

import pytest
from hypothesis import example, given, reject
from hypothesis import strategies as st

from mapreduce.api import Count, Sum
from mapreduce.dataset.shuffles import directions
from mapreduce.engine import shuffle
from mapreduce.engine.shuffle import codes, spill_files
from mapreduce.engine.shuffle.blocks import Packed, unpacked
from mapreduce.engine.shuffle.borders import RangePartitioner
from mapreduce.engine.shuffle.combining import CombineAll, Fold
from mapreduce.engine.shuffle.ordering import PLAIN, Ordering
from mapreduce.engine.shuffle.pairs import core
from mapreduce.engine.shuffle.pairs.collector import PairCollector
from mapreduce.engine.shuffle.partial_aggregation import partial_aggregation
from mapreduce.engine.shuffle.partitioning import Partitioning
from mapreduce.engine.shuffle.piece_writer import PieceWriter
from mapreduce.errors import BadPair
from mapreduce.values.canonical import canonical
from mapreduce.values.portable_hash import order, partition_of
from tests.mapreduce.engine.shuffle.paths import compiled_core, using_shuffle
from tests.mapreduce.engine.shuffle.strategies import (
    BYTES,
    CLOCKS,
    DATETIMES,
    EDGES,
    LARGE,
    NUMBERS,
    OTHERS,
    RANKED,
    ROME,
    TEXTS,
    TIMES,
    VALUES,
    ZONES,
    Box,
    Day,
    NotedPoint,
    Point,
    Record,
    Text,
    first_part,
)
from tests.support import lengths

pytestmark = pytest.mark.slow

_core = compiled_core()


# Keys and values ---------------------------------------------------------------------------------


@given(st.lists(RANKED, min_size=2, max_size=12))
def test_encoded_sort_ranks_compare_like_their_keys(keys):
    for one, other in itertools.permutations(keys, 2):
        ranks = _core.rank_of(one), _core.rank_of(other)
        assert (ranks[0] < ranks[1]) == (order(one) < order(other))
        assert ranks[0].startswith(ranks[1]) == (canonical(one) == canonical(other))


def test_numbers_near_the_limits_of_their_types_are_ranked_and_partitioned():
    numbers = [*EDGES, *map(float, EDGES)]
    assert repr(sorted(numbers, key=_core.rank_of)) == repr(sorted(numbers))
    check_partitions(numbers)


def test_times_in_all_zones_and_folds_are_ranked_partitioned_and_encoded():
    moments = itertools.product(CLOCKS, ZONES, (0, 1))
    times = [clock.replace(tzinfo=zone, fold=fold) for clock, zone, fold in moments]
    times += [date(1899, 12, 1) + timedelta(days) for days in range(5 * 366)]
    times += [date.min, date.max]
    assert repr(sorted(times, key=_core.rank_of)) == repr(sorted(times, key=order))
    assert len(set(map(_core.rank_of, times))) == len(set(map(canonical, times)))
    check_partitions(times)
    encoded = b"".join(map(codes.code_of, times))
    assert repr(_core.decoded(encoded, len(times))) == repr(codes.decoded(encoded)) == repr(times)


class Backwards(Point):
    __slots__ = ()

    def __lt__(self, other):
        return tuple(self) > tuple(other)


def record(name="Record", field=None, **options):
    """Return an object of a new dataclass with one field."""
    fields = [("n", int, field or dataclasses.field())]
    return dataclasses.make_dataclass(name, fields, **{"frozen": True, **options})(1)


@pytest.mark.parametrize(
    "key",
    [
        *(Day(2000, 1, 1), NotedPoint(1, 2), Backwards(1, 2), Record([]), record("dateline")),
        *(record(order=True), record(eq=False), record(frozen=False, unsafe_hash=True)),
        record(namespace={"__eq__": lambda *_: True}),
        record(field=dataclasses.field(compare=False)),
        (record(), record()),  # two classes with the same name
    ],
    ids=repr,
)
def test_key_with_its_own_state_equality_or_order_has_no_rank(key):
    assert _core.rank_of(key) is _core.rank_of((1, key)) is None
    assert _core.rank_of(record()) is not None


def test_record_that_contains_itself_has_no_rank():
    cycle = Record(None)
    object.__setattr__(cycle, "content", cycle)
    assert _core.rank_of(cycle) is None


@given(st.lists(RANKED, max_size=12))
def test_compiled_core_partitions_keys_like_python(keys):
    check_partitions(keys)


def check_partitions(keys):
    buffer = _core.Buffer(PLAIN, 997)
    assert buffer.gather(zip(keys, keys), LARGE) is None
    for partition, (start, stop) in enumerate(itertools.pairwise([0, *buffer.sort(997)])):
        assert all(partition_of(buffer.key(at), 997) == partition for at in range(start, stop))


@given(st.lists(VALUES, min_size=1, max_size=6))
def test_encoded_values_round_trip_with_and_without_the_compiled_core(values):
    buffer = _core.Buffer(PLAIN)
    assert buffer.gather(zip(itertools.repeat("key"), values), LARGE) is None
    [(columns, count)] = buffer.blocks(0, 1, LARGE)
    assert repr(_core.decoded(columns[2], count)) == repr(values)
    assert repr(Packed(*columns).columns()[2]) == repr(values)
    assert columns[2] == b"".join(map(codes.code_of, values))


@pytest.mark.parametrize("descending", [False, True])
def test_compiled_core_sorts_keys_with_long_common_prefixes(descending):
    draw = random.Random(1)
    keys = {"x" * draw.choice([0, 6, 7, 15, 300]) + str(draw.random())[2:6] for _ in range(20_000)}
    keys |= {"a" * size for size in range(3000)}
    buffer = _core.Buffer(Ordering(descending=descending))
    buffer.gather(zip(keys, itertools.repeat(1)), LARGE)
    buffer.sort()
    assert list(map(buffer.key, range(len(buffer)))) == sorted(keys, reverse=descending)


# Whole shuffles ----------------------------------------------------------------------------------


def shuffled(
    paths, maps, *, ordering=PLAIN, partition=None, memory=(LARGE, LARGE), combine=None, shown=repr
):
    """Shuffle `maps` into two partitions, and return the groups and the map-side counters.

    The groups are converted with `shown`, whose default `repr` reveals their types. Successive
    tasks cycle through the implementations in `paths`.
    """
    stored, pieces, counters, paths = {}, [], Counter(), itertools.cycle(paths)
    for index, pairs in enumerate(maps):

        def put(partition, run, block, data, index=index):
            stored[index, partition, run, block] = data

        into = PieceWriter(index, 1, put), Partitioning(2, partition, ordering.group_key)
        with using_shuffle(next(paths)):
            collector = PairCollector(*into, combine, ordering, memory[0])
            collector.collect(pairs)
            pieces += collector.finish()
        counters += collector.counters

    def fetch(wanted):
        return [stored[p.map_index, p.partition, p.run, block] for p, block in wanted]

    parts = []
    for number in range(2):
        its = [piece for piece in pieces if piece.partition == number]
        with tempfile.TemporaryDirectory() as folder, using_shuffle(next(paths)):
            options = {"scratch": Path(folder), "ordering": ordering, "memory_bytes": memory[1]}
            parts.append([(k, list(v)) for k, v in shuffle.grouped(its, fetch, **options)])
    return shown(parts), counters


def maps_of(keys, values):
    """Return a Hypothesis strategy for map outputs with repeated keys."""

    def with_keys(some):
        pairs = st.tuples(st.sampled_from(some), values)
        return st.lists(st.lists(pairs, max_size=50), min_size=1, max_size=3)

    return st.lists(keys, min_size=1, max_size=8).flatmap(with_keys)


def is_text(key):
    return isinstance(key, str)


def day_of_texts(key):
    return Day(2020, 1, 1) if isinstance(key, str) else 0


KEYS = st.one_of(RANKED, RANKED, RANKED, OTHERS)
PATHS = st.sampled_from([("bytes",), ("bytes",), ("bytes", "objects"), ("objects", "bytes")])
MEMORY = st.sampled_from([1, 1000, LARGE])
ORDERINGS = st.builds(
    Ordering,
    st.sampled_from([None, is_text]),
    st.booleans(),
    st.sampled_from([None, first_part, day_of_texts]),
    st.sampled_from([False, False, repr]),
)


@given(PATHS, maps_of(KEYS, VALUES), ORDERINGS, st.tuples(MEMORY, MEMORY))
def test_compiled_core_groups_pairs_like_python(paths, maps, ordering, memory):
    found, counters = shuffled(paths, maps, ordering=ordering, memory=memory)
    assert found == shuffled(["objects"], maps, ordering=ordering)[0]
    assert counters["map_output_records"] == sum(map(len, maps))


@given(PATHS, st.lists(TIMES, min_size=1, max_size=8), st.booleans())
def test_compiled_core_sorts_by_times_or_refuses_them_like_python(paths, times, descending):
    """Dates, naive datetimes and aware datetimes can't be compared with each other."""
    ordering = Ordering(lambda at: Point(0, times[at]) if at % 2 else (0, times[at]), descending)

    def outcome(paths):
        try:
            maps = [[(at, 1) for at in range(len(times))]]
            return shuffled(paths, maps, ordering=ordering, partition=lambda *_: 0)
        except BadPair as error:
            return "can't be compared" in str(error)

    assert outcome(paths) == outcome(["objects"])


@given(maps_of(KEYS, st.integers()), KEYS, st.booleans())
def test_compiled_core_produces_the_same_total_order_as_python(maps, split_point, descending):
    ordering = Ordering(descending=descending)
    options = {"ordering": ordering, "partition": RangePartitioner([split_point], ordering)}
    assert shuffled(["bytes"], maps, **options) == shuffled(["objects"], maps, **options)


def by_fields(*reverse):
    return Ordering(**directions.options_for(None, reverse))


FIELD_KINDS = [NUMBERS, TEXTS, BYTES, st.dates(), DATETIMES, st.tuples(TEXTS, NUMBERS), KEYS]


@given(PATHS, st.permutations([False, True, True]), st.tuples(MEMORY, MEMORY), st.data())
def test_compiled_core_sorts_fields_in_mixed_directions_like_python(paths, reverse, memory, data):
    kinds = [st.none() | data.draw(st.sampled_from(FIELD_KINDS)) for _ in reverse]
    fields = [data.draw(st.lists(kind, min_size=1, max_size=3)) for kind in kinds]
    maps = data.draw(maps_of(st.tuples(*map(st.sampled_from, fields)), st.integers()))
    options = {"ordering": by_fields(*reverse), "partition": lambda *_: 0, "memory": memory}
    try:
        expected, _ = shuffled(["objects"], maps, **options)
    except BadPair:
        reject()
    assert shuffled(paths, maps, **options)[0] == expected


@pytest.mark.parametrize(
    "fields", [(None, 1, "a"), (date.min, datetime.max), ((1,), ("a",)), (Record(1), Record(2))]
)
def test_compiled_core_refuses_incomparable_fields_in_mixed_directions(fields):
    with pytest.raises(BadPair, match="can't be compared"):
        maps = [[((0, field), 1) for field in fields]]
        shuffled(["bytes"], maps, ordering=by_fields(False, True), partition=lambda *_: 0)


def test_sort_in_mixed_directions_stays_in_the_compiled_core():
    collector = new_collector("bytes", None, by_fields(True, False))
    collector.collect([((None, date.min), 1), ((2, None), 1), (Point(0.5, date.max), 1)])
    assert isinstance(collector._held, _core.Buffer)


@given(maps_of(st.integers(0, 3), st.tuples(st.sampled_from([1, 1.0, 2]), KEYS)))
def test_compiled_core_sorts_values_like_python(maps):
    ordering = Ordering(sort_values=True)

    def outcome(path):
        try:
            return shuffled([path], maps, ordering=ordering)
        except BadPair as error:
            return str(error)

    assert outcome("bytes") == outcome("objects")


def total(key, values):
    yield key, sum(values)


def totals(groups):
    return [(key, sum(values)) for key, values in groups]


COMBINERS = st.sampled_from(
    [
        *(total, CombineAll(totals), Fold(operator.add), Fold(max), Fold(lambda *both: both)),
        *map(partial_aggregation, (Sum, Count)),
    ]
)
SUMMANDS = st.sampled_from([1, 1, True, 0.1, -0.0, 2**62, -(2**63), 2**70, math.nan])


@given(st.one_of(maps_of(KEYS, SUMMANDS), maps_of(KEYS, st.just(1))), COMBINERS)
def test_compiled_core_combines_and_counts_like_python(maps, combine):
    assert shuffled(["bytes"], maps, combine=combine) == shuffled(
        ["objects"], maps, combine=combine
    )


def listed(key, values):
    """Combine values into a list, so that the output reveals when the combiner ran."""
    yield key, list(values)


def listed_all(groups):
    return [(key, list(values)) for key, values in groups]


TIMING_SENSITIVE_COMBINERS = [
    total,
    listed,
    CombineAll(listed_all),
    Fold(operator.add),
    Fold(lambda *both: both),
]


@given(
    maps_of(KEYS, SUMMANDS),
    st.sampled_from(TIMING_SENSITIVE_COMBINERS),
    st.integers(1, 2500),
    ORDERINGS,
)
def test_compiled_core_and_python_combine_and_spill_at_the_same_pair(
    maps, combine, limit, ordering
):
    options = {"combine": combine, "memory": (limit, LARGE), "ordering": ordering}
    assert shuffled(["bytes"], maps, **options) == shuffled(["objects"], maps, **options)


def extended(held, value):
    """Fold values into a list, which is changed in place."""
    held = held if type(held) is list else [held]
    held.append(value)
    return held


OBJECT_FOLDS = st.sampled_from([extended, lambda *both: both, lambda _, last: last]).map(Fold)


@given(maps_of(KEYS, VALUES | SUMMANDS), OBJECT_FOLDS, st.integers(1, 9000), ORDERINGS)
def test_compiled_core_and_python_fold_objects_and_spill_at_the_same_pair(
    maps, combine, limit, ordering
):
    before = repr(maps)
    options = {"combine": combine, "memory": (limit, LARGE), "ordering": ordering}
    assert shuffled(["bytes"], maps, **options) == shuffled(["objects"], maps, **options)
    assert repr(maps) == before


@pytest.mark.parametrize("path", ["bytes", "objects"])
def test_fold_is_isolated_from_objects_that_the_mapper_or_the_fold_reuses(path):
    result = Box([])

    def pairs():
        reused = Box([0])
        for n in range(6):
            reused.content[0] = n
            yield n % 2, reused

    def joined(held, value):
        result.content[:] = held.content + value.content
        return result

    groups, _ = shuffled([path], [pairs()], combine=Fold(joined), partition=lambda *_: 0)
    assert groups == repr([[(0, [Box([0, 2, 4])]), (1, [Box([1, 3, 5])])], []])


@pytest.mark.parametrize("path", ["bytes", "objects"])
def test_error_in_a_fold_of_objects_is_raised_before_the_next_pair_is_read(path):
    pairs = iter([("a", 1), ("a", [2]), ("b", 3)])
    with pytest.raises(BadPair, match=r"can't fold the values 1 and \[2\]"):
        shuffled([path], [pairs], combine=Fold(operator.add))
    assert list(pairs) == [("b", 3)]


@pytest.mark.parametrize("path", ["bytes", "objects"])
def test_unpicklable_result_of_a_fold_is_reported_with_its_key(path):
    with pytest.raises(BadPair, match=r"the pair \('a', .* can't be sent"):
        shuffled([path], [[("a", 1), ("a", 2)]], combine=Fold(lambda *_: threading.Lock()))


def test_times_named_tuples_and_folded_objects_stay_in_the_compiled_core():
    collector = new_collector("bytes", Fold(operator.add))
    keys = [date.min, (datetime(2024, 1, 1, tzinfo=ROME), "a"), Point(1, Record(2))]
    collector.collect([(key, [1.5]) for key in keys * 3])
    assert isinstance(collector._held, _core.Buffer)


def new_collector(path, combine, ordering=PLAIN, memory_bytes=LARGE):
    writer = PieceWriter(0, 1, lambda *block: None)
    with using_shuffle(path):
        return PairCollector(writer, Partitioning(1), combine, ordering, memory_bytes)


def sizes_after_each(pairs, *options):
    """Return the buffer size after each pair, for the compiled core and for Python."""
    found = [], []
    for sizes, path in zip(found, ["bytes", "objects"]):
        collector = new_collector(path, *options)
        for pair in pairs:
            collector.collect([pair])
            sizes.append(collector._held.held_bytes)
    return found


def first_and_last(key, values):
    """Combine a key's values into zero, one or two values."""
    values = list(values)
    return [(key, value) for value in [values[0], values[-1]][: len(values) % 3]]


@given(
    maps_of(KEYS, st.one_of(VALUES, st.just(1), st.sampled_from([900, 5000]).map(bytes))),
    ORDERINGS,
    st.sampled_from([1500, 9000, LARGE]),
)
def test_compiled_core_and_python_report_equal_buffer_sizes_for_any_pairs(maps, ordering, limit):
    on_bytes, on_objects = sizes_after_each(maps[0], first_and_last, ordering, limit)
    assert on_bytes == on_objects


@given(maps_of(KEYS, VALUES | SUMMANDS), OBJECT_FOLDS, st.sampled_from([1500, 9000, LARGE]))
def test_compiled_core_and_python_report_equal_sizes_of_folded_objects(maps, combine, limit):
    on_bytes, on_objects = sizes_after_each(maps[0], combine, PLAIN, limit)
    assert on_bytes == on_objects


@pytest.mark.parametrize("combine", [total, Fold(max)])
def test_compiled_core_and_python_report_equal_buffer_sizes_for_edge_case_keys(combine):
    texts = [letter * size for letter in "a\0\1\né" for size in (0, 1, 255, 256)]
    keys = [*EDGES, 0.5, None, *texts, *map(str.encode, texts), (), (True, (2**70, "a"))]
    on_bytes, on_objects = sizes_after_each([(key, 1) for key in keys], combine)
    assert on_bytes == on_objects


@pytest.mark.parametrize(
    "ordering", [PLAIN, Ordering(sort_key=lambda n: "x" * (n % 9999 == 0) * (4 << 20))]
)
def test_compiled_core_and_python_stop_at_the_same_pair_when_buffer_size_jumps(ordering):
    """The size jumps when the hash table doubles from 2 to 4 MiB, or at a 4 MiB sort key."""
    taken = set()
    for path in ("bytes", "objects"):
        buffer = new_collector(path, Fold(max), ordering)._held
        pairs = zip(itertools.count(), itertools.repeat(1))
        # Add five pairs first, so that the core's queue of pairs does not end at a power of 2.
        buffer.gather(itertools.islice(pairs, 5), LARGE)
        buffer.gather(pairs, 18 << 20 | 3 << 18)
        taken.add((len(buffer), buffer.held_bytes, next(pairs)))
    assert len(taken) == 1


@pytest.mark.max_cases(slow=1)
@lengths.each(combine=[total, CombineAll(totals), Fold(operator.add)], ones=[0, 70_000])
def test_compiled_core_and_python_give_identical_float_sums_after_spills(combine, ones):
    draw = random.Random(1)
    values = [*[1] * ones, *(draw.random() for _ in range(60_000))]
    pairs = [(f"key {int(draw.random() ** 3 * 90_000 * n / len(values))}", value)
             for n, value in enumerate(values)]  # fmt: skip
    options = {"combine": combine, "memory": (3 << 20, LARGE)}
    groups, counters = shuffled(["bytes"], [pairs], **options)
    is_equal = (groups, counters) == shuffled(["objects"], [pairs], **options)
    assert is_equal
    assert counters["spills"] > 0


WORD, MOMENT, BYTE = "one text", Day(2020, 1, 2), b"x"
SHARED_KEYS = st.sampled_from(
    [WORD, (WORD, WORD), MOMENT, BYTE, date.max, Point(WORD, WORD), Record(WORD)]
)
SHARED = st.sampled_from(
    [
        *(WORD, MOMENT, BYTE, "y", "Y".lower(), math.nan, (WORD, WORD), [WORD, WORD]),
        *(date.max, (date.max, date.max), (WORD, MOMENT), (WORD, SimpleNamespace(a=WORD))),
    ]
)
"""A strategy for values in which the same object occurs several times.

Python caches the string "y", but `"Y".lower()` creates a separate object.
"""
SHARING_MAPS = st.lists(SHARED, min_size=1, max_size=3).flatmap(
    lambda some: maps_of(SHARED_KEYS, st.sampled_from(some))
)


@given(PATHS, SHARING_MAPS, st.tuples(MEMORY, MEMORY))
@example(["bytes"], [[(WORD, BYTE), (WORD, BYTE)]], (LARGE, LARGE))
def test_pickled_groups_do_not_depend_on_implementation_or_memory_budget(paths, maps, memory):
    found, _ = shuffled(paths, maps, memory=memory, shown=pickle.dumps)
    assert found == shuffled(["objects"], maps, shown=pickle.dumps)[0]


def with_constants(key, values):
    """Combine values into a list that reveals which of them are the same object."""
    values = list(values)
    yield key, [key, WORD, BYTE, *values, len(set(map(id, values)))]


@given(SHARING_MAPS, st.sampled_from([with_constants, CombineAll(listed_all)]), MEMORY)
@example([[(WORD, 1)]], with_constants, LARGE)
@example([[*zip("abbab", [WORD, WORD, WORD, "other", WORD]), (MOMENT, WORD)]], listed, LARGE)
@example([[("a", "y"), ("b", "Y".lower()), (MOMENT, "y")]], listed, LARGE)
@example([[*[("a", WORD)] * 5000, ("b", 1), ("a", WORD), (MOMENT, 1)]], listed, LARGE)
def test_compiled_core_and_python_give_identical_pickles_of_combiner_results(
    maps, combine, memory_bytes
):
    options = {"combine": combine, "memory": (memory_bytes, LARGE), "shown": pickle.dumps}
    assert shuffled(["bytes"], maps, **options) == shuffled(["objects"], maps, **options)


@pytest.mark.parametrize("combine", [None, total, Fold(operator.add)])
@pytest.mark.parametrize("other", [Day(2020, 1, 1), Decimal(7), Text("7")])
def test_compiled_core_matches_python_when_an_unusual_key_type_appears_mid_task(other, combine):
    pairs = [(key, 0.1 * n) for n in range(100) for key in (n % 9, str(n % 9))]
    maps = [pairs, [*pairs, (other, 1), *pairs], pairs]
    options = {"combine": combine, "memory": (LARGE, 1)}
    assert shuffled(["bytes"], maps, **options) == shuffled(["objects"], maps, **options)


@lengths.pairs(path=["bytes", "objects"], memory_bytes=[1, LARGE], sort_values=[False, True])
def test_a_key_may_have_very_many_values(path, memory_bytes, sort_values, monkeypatch):
    monkeypatch.setattr(spill_files, "FAN_IN", 2)
    values = [*[5] * 5000, *random.Random(1).sample(range(1 << 30), 25_000)]
    maps = [[("k", value) for value in values], [("k", 0), ("z", 1), ("a", 2)]]
    ordering = Ordering(sort_values=sort_values)
    options = {"partition": lambda *_: 0, "memory": (LARGE, memory_bytes), "ordering": ordering}
    of_k = sorted([*values, 0]) if sort_values else [*values, 0]
    is_right = shuffled([path], maps, **options)[0] == repr(
        [[("a", [2]), ("k", of_k), ("z", [1])], []]
    )
    assert is_right
    assert f"('k', [{sum(values)}, 0])" in shuffled([path], maps, combine=total)[0]


@pytest.mark.parametrize("path", ["bytes", "objects"])
@pytest.mark.parametrize(
    ("maps", "ordering", "message"),
    [
        ([[("a", 1), (("b", math.nan), 1)]], PLAIN, "nan can't be a key"),
        ([[(1, 1), ("a", 1)]], Ordering(sort_key=first_part), "1 and 'a' can't be compared"),
        ([[(1, 1)], [("a", 1)]], Ordering(sort_key=first_part), "1 and 'a' can't be compared"),
        ([[(1, 1), (2, 1)]], Ordering(sort_key=Record), "can't be compared"),
    ],
)
def test_unorderable_keys_are_refused_by_compiled_core_and_python(path, maps, ordering, message):
    with pytest.raises(BadPair, match=message):
        shuffled([path], maps, ordering=ordering, partition=lambda *_: 0)


def test_sort_key_is_called_once_per_key_in_each_task():
    calls = Counter()

    def negative(key):
        calls[key] += 1
        return -key

    shuffled(["bytes"], [[(n % 500, n) for n in range(2000)]], ordering=Ordering(sort_key=negative))
    assert calls == dict.fromkeys(range(500), 2)


def test_compiled_core_stores_common_types_in_packed_blocks():
    stored = []
    with using_shuffle("bytes"):
        collector = PairCollector(
            PieceWriter(0, 1, lambda *b: stored.append(b[3])), Partitioning(1)
        )
        collector.collect([("a", {"x": [1]}), (("b", 2.5, None, b""), date.min), (2**100, 1)])
        collector.finish()
    assert [type(unpacked(data)) for data in stored] == [Packed]


# Memory, thread and build safety -----------------------------------------------------------------


@pytest.mark.long
def test_compiled_core_leaks_no_references_or_memory():
    key = ("leak", 2**70, "\ud800", date.min, Point(1, datetime(2024, 1, 1, tzinfo=ROME)))
    value = ("text" * 9, 1e9, [b"x"], Box({"a": []}), datetime.max)

    def work():
        for combine in (None, listed, Fold(extended)):
            pairs = [(key, value), (str(random.random()), value), (key, key)] * 20
            ordering = Ordering(is_text, True, first_part)
            for maps in ([pairs], [[*pairs, (Decimal(1), 1)]]):
                shuffled(["bytes"], maps, combine=combine, ordering=ordering, memory=(900, 900))
        shuffled(["bytes"], [[(key, 1e9), (key, 2**40)] * 40], combine=Fold(max))
        with pytest.raises(ZeroDivisionError):
            shuffled(["bytes"], [[(key, value)]], ordering=Ordering(sort_key=lambda _: 1 / 0))

    def measured(rounds):
        for _ in range(rounds):
            work()
        gc.collect()
        return sys.getallocatedblocks(), [sys.getrefcount(one) for one in (key, value, *value)]

    measured(3)
    blocks, references = zip(*(measured(10) for _ in range(4)))
    assert references[-1] == references[0]
    # Use the minimum, because a leak grows in every round of 5,000 pairs, whereas other tests'
    # threads allocate only in some rounds.
    assert min(after - before for before, after in itertools.pairwise(blocks)) < 200


def allocated_here():
    """Return the bytes allocated by the shuffle and this file, ignoring other tests' threads."""
    gc.collect()  # A collection empties Python's free lists of tuples.
    ours = __file__, str(Path(shuffle.__file__).parent)
    traces = tracemalloc.take_snapshot().traces
    return sum(trace.size for trace in traces if trace.traceback[0].filename.startswith(ours))


def used_budget_fraction(path, combine, key, repeats, size):
    """Return the memory that a full buffer uses, divided by its budget."""

    def value(n):
        return n + 0.5 if isinstance(combine, Fold) else f"{n:{size}}"

    pairs = ((key(n // repeats), value(n)) for n in itertools.count())
    tracemalloc.start()
    try:
        buffer = new_collector(path, combine)._held
        while buffer.held_bytes <= 1 << 19:
            buffer.gather(pairs, 1 << 19)
        allocated = allocated_here()
        del buffer
        assert allocated_here() < 10_000
    finally:
        tracemalloc.stop()
    return allocated / (1 << 19)


KEY_MAKERS = {"number": lambda n: n + 1000, "text": "key {}".format, "long": "key {:300}".format}
SHAPES = [
    *((combine, *shape) for combine in (None, total) for shape in [(1, 1), (20, 1), (10**6, 300)]),
    (Fold(max), 1, 1),
]


def five_strings(n):
    return tuple(f"{letter}{n}" for letter in "abcde")


@pytest.mark.max_cases(slow=2)
@lengths.each(key={**KEY_MAKERS, "tuple": five_strings}, shape=SHAPES)
def test_full_compiled_buffer_uses_about_its_memory_budget(key, shape):
    combine, repeats, size = shape
    share = used_budget_fraction("bytes", combine, key, repeats, size)
    # A fold holds only one number per key, so more of its budget is reserved for the later sort.
    least = 0.85 if isinstance(combine, Fold) else 0.9
    assert least < share < 1.3  # An array grows by a quarter, so it can overshoot the budget.


@pytest.mark.max_cases(slow=1)
@lengths.each(key=KEY_MAKERS, shape=SHAPES)
def test_full_python_buffer_uses_about_its_memory_budget(key, shape):
    combine, repeats, size = shape
    assert 0.5 < used_budget_fraction("objects", combine, key, repeats, size) < 1.3


@pytest.mark.max_cases(slow=1)
@pytest.mark.parametrize(("combine", "repeats", "size"), SHAPES)
def test_python_buffer_with_tuple_keys_exceeds_its_budget_by_a_bounded_factor(
    combine, repeats, size
):
    assert used_budget_fraction("objects", combine, five_strings, repeats, size) < 2.5


@pytest.mark.parametrize("path", ["bytes", "objects"])
def test_repeated_large_value_is_decoded_lazily_for_the_combiner(path):
    def sizes(key, values):
        yield key, sum(map(len, values))

    pairs = [("key", "x" * (1 << 20))] * 200
    tracemalloc.start()
    try:
        groups, _ = shuffled([path], [pairs], combine=sizes)
        _, peak_bytes = tracemalloc.get_traced_memory()
    finally:
        tracemalloc.stop()
    assert f"('key', [{200 << 20}])" in groups
    assert peak_bytes < 100 << 20


def test_other_threads_run_and_ctrl_c_works_during_a_long_sort():
    buffer = _core.Buffer(PLAIN)
    buffer.gather(((f"{'common' * 20}{n}", 1) for n in range(200_000)), LARGE)
    begun = threading.Lock()
    begun.acquire()
    # Sort many times, because on a busy machine one sort may end before the thread is scheduled.
    calls, returned = [begun.release, *[buffer.sort] * 1000], []

    def interrupt():
        with begun:
            os.kill(os.getpid(), signal.SIGINT)

    thread = threading.Thread(target=interrupt)
    thread.start()
    before = signal.signal(signal.SIGINT, signal.default_int_handler)
    try:
        with pytest.raises(KeyboardInterrupt):
            # No Python code runs between these calls, so only a sort can let the thread run.
            returned.extend(map(operator.call, calls))
            thread.join()
    finally:
        thread.join()
        signal.signal(signal.SIGINT, before)
    assert len(returned) < len(calls)


@pytest.mark.no_sanitizers
def test_compiled_core_built_from_other_sources_is_not_used(tmp_path):
    package = Path(shuffle.__file__).parents[2]
    shutil.copytree(package, tmp_path / "mapreduce", ignore=shutil.ignore_patterns("manual"))
    environment = {name: text for name, text in os.environ.items() if name != "MAPREDUCE_CORE"}

    def why_missing():
        program = f"import {core.__name__} as core; print(core.IS_COMPILED, core.WHY_MISSING)"
        command = [sys.executable, "-c", program]
        return subprocess.check_output(command, cwd=tmp_path, env=environment, text=True)

    assert why_missing() == "True \n"
    with (tmp_path / "mapreduce/engine/shuffle/pairs/core/ranks.pxi").open("a") as source:
        source.write("\n")
    assert why_missing().startswith("False the compiled core was built from other sources")
