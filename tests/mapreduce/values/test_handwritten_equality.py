"""Tests that keys whose `__eq__` ignores some of their state are grouped as a dict groups them."""

import builtins
import functools
import subprocess
import sys
from collections import Counter
from dataclasses import dataclass, field
from fractions import Fraction
from ipaddress import ip_address, ip_network
from pathlib import PurePosixPath
from zlib import crc32

import msgspec
import pytest

from mapreduce import Dataset, Job, partition_of
from mapreduce.engine.shuffle.partitioning import Partitioning
from mapreduce.values import own_equality
from mapreduce.values.portable_hash import portable_hash, written
from tests.mapreduce.values.sample_keys import Caseless, Colour, Place


class Folded(str):
    def __eq__(self, other):
        return isinstance(other, str) and self.lower() == other.lower()

    def __hash__(self):
        return hash(self.lower())


@dataclass(frozen=True)
class User:
    spelling: str
    id: str = field(init=False)

    def __post_init__(self):
        object.__setattr__(self, "id", self.spelling.lower())

    def __eq__(self, other):
        return isinstance(other, User) and self.id == other.id

    def __hash__(self):
        return hash(self.id)


@dataclass(frozen=True)
class Visit:
    user: User


def nested(text):
    return len(text), Visit(User(text)), frozenset([Caseless(text)])


WORDS = [f"{stem}{number}" for stem in ("key", "KEY", "Key") for number in range(12)]
each_class = pytest.mark.parametrize("make", [Caseless, Folded, User, nested])
each_runner = pytest.mark.parametrize(
    "runner", ["inline", pytest.param("local", marks=pytest.mark.slow)]
)


@each_runner
@each_class
def test_operations_group_equal_keys_from_different_tasks(make, runner):
    keys = Dataset.from_items(WORDS, per_task=12).map(make)
    pairs = keys.map(lambda key: (key, 1))
    expected = Counter(map(make, WORDS))
    for counts in (
        keys.count_by(reducers=4),
        keys.group_by(lambda key: key, reducers=4).map_values(len),
        pairs.reduce_by_key("sum", reducers=4),
    ):
        rows = counts.collect(runner=runner)
        assert (len(rows), dict(rows)) == (12, expected)
    assert keys.distinct(reducers=4).count(runner=runner) == 12
    assert pairs.join(pairs, broadcast=False, reducers=4).count(runner=runner) == 12 * 9


@each_runner
@each_class
def test_job_calls_reduce_once_for_equal_keys(make, runner, tmp_path):
    (tmp_path / "in").mkdir()
    for start in (0, 12, 24):
        (tmp_path / "in" / f"{start}.txt").write_text("\n".join(WORDS[start : start + 12]))
    job = Job(
        "sizes",
        mapper=lambda _, line: [(make(line), 1)],
        reducer=lambda _, ones: [("size", sum(ones))],
        reducers=4,
        task_per_file=True,
    )
    result = job.run(tmp_path / "in", output=tmp_path / "out", runner=runner)
    assert [int(size) for _, size in result] == [3] * 12


def test_string_subclass_joins_the_plain_strings_that_it_equals():
    plain = Dataset.from_items([(word, 1) for word in WORDS[:12]])
    folded = Dataset.from_items([(Folded(word), 2) for word in WORDS[12:24]])
    rows = plain.join(folded, broadcast=False, reducers=4).collect(runner="inline")
    assert sorted(key for key, _ in rows) == sorted(WORDS[:12])


class Account:
    """Equals the accounts with the same `id`. Each test gives it another `__hash__`."""

    def __init__(self, id, note):
        self.id, self.note = id, note

    def __eq__(self, other):
        return self.id == other.id

    def __hash__(self):
        return hash((type(self), None, self.id))


HASHES = {
    "inherited": Account.__hash__,
    "number": lambda self: self.id,
    "combined": lambda self: 31 * hash(str(self.id)) ^ hash(None),
    "nested": lambda self: hash((hash(type(self)), hash(str(self.id)))),
    "base": lambda self: hash((Account.__hash__(self), "x")),
    "address": lambda self: hash((id(Account), str(self.id).__hash__(), self.id)),
}


