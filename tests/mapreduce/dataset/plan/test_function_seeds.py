"""A function's random numbers depend on its input, but not on the operations that follow it."""

import functools
import random
from collections import UserDict
from dataclasses import dataclass, field
from pathlib import Path

import numpy
import pytest

from mapreduce import Dataset
from mapreduce.engine.usercode.isolation.named_generators import NamedGenerators
from mapreduce.engine.usercode.shipping import loading
from tests.mapreduce.engine.usercode.isolation.task_runner import with_seed

pytestmark = pytest.mark.slow

OWN_GENERATOR = numpy.random.default_rng(1)
COUNT = 40


def collected(dataset):
    return dataset.collect(runner="inline")


def draw():
    return random.random() + numpy.random.random() + OWN_GENERATOR.random()


def with_number(n):
    return {"n": n, "x": draw()}


def with_number_late(n):
    return {"n": n, "x": draw() if n % 10 == 9 else 0}


def yielding(n):
    yield with_number(n)


def yielding_late(n):
    yield from [{"n": n, "x": 0}] * 5
    if n % 4 == 3:
        yield with_number(n)


def for_batch(batch):
    return list(map(with_number, batch))


def for_frame(frame):
    return frame.assign(n=frame["value"], x=[draw() for _ in frame["value"]])


