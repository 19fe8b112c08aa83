"""Mistakes in pipelines are refused early, or reported with the user's function and item."""

import operator
from pathlib import Path
from typing import Any

import pytest

from mapreduce import Dataset
from mapreduce.errors import JobError, JobFailed
from tests.support import lengths

pytestmark = pytest.mark.slow

NUMBERS = Dataset.range(3)
PAIRS = NUMBERS.map(lambda n: (n, n))


def picky(*arguments):
    if "bad" in repr(arguments):
        raise ValueError("my own")
    return [arguments[0]]


def picky_generator(*arguments):
    yield from picky(*arguments)


async def picky_call(item):
    return picky(item)


def picky_table(table):
    return picky(table.to_pylist()) and table


def doubled(lines: Dataset[str]) -> Dataset[tuple[str, str]]:
    return lines.flat_map(lambda line: [(line, line)] * 2)


@pytest.mark.parametrize(
    ("function", "use", "at"),
    [
        *(
            (picky, getattr(Dataset, name), "the item 'bad'")
            for name in ("map", "filter", "flat_map")
        ),
        (picky_generator, Dataset.flat_map, "the item 'bad'"),
        (picky_call, Dataset.map, "the item 'bad'"),
        (picky, lambda ds, f: doubled(ds).map_values(f), "the item ('bad', 'bad')"),
        (picky, Dataset.map_batches, "the batch ['bad', 'fine']"),
        (picky, Dataset.group_by, "the item 'bad'"),
        (picky, Dataset.count_by, "the item 'bad'"),
        (picky, Dataset.sort, "the item 'bad'"),
        (picky, lambda ds, f: ds.top(1, f), "the item 'bad'"),
        (
            picky_table,
            lambda ds, f: ds.map_batches(f, format="arrow"),
            "the 2 rows that begin with {'value': 'bad'}",
        ),
    ],
)
def test_an_error_names_the_function_its_line_the_item_and_the_file(
    function: Any, use: Any, at: str, tmp_path: Path
) -> None:
    (tmp_path / "in").write_text("bad\nfine\n")
    with pytest.raises(ValueError, match="my own") as raised:
        use(Dataset.read(tmp_path / "in").map(str), function).map(str).collect(runner="inline")
    place = f"{function.__name__} ({__file__}, line {function.__code__.co_firstlineno})"
    assert raised.value.__notes__ == [f"in {place}, at {at} from '{tmp_path}/in'"]


@pytest.mark.parametrize(
    "use",
    [
        lambda pairs: pairs.reduce_by_key(picky),
        lambda pairs: pairs.map_groups(picky),
        lambda pairs: pairs.map_groups(picky_generator),
    ],
)
def test_an_error_in_a_group_names_the_key(use: Any) -> None:
    with pytest.raises(ValueError, match=r"in picky.*line \d+\), (at|for) the key 'bad'"):
        use(doubled(Dataset.from_items(["bad"]))).collect(runner="inline")


def test_local_runner_traceback_shows_failing_line_of_user_code() -> None:
    with pytest.raises(JobFailed) as raised:
        Dataset.from_items(["bad"]).map(picky).collect(max_attempts=1, processes=1)
    assert 'raise ValueError("my own")' in raised.value.traceback
    assert "at the item 'bad'" in raised.value.traceback
    assert "mapreduce/dataset/operations" not in raised.value.traceback


def stops(*_):
    return next(iter(()))


@pytest.mark.parametrize(
    "dataset",
    [
        *(use(stops) for use in (NUMBERS.map, NUMBERS.filter, NUMBERS.flat_map, NUMBERS.count_by)),
        *(NUMBERS.map_batches(stops), NUMBERS.map_batches(stops, format="arrow")),
        *(PAIRS.map_groups(stops), PAIRS.union(PAIRS).reduce_by_key(stops)),
        NUMBERS.flat_map(lambda n: map(stops, [n])),
    ],
)
def test_a_stop_iteration_does_not_end_the_items_silently(dataset: Dataset[Any]) -> None:
    with pytest.raises(RuntimeError, match="StopIteration"):
        dataset.collect(runner="inline")


