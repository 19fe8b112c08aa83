"""The columnar kernels agree with Python's own functions on any values."""

import math
from decimal import Decimal

import numpy
import pyarrow as pa
import pytest
from hypothesis import given
from hypothesis import strategies as st

from mapreduce.data.columnar import arrays, folds, groups, hashing
from mapreduce.data.columnar.tables import ItemTable, Same
from mapreduce.values import portable_hash
from mapreduce.values.canonical import comparable

VALUES = [
    st.booleans(),
    st.integers(-(2**63), 2**63 - 1),
    st.integers(-200, 200),
    st.sampled_from([-(2**63), 7, 2**40]),  # repeated values that are far apart
    st.floats(allow_nan=False),
    st.text(max_size=50),
    st.binary(),
    st.dates(),
    st.decimals(-(10**9), 10**9, places=3),
]


@st.composite
def keys(draw):
    size = draw(st.integers(1, 30))
    columns = tuple(
        pa.array(draw(st.lists(st.none() | values, min_size=size, max_size=size)))
        for values in draw(st.lists(st.sampled_from(VALUES), min_size=1, max_size=3))
    )
    layout = draw(st.sampled_from([columns[0], columns, (Same("x"), *columns)]))
    return ItemTable.of(layout, size).slice(draw(st.integers(0, size // 2)))


@pytest.mark.slow
@given(keys(), st.integers(1, 1000))
def test_columnar_hashing_gives_the_same_partitions_as_portable_hash(table, count):
    expected = portable_hash.partitions_of(list(table), count)
    assert hashing.partitions_of(table, count).tolist() == expected


@pytest.mark.slow
@given(keys(), st.booleans())
def test_columnar_key_order_matches_sorted(table, reverse):
    ranks = list(map(comparable, table))
    expected = sorted(range(table.size), key=ranks.__getitem__, reverse=reverse)
    assert groups.codes_of(table, [reverse] * 4).order().tolist() == expected
    assert groups.Groups(table, [reverse] * 4).order().tolist() == expected


@pytest.mark.parametrize("kind", ["int8", "uint8", "int64", "uint64"])
@pytest.mark.parametrize("distances", [[0], [1, 0, 1], [5, 0, 9, 5], [200, 0], [200, 0] * 3])
def test_grouping_preserves_integer_keys_at_the_limits_of_their_type(kind, distances):
    ends = numpy.iinfo(kind)
    for values in [ends.min + n for n in distances], [ends.max - n for n in distances]:
        column = pa.array(values, kind)
        found = groups.Groups(ItemTable.of(column, len(values)))
        assert found.keys.layout.take(found.numbers).equals(column)


@pytest.mark.slow
@given(keys())
def test_item_table_round_trips_through_encode_and_decode(table):
    assert repr(list(arrays.decode(arrays.encode(table)))) == repr(list(table))


@pytest.mark.slow
@given(st.lists(st.tuples(st.integers(0, 5), st.floats(-1e250, 1e250)), min_size=1))
def test_float_sum_equals_fsum_however_it_is_split_among_tasks(shared):
    tasks, floats = zip(*shared)
    of_tasks = groups.Groups(ItemTable.of(pa.array(tasks), len(tasks)))
    partials = folds.FOLDS["sum"].partial(pa.array(floats), of_tasks)
    total = folds.FOLDS["sum"].final(partials, groups.Groups(ItemTable.of((), of_tasks.count)))
    assert total.to_pylist() == [math.fsum(floats)]


@pytest.mark.parametrize("units", [5, 10**18 - 1, 2**62, 2**63, 2**64, 2**64 + 5])
@pytest.mark.parametrize("sign", [1, -1])
def test_decimal_sums_are_exact_around_64_bits(units, sign):
    value = Decimal(sign * units).scaleb(-2)
    kind = pa.decimal128(max(18, len(str(units))), 2)
    for copies in 1, 2, 10:
        column = pa.array([7, None, None, *[value] * copies], kind)[1:]
        numbers = ItemTable.of(pa.array([0, 1, *[1] * copies]), len(column))
        assert folds.total(column, groups.Groups(numbers)).to_pylist() == [None, value * copies]
