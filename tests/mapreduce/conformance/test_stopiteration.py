"""A StopIteration raised in user code fails the task instead of silently truncating the data."""

import dataclasses
import inspect
import operator
import typing
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

import pytest

from mapreduce import Input, Job, Mapper, PartitionReducer, Reducer, Step
from mapreduce.api import MAP_METHODS, REDUCE_METHODS
from mapreduce.errors import JobFailed

LINES = "to be\nor not\nto be\nthat is\n"


def stop(*given: Any) -> int:
    """Raise StopIteration if an argument contains the word "not", and otherwise return 1."""
    return next(iter(() if "not" in repr(given) else (1,)))


class Words(Mapper):
    def map(self, key, value):
        return [(word, 1) for word in value.split()]


class Sum(Reducer):
    def reduce(self, key, values):
        yield key, sum(values)


def with_method(base: type, name: str, also: Callable[..., Any] | None = None) -> type:
    """Return a subclass of `base` whose non-generator method `name` raises StopIteration."""

    def method(self, *given: Any) -> Any:
        for each in given or ["not"]:
            for one in each if isinstance(each, Iterator) else [each]:
                stop(one)

    method.__name__, method.__qualname__ = name, f"Stops.{name}"
    return type("Stops", (base,), {name: method})


class CountedPieces(PartitionReducer):
    def reduce(self, piece):
        pass

    def output(self):
        return ()


def stop_folding(one: int, other: int) -> int:
    return next(iter(()))


class Placed:
    def partition(self, key, partitions):
        return stop(key) - 1


def lengths(key: Any) -> int:
    return len(str(key)) * stop(key)


def one_by_one(key: Any, partitions: int) -> int:
    return stop(key) - 1


FIELDS: dict[str, list[tuple[dict[str, Any], str, str]]] = {
    # Each case contains the job options, and the function and item that the error must name.
    "mapper": [({"mapper": with_method(Mapper, "map")}, "Stops.map", "'or not'")],
    "reducer": [({"reducer": with_method(Reducer, "reduce")}, "Stops.reduce", "'not'")],
    "combiner": [
        ({"combiner": with_method(Reducer, "reduce")}, "Stops.reduce", "'not'"),
        ({"combiner": with_method(Reducer, "reduce_all")}, "Stops.reduce_all", "'not'"),
        ({"combiner": stop_folding}, "stop_folding", "'to'"),
    ],
    "partitioner": [
        ({"partitioner": one_by_one}, "one_by_one", "'not'"),
        ({"partitioner": Placed}, "Placed.partition", "'not'"),
    ],
    "do_hash": [({"do_hash": lengths}, "lengths", "'not'")],
    "sort_key": [({"sort_key": lengths}, "lengths", "'not'")],
    "group_key": [({"group_key": lengths}, "lengths", "'not'")],
    "sort_values": [({"sort_values": lengths, "mapper": None}, "lengths", "'or not'")],
}
METHODS: dict[type, tuple[str, ...]] = {
    Mapper: ("setup", "cleanup", *MAP_METHODS),
    Reducer: ("setup", "cleanup", *REDUCE_METHODS),
    PartitionReducer: ("setup", "cleanup", "reduce", "output"),
}


def callables_of(kind: type) -> set[str]:
    """Return the names of the dataclass fields that accept a user's function or class."""
    hints = typing.get_type_hints(kind)
    return {each.name for each in dataclasses.fields(kind) if "Callable" in str(hints[each.name])}


def test_stopiteration_cases_cover_every_user_callback() -> None:
    """A new callback option or method needs a case in `FIELDS` or `METHODS`."""
    assert callables_of(Step) == set(FIELDS)
    assert callables_of(Input) == {"mapper"}
    given = typing.get_type_hints(Job.__init__)
    assert {name for name, hint in given.items() if "Callable" in str(hint)} == set(FIELDS)
    for kind, names in METHODS.items():
        public = {name for name, _ in inspect.getmembers(kind, inspect.isfunction)}
        public.discard("__annotate_func__")  # Python 3.14 adds this function to classes
        # `PartitionReducer.reduce_all` belongs to the engine, so it needs no case.
        assert public - {"reduce_all"} <= set(names)


