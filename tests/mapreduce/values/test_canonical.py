"""A key's equality, partition and order depend on its value, not on its type."""

import itertools
from dataclasses import dataclass
from datetime import datetime
from decimal import Decimal
from typing import Any

import numpy as np
import pandas as pd
import pytest

from mapreduce.engine.shuffle.ordering import Ordering
from mapreduce.values.canonical import canonical, comparable
from mapreduce.values.portable_hash import order, portable_hash
from tests.mapreduce.spellings import FAMILIES, KEYS, NANS, NULLS, WRAPPERS, Named, moment


def all_pairs(meanings, wrap):
    spelled = [(place, wrap(item)) for place, items in enumerate(meanings) for item in items]
    return itertools.product(spelled, repeat=2)


@pytest.mark.max_cases(slow=1)
@pytest.mark.slow
@pytest.mark.parametrize("wrap", WRAPPERS)
def test_keys_are_equal_only_if_they_represent_the_same_value(wrap):
    tied = Ordering(sort_key=lambda key: 0).rank
    for (place, one), (other_place, other) in all_pairs(KEYS, wrap):
        is_same = place == other_place
        assert (canonical(one) in {canonical(other)}) == is_same, (one, other)
        # The shuffle buffers rely on a raw key never matching another key's canonical form.
        assert one not in {canonical(other)} or is_same
        assert (order(one) == order(other)) == (tied(one) == tied(other)) == is_same, (one, other)
        assert (order(one) < order(other)) == (place < other_place), (one, other)
        assert portable_hash(one) == portable_hash(other) or not is_same, (one, other)


@dataclass(order=True)
class Ranked:
    part: Any


@pytest.mark.slow
@pytest.mark.parametrize("rank", [comparable, order])
@pytest.mark.parametrize("wrap", [lambda item: [item], lambda item: (1, item), Named, Ranked])
def test_nulls_sort_first_and_nan_last_inside_containers(rank, wrap):
    numbers, *others = FAMILIES
    for family in [[*numbers, NANS], *others]:
        for (place, one), (other_place, other) in all_pairs([NULLS, *family], wrap):
            assert (rank(one) < rank(other)) == (place < other_place), (one, other)
            assert (rank(one) > rank(other)) == (place > other_place), (one, other)


@dataclass(frozen=True)
class Latest:
    at: Any

    def __lt__(self, other):
        return self.at > other.at


def test_custom_key_order_distinguishes_the_repeated_daylight_saving_hour():
    assert order(Latest(moment(7, 10)[0])) < order(Latest(moment(6, 10)[0]))


def test_keys_hash_to_the_same_partitions_as_in_earlier_releases():
    keys = [
        *(np.int32(7), np.float32(0.1), Decimal("12.00"), Decimal("0.1"), 2j, datetime(2021, 3, 1)),
        *(pd.Timestamp(1), moment(5, 10)[0], moment(6, 10)[2], Latest(np.int8(3))),
    ]
    expected = [242, 803, 722, 393, 200, 515, 261, 706, 664, 210]
    assert [portable_hash(key) % 1000 for key in keys] == expected
