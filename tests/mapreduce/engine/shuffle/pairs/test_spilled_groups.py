"""A reducer receives the same groups with and without spills, or a clear error."""

import ipaddress
import itertools
import random
from collections import defaultdict

import pytest

from mapreduce.engine.shuffle.contract import GroupingOptions
from mapreduce.engine.shuffle.lines.text import LineGroups
from mapreduce.engine.shuffle.ordering import PLAIN, Ordering
from mapreduce.engine.shuffle.pairs.grouping import SortedGroups
from mapreduce.engine.shuffle.pieces import LineForm
from tests.mapreduce.engine.shuffle.paths import using_shuffle
from tests.mapreduce.odd_keys import Book, ByLength, Offer, Product, Version

SPILLING = 1 << 13
AMPLE = 1 << 28
ADVICE = r"values = list\(values\)"


@pytest.fixture
def group(tmp_path):
    def group(pairs, memory_bytes, ordering=PLAIN):
        batches = (zip(*pairs[at : at + 20]) for at in range(0, len(pairs), 20))
        blocks = ((list(keys), None, list(values)) for keys, values in batches)
        options = GroupingOptions(tmp_path, ordering, memory_bytes)
        yield from SortedGroups(blocks, options)
        assert bool(options.counters["spills"]) == (memory_bytes == SPILLING)
        assert not list(tmp_path.iterdir())

    return group


def read(groups):
    return [(key, list(values)) for key, values in groups]


def product(number):
    return Product(number, number % 3)


TIES = {
    "many ties": (product, PLAIN),
    "few ties": (lambda n: Product(n, n // 2), PLAIN),
    "subclasses": (lambda n: (Book if n % 2 else Product)(n, n % 3), PLAIN),
    "in tuples": (lambda n: (product(n // 4), n % 4), PLAIN),
    "in dataclasses": (lambda n: Offer(product(n // 4), n % 4), PLAIN),
    "named tuples": (lambda n: (Version._make if n % 2 else tuple)([n // 6, n % 3]), PLAIN),
    "strings": (ByLength, PLAIN),
    "sort_key": (int, Ordering(sort_key=product)),
    "group_key": (int, Ordering(group_key=product)),
}


@pytest.mark.slow
@pytest.mark.parametrize("descending", [False, True])
@pytest.mark.parametrize("name", TIES)
def test_distinct_keys_that_sort_equally_form_separate_groups(name, descending, group):
    make_key, ordering = TIES[name]
    ordering = ordering._replace(descending=descending)
    numbers = random.Random(1).choices(range(60), k=600)
    pairs = [(make_key(number), at) for at, number in enumerate(numbers)]
    expected = defaultdict(list)
    for key, value in pairs:
        expected[ordering.group_key(key) if ordering.group_key else key].append(value)

    spilled = read(group(pairs, SPILLING, ordering))
    assert dict(spilled) == expected
    assert spilled == read(group(pairs, AMPLE, ordering))


@pytest.mark.slow
def test_keys_that_sort_equally_need_not_fit_into_memory(group):
    pairs = [(Product(n % 500, 0), f"{n:500}") for n in range(2000)]
    expected = [(Product(n, 0), [value for _, value in pairs[n::500]]) for n in range(500)]
    assert read(group(pairs, SPILLING)) == expected


@pytest.mark.slow
@pytest.mark.parametrize("sort_values", [True, lambda value: value])
def test_spilled_values_are_sorted_stably(sort_values, group):
    values = list(map(product, range(3000)))
    groups = group([(0, value) for value in values], SPILLING, Ordering(sort_values=sort_values))
    assert read(groups) == [(0, sorted(values))]


def test_keys_are_sorted_by_an_inherited_or_overridden_less_than():
    for keys in [Book(1, 3), Product(2, 2), Book(3, 1)], [Version(1, 2), Version(2, 1)]:
        assert PLAIN.sorted(keys) == sorted(keys)


def test_keys_of_mutually_incomparable_subclasses_are_sorted_by_class():
    addresses = list(map(ipaddress.ip_address, ["127.0.0.1", "127.0.0.2", "::1"]))
    assert PLAIN.sorted(addresses[::-1]) == addresses


@pytest.mark.slow
@pytest.mark.parametrize("path", ["bytes", "objects"])
@pytest.mark.parametrize("make_key", [int, lambda n: Product(n, 0)])
@pytest.mark.parametrize("ordering", [PLAIN, Ordering(group_key=str), Ordering(sort_values=True)])
def test_spilled_values_can_be_skipped_but_raise_if_read_after_their_group(
    ordering, make_key, path, group
):
    pairs = [(make_key(n % 2), f"{n:1000}") for n in range(1400)]
    with using_shuffle(path):
        for _, values in list(group(pairs, SPILLING, ordering)):
            with pytest.raises(RuntimeError, match=ADVICE):
                list(values)
        assert [int(next(values)) for _, values in group(pairs, SPILLING, ordering)] == [0, 1]


@pytest.mark.parametrize("path", ["bytes", "objects"])
def test_values_still_in_memory_can_be_read_after_advancing_to_later_groups(path, group):
    pairs = [(n, f"{n:100}") for n in range(200)]
    with using_shuffle(path):
        assert read(list(group(pairs, SPILLING))) == [(key, [value]) for key, value in pairs]
        assert read(list(group([(0, "x" * 999)] * 99, AMPLE))) == [(0, ["x" * 999] * 99)]


def test_reading_a_multi_key_group_after_advancing_raises(group):
    with using_shuffle("objects"), pytest.raises(RuntimeError, match=ADVICE):
        read(list(group([(1, "a"), (-1, "b")], AMPLE, Ordering(group_key=abs))))


def test_reading_a_group_of_lines_after_advancing_raises():
    groups = LineGroups([b"a\t1\na\t2\nb\t3\n"], LineForm())
    with pytest.raises(RuntimeError, match=ADVICE):
        read(list(itertools.islice(groups, 2)))
