"""A snapshot keeps what an object holds; what can't change is no copy."""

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
def test_what_can_not_change_is_itself(value: Any) -> None:
    assert snapshot(value) is value


CHANGING = [[1], (1, [2]), Point([1], 2), Frozen([1]), {"a": [1]}, Counter("ab"), bytearray(b"a")]


@pytest.mark.parametrize("value", CHANGING, ids=repr)
def test_what_can_change_is_copied_with_all_that_it_holds(value: Any) -> None:
    kept = snapshot(value)
    assert kept == value
    assert type(kept) is type(value)
    assert kept is not value


def test_arrays_and_objects_of_local_classes_are_copied() -> None:
    class Local:
        numbers = np.arange(3)

    local = Local()
    local.numbers = np.arange(3)
    kept = snapshot([local])
    local.numbers[0] = 9
    assert kept[0].numbers.tolist() == [0, 1, 2]


def test_what_has_no_copy_stays() -> None:
    numbers = iter(range(3))
    generator = (number for number in numbers)
    assert snapshot(generator) is generator
