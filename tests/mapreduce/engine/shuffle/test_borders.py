"""Tests that partition boundaries divide sampled keys as evenly as whole keys allow."""

from bisect import bisect_right
from collections.abc import Sequence

from hypothesis import given
from hypothesis import strategies as st

from mapreduce.engine.shuffle.borders import borders, heavy


def partition_weights(weights: Sequence[float], partitions: int) -> list[float]:
    """Return the total weight of each partition, where key `n` weighs `weights[n]`."""
    found = borders(range(len(weights)), weights, partitions)
    assert sorted(set(found)) == found
    sizes = [0.0] * partitions
    for key, weight in enumerate(weights):
        sizes[bisect_right(found, key)] += weight
    return sizes


def optimal_max_weight(weights: Sequence[int], partitions: int) -> int:
    """Return the smallest possible weight of the largest partition, found by brute force."""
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


def test_equal_key_weights_give_partition_sizes_that_differ_by_at_most_one() -> None:
    for count in (200, 1000, 1999, 20_011):
        sizes = partition_weights([1.0] * count, 200)
        assert max(sizes) - min(sizes) <= 1


@given(st.lists(st.integers(1, 50), min_size=1, max_size=60), st.integers(2, 12))
def test_largest_partition_is_less_than_twice_the_optimum(weights: list[int], count: int) -> None:
    sizes = partition_weights(weights, count)
    assert sum(sizes) == sum(weights)
    assert all(sizes[: len(weights)])  # A partition is empty only if there are too few keys.
    assert max(sizes) < 2 * optimal_max_weight(weights, count)


def test_a_heavy_key_does_not_make_the_other_partitions_uneven() -> None:
    for place in (0, 1000, 2999):
        weights = [1.0] * 3000
        weights[place] = 3000.0
        assert sorted(partition_weights(weights, 4)) == [999.0, 1000.0, 1000.0, 3000.0]


def test_heavy_keys_are_listed_with_their_share_in_descending_order() -> None:
    assert list(heavy("abcd", [3, 1, 5, 1], 4)) == [("c", 0.5), ("a", 0.3)]
    assert list(heavy("abcd", [1, 1, 1, 1], 4)) == []
    assert [key for key, _ in heavy("ab", [49, 51], 2)] == ["b", "a"]
    assert list(heavy([], [], 2)) == []
