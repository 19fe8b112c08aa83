"""`snapshot` copies mutable objects and returns immutable objects unchanged."""

import dataclasses
from collections import Counter
from datetime import date
from decimal import Decimal
from enum import Enum
from typing import Any, NamedTuple

import numpy as np
import pytest

from mapreduce.values.snapshots import snapshot


class Colour(Enum):
    RED = 1


class Point(NamedTuple):
    x: Any
    y: int


@dataclasses.dataclass(frozen=True)
class Frozen:
    held: Any


IMMUTABLE = [
    *(None, 1, "a", b"a", 1.5, Decimal(1), date(2024, 1, 2), Colour.RED, int, len, np.float64(1)),
    *((1, ("a", None)), frozenset([1]), Point(1, 2), Frozen((1, 2))),
]


@pytest.mark.parametrize("value", IMMUTABLE, ids=repr)
def test_snapshot_does_not_copy_immutable_values(value: Any) -> None:
    assert snapshot(value) is value


MUTABLE = [[1], (1, [2]), Point([1], 2), Frozen([1]), {"a": [1]}, Counter("ab"), bytearray(b"a")]


@pytest.mark.parametrize("value", MUTABLE, ids=repr)
def test_snapshot_copies_mutable_values(value: Any) -> None:
    kept = snapshot(value)
    assert kept == value
    assert type(kept) is type(value)
    assert kept is not value


def test_snapshot_copies_arrays_and_instances_of_local_classes() -> None:
    class Local:
        numbers = np.arange(3)

    local = Local()
    local.numbers = np.arange(3)
    kept = snapshot([local])
    local.numbers[0] = 9
    assert kept[0].numbers.tolist() == [0, 1, 2]


def test_snapshot_returns_an_uncopyable_object_unchanged() -> None:
    numbers = iter(range(3))
    generator = (number for number in numbers)
    assert snapshot(generator) is generator
