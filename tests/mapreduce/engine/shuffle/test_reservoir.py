"""Some of many records: from everywhere, and whichever batches they come in."""

import itertools
from collections.abc import Sequence

import pytest

from mapreduce.data.formats import Batch
from mapreduce.engine.shuffle.reservoir import Reservoir


def held(sizes: Sequence[int], most: int, least: int = 1) -> list[list[int]]:
    """The numbers of the records that are held, in rounds, of batches of such sizes."""
    some, start = Reservoir(most), 0
    for size in sizes:
        some.add("path", Batch([(number, None) for number in range(start, start + size)]))
        start += size
    assert some.seen == start
    return [[number for _, _, (number, _) in part] for part in some.rounds(least)]


@pytest.mark.parametrize("most", [1, 7, 100])
def test_it_holds_the_same_in_whichever_batches_records_come(most: int) -> None:
    whole = held([3000], most)
    assert held([1] * 50 + [2950], most) == held([999, 1, 2000], most) == whole
    assert most / 3 < sum(map(len, whole)) <= most * 1.1


def test_it_holds_all_of_few_records() -> None:
    for sizes in ([3000], [999, 1, 2000]):
        assert sorted(itertools.chain(*held(sizes, 5000))) == list(range(3000))


@pytest.mark.slow
@pytest.mark.parametrize("period", [2, 3, 7, 24, 60, 64, 1000])
def test_records_are_from_everywhere_whatever_comes_again(period: int) -> None:
    for part in held([40_000, 60_000], 20_000, 1000):
        for place in range(0, period, max(1, period // 7)):
            count = sum(number % period == place for number in part)
            assert abs(count - len(part) / period) < 5 + len(part) / period / 5
        assert abs(sum(number < 30_000 for number in part) / len(part) - 0.3) < 0.02


def test_it_lets_go_of_records_that_take_too_much_memory() -> None:
    some = Reservoir(1000, memory_bytes=1 << 20)
    for number in range(300):
        some.add("path", Batch([(number, "x" * 50_000)]))
    numbers = [number for part in some.rounds(1000) for _, _, (number, _) in part]
    assert 4 < len(numbers) <= 40
    assert min(numbers) < 75 and max(numbers) > 225
