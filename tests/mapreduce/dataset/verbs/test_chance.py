"""`split`, `sample` and `shuffle` treat all items randomly, and keep the results of 0.6.0."""

import itertools
import pickle
from types import SimpleNamespace

import pandas
import pyarrow
import pytest

from mapreduce import Dataset
from mapreduce.dataset.base.draws import Draws
from tests.integration import releases

pytestmark = pytest.mark.slow

SEEDED = """
import dataclasses, datetime, decimal, types
import numpy
from mapreduce import Dataset
from mapreduce.dataset.base.draws import Draws

@dataclasses.dataclass
class Visit:
    when: object

now = datetime.datetime(2024, 5, 6, tzinfo=datetime.UTC)
deep = [[[[[[[[[[decimal.Decimal("1.5")]]]]]]]]]]
box = types.SimpleNamespace
for item in now, deep, Visit(now), {"at": now, "x": numpy.ones(3)}, box(a=box(b=1)), {1.0, "a"}:
    print(Draws("seed", "").of(item))

def nested(item):
    return item, len(str(item))

shuffled = Dataset.range(200, per_task=50).map(nested).shuffle(1, reducers=3).map(nested)
for dataset in (
    shuffled.split([0.5, 0.5])[0],
    shuffled.sample(0.5),
    shuffled.shuffle(2).map(nested, per_task=70).sort().map(nested),
):
    print(dataset.collect(runner="inline"))
"""


@pytest.mark.long
def test_seeds_give_the_results_of_release_0_6(tmp_path, tmp_path_factory):
    (tmp_path / "seeded.py").write_text(SEEDED)
    earlier = releases.earlier(releases.V0_6, tmp_path_factory)
    old, new = (
        release.run(tmp_path, "python", "seeded.py") for release in (earlier, releases.THIS)
    )
    assert old.returncode == new.returncode == 0, old.stderr + new.stderr
    assert new.stdout == old.stdout


def nested(value):
    for _ in range(6):
        value = SimpleNamespace(inner=value)
    return value


def cyclic(number):
    nodes = [SimpleNamespace(data=nested(number)) for _ in range(3)]
    for node in nodes:
        node.neighbours = nodes
    return nodes[0]


@pytest.mark.parametrize(
    "make",
    [
        lambda n: pandas.DataFrame({"price": [n, 0.5]}),
        lambda n: {"window": pandas.DataFrame({"word": [str(n), None]})},
        lambda n: ("id", pandas.Series([str(n)], dtype="category")),
        lambda n: pandas.Series([1], index=[n]),
        lambda n: pyarrow.table({"n": range(20)}).slice(n, 1),
        nested,
        cyclic,
    ],
)
def test_random_draw_for_nested_item_depends_on_its_content(make):
    draw = Draws("seed", "").of_value
    items = list(map(make, range(20)))
    numbers = list(map(draw, items))
    assert len(set(numbers)) == len(items)
    assert list(map(draw, pickle.loads(pickle.dumps(items)))) == numbers


def test_random_draw_for_data_frame_ignores_memory_layout():
    draw = Draws("seed", "").of_value
    at_once = pandas.DataFrame({"a": [1], "b": [2]})
    assert draw(at_once) == draw(pandas.DataFrame({"a": [1]}).assign(b=2))


@pytest.mark.parametrize("reducers", ["auto", 1, 3])
def test_shuffle_separates_equal_items_from_different_tasks(reducers):
    copies = Dataset.range(600, per_task=300).map(lambda n: n % 300)
    items = copies.shuffle(reducers=reducers).collect(runner="inline")
    assert sorted(items) == sorted([*range(300)] * 2)
    assert sum(a == b for a, b in itertools.pairwise(items)) < 10
    assert 120 < len(set(items[:300]) & set(items[300:])) < 180


def test_second_pass_of_shuffle_runs_after_a_reused_first_pass(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    shuffled = Dataset.range(100, per_task=50).shuffle(reducers=3)
    numbers = shuffled.collect(runner="inline", reuse=True)
    assert shuffled.map(str).collect(runner="inline", reuse=True) == list(map(str, numbers))
