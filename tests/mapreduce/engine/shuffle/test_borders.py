"""Borders part sampled keys as evenly as keys that can't be parted allow."""

from bisect import bisect_right
from collections.abc import Sequence

from hypothesis import given
from hypothesis import strategies as st

from mapreduce.engine.shuffle.borders import borders, heavy


def parted(weights: Sequence[float], partitions: int) -> list[float]:
    """What each partition weighs; the keys are 0, 1, 2, ..."""
    found = borders(range(len(weights)), weights, partitions)
    assert sorted(set(found)) == found
    sizes = [0.0] * partitions
    for key, weight in enumerate(weights):
        sizes[bisect_right(found, key)] += weight
    return sizes


def least_possible(weights: Sequence[int], partitions: int) -> int:
    """The largest partition of the best borders, found by trying."""
    limit = max(weights)
    while True:
        used, held = 1, 0
        for weight in weights:
            held += weight
            if held > limit:
                used, held = used + 1, weight
        if used <= partitions:
            return limit
        limit += 1


def test_keys_that_weigh_the_same_are_parted_to_within_one() -> None:
    for count in (200, 1000, 1999, 20_011):
        sizes = parted([1.0] * count, 200)
        assert max(sizes) - min(sizes) <= 1


@given(st.lists(st.integers(1, 50), min_size=1, max_size=60), st.integers(2, 12))
def test_no_partition_is_twice_as_large_as_it_has_to_be(weights: list[int], count: int) -> None:
    sizes = parted(weights, count)
    assert sum(sizes) == sum(weights)
    assert all(sizes[: len(weights)])  # none is empty that could have a key
    assert max(sizes) < 2 * least_possible(weights, count)


def test_a_heavy_key_does_not_make_the_other_partitions_uneven() -> None:
    for place in (0, 1000, 2999):
        weights = [1.0] * 3000
        weights[place] = 3000.0
        assert sorted(parted(weights, 4)) == [999.0, 1000.0, 1000.0, 3000.0]


def test_heavy_keys_are_told_with_their_share_the_heaviest_first() -> None:
    assert list(heavy("abcd", [3, 1, 5, 1], 4)) == [("c", 0.5), ("a", 0.3)]
    assert list(heavy("abcd", [1, 1, 1, 1], 4)) == []
    assert [key for key, _ in heavy("ab", [49, 51], 2)] == ["b", "a"]
    assert list(heavy([], [], 2)) == []
