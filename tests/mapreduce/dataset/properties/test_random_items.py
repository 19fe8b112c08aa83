"""Random pipelines whose functions mutate their items match the same operations on lists.

The pipelines use every kind of item, and run under every plan that can be forced. The reference
lists are deep-copied after each operation.
"""

import copy
import dataclasses
import itertools
import random
from collections import Counter, namedtuple
from typing import Any, NamedTuple

import attrs
import msgspec
import numpy
import pyarrow
import pyarrow.parquet
import pydantic
import pytest

from mapreduce import Dataset
from tests.support import lengths

INLINE = {"runner": "inline"}
SCHEMA = pyarrow.schema({"id": "int16", "marks": pyarrow.list_(pyarrow.float32())})


@dataclasses.dataclass
class Data:
    id: int
    marks: list


@attrs.define
class Attrs:
    id: int
    marks: list


class Model(pydantic.BaseModel):
    id: int
    marks: list


class Struct(msgspec.Struct):
    id: int
    marks: list


Named = namedtuple("Named", "id marks")


def with_array(id, marks):
    return {"id": id, "marks": marks, "pixels": numpy.full((2, 3), id, "float32")}


KINDS = [dict, Named, Data, Attrs, Model, Struct, with_array, "parquet"]


def field(item, name):
    return item[name] if isinstance(item, dict) else getattr(item, name)


def content(item):
    """Return an item's fields and type as a value that can be compared and sorted."""
    pixels = item.get("pixels") if isinstance(item, dict) else None
    array = () if pixels is None else (pixels.dtype.name, pixels.shape, *pixels.flat)
    return field(item, "id"), tuple(field(item, "marks")), type(item).__name__, array


def marked(item, mark=0.5):
    field(item, "marks").append(mark)
    return item


def twice(item):
    yield marked(item, 1.0)
    yield marked(item, 2.0)


def keyed(item):
    return field(item, "id") % 4, item


def merged(pair):
    left, right = pair[1]
    return marked(left, float(len(field(marked(right), "marks"))))


class Plan(NamedTuple):
    between: str
    broadcast: bool
    per_task: int

    def passed_on(self, dataset):
        if self.between == "stored":
            return dataset.filter(lambda _: True, cpus=1).filter(lambda _: True, memory=1 << 20)
        return dataset.persist(**INLINE) if self.between == "persisted" else dataset


PLANS = [Plan("fused", True, 99), Plan("fused", False, 2), Plan("stored", True, 2)]
PLANS.append(Plan("persisted", False, 99))


def copies(items):
    return [copy.deepcopy(item) for item in items]


def joined(items):
    both = itertools.product(map(keyed, items), map(keyed, items[:3]))
    pairs = ((key, (left, right)) for (key, left), (other, right) in both if key == other)
    return sorted((merged((key, copies(sides))) for key, sides in pairs), key=content)


def join(dataset, plan):
    sides = dataset.map(keyed), dataset.limit(3).map(keyed)
    return sides[0].join(sides[1], broadcast=plan.broadcast).map(merged).sort(content)


def by_groups(dataset, _):
    return dataset.map(keyed).map_groups(lambda _, items: map(marked, items)).sort(content)


def by_index(pair):
    return marked(pair[0], float(pair[1]))


OPERATIONS = [
    (lambda d, _: d.map(marked), lambda items: map(marked, items)),
    (lambda d, _: d.flat_map(twice), lambda items: (one for x in items for one in twice(x))),
    (lambda d, _: d.filter(lambda x: content(marked(x))[0] % 3),
     lambda items: (x for x in map(marked, items) if content(x)[0] % 3)),
    (lambda d, _: d.map_batches(lambda xs: [*map(marked, xs)], size=3),
     lambda items: map(marked, items)),
    (lambda d, _: d.union(d.map(marked)), lambda items: [*copies(items), *map(marked, items)]),
    (lambda d, _: d.top(5, content), lambda items: sorted(items, key=content, reverse=True)[:5]),
    (lambda d, _: d.shuffle().sort(content), lambda items: sorted(items, key=content)),
    (lambda d, _: d.repartition(3), list),
    (lambda d, _: d.zip_with_index().map(by_index),
     lambda items: map(by_index, zip(items, itertools.count()))),
    (by_groups, lambda items: sorted(map(marked, items), key=content)),
    (join, joined),
]  # fmt: skip
"""Pairs of equivalent functions: the first takes a dataset and a plan, the second a list."""