def partitions(style, note):
    kind = type("Account", (Account,), {"__hash__": HASHES[style]})
    return [partition_of(kind(id, note), 1000) for id in [*range(20), *range(2**60, 2**60 + 20)]]


@pytest.mark.parametrize("style", HASHES)
def test_equal_keys_share_a_partition_and_other_keys_are_spread(style):
    assert partitions(style, "new") == partitions(style, "closed")
    assert len(set(partitions(style, "new"))) > 30
    assert builtins.hash.__module__ == "builtins"


def test_partitions_are_the_same_in_another_process():
    code = f"from {__name__} import *; print([partitions(style, '') for style in HASHES])"
    output = subprocess.check_output([sys.executable, "-c", code], text=True)
    assert output == f"{[partitions(style, '') for style in HASHES]}\n"


def test_small_address_of_a_class_does_not_decide_the_partition(monkeypatch):
    monkeypatch.setattr(own_equality, "_MAX_NUMBER", 2**64)  # as if addresses were small

    class Typed(Account):
        def __hash__(self):
            return hash((id(Account), self.id))

    assert portable_hash(Typed(7, "")) == portable_hash((7,))


def test_large_number_that_a_hash_computes_does_not_separate_equal_keys():
    class Isbn(Account):
        def __hash__(self):
            return hash(int(self.id))

    assert portable_hash(Isbn("9780140449136", "new")) == portable_hash(Isbn("9780140449136", ""))


def test_struct_is_partitioned_by_what_equal_keys_share():
    class Tag(msgspec.Struct, frozen=True):
        name: object

    assert portable_hash(Tag("a")) == crc32(written(Tag("a")))
    assert portable_hash(Tag(Caseless("a"))) == portable_hash(Tag(Caseless("A")))


def test_cached_hash_does_not_change_the_partition():
    class Cached(Account):
        def __hash__(self):
            if "cached" not in vars(self):
                self.cached = hash(str(self.id))
            return self.cached

    unused, used = Cached(1, "new"), Cached(1, "closed")
    hash(used)
    assert portable_hash(unused) == portable_hash(used)


def test_other_keys_are_partitioned_by_their_state():
    keys = [Place("hall"), Colour.RED, Fraction(1, 3), PurePosixPath("/a"), ip_address("10.0.0.1")]
    for key in [*keys, tuple(keys)]:
        assert portable_hash(key) == crc32(written(key))


def test_public_partitioner_agrees_with_the_shuffle():
    keys = list(map(nested, WORDS))
    assert Partitioning(4).numbers(keys) == [partition_of(key, 4) for key in keys]


def test_attrs_and_pydantic_keys_are_partitioned_by_what_equal_keys_share():
    attrs, pydantic = map(pytest.importorskip, ["attrs", "pydantic"])

    @attrs.frozen
    class Tag:
        name: object

    class Model(pydantic.BaseModel, frozen=True):
        name: object

    for kind in (Tag, Model):
        assert portable_hash(kind(name="a")) != portable_hash(kind(name="b"))
        assert portable_hash(kind(name=Caseless("a"))) == portable_hash(kind(name=Caseless("A")))


def test_hash_that_attrs_has_cached_does_not_decide_the_partition():
    attrs = pytest.importorskip("attrs")

    @attrs.frozen(cache_hash=True)
    class Tag:
        name: str | None

    assert portable_hash(Tag(None)) == crc32(written(Tag(None)))


@pytest.mark.parametrize("parse", [ip_address, ip_network])
def test_ipv6_addresses_are_spread(parse):
    addresses = (parse(f"2001:db8::{number}") for number in range(100))
    assert {partition_of(address, 4) for address in addresses} == {0, 1, 2, 3}


def test_equal_numbers_in_a_key_may_compute_their_hashes_differently():
    assert portable_hash(Account(Fraction(3), "")) == portable_hash(Account(3, ""))


def test_deeply_nested_key_is_hashed_in_reasonable_time():
    def chain(note):
        return functools.reduce(lambda parent, _: Account(parent, note), range(40), "root")

    assert portable_hash(chain("new")) == portable_hash(chain("closed"))
