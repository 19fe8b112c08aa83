"""The random numbers of tasks follow the generators of their program."""

import random
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from random import gauss

import numpy
import pytest

from mapreduce import Dataset, Job
from mapreduce.engine.usercode.isolation import program_seeds

dice = random.Random(1)
holder = {"generator": numpy.random.default_rng(1)}


async def awaited(_):
    return random.random()


def reseed_holder(seed):
    holder["generator"] = numpy.random.default_rng(seed)


SOURCES = {
    "random": (lambda _: random.random(), random.seed),
    "imported by name": (lambda _: gauss(0, 1), random.seed),
    "async": (awaited, random.seed),
    "numpy": (lambda _: numpy.random.rand(), numpy.random.seed),
    "object": (lambda _: dice.random(), lambda seed: dice.seed(seed)),
    "object of numpy": (lambda _: holder["generator"].random(), reseed_holder),
}


def numbers(dataset, **options):
    return tuple(dataset.collect(**{"runner": "inline"} | options))


@pytest.mark.max_cases(quick=1)
@pytest.mark.parametrize(("draw", "seed"), SOURCES.values(), ids=SOURCES)
def test_repeats_differ_but_a_seed_or_a_dataset_repeats_its_numbers(draw, seed):
    start = Dataset.range(1).map(abs)
    assert numbers(start) == (0,)
    seed(1)
    first, second = start.map(draw), start.map(draw)
    of_first, of_second = numbers(first), numbers(second)
    assert of_first != of_second
    assert numbers(first) == numbers(first.filter(bool)) == of_first
    seed(1)
    assert numbers(start.map(draw)) == of_first
    seed(2)
    assert numbers(start.map(draw)) != of_first


def test_only_generators_from_which_tasks_draw_are_advanced():
    def states():
        return random.getstate(), dice.getstate(), numpy.random.get_state()[2]

    before = states()
    numbers(Dataset.range(2).map(lambda n: n > 5 and dice.random() + random.random()).sample(0.9))
    assert states() == before
    numbers(Dataset.range(1).map(lambda _: dice.random()))
    assert [now == then for now, then in zip(states(), before)] == [True, False, True]


def test_each_run_of_a_job_takes_the_programs_seed():
    job = Job("draws", mapper=lambda _: [(0, random.random())], reducers=0)
    random.seed(1)
    first, second = (list(job.run("range:1", runner="inline")) for _ in range(2))
    random.seed(1)
    assert list(job.run("range:1", runner="inline")) == first != second


def test_generators_with_one_seed_do_not_confuse_their_datasets():
    def noisy():
        generator = random.Random(0)
        return Dataset.range(1).map(lambda _: generator.random())

    one, other = noisy(), noisy()
    drawn = [numbers(dataset) for dataset in (one, other, one, one, other.filter(bool))]
    assert len(set(drawn)) == 1


@pytest.mark.parametrize(
    "compute",
    [
        lambda items, draw: items.mean(draw, runner="inline"),
        lambda items, draw: numbers(items.top(9, draw)),
        lambda items, draw: str(numbers(items.aggregate(None, n="count(*)", x=(draw, "sum")))),
    ],
    ids=["mean", "top", "beside SQL"],
)
@pytest.mark.parametrize("first", [abs, lambda _: random.random()], ids=["plain", "drawing"])
def test_repeats_of_a_summary_differ(compute, first):
    items = Dataset.range(30).map(first)
    assert len({compute(items, lambda _: random.random()) for _ in range(3)}) == 3


def test_jobs_that_run_at_the_same_time_take_different_seeds():
    with ThreadPoolExecutor(1) as other_thread:
        seeds = other_thread.submit(program_seeds.current).result(), program_seeds.current()
        assert seeds[0]["random"] != seeds[1]["random"]


def logged_draw(_):
    with Path("calls").open("a") as file:
        file.write("x")
    return random.random()


@pytest.mark.slow
def test_task_that_draws_is_reused_only_with_its_seed_and_advances_the_program(
    tmp_path, monkeypatch, capsys
):
    monkeypatch.chdir(tmp_path)

    def trial(seed):
        random.seed(seed)
        drawn = Dataset.range(1).map(logged_draw).count_by()
        return numbers(drawn, reuse=True), random.getstate()

    assert trial(1) == trial(1)
    assert Path("calls").read_text() == "x"
    assert trial(2)[0] != trial(1)[0]
    assert "random.seed" in capsys.readouterr().err
