"""Other items draw other random numbers, and the same items draw the same numbers."""

import random
from pathlib import Path

import msgspec
import numpy
import pytest

from mapreduce import Dataset
from mapreduce.engine.plan import plan_version
from mapreduce.runners.local import inline
from tests.mapreduce.engine.usercode.isolation.task_runner import with_seed


def draw(item):
    return random.random(), numpy.random.random()


def rates(rate):
    return Dataset.from_items([{"trial": trial, "rate": rate} for trial in range(4)])


def from_file(rate):
    Path("trials.txt").write_text(f"{rate / 3}\n")
    return Dataset.read("trials.txt")


PIPELINES = {
    "map": lambda rate: rates(rate).map(draw),
    "portions": lambda rate: rates(rate).map(draw, per_task=1),
    "reducer": lambda rate: rates(rate).group_by("trial").map(draw),
    "later reducer": lambda rate: rates(rate).shuffle().group_by("trial").map(draw),
    "reducer of a file": lambda rate: from_file(rate).group_by(len).map(draw),
    "file": lambda rate: from_file(rate).map(draw),
}


@pytest.fixture(autouse=True)
def in_empty_folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)


@pytest.mark.max_cases(quick=1)
@pytest.mark.parametrize("name", PIPELINES)
def test_numbers_depend_on_the_items(name):
    low, again, high = (with_seed(PIPELINES[name](r)) for r in (0.25, 0.25, 0.75))
    assert low == again
    assert set(numpy.ravel(low)).isdisjoint(numpy.ravel(high))


@pytest.mark.max_cases(slow=1)
@pytest.mark.slow
@pytest.mark.parametrize("name", PIPELINES)
def test_runners_draw_the_same_numbers(name):
    numbers = PIPELINES[name](0.25)
    assert numbers.collect(processes=1) == numbers.collect(runner="inline")


def test_task_keeps_its_numbers_if_only_other_items_change():
    def first_of(items):
        return with_seed(Dataset.from_items(items, per_task=1).map(draw))[0]

    assert first_of(["a"]) == first_of(["a", "b"])


@pytest.mark.slow
def test_later_operations_without_a_function_do_not_change_the_numbers():
    rows = Dataset.range(40).map(lambda n: {"n": n, "x": random.random()})
    expected = rows.collect(runner="inline")
    low, high = (rows.filter(f"x {sign} 0.5").collect(runner="inline") for sign in ("<", ">="))
    assert sorted(low + high, key=lambda row: row["n"]) == expected
    assert rows.sort("n").collect(runner="inline") == expected


def test_other_functions_draw_other_numbers():
    def draw_again(item):
        return draw(item)

    parsed = Dataset.range(4).map(str)
    first, second = (with_seed(parsed.map(f)) for f in (draw, draw_again))
    assert set(numpy.ravel(first)).isdisjoint(numpy.ravel(second))


def test_job_of_plan_version_4_keeps_its_seeds_and_may_draw_before_a_split():
    def numbers(rate):
        job = rates(rate).map(draw).split([1.0])[0].to_job()
        spec, code = job._pickled(output=f"out-{rate}", as_objects=True)
        old = msgspec.structs.replace(spec.code, pipeline={plan_version.KEY: "4"})
        steps = tuple(msgspec.structs.replace(step, seeds={}) for step in spec.steps)
        return list(inline.run(msgspec.structs.replace(spec, code=old, steps=steps), code))

    assert numbers(0.25) == numbers(0.75)
