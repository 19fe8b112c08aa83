"""Tests that partial aggregation in map tasks does not change a named reducer's result."""

import itertools
import math
from collections.abc import Sequence
from typing import Any

from hypothesis import given
from hypothesis import strategies as st

from mapreduce.api import Count, Max, Mean, Min, Sum
from mapreduce.engine.shuffle.columns import Repeated
from mapreduce.engine.shuffle.partial_aggregation import partial_aggregation

INTEGERS = st.one_of(st.integers(-9, 9), st.integers(), st.booleans())
FLOATS = st.one_of(
    st.sampled_from([0.1, 0.2, -0.0, 1e300, 5e-324, math.nan, math.inf, -math.inf]), st.floats()
)
OTHERS = st.sampled_from(["1", "a", b"1", None, (1,)])
MIXED = st.one_of(INTEGERS, FLOATS, OTHERS)


def parts_of(kind: Any) -> Any:
    """Return a Hypothesis strategy for one key's values from several map tasks."""
    part = st.one_of(st.lists(kind, max_size=16), st.builds(Repeated, kind, st.integers(1, 20)))
    return st.lists(part, min_size=1, max_size=6)


def check(reducer: Any, parts: list[Sequence[Any]], *, folded_again: bool) -> None:
    aggregation = partial_aggregation(reducer)
    assert aggregation is not None
    folded: list[Any] = list(itertools.chain.from_iterable(map(aggregation.folded, parts)))
    if folded_again:
        folded = list(aggregation.folded(folded))
    assert result(reducer, folded) == result(reducer, itertools.chain.from_iterable(parts))


@given(
    parts=parts_of(MIXED),
    reducer=st.sampled_from([Min, Max, Count, Mean]),
    folded_again=st.booleans(),
)
def test_partial_aggregation_preserves_min_max_count_and_mean(
    parts: list[Sequence[Any]], reducer: Any, folded_again: bool
) -> None:
    check(reducer, parts, folded_again=folded_again)


@given(parts=st.one_of(map(parts_of, (INTEGERS, FLOATS, OTHERS))), folded_again=st.booleans())
def test_partial_aggregation_preserves_the_sum(
    parts: list[Sequence[Any]], folded_again: bool
) -> None:
    check(Sum, parts, folded_again=folded_again)


def result(reducer: Any, values: Any) -> str:
    """Return the `repr` of the reducer's output, or the name of the error that it raises.

    Comparing `repr` strings checks the exact digits and signs of numbers.
    """
    try:
        return repr(list(reducer().reduce("key", iter(values))))
    except (ArithmeticError, TypeError, ValueError) as error:
        return type(error).__name__
