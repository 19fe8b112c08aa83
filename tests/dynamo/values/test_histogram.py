"""Percentiles are at most one bucket too high, and histograms can be added."""

import math
from collections.abc import Sequence

import pytest
from hypothesis import given
from hypothesis import strategies as st

from dynamo.values.histogram import BOUNDS, Histogram, bucket

WIDTH = 2 ** (1 / 8)
"""The ratio between successive bucket bounds."""

values = st.lists(st.floats(2e-5, 1e6), min_size=1, max_size=50)


@pytest.mark.slow
@given(values, st.sampled_from([50, 95, 99, 99.9, 100]))
def test_a_percentile_is_at_most_a_bucket_too_high(sample: Sequence[float], share: float) -> None:
    exact = sorted(sample)[math.ceil(len(sample) * share / 100) - 1]
    percentile = Histogram.of(sample).percentile(share)
    assert exact <= percentile <= exact * WIDTH * (1 + 1e-9)


@pytest.mark.slow
@given(values, values)
def test_histograms_add_up(one: list[float], other: list[float]) -> None:
    assert Histogram.of(one) + Histogram.of(other) == Histogram.of(one + other)


@pytest.mark.slow
@given(values)
def test_histogram_round_trips_through_pairs(sample: Sequence[float]) -> None:
    histogram = Histogram.of(sample)
    assert Histogram.of_pairs(histogram.pairs()) == histogram


def test_values_out_of_bounds_are_in_the_first_or_last_bucket() -> None:
    assert bucket(-1.0) == bucket(0.0) == 0
    assert bucket(1e12) == len(BOUNDS) - 1


def test_the_percentiles_of_an_empty_histogram_are_zero() -> None:
    assert Histogram().percentile(99) == 0.0
