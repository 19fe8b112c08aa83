"""Tests of choosing the splits to sample, and the byte ranges ("places") within them."""

from itertools import pairwise

import pytest

from mapreduce.data.slices import Slice, Source, Split
from mapreduce.engine.shuffle.sampling import (
    FETCHED_BYTES,
    PLACES,
    chosen,
    needs_sections,
    places,
    some_sections,
    to_fetch,
)

MIB = 1 << 20


def split(
    *sizes: int, source: Source = "local", splittable: bool = True, share: float = 1
) -> Split:
    parts = (
        Slice(f"file-{number}", 0, size, source=source, splittable=splittable)
        for number, size in enumerate(sizes)
    )
    return Split(tuple(parts), share)


def test_few_splits_are_all_sampled_and_weighted_by_size() -> None:
    found = chosen([split(300), split(100), split(100, 500)], 4)
    assert [one.share for one in found] == [0.3, 0.1, 0.6]


def test_sample_of_many_splits_is_a_weighted_subset_including_the_largest() -> None:
    splits = [split(100 + number % 3) for number in range(5000)]
    splits[1234] = split(10**6)
    found = chosen(splits, 4)
    assert len(found) <= 65
    assert sum(one.share for one in found) == pytest.approx(1, abs=0.05)
    [largest] = [one for one in found if one.size_bytes == 10**6]
    assert largest.share == pytest.approx(2 / 3, abs=0.01)
    assert chosen(splits, 4) == found
    assert len(chosen(splits, 400)) > 400


def test_splits_without_bytes_are_sampled() -> None:
    numbers = [Split((Slice("range:9", at, at + 3, source="range"),)) for at in (0, 3, 6)]
    assert [one.share for one in chosen(numbers, 2)] == pytest.approx([1 / 3] * 3)
    assert chosen([Split(())], 2) == [Split((), 1)]


@pytest.mark.parametrize("source", ["local", "store", "url", "key"])
def test_sampled_ranges_are_small_and_spread_over_the_split(source: Source) -> None:
    given = split(9 * MIB, MIB, 6 * MIB, source=source, share=0.1)
    some = places(given, 4, 3)
    assert some == places(given, 4, 3) != places(given, 4, 4)
    assert some.size_bytes < given.size_bytes / 16
    assert len(some.slices) >= PLACES * 4 * 0.1
    ahead = {"file-0": 0, "file-1": 9 * MIB, "file-2": 10 * MIB}
    starts = [0, *(ahead[part.path] + part.start for part in some.slices), 16 * MIB]
    assert max(after - before for before, after in pairwise(starts)) < 7 * MIB
    assert not any(part.starts_record for part in some.slices if part.start)


@pytest.mark.parametrize(
    "whole",
    [
        split(16 * MIB, splittable=False),
        split(100_000),
        Split((Slice("range:9", 0, 9, source="range"),), 1),
    ],
)
def test_small_or_unsplittable_input_is_read_whole_for_sampling(whole: Split) -> None:
    assert places(whole, 4, 0) is whole


@pytest.mark.parametrize("source", ["store", "url"])
@pytest.mark.parametrize("sizes", [[256 * MIB], [3 * MIB] * 80])
@pytest.mark.parametrize(("share", "most_mib"), [(1 / 1536, 18), (1 / 16, 256)])
def test_remote_samples_are_fetched_in_bounded_ranges(source, sizes, share, most_mib) -> None:
    whole = split(*sizes, source=source, share=share)
    some = places(whole, 512, 0)
    ranges = to_fetch(whole, some)
    for place in some.slices:
        around = (one for one in ranges if one.path == place.path)
        assert any(one.start <= place.start and place.stop <= one.stop for one in around)
    assert max(one.size_bytes for one in ranges) <= FETCHED_BYTES
    assert sum(one.size_bytes for one in ranges) <= most_mib * MIB + len(ranges) * (64 << 10)
    assert len(ranges) <= 2 * max(16, len(sizes))  # Nearby samples are fetched in one range.


def test_samples_of_local_files_are_not_prefetched() -> None:
    whole = split(16 * MIB)
    assert to_fetch(whole, places(whole, 4, 0)) == []


def test_sampled_range_continues_into_the_next_file() -> None:
    small = split(*[5000] * 2000)
    some = places(small, 4, 0)
    assert {part.size_bytes for part in some.slices} != {5000}
    assert all(0 <= part.start < part.stop <= 5000 for part in some.slices)


def test_only_input_above_8_gib_is_sampled_in_sections() -> None:
    for partitions in (2, 128, 1024):
        small = chosen([split(16 * MIB, splittable=False)] * 512, partitions)
        assert not any(map(needs_sections, small))
    assert all(map(needs_sections, chosen([split(256 * MIB, splittable=False)] * 3725, 512)))
    assert not any(map(needs_sections, chosen([split(256 * MIB)] * 3725, 512)))


@pytest.mark.parametrize(("count", "read"), [(256, 16), (32, 4), (8, 4), (2, 2)])
def test_split_of_a_huge_input_is_sampled_in_a_few_evenly_spaced_sections(count, read) -> None:
    whole = split(*[256 * MIB // count] * count, source="store", splittable=False, share=1 / 1536)
    some = some_sections(whole, whole.slices, 512, 3)
    assert some == some_sections(whole, whole.slices, 512, 3)
    assert [whole.slices.index(one) * read // count for one in some.slices] == list(range(read))
    assert to_fetch(whole, some) == []


@pytest.mark.parametrize("sizes", [[], [0] * 50, [100 * MIB] + [MIB] * 50])
def test_split_with_no_sections_or_a_dominant_section_is_sampled_whole(sizes) -> None:
    whole = split(*sizes, splittable=False, share=1 / 1536)
    assert some_sections(whole, whole.slices, 512, 0) is whole
