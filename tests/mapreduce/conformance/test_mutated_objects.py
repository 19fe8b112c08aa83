"""Mutating an object after emitting it does not change the emitted key or value."""

import operator
from pathlib import Path
from typing import Any

import pytest

from mapreduce import Job, Mapper, Reducer

LINES = "fig 1\npear 2\nfig 3\nplum 4\n"


class Fruit:
    """A mutable user-defined key."""

    def __init__(self, name: str) -> None:
        self.name = name

    def __eq__(self, other: object) -> bool:
        return isinstance(other, Fruit) and self.name == other.name

    def __hash__(self) -> int:
        return hash(self.name)

    def __lt__(self, other: "Fruit") -> bool:
        return self.name < other.name


class Refills(Mapper):
    """A mapper that mutates and emits the same value object for every pair."""

    def setup(self):
        self.fruit, self.pair = Fruit(""), [None, None]
        self.held = {
            "list": [0],
            "nested": (0, {"all": [0]}),
            "bytes": bytearray(1),
            "set": {0},
        }

    def fill(self, number):
        self.held["list"][0] = self.held["nested"][1]["all"][0] = self.held["bytes"][0] = number
        self.held["set"].clear()
        self.held["set"].add(number)
        return self.held[self.context.params["kind"]]

    def map(self, key, value):
        name, number = value.split()
        yield name, self.fill(int(number))


class Returns(Refills):
    def map(self, key, value):
        return list(super().map(key, value))


class Emits(Refills):
    def map(self, key, value):
        name, number = value.split()
        self.context.emit(name, self.fill(int(number)))
        self.fill(0)


class RefillsPairs(Refills):
    def map(self, key, value):
        name, number = value.split()
        self.pair[:] = name, self.fill(int(number))
        yield self.pair


class RefillsLater(Refills):
    """A mapper that emits immutable numbers first, and then a reused list."""

    def map(self, key, value):
        for name, held in super().map(key, value):
            yield name, held if key > 8 else held[0]


class RefillsKeys(Refills):
    def map(self, key, value):
        name, number = value.split()
        self.fruit.name = name
        yield self.fruit, self.fill(int(number))


class Listed(Reducer):
    def reduce(self, key, values):
        yield getattr(key, "name", key), [number_of(value) for value in values]


def number_of(value: Any) -> int:
    """Return the number that `Refills.fill` stored in a container."""
    while not isinstance(value, int):
        value = value["all"] if isinstance(value, dict) else list(value)[-1]
    return value


KINDS = ["list", "nested", "bytes", "set"]
GROUPS = [("fig", [1, 3]), ("pear", [2]), ("plum", [4])]


def pairs_of(folder: Path, kind: str = "list", runner: Any = "inline", **parts: Any) -> list[Any]:
    (folder / "in.txt").write_text(LINES)
    return list(
        Job("refills", params={"kind": kind}, **parts).run(folder / "in.txt", runner=runner)
    )


@pytest.mark.max_cases(slow=7)
@pytest.mark.slow
@pytest.mark.parametrize("kind", KINDS)
@pytest.mark.parametrize("mapper", [Refills, Returns, Emits, RefillsPairs, RefillsKeys])
def test_mutation_after_emit_does_not_affect_reducer_input(
    mapper: type, kind: str, tmp_path: Path
) -> None:
    assert pairs_of(tmp_path, kind, mapper=mapper, reducer=Listed) == GROUPS


@pytest.mark.parametrize("mapper", [Refills, RefillsPairs, Emits])
def test_mutation_after_emit_does_not_affect_map_only_output(mapper: type, tmp_path: Path) -> None:
    given = [(name, number_of(value)) for name, value in pairs_of(tmp_path, mapper=mapper)]
    assert given == [("fig", 1), ("pear", 2), ("fig", 3), ("plum", 4)]


def test_mutable_value_is_copied_when_emitted_after_immutable_values(tmp_path: Path) -> None:
    assert pairs_of(tmp_path, mapper=RefillsLater, reducer=Listed) == GROUPS


@pytest.mark.slow
def test_mutation_after_emit_does_not_affect_local_runner_result(tmp_path: Path) -> None:
    assert pairs_of(tmp_path, runner="local", mapper=RefillsKeys, reducer=Listed) == GROUPS


class SharedList(Mapper):
    """A mapper that emits the same list object as the value of every pair."""

    def setup(self):
        self.one = [1]

    def map(self, key, value):
        return [(word, self.one) for word in "abaa"]


class ExtendsInPlace(Reducer):
    """A reducer that extends its first value in place, and reuses one list for all results."""

    def setup(self):
        self.result = []

    def reduce(self, key, values):
        total = next(values)
        for more in values:
            total += more
        self.result[:] = total
        yield key, self.result


@pytest.mark.parametrize(
    "combiner",
    [None, operator.iadd, operator.add, ExtendsInPlace],
    ids=["none", "iadd", "add", "class"],
)
def test_extending_a_value_in_place_does_not_change_other_values(
    combiner: Any, tmp_path: Path
) -> None:
    expected = [("a", [1] * 12), ("b", [1] * 4)]
    assert (
        pairs_of(tmp_path, mapper=SharedList, combiner=combiner, reducer=ExtendsInPlace) == expected
    )


def test_mutation_after_emit_does_not_affect_named_output(tmp_path: Path) -> None:
    class Named(Refills):
        def map(self, key, value):
            self.context.emit(key, self.fill(int(value.split()[1])), to="rows")

    (tmp_path / "in.txt").write_text(LINES)
    job = Job("named", mapper=Named, outputs={"rows": "jsonlines:keys=no"}, params={"kind": "list"})
    job.run(tmp_path / "in.txt", output=tmp_path / "out", runner="inline")
    assert (tmp_path / "out" / "rows-m-00000.jsonl").read_text() == "[1]\n[2]\n[3]\n[4]\n"
