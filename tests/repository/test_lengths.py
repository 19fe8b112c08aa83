"""Tests how tests/support/lengths.py divides test cases between CI and `make test-long`."""

from itertools import combinations, product

import pytest

from tests.support import lengths

OPTIONS = {"letter": "abcde", "number": range(4), "flag": [False, True], "size": [10, 20]}


def rows(decorator):
    return {row.values: {mark.name for mark in row.marks} for row in decorator.args[1]}


@pytest.mark.parametrize(
    ("choose", "together", "most"), [(lengths.each, 1, 5), (lengths.pairs, 2, 22)]
)
def test_few_ci_cases_cover_all_option_values_or_pairs_and_the_rest_are_long(
    choose, together, most
):
    def combined(rows):
        return {values for row in rows for values in combinations(enumerate(row), together)}

    every = rows(choose(**OPTIONS))
    in_ci = [row for row, marks in every.items() if marks != {"long"}]
    assert list(every) == list(product(*OPTIONS.values()))
    assert combined(in_ci) == combined(every)
    assert len(in_ci) <= most


def test_seed_ranges_are_divided_between_quick_ci_and_long_runs():
    assert rows(lengths.seeds(quick=2, in_ci=5, long=9)) == {
        (range(1, 3),): set(),
        (range(3, 6),): {"slow"},
        (range(1, 10),): {"long"},
    }
    assert list(rows(lengths.seeds(in_ci=5, long=9))) == [(range(1, 6),), (range(1, 10),)]


def test_splitting_seeds_into_shares_uses_each_seed_once():
    shares = [list(seeds) for (seeds,) in rows(lengths.seeds(in_ci=0, long=7, shares=3))]
    assert shares == [[1, 2], [3, 4], [5, 6, 7]]