def assert_fails(job: Job, folder: Path, named: str, at: str, runner: Any = "inline") -> None:
    (folder / "in.txt").write_text(LINES)
    with pytest.raises((RuntimeError, JobFailed)) as caught:
        job.run(folder / "in.txt", output=folder / "out", runner=runner, processes=1)
    told = "\n".join([str(caught.value), *getattr(caught.value, "__notes__", ())])
    assert "StopIteration" in told
    assert f"in {named} (" in told
    assert at in told
    assert not (folder / "out").exists()


STEPS = {
    f"{part}: {named}": (given, named, at)
    for part, cases in FIELDS.items()
    for given, named, at in cases
}


@pytest.mark.slow
@pytest.mark.parametrize(("given", "named", "at"), STEPS.values(), ids=STEPS.keys())
def test_stopiteration_fails_task_and_error_names_function_and_key(
    given: dict[str, Any], named: str, at: str, tmp_path: Path
) -> None:
    parts = {"mapper": Words, "reducer": Sum, "reducers": 2, **given}
    assert_fails(Job("stops", **parts), tmp_path, named, at)


METHOD_CASES = [(kind, name) for kind, names in METHODS.items() for name in names]


@pytest.mark.slow
@pytest.mark.parametrize(("kind", "name"), METHOD_CASES, ids=str)
def test_stopiteration_in_any_mapper_or_reducer_method_fails_task(
    kind: type, name: str, tmp_path: Path
) -> None:
    base = CountedPieces if kind is PartitionReducer else kind
    parts = {"mapper": Words, "reducer": Sum, ("mapper" if kind is Mapper else "reducer"): None}
    parts["mapper" if kind is Mapper else "reducer"] = with_method(base, name)
    assert_fails(Job("stops", **parts), tmp_path, f"Stops.{name}", "")


class LazyMap(Mapper):
    """A mapper that returns a lazy iterator, whose callback raises StopIteration."""

    def map(self, key, value):
        return zip(value.split(), map(stop, value.split()))


class LazyFilter(Mapper):
    def map_all(self, records):
        return filter(stop, records)


class Emitted(Mapper):
    def map(self, key, value):
        self.context.emit(value, stop(value))


class Yielded(Mapper):
    def map(self, key, value):
        yield value, stop(value)


class Counting:
    """A user-defined iterator that ends normally by raising StopIteration."""

    def __init__(self) -> None:
        self.left = 3

    def __iter__(self) -> "Counting":
        return self

    def __next__(self) -> tuple[int, int]:
        self.left -= 1
        if self.left < 0:
            raise StopIteration
        return self.left, 1


class Counts(Mapper):
    def map(self, key, value):
        return map(operator.itemgetter(0, 1), Counting())


@pytest.mark.parametrize("mapper", [LazyMap, LazyFilter, Emitted, Yielded])
def test_stopiteration_while_mapper_produces_pairs_fails_task(mapper: type, tmp_path: Path) -> None:
    assert_fails(
        Job("stops", mapper=mapper),
        tmp_path,
        f"{mapper.__name__}.map{'_all' * (mapper is LazyFilter)}",
        "'or not'",
    )


def test_user_defined_iterator_may_end_with_stopiteration(tmp_path: Path) -> None:
    (tmp_path / "in.txt").write_text("one line\n")
    pairs = list(Job("ends", mapper=Counts).run(tmp_path / "in.txt", runner="inline"))
    assert pairs == [(2, 1), (1, 1), (0, 1)]


@pytest.mark.slow
def test_stopiteration_fails_task_on_local_runner(tmp_path: Path) -> None:
    job = Job("stops", max_attempts=1, mapper=Words, reducer=Sum, sort_key=lengths)
    assert_fails(job, tmp_path, "lengths", "'not'", runner="local")