NUMBERS = Dataset.from_items(range(COUNT), per_task=COUNT // 2).map(int)
DRAWING = {
    "map": NUMBERS.map(with_number),
    "retries": NUMBERS.map(with_number, retries=1),
    "generator": NUMBERS.flat_map(yielding),
    "batch": NUMBERS.map_batches(for_batch, size=3),
    "frame": NUMBERS.map_batches(for_frame, size=3, format="pandas"),
    "pairs": NUMBERS.map(lambda n: (n, n)).map_groups(lambda n, values: [with_number(n)]),
    "group": NUMBERS.map(lambda n: {"n": n}).map_groups(lambda n, rows: [with_number(n)], by="n"),
}


def is_low(row):
    return row["x"] < 1.5


def is_high(row):
    return not is_low(row)


def with_noise(row):
    return row | {"noise": draw()}


def numbers_in(*datasets):
    return sorted((row["n"], row["x"]) for dataset in datasets for row in collected(dataset))


@pytest.mark.max_cases(slow=2)
@pytest.mark.parametrize("rows", [*DRAWING.values(), NUMBERS.map(with_number_late)])
def test_opposite_filters_divide_the_same_rows(rows):
    assert numbers_in(rows.filter(is_low), rows.filter(is_high)) == numbers_in(rows)


@pytest.mark.max_cases(slow=4)
@pytest.mark.parametrize("name", DRAWING)
def test_later_function_that_draws_changes_no_earlier_number_and_repeats_none(name):
    noisy = collected(DRAWING[name].map(with_noise))
    assert sorted((row["n"], row["x"]) for row in noisy) == numbers_in(DRAWING[name])
    assert len({row[field] for row in noisy for field in ("x", "noise")}) == 2 * COUNT


def test_key_function_that_draws_changes_no_earlier_number_and_draws_anew_in_each_pipeline():
    rows = Dataset.range(COUNT, per_task=COUNT).map(with_number)
    before = numbers_in(rows)
    first, second = (rows.sort(lambda _: draw()) for _ in range(2))
    assert collected(first) != collected(second)
    assert numbers_in(first) == numbers_in(second) == before


def test_generator_has_its_own_numbers_even_if_it_first_yields_without_drawing():
    rows = NUMBERS.flat_map(yielding_late)
    assert numbers_in(rows.map(with_noise)) == numbers_in(rows)


class Noise:
    def __init__(self):
        self.generator = random.Random(3)

    def __call__(self):
        return self.sample()

    def sample(self):
        return self.generator.random()


@dataclass(slots=True)
class NoiseInSlot:
    generator: random.Random

    def __call__(self):
        return self.generator.random()


def importing_itself():
    import random

    return random.random()


def rarely(source):
    return lambda row: row | {"rare": source() if row["n"] % 10 == 9 else 0}


TABLE = [{str(column): row + column / 100 for column in range(30)} for row in range(40)]
RARE_SOURCES = {
    "beside a table": lambda: TABLE and draw(),
    "helper": draw,
    "method of random": random.random,
    "method of numpy": numpy.random.random,
    "partial": functools.partial(random.gauss, 0, 1),
    "object": Noise(),
    "slots": NoiseInSlot(random.Random(4)),
    "import": importing_itself,
}


@pytest.mark.max_cases(slow=2)
@pytest.mark.parametrize("name", RARE_SOURCES)
def test_function_that_draws_rarely_has_its_own_numbers(name):
    source = RARE_SOURCES[name]
    always = NUMBERS.map(lambda n: {"n": n, "x": source()})
    assert numbers_in(always.map(rarely(source))) == numbers_in(always)

    rare = NUMBERS.map(lambda n: {"n": n}).map(rarely(source))
    noisy = collected(rare.map(lambda row: row | {"x": source()}))
    assert [row["rare"] for row in noisy] == [row["rare"] for row in collected(rare)]


class RareNoise:
    def __call__(self, rows):
        return [row | {"rare": self.sample() if row["n"] % 10 == 9 else 0} for row in rows]

    def sample(self):
        return draw()


def test_class_that_draws_rarely_has_its_own_numbers():
    always = NUMBERS.map(lambda n: {"n": n, "x": draw()})
    assert numbers_in(always.map_batches(RareNoise, size=1)) == numbers_in(always)


def test_generator_is_found_in_a_module_that_was_sent_by_value():
    module = loading.make_module({"__name__": "sent_helpers", "sent_draw": draw})
    assert random in NamedGenerators(lambda: module.sent_draw())


def test_search_for_generators_does_not_resolve_a_proxy():
    class Proxy:
        @property
        def __dict__(self):
            raise RuntimeError("the proxy is not bound")

    proxy = Proxy()
    assert random not in NamedGenerators(lambda: proxy)


def test_program_may_patch_a_function_of_random(monkeypatch):
    monkeypatch.setattr(random, "choice", min)
    monkeypatch.setattr(numpy.random, "choice", lambda options: options[0])
    assert set(collected(NUMBERS.map(lambda n: 1))) == {1}


def test_second_function_keeps_its_numbers_before_a_third():
    def again(row):
        return row | {"third": draw()}

    noisy = DRAWING["map"].map(with_noise)
    expected = [row["noise"] for row in collected(noisy)]
    assert [row["noise"] for row in collected(noisy.map(again))] == expected


def test_function_that_seeds_a_generator_draws_the_numbers_of_that_seed():
    def seeded(row):
        random.seed(7)
        return random.random()

    assert collected(DRAWING["map"].map(seeded)) == [random.Random(7).random()] * COUNT


def test_other_lambdas_draw_other_numbers():
    functions = lambda n: (draw(), 170), lambda n: (draw(), 9), lambda n: (draw(), n.real)
    numbers = [number for f in functions for number, _ in collected(NUMBERS.map(f))]
    assert len(set(numbers)) == 3 * COUNT


def test_lambdas_that_differ_in_a_generator_expression_draw_other_numbers():
    narrow = NUMBERS.map(lambda n: sum(random.gauss(0, 1) for _ in range(3)))
    wide = NUMBERS.map(lambda n: sum(random.gauss(0, 2) for _ in range(3)))
    assert {2 * number for number in collected(narrow)}.isdisjoint(collected(wide))


@pytest.mark.parametrize("first_drawing", [0, 9])
def test_each_round_of_a_loop_draws_other_numbers_for_the_same_items(first_drawing):
    def step(pair):
        return pair[0], draw() if pair[0] >= first_drawing else 0

    state = Dataset.from_items([(n, 0) for n in range(10)], per_task=10)
    rounds = set()
    for _ in range(3):
        stepped = state.map(step)
        rounds.add(collected(stepped)[-1])
        state = stepped.map_values(lambda number: 0).persist(runner="inline")
    assert len(rounds) == 3


@dataclass
class Scenario:
    rate: float


def from_file(rate):
    Path("rates.csv").write_text(f"trial,rate\n1,{rate}\n")
    return Dataset.read("rates.csv")


def persisted(item):
    return Dataset.from_items([item]).persist(runner="inline")


EQUAL_SIZES = {
    "file": lambda rate: from_file(rate).map(lambda row: draw()),
    "second function": lambda rate: from_file(rate).map(len).map(lambda size: draw()),
    "reducer": lambda rate: from_file(rate).group_by("rate").map(lambda group: draw()),
    "persisted": lambda rate: persisted(rate).map(lambda rate: draw()),
    "dataclass": lambda rate: persisted(Scenario(rate)).map(lambda scenario: draw()),
    "array": lambda rate: persisted(numpy.array([numpy.nan, rate])).map(lambda rates: draw()),
    **{
        name: lambda rate, name=name: from_file(rate).map_batches(
            lambda batch: {"x": [draw()]}, format=name
        )
        for name in ("arrow", "pandas", "numpy")
    },
}


@pytest.mark.max_cases(slow=3)
@pytest.mark.parametrize("name", EQUAL_SIZES)
def test_files_of_equal_size_draw_other_numbers(name, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    state = OWN_GENERATOR.bit_generator.state

    def numbers(rate):
        OWN_GENERATOR.bit_generator.state = state
        return with_seed(EQUAL_SIZES[name](rate))

    low, again, high = map(numbers, (0.25, 0.25, 0.75))
    assert low == again != high


@pytest.mark.spawns
def test_numbers_do_not_depend_on_whether_numpy_was_imported_before_the_call():
    def importing(n):
        import numpy.random

        return numpy.random.random()

    numbers = Dataset.from_items(range(4), per_task=2).map(importing)
    assert numbers.collect(processes=1) == collected(numbers)


class RemoteFiles(UserDict):
    def __getitem__(self, name):
        raise ConnectionError(name)


def test_seed_loads_no_value_of_a_lazy_mapping():
    assert collected(Dataset.from_items([RemoteFiles(picture=b"")]).map(len)) == [1]


@dataclass
class Trial:
    rate: float
    outcome: float = field(init=False)


def test_item_may_have_a_field_that_is_not_set_yet():
    assert collected(Dataset.from_items([Trial(0.5)]).map(lambda trial: trial.rate)) == [0.5]
