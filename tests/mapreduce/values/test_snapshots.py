"""`snapshot` copies mutable objects and returns immutable objects unchanged."""

import copyreg
import dataclasses
import pickle
from collections import Counter
from datetime import date
from decimal import Decimal
from enum import Enum
from types import SimpleNamespace
from typing import Any, NamedTuple

import numpy as np
import pytest
from hypothesis import given
from hypothesis import strategies as st

from mapreduce.values import snapshots
from tests.mapreduce.engine.shuffle.paths import compiled


def compiled_snapshot():
    copier = compiled("mapreduce.values._snapshots").Copier
    return copier(snapshots.IMMUTABLE, snapshots._layout_of, snapshots._by_pickle).snapshot


@pytest.fixture(params=["compiled", "python"])
def snapshot(request):
    return compiled_snapshot() if request.param == "compiled" else snapshots.python_snapshot


class Colour(Enum):
    RED = 1


class Point(NamedTuple):
    x: Any
    y: int


@dataclasses.dataclass(frozen=True)
class Frozen:
    held: Any


@dataclasses.dataclass(frozen=True, slots=True)
class FrozenSlots:
    held: Any


@dataclasses.dataclass
class Box:
    held: Any


@dataclasses.dataclass(slots=True)
class Slots:
    held: Any


class SlotsAndDict(Slots):
    def __init__(self, held):
        self.held = held
        self.other = held


class Rows(list):
    """A subclass, whose items are not among its attributes."""


IMMUTABLE = [
    *(None, 1, "a", b"a", 1.5, Decimal(1), date(2024, 1, 2), Colour.RED, int, len, np.float64(1)),
    *((1, ("a", None)), frozenset([1]), Point(1, 2), Frozen((1, 2)), FrozenSlots(Frozen(1))),
]


@pytest.mark.parametrize("value", IMMUTABLE, ids=repr)
def test_snapshot_does_not_copy_immutable_values(snapshot, value: Any) -> None:
    assert snapshot(value) is value


MUTABLE = [[1], (1, [2]), Point([1], 2), Frozen([1]), {"a": [1]}, Counter("ab"), bytearray(b"a")]


@pytest.mark.parametrize("value", MUTABLE, ids=repr)
def test_snapshot_copies_mutable_values(snapshot, value: Any) -> None:
    kept = snapshot(value)
    assert kept == value
    assert type(kept) is type(value)
    assert kept is not value


def test_snapshot_copies_arrays_and_instances_of_local_classes(snapshot) -> None:
    class Local:
        numbers = np.arange(3)

    local = Local()
    local.numbers = np.arange(3)
    kept = snapshot([local])
    local.numbers[0] = 9
    assert kept[0].numbers.tolist() == [0, 1, 2]


def test_copy_of_a_built_in_method_is_bound_to_the_copy_of_its_object(snapshot) -> None:
    box = Box([])
    box.add = box.held.append
    kept = snapshot(box)
    kept.add(1)
    assert (box.held, kept.held) == ([], [1])


def test_snapshot_copies_a_row_of_a_record_array(snapshot) -> None:
    rows = np.rec.array([(1, 2)], names="x,y")
    kept = snapshot(rows[0])
    rows.x = 9
    assert kept.x == 1


def test_snapshot_returns_an_uncopyable_object_unchanged(snapshot) -> None:
    numbers = iter(range(3))
    generator = (number for number in numbers)
    assert snapshot(generator) is generator


WRAPPERS = [
    *(Box, Slots, SlotsAndDict, Frozen, FrozenSlots, lambda part: Rows([part])),
    *(lambda part: Point(part, 1), lambda part: SimpleNamespace(held=part)),
]
CONTAINERS = [list, tuple, lambda parts: dict(zip(["a", (1, 2), Point(1, 1)], parts))]


@st.composite
def graphs(draw):
    """Return a list of nested values that may share parts, and may contain cycles."""
    nodes = [*IMMUTABLE, {1, (2, 3)}, bytearray(b"a"), [], {}]
    recent = st.integers(-5, -1).map(nodes.__getitem__) | st.integers(0, 9).map(nodes.__getitem__)
    for make in draw(st.lists(st.sampled_from(WRAPPERS + CONTAINERS * 4), max_size=8)):
        nodes.append(make(draw(recent if make in WRAPPERS else st.lists(recent, max_size=3))))
    if draw(st.integers(0, 4)) == 0:
        nodes[len(IMMUTABLE) + 2].append(nodes[-1])
    return nodes[-2:]


def mutable_parts(value, found):
    """Add each mutable object in a value to `found`, by id, and return `found`."""
    if id(value) in found or isinstance(value, Enum | type | np.generic):
        return found
    if isinstance(value, list | dict | set | bytearray | Box | Slots | SimpleNamespace):
        found[id(value)] = value
    parts = value if isinstance(value, list | tuple) else [getattr(value, "held", int)]
    for part in value.values() if isinstance(value, dict) else parts:
        mutable_parts(part, found)
    return found


@pytest.mark.slow
@given(graphs())
def test_snapshot_has_the_same_structure_but_no_mutable_part_of_the_original(value):
    for kept in (snapshots.snapshot(value), snapshots.python_snapshot(value)):
        assert repr(kept) == repr(value)
        originals = mutable_parts(value, {})
        copies = mutable_parts(kept, {})
        assert len(copies) == len(originals)
        assert copies.keys().isdisjoint(originals)


@pytest.mark.slow
@given(graphs(), st.sampled_from([list, tuple]))
def test_compiled_snapshot_shares_the_same_parts_as_python(parts, kind):
    value = kind(parts)
    kept = compiled_snapshot()(value), snapshots.python_snapshot(value)
    assert pickle.dumps([value, kept[0]]) == pickle.dumps([value, kept[1]])


def test_snapshot_preserves_a_part_that_only_the_value_refers_to_twice(snapshot):
    kept = snapshot({"rows": [Box([])] * 2, "pair": ([],) * 2})
    assert kept["rows"][0] is kept["rows"][1]
    assert kept["pair"][0] is kept["pair"][1]


@pytest.mark.slow
@pytest.mark.parametrize("wrap", [lambda part: [part], lambda part: (part,), Box, Frozen, Slots])
def test_snapshot_of_a_very_deep_value_does_not_overflow_the_stack(snapshot, wrap):
    value = innermost = []
    for _ in range(100):
        value = wrap(value)
    assert id(innermost) not in mutable_parts(snapshot(value), {})
    for _ in range(100_000):
        value = wrap(value)
    assert type(snapshot(value)) is type(value)


def test_snapshot_copies_each_shared_part_only_once(snapshot):
    value = []
    for _ in range(30):
        value = [value, value]
    kept = snapshot(value)
    assert kept[0] is kept[1] is not value[0]


class WithState(Box):
    def __getstate__(self):
        return {"held": "from the hook"}


class Registered(Box):
    """A class for which a test registers a function with `copyreg`."""


def test_snapshot_lets_a_class_customize_its_copy(snapshot, monkeypatch):
    monkeypatch.setitem(copyreg.dispatch_table, Registered, lambda _: (Box, ("from the hook",)))
    assert snapshot([WithState([])])[0].held == "from the hook"
    assert snapshot([Registered([])])[0].held == "from the hook"