@pytest.mark.max_cases(slow=11)
@lengths.pairs(
    item=["ab", {"a": 1, "b": 2}, (1, 2, 3), 7],
    is_first=[True, False],
    use=[
        Dataset.group_by_key,
        lambda ds: ds.reduce_by_key(operator.add),
        lambda ds: ds.map_values(str),
        lambda ds: ds.join(PAIRS, broadcast=True),
        lambda ds: ds.join(PAIRS, broadcast=False),
        lambda ds: PAIRS.join(ds, broadcast=True),
    ],
)
def test_pair_operations_refuse_items_that_are_not_pairs(
    use: Any, is_first: bool, item: Any
) -> None:
    items = Dataset.from_items([item] if is_first else [(0, 0), item], per_task=2)
    with pytest.raises(JobError, match="needs pairs" if is_first else "pair"):
        use(items).collect(runner="inline")


def test_unhashable_key_error_names_the_operation() -> None:
    with pytest.raises(JobError, match=r"(?s)hash.*in map\(lambda\) > distinct\(\)"):
        NUMBERS.map(lambda n: [n]).distinct().collect(runner="inline")


@pytest.mark.parametrize(
    ("call", "message"),
    [
        (lambda: Dataset([1]), "Dataset.from_items"),
        (lambda: Dataset.read(["a", "b"]), r"read\(\*paths\)"),
        (lambda: Dataset.read("a", format="xml"), "no input format 'xml'"),
        (lambda: Dataset.read().count(), "is for job files"),
        (lambda: Dataset.range(-1), "count must be"),
        (lambda: Dataset.from_pandas([1]), "needs a pandas.DataFrame"),
        (lambda: NUMBERS.group_by(3), "group_by takes a function, not 3"),
        (
            lambda: NUMBERS.group_by("name").count(runner="inline"),
            r"no field 'name', only .'value'",
        ),
        (lambda: NUMBERS.aggregate("value"), "needs results"),
        (lambda: NUMBERS.aggregate("value", value="sum"), "already the name of a key field"),
        (lambda: NUMBERS.aggregate(None, total=("sum", "value")), "one of count, sum"),
        (lambda: NUMBERS.aggregate(None, total=sum), "is not a result"),
        (lambda: NUMBERS.map(str).sum(runner="inline"), "needs numbers, not '"),
        (lambda: NUMBERS.limit(0).reduce(max, runner="inline"), "has no items"),
        (lambda: NUMBERS.split([0.8, 0.1]), "add up to 1"),
        (lambda: NUMBERS.split(0.8), "add up to 1"),
        (lambda: NUMBERS.iter_batches(shard=(2, 2)), "shard must be"),
        (lambda: NUMBERS.iter_batches(format="torch"), "one of list, arrow, numpy, pandas"),
        (lambda: NUMBERS.map(None), "map takes a function"),
        (lambda: NUMBERS.sort(picky_call), "sort can't await picky_call"),
        (lambda: NUMBERS.map(str, concurrency=3), "with an async function"),
        (lambda: NUMBERS.map(round, ndigits=3), "has no argument"),
        (lambda: NUMBERS.map_batches(list, size=0), "size must be"),
        (lambda: NUMBERS.sample(10), "fraction must be from 0 to 1"),
        (lambda: NUMBERS.distinct(reducers=0), "reducers"),
        (lambda: NUMBERS.union([1]), "is not a Dataset"),
        (lambda: PAIRS.reduce_by_key("median"), "one of sum, min"),
        (lambda: PAIRS.join(PAIRS, "cross"), "one of inner, left, outer"),
        (lambda: PAIRS.join(PAIRS, "outer", broadcast=True), "can't broadcast"),
        (lambda: NUMBERS.collect(runer="inline"), "runer"),
        (lambda: NUMBERS.collect(reducers=2), "reducers.* operation"),
        (lambda: NUMBERS.persist(runner="inline").collect(runner="cluster"), "persisted by"),
        (lambda: PAIRS.join(PAIRS, "right", broadcast=True), "can't broadcast"),
    ],
)
def test_invalid_dataset_arguments_are_refused(call: Any, message: str) -> None:
    with pytest.raises((JobError, TypeError), match=message):
        call()
