"""Tests that the reservoir samples records evenly, however they are batched."""

import itertools
from collections.abc import Sequence

import pytest

from mapreduce.data.formats import Batch
from mapreduce.engine.shuffle.reservoir import Reservoir


def sampled_numbers(sizes: Sequence[int], most: int, least: int = 1) -> list[list[int]]:
    """Sample batches of the given sizes, and return the sampled record numbers of each round."""
    some, start = Reservoir(most), 0
    for size in sizes:
        some.add("path", Batch([(number, None) for number in range(start, start + size)]))
        start += size
    assert some.seen == start
    return [[number for _, _, (number, _) in part] for part in some.rounds(least)]


@pytest.mark.parametrize("most", [1, 7, 100])
def test_reservoir_sample_does_not_depend_on_batch_sizes(most: int) -> None:
    whole = sampled_numbers([3000], most)
    assert (
        sampled_numbers([1] * 50 + [2950], most) == sampled_numbers([999, 1, 2000], most) == whole
    )
    assert most / 3 < sum(map(len, whole)) <= most * 1.1


def test_reservoir_keeps_all_records_below_its_capacity() -> None:
    for sizes in ([3000], [999, 1, 2000]):
        assert sorted(itertools.chain(*sampled_numbers(sizes, 5000))) == list(range(3000))


@pytest.mark.slow
@pytest.mark.parametrize("period", [2, 3, 7, 24, 60, 64, 1000])
def test_reservoir_sample_is_unbiased_for_periodic_input(period: int) -> None:
    for part in sampled_numbers([40_000, 60_000], 20_000, 1000):
        for place in range(0, period, max(1, period // 7)):
            count = sum(number % period == place for number in part)
            assert abs(count - len(part) / period) < 5 + len(part) / period / 5
        assert abs(sum(number < 30_000 for number in part) / len(part) - 0.3) < 0.02


def test_reservoir_drops_records_to_stay_within_its_memory() -> None:
    some = Reservoir(1000, memory_bytes=1 << 20)
    for number in range(300):
        some.add("path", Batch([(number, "x" * 50_000)]))
    numbers = [number for part in some.rounds(1000) for _, _, (number, _) in part]
    assert 4 < len(numbers) <= 40
    assert min(numbers) < 75 and max(numbers) > 225
