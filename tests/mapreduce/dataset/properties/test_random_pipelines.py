"""Random pipelines with forks and joins match the same operations on Python lists."""

import functools
import itertools
import json
import operator
import random
import statistics
from collections import Counter
from collections.abc import Callable
from pathlib import Path
from typing import Any, NamedTuple

import pytest

from mapreduce import Dataset
from mapreduce.dataset.base import retries
from tests.mapreduce.odd_keys import Book, Product, Version
from tests.support import lengths

MAX_ITEMS = 400


class Both(NamedTuple):
    """A dataset of numbers and its expected items, whose order matters only if `is_ordered`."""

    dataset: Dataset[int]
    numbers: list[int]
    is_ordered: bool = True

    def keyed(self, keys: int) -> tuple[Dataset[tuple[int, int]], list[tuple[int, int]]]:
        return self.dataset.map(lambda n: (n % keys, n)), [(n % keys, n) for n in self.numbers]


def number_of(item: Any) -> int:
    """Hash an item to a small number that depends on its parts, their types and their order."""
    return int.from_bytes(repr(item).encode()) % 1009


def of_items(dataset: Dataset[Any], items: Any) -> Both:
    return Both(dataset.map(number_of), list(map(number_of, items)), is_ordered=False)


def grouped(pairs: Any) -> dict[int, list[Any]]:
    groups: dict[int, list[Any]] = {}
    for key, value in pairs:
        groups.setdefault(key, []).append(value)
    return groups


def reducers(draw: random.Random) -> Any:
    return draw.choice(["auto", 1, 3])


def source(draw: random.Random, folder: Path) -> Both:
    count = draw.choice([0, 1, 7, 40, 40, 40])
    numbers = [draw.randrange(30) for _ in range(count)]
    path = folder / f"{draw.random()}.jsonl"
    path.write_text("".join(f"{json.dumps(n)}\n" for n in numbers))
    return draw.choice(
        [
            Both(Dataset.range(count, per_task=15), list(range(count))),
            Both(Dataset.from_items(numbers, per_task=15), numbers),
            Both(Dataset.read(path), numbers),
        ]
    )


# Random operations, which each receive the random generator and two earlier results --------------


