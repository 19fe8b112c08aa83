"""Partial results of the reducers "count" and "mean".

A map task may fold some values of a key into a `Partial`. Both reducers accept partial results
among the values, so it does not matter which values were folded, or how often.
"""

import math
from collections.abc import Iterable
from decimal import Decimal
from typing import Any, NamedTuple


class Partial(NamedTuple):
    """A partial count or mean of `size` values. For a mean, `sums` adds up to their exact sum."""

    size: int
    sums: tuple[float | Decimal, ...] = ()


class PartialTotal(NamedTuple):
    """A partial sum, kept as several `terms` so that nothing is lost to rounding."""

    terms: tuple[Any, ...]


def exact_sums(numbers: Iterable[float]) -> tuple[float, ...]:
    """Return a few floats whose exact sum equals the exact sum of the numbers.

    Raises ValueError for NaN and infinity.

    >>> exact_sums([0.1, 0.2]), exact_sums([2**60, 1])
    ((0.30000000000000004, -2.7755575615628914e-17), (1.152921504606847e+18, 1.0))
    """
    rest = list(numbers)
    sums: list[float] = []
    while part := math.fsum(rest):
        if not math.isfinite(part):
            raise ValueError(f"the sum is {part}")
        sums.append(part)
        rest.append(-part)
    return tuple(sums)
