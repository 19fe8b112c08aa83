"""A key has the same partition and sort order in every process."""

import math
import os
import pickle
import re
import subprocess
import sys
from collections import Counter
from datetime import UTC, datetime, time
from decimal import Decimal
from fractions import Fraction

import pytest
from hypothesis import given
from hypothesis import strategies as st

from mapreduce.engine.shuffle.ordering import PLAIN
from mapreduce.values.portable_hash import order, partition_of, portable_hash
from tests.mapreduce.values.sample_keys import EVERY_KIND, IN_ROME, Colour, Name, Place, Version

plain_keys = (
    st.none() | st.booleans() | st.integers() | st.floats(allow_nan=False) | st.text() | st.binary()
)
keys = st.recursive(
    plain_keys,
    lambda inner: st.tuples(inner, inner) | st.frozensets(inner, max_size=3),
    max_leaves=6,
)


@pytest.mark.slow
@given(keys, keys)
def test_equal_keys_hash_equal_and_sort_equal(one: object, other: object) -> None:
    if one == other:
        assert portable_hash(one) == portable_hash(other)
    assert (order(one) == order(other)) == (one == other)


@pytest.mark.slow
@given(st.frozensets(keys, max_size=6))
def test_sorted_key_order_does_not_depend_on_input_order(some: frozenset[object]) -> None:
    assert PLAIN.sorted(list(some)) == PLAIN.sorted(list(some)[::-1])


@pytest.mark.parametrize(
    "equal",
    [
        (1, 1.0, True),
        (0, 0.0, -0.0, False),
        (2**70, float(2**70)),
        ((1, "a"), (1.0, "a"), (True, "a")),
        (frozenset([1, 2]), frozenset([2.0, 1.0])),
        (1, Decimal(1), Decimal("1.00"), Fraction(1), 1 + 0j),
        (0.5, Decimal("0.5"), Fraction(1, 2)),
        (math.inf, Decimal("Infinity")),
        (Version(3, 11), (3, 11)),
        (Place("hall", 1, "dark"), Place("hall", 1, "bright")),
        (datetime(2020, 1, 1, 12, tzinfo=IN_ROME), datetime(2020, 1, 1, 11, tzinfo=UTC)),
        (time(12, tzinfo=IN_ROME), time(11, tzinfo=UTC)),
        (Name("ann lee"), Name("ann lee")),
    ],
)
def test_keys_that_are_equal_go_to_one_partition(equal: tuple[object, ...]) -> None:
    assert len(set(equal)) == 1
    assert len({portable_hash(key) for key in equal}) == 1


@pytest.mark.slow
def test_the_hash_does_not_depend_on_the_process() -> None:
    code = (
        "from tests.mapreduce.values.sample_keys import EVERY_KIND\n"
        "from mapreduce.values.portable_hash import portable_hash\n"
        "print([portable_hash(key) for key in EVERY_KIND])"
    )
    seeds = ["1", "2", "3"]
    told = {
        subprocess.run(
            [sys.executable, "-c", code],
            env={**os.environ, "PYTHONHASHSEED": seed},
            capture_output=True,
            check=True,
        ).stdout
        for seed in seeds
    }
    assert len(told) == 1


def test_keys_of_every_type_hash_distinctly_survive_pickling_and_sort() -> None:
    assert len({portable_hash(key) for key in EVERY_KIND}) == len(EVERY_KIND)
    for key in EVERY_KIND:
        copy = pickle.loads(pickle.dumps(key))
        assert portable_hash(copy) == portable_hash(key)
    ordered = [key for key in EVERY_KIND if key != 2j and key is not Colour]
    assert set(PLAIN.sorted(ordered)) == set(ordered)
    assert PLAIN.sorted(ordered) == PLAIN.sorted(ordered[::-1])


def test_keys_with_identity_equality_or_no_portable_form_are_refused() -> None:
    class Bare:
        """A class whose instances are compared by identity."""

    with pytest.raises(TypeError, match=r"equals nothing but itself.*frozen dataclass"):
        portable_hash(Bare())
    with pytest.raises(TypeError, match=r"has no form that is the same.*partitioner"):
        portable_hash(re.compile("a"))


def test_keys_are_spread_over_the_partitions() -> None:
    counts = Counter(partition_of(f"word{number}", 7) for number in range(7000))
    assert set(counts) == set(range(7))
    assert max(counts.values()) < 2 * min(counts.values())


def test_keys_of_one_type_sort_as_python_sorts_them() -> None:
    assert PLAIN.sorted(["b", "a", "é"]) == ["a", "b", "é"]
    assert PLAIN.sorted([3, 2.5, True]) == [True, 2.5, 3]


@pytest.mark.parametrize("bad", [[1], {"a": 1}, object(), ("a", [1]), float("nan")])
def test_unhashable_values_bare_objects_and_nan_are_refused_as_keys(bad: object) -> None:
    with pytest.raises(TypeError, match="can't be a key"):
        portable_hash(bad)