def item_by_item(draw: random.Random, one: Both, _: Both) -> Both:
    k, (dataset, numbers, is_ordered) = draw.randint(2, 4), one

    def repeated(n):
        yield from [n] * (n % k)

    def doubled(table):
        return {"value": [2 * n for n in table["value"].to_pylist()]}

    how = {"per_task": draw.choice([None, None, k, 11])}
    in_tables = dataset.map_batches(doubled, size=k, format="arrow", **how)
    dataset, numbers = draw.choice(
        [
            (dataset.map(lambda n: n // k, **how), [n // k for n in numbers]),
            (dataset.filter(lambda n: n % k, **how), [n for n in numbers if n % k]),
            (dataset.flat_map(repeated, **how), [m for n in numbers for m in repeated(n)]),
            (
                dataset.map_batches(lambda ns: [-n for n in ns], size=k, **how),
                [-n for n in numbers],
            ),
            (in_tables.map(operator.itemgetter("value")), [2 * n for n in numbers]),
            (dataset.map(abs, cpus=1, **how), list(map(abs, numbers))),
            (dataset.sample(1), numbers),
        ]
    )
    return Both(dataset, numbers, is_ordered)


def union(_: random.Random, one: Both, other: Both) -> Both:
    is_ordered = one.is_ordered and other.is_ordered
    return Both(one.dataset.union(other.dataset), one.numbers + other.numbers, is_ordered)


def group(draw: random.Random, one: Both, _: Both) -> Both:
    keys, tasks = draw.randint(1, 9), reducers(draw)
    dataset, pairs = one.keyed(keys)
    arranged = list if one.is_ordered else sorted
    by_function = one.dataset.group_by(lambda n: n % keys, reducers=tasks)
    by_key = dataset.group_by_key(reducers=tasks)
    streamed = dataset.map_groups(lambda k, ns: [(k, list(ns))], sort=True, reducers=tasks)
    in_portions = dataset.map_groups(
        lambda k, pairs: [(k, [n for _, n in pairs])], by="key", reducers=tasks, per_task=2
    )
    dataset, arranged = draw.choice(
        [
            *((own.map_values(arranged), arranged) for own in (by_function, by_key, in_portions)),
            (streamed, sorted),
        ]
    )
    return of_items(dataset, ((key, arranged(ns)) for key, ns in grouped(pairs).items()))


def reduce(draw: random.Random, one: Both, _: Both) -> Both:
    dataset, pairs = one.keyed(draw.randint(1, 9))
    functions: dict[Any, Any] = {"sum": sum, "min": min, "max": max, "count": len}
    functions |= {"mean": statistics.fmean, operator.add: sum, max: max}
    if one.is_ordered:
        functions |= {"list": list, (lambda _, later: later): operator.itemgetter(-1)}
    given, of_list = draw.choice(list(functions.items()))
    reduced = dataset.reduce_by_key(given, reducers=reducers(draw))
    return of_items(reduced, ((key, of_list(ns)) for key, ns in grouped(pairs).items()))


def count_by(draw: random.Random, one: Both, _: Both) -> Both:
    key = draw.choice([None, lambda n: str(n % 5)])
    counts = Counter(map(key, one.numbers) if key else one.numbers)
    return of_items(one.dataset.count_by(key, reducers=reducers(draw)), counts.items())


def distinct(draw: random.Random, one: Both, _: Both) -> Both:
    if not one.is_ordered or draw.random() < 0.5:
        return of_items(one.dataset.distinct(reducers=reducers(draw)), set(one.numbers))
    firsts = (ns[0] for ns in grouped(one.keyed(5)[1]).values())
    return of_items(one.dataset.distinct(lambda n: n % 5, reducers=reducers(draw)), firsts)


def sort(draw: random.Random, one: Both, _: Both) -> Both:
    key = draw.choice([None, operator.neg, *[lambda n: n % 4] * one.is_ordered])
    reverse, count = draw.random() < 0.5, draw.randint(0, 12)
    if draw.random() < 0.4:
        return Both(one.dataset.top(count, key), sorted(one.numbers, key=key, reverse=True)[:count])
    dataset = one.dataset.sort(key, reverse=reverse, reducers=reducers(draw))
    return Both(dataset, sorted(one.numbers, key=key, reverse=reverse))


def join(draw: random.Random, one: Both, other: Both) -> Both:
    (left, lefts), (right, rights) = (
        one.keyed(draw.randint(5, 30)),
        other.keyed(draw.randint(5, 30)),
    )
    how: Any = draw.choice(["inner", "left", "outer"])
    broadcast = draw.choice([None, False, how != "outer"])
    rows: list[Any] = [(k, (v, w)) for (k, v), (j, w) in itertools.product(lefts, rights) if k == j]
    if how != "inner":
        rows += [(k, (v, None)) for k, v in lefts if k not in dict(rights)]
    if how == "outer":
        rows += [(k, (None, w)) for k, w in rights if k not in dict(lefts)]
    return of_items(left.join(right, how, broadcast=broadcast, reducers=reducers(draw)), rows)


def derived_join(draw: random.Random, one: Both, other: Both) -> Both:
    (left, lefts), (right, rights) = one.keyed(11), other.keyed(draw.randint(5, 30))
    how: Any = draw.choice(["right", "semi", "anti"])
    broadcast = draw.choice([None, False, how != "right"])
    if how == "right":
        rows = [(k, (v, w)) for k, w in rights for v in grouped(lefts).get(k, [None])]
    else:
        rows = [(k, v) for k, v in lefts if (k in dict(rights)) == (how == "semi")]
    return of_items(left.join(right, how, broadcast=broadcast, reducers=reducers(draw)), rows)


def aggregate(draw: random.Random, one: Both, _: Both) -> Both:
    dataset, pairs = one.keyed(draw.randint(1, 9))
    folds = {"count": len, "sum": sum, "mean": statistics.fmean, "min": min, "max": max}
    wanted = {name: ("value", name) for name in folds}
    groups = grouped(pairs).items()
    rows = ({"key": key} | {name: of(ns) for name, of in folds.items()} for key, ns in groups)
    return of_items(dataset.aggregate("key", reducers=reducers(draw), **wanted), rows)


def rearrange(draw: random.Random, one: Both, _: Both) -> Both:
    if one.is_ordered and draw.random() < 0.5:
        count = draw.randint(0, 30)
        return Both(one.dataset.limit(count), one.numbers[:count])
    first, *others = one.dataset.split([0.5, 0.2, 0.3], seed=draw.randrange(9))
    same_items = draw.choice([first.union(*others), one.dataset.shuffle(reducers=reducers(draw))])
    return Both(same_items, one.numbers, is_ordered=False)


def persist(_: random.Random, one: Both, __: Both) -> Both:
    return one._replace(dataset=one.dataset.persist(runner="inline"))


Operations = list[Callable[[random.Random, Both, Both], Both]]
OPERATIONS: Operations = [
    *(item_by_item, item_by_item, union, group, reduce, count_by, distinct, sort),
    *(join, join, derived_join, aggregate, rearrange, rearrange, persist),
]


def pipeline(draw: random.Random, folder: Path, operations: Operations) -> Both:
    made = [source(draw, folder), source(draw, folder)]
    for _ in range(draw.randint(1, 7)):
        result = draw.choice(operations)(draw, made[-1], draw.choice(made))
        if len(result.numbers) <= MAX_ITEMS:
            made.append(result)
    return made[-1]


@pytest.mark.max_cases(slow=5)
@pytest.mark.parametrize("seed", lengths.first(range(90), quick=1, in_ci=20))
def test_a_pipeline_equals_the_same_operations_on_lists(seed: int, tmp_path: Path) -> None:
    draw = random.Random(seed)
    dataset, numbers, is_ordered = pipeline(draw, tmp_path, OPERATIONS)
    dataset.explain()  # pytest shows the plan if the test fails
    options: dict[str, Any] = {"runner": "inline", "split_bytes": draw.choice([None, 60])}
    arranged = functools.partial(sorted, key=(lambda _: 0) if is_ordered else None)
    collected = dataset.collect(**options)
    assert arranged(collected) == arranged(numbers)
    if seed % 3 == 0:
        assert dataset.count(**options) == len(numbers)
    else:
        count = draw.randint(0, 50)
        assert dataset.take(count, **options) == collected[:count]


def boundary_dependent(draw: random.Random, one: Both, _: Both) -> Both:
    """Apply an operation whose result depends on task boundaries, so no list can predict it."""
    size, needs = draw.randint(2, 9), draw.choice([{}, {"cpus": 1}, {"memory": 1 << 20}])

    def summed(numbers):
        return [number + sum(numbers) for number in numbers]

    batches = one.dataset.map_batches(summed, size=size, per_task=draw.choice([None, 10]), **needs)
    return one._replace(dataset=draw.choice([batches, batches, one.dataset.sample(0.7)]))


@pytest.mark.slow
@pytest.mark.parametrize("seed", lengths.first(range(60), quick=1, in_ci=8))
def test_take_returns_a_prefix_of_collect(seed: int, tmp_path: Path) -> None:
    draw = random.Random(seed)
    operations = [*[boundary_dependent] * 6, *[item_by_item, union] * 2, sort, join]
    dataset = pipeline(draw, tmp_path, operations).dataset
    dataset.explain()
    options: dict[str, Any] = {"runner": "inline", "split_bytes": draw.choice([None, 60, 200])}
    collected = dataset.collect(**options)
    for count in draw.randint(0, 5), draw.randint(0, len(collected) + 1):
        assert dataset.take(count, **options) == collected[:count]


# Results are independent of spills and of the join method ----------------------------------------

ODD_KEYS: list[Callable[[int], Any]] = [
    lambda n: Product(n % 11, n % 11 % 2),
    lambda n: ((Book if n % 2 else Product)(n % 3, 0), (float if n % 5 else int)(n % 4)),
    lambda n: (float if n % 2 else int)(n % 11),
    lambda n: (Version._make if n % 2 else tuple)([n % 5, n % 3]),
]
"""Functions that make keys which tie in sort order, or are equal although their types differ."""


@pytest.mark.parametrize("seed", lengths.first(range(16), quick=0, in_ci=4))
def test_results_do_not_depend_on_spills_or_the_join_method(seed: int, tmp_path: Path) -> None:
    draw = random.Random(seed)
    key_of = ODD_KEYS[seed % len(ODD_KEYS)]
    filler = Both(Dataset.range(100, per_task=20), list(range(100)))
    dataset, numbers, _ = union(draw, pipeline(draw, tmp_path, OPERATIONS), filler)
    left = dataset.persist(runner="inline").map(lambda n: (key_of(n), f"{n:30000}"))
    rights = [(key_of(n), n) for n in draw.sample(range(100), 9)]
    right = Dataset.from_items(rights, per_task=5)
    sums = {key: sum(ns) for key, ns in grouped((key_of(n), n) for n in numbers).items()}
    matches = [(key_of(n), (n, m)) for n in numbers for key, m in rights if key == key_of(n)]

    for memory_bytes in 1 << 20, 1 << 28:
        options: dict[str, Any] = {"runner": "inline", "memory_bytes": memory_bytes}
        summed = left.map_groups(lambda key, texts: [(key, sum(map(int, texts)))], reducers=1)
        result = summed.to_job(memory_bytes=memory_bytes).run(runner="inline")
        assert bool(result.counters.get("spills")) == (memory_bytes == 1 << 20)
        assert Counter(iter(result)) == Counter(sums.items())
        for broadcast in True, False:
            joined = left.join(right, broadcast=broadcast, reducers=1)
            rows = joined.map_values(lambda both: (int(both[0]), both[1])).collect(**options)
            assert sorted(map(repr, rows)) == sorted(map(repr, matches))


# Pipelines with failing user functions -----------------------------------------------------------


def with_failures(draw: random.Random, both: Both, bad: set[int], **options: Any) -> Both:
    """Apply a function that always fails for `bad`, and up to `retries` times for other numbers."""
    flakiness = {n: draw.randint(0, options.get("retries", 0)) for n in sorted(set(both.numbers))}
    tries: Counter[int] = Counter()

    def check(n):
        tries[n] += 1
        if n in bad or tries[n] <= flakiness[n]:
            raise ValueError(n)
        return n

    def yield_and_check(n):
        yield n
        check(n)

    method, function = draw.choice(
        [
            ("map", check),
            ("map_values", check),
            ("filter", lambda n: check(n) == n),
            ("flat_map", yield_and_check),
            ("map_batches", lambda batch: map(check, batch)),
        ]
    )

    async def awaited(argument):
        return function(argument)

    dataset = both.keyed(3)[0] if method == "map_values" else both.dataset
    options["per_task"] = draw.choice([None, None, 11])
    dataset = getattr(dataset, method)(draw.choice([function, awaited]), **options)
    if method == "map_values":
        dataset = dataset.map(operator.itemgetter(1))
    return Both(dataset, [n for n in both.numbers if n not in bad], both.is_ordered)


def some_but_not_all(draw: random.Random, numbers: list[int]) -> set[int]:
    candidates = sorted(set(numbers))[1:]
    return set(draw.sample(candidates, min(2, len(candidates))))


def rejecting(draw: random.Random, both: Both, _: Both) -> Both:
    bad = some_but_not_all(draw, both.numbers)
    return with_failures(draw, both, bad, retries=draw.randint(0, 2), on_error="reject")


def assert_equal(both: Both, **options: Any) -> None:
    both.dataset.explain()
    arranged = list if both.is_ordered else sorted
    assert arranged(both.dataset.collect(**options)) == arranged(both.numbers)


@pytest.mark.parametrize("seed", lengths.first(range(60), quick=1, in_ci=8))
def test_retries_and_rejects_lose_only_the_bad_items(
    seed: int, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(retries, "FIRST_DELAY_S", 1e-6)
    both = pipeline(random.Random(seed), tmp_path, OPERATIONS + [rejecting] * 10)
    assert_equal(both, runner="inline")


@pytest.mark.parametrize("seed", lengths.first(range(30), quick=0, in_ci=2))
def test_skip_bad_records_drops_only_the_bad_items(seed: int, tmp_path: Path) -> None:
    draw = random.Random(seed)
    # Exclude `item_by_item`, because its `flat_map` would turn one skipped item into several lost
    # numbers.
    operations = [operation for operation in OPERATIONS if operation is not item_by_item]
    both = pipeline(draw, tmp_path, operations)
    both = with_failures(draw, both, some_but_not_all(draw, both.numbers))
    assert_equal(both, runner="local", processes=2, skip_bad_records=MAX_ITEMS, max_attempts=1)