def source(kind, plan, folder):
    rows = [{"id": id, "marks": [0.25] * (id % 2)} for id in range(6)]
    if kind != "parquet":
        items = [kind(**row) for row in rows]
        return Dataset.from_items(copies(items), per_task=plan.per_task), items
    folder.mkdir()
    for start in range(0, len(rows), plan.per_task):
        table = pyarrow.Table.from_pylist(rows[start : start + plan.per_task], SCHEMA)
        pyarrow.parquet.write_table(table, folder / f"{start}.parquet")
    return Dataset.read(folder), rows


@pytest.mark.max_cases(slow=3)
@pytest.mark.parametrize("seed", lengths.first(range(3 * len(KINDS)), in_ci=len(KINDS)))
def test_mutating_pipeline_matches_list_operations_under_every_plan(seed, tmp_path):
    kind, operations = KINDS[seed % len(KINDS)], random.Random(seed).sample(OPERATIONS, 4)
    for number, plan in enumerate(PLANS):
        dataset, items = source(kind, plan, tmp_path / f"in{number}")
        for on_dataset, on_list in operations:
            dataset, items = plan.passed_on(on_dataset(dataset, plan)), copies(on_list(items))
        options = {"combine_files": plan.per_task > 2, **INLINE}
        assert [*map(content, dataset.collect(**options))] == [*map(content, items)], plan
        dataset.write(tmp_path / f"{number}.parquet", **options)
        written = pyarrow.parquet.read_table(tmp_path / f"{number}.parquet").select(SCHEMA.names)
        rows = [{name: field(item, name) for name in SCHEMA.names} for item in items]
        assert written == pyarrow.Table.from_pylist(rows, SCHEMA if kind == "parquet" else None)


@attrs.frozen
class AttrsKey:
    name: Any


class StructKey(msgspec.Struct, frozen=True):
    name: Any


class ModelKey(pydantic.BaseModel, frozen=True):
    name: Any


class OwnKey:
    def __init__(self, name):
        self.name = name

    def __eq__(self, other):
        return self.name == other.name

    def __hash__(self):
        return hash(self.name)


@pytest.mark.slow
@lengths.each(kind=[AttrsKey, StructKey, ModelKey, OwnKey], per_task=[1, 99])
def test_count_by_accepts_keys_without_an_ordering(kind, per_task):
    names = ["bx", b"x", None, 1, 1.0, (1, "a"), "bx", None]
    keys = Dataset.from_items(names, per_task=per_task).map(lambda name: kind(name=name))
    counts = keys.count_by(reducers=2).collect(**INLINE)
    assert len(counts) == 5
    assert dict(counts) == Counter(kind(name=name) for name in names)


@attrs.frozen(slots=False, cache_hash=True)
class Name:
    text: str = attrs.field(eq=str.lower)
    note: int = attrs.field(eq=False)


class Size(pydantic.BaseModel, frozen=True):
    unit: str = "m"


@pytest.mark.max_cases(quick=1)
@pytest.mark.parametrize("keys", [[Name("a", 1), Name("A", 2)], [Size(), Size(unit="m")]])
def test_keys_are_grouped_by_the_equality_of_their_class(keys):
    counts = Dataset.from_items(keys, per_task=1).count_by(reducers=7).collect(**INLINE)
    assert counts == list(Counter(keys).items())
