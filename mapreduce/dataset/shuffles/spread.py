"""The aggregates that describe a distribution: "std", "count_distinct" and quantiles.

All are exact, and leave out nulls. Each `partial` function takes values, or its own results.
"""

import bisect
import itertools
import math
from collections import Counter, defaultdict
from collections.abc import Iterable
from decimal import Decimal
from fractions import Fraction
from typing import Any, NamedTuple

from mapreduce.data.formats.contract import shown
from mapreduce.errors import JobError
from mapreduce.values.canonical import CANONICAL, canonical, comparable, has_nan, replace_nan

_NAN_MARKER = b"\0mapreduce nan"
"""Replaces NaN inside a compound value, so that the value equals its copies."""
_ROOT_BITS = 128
"""The extra bits of precision in `std`'s integer square root, for correct rounding to float."""


class Moments(NamedTuple):
    """The count, sum and sum of squares of some numbers. The sums omit NaN and infinities."""

    size: int
    total: Fraction
    squares: Fraction
    are_finite: bool


def partial_moments(values: Iterable[Any]) -> Moments:
    """Combine numbers and earlier `Moments` into one exact `Moments`."""
    # Summing numerators per denominator is far faster than adding fractions.
    size = 0
    are_finite = True
    totals = defaultdict[int, int](int)
    squares = defaultdict[int, int](int)
    for value in values:
        if type(value) is Moments:
            size = size + value.size
            are_finite = are_finite and value.are_finite
            totals[value.total.denominator] += value.total.numerator
            squares[value.squares.denominator] += value.squares.numerator
        elif (number := _number("std", value)) is not None:
            size += 1
            try:
                numerator, denominator = number.as_integer_ratio()
            except (ValueError, OverflowError):
                are_finite = False
            else:
                totals[denominator] += numerator
                squares[denominator * denominator] += numerator * numerator
    return Moments(size, _sum(totals), _sum(squares), are_finite)


def _sum(numerators: dict[int, int]) -> Fraction:
    return sum((Fraction(above, below) for below, above in numerators.items()), Fraction())


def std(values: Iterable[Any]) -> float | None:
    """Return the sample standard deviation, or None for fewer than two values.

    >>> std([1e9 + 1, None, partial_moments([1e9 + 2, 1e9 + 3])]), std([5])
    (1.0, None)
    """
    size, total, squares, are_finite = partial_moments(values)
    if size < 2 or not are_finite:
        return None if size < 2 else math.nan
    above, below = ((squares - total * total / size) / (size - 1)).as_integer_ratio()
    return math.isqrt(above * below << 2 * _ROOT_BITS) / (below << _ROOT_BITS)


def _number(result: str, value: Any) -> Any:
    """Convert a value to a standard Python number, or None if it is missing."""
    if type(value) not in CANONICAL and not isinstance(value, Decimal):
        value = canonical(value)
    if not isinstance(value, int | float | Decimal | Fraction | None):
        remedy = "pass a function that converts the value to a number"
        if isinstance(value, str):
            remedy = "convert strings with read(types=...)"
        raise JobError(f"{result} needs numbers, not {shown(value)}: {remedy}")
    return value


class Tally(NamedTuple):
    """How often each value occurs. NaN is counted separately, because it equals nothing."""

    counts: Counter[Any]
    nans: int


def partial_tally(values: Iterable[Any]) -> Tally:
    """Combine values and earlier tallies into one `Tally`.

    A leading `Tally` is updated in place, because copying it would double the cost.
    """
    counts = Counter[Any]()
    nans = 0
    for value in values:
        if type(value) is Tally:
            nans += value.nans
            if counts:
                counts.update(value.counts)
            else:
                counts = value.counts
        elif (same := canonical(value)) is None:
            continue
        elif (contains_nan := has_nan(same)) and isinstance(same, float | Decimal):
            nans += 1
        else:
            try:
                counts[replace_nan(_NAN_MARKER, same) if contains_nan else same] += 1
            except TypeError:
                raise JobError(
                    f"this statistic needs hashable values, and {shown(value)} is not hashable: "
                    "pass a function that converts the value to a tuple"
                ) from None
    return Tally(counts, nans)


def count_distinct(values: Iterable[Any]) -> int:
    """Count the distinct non-null values, treating all NaNs as one value.

    >>> count_distinct([1, 1.0, None, "1", math.nan, float("nan")])
    3
    """
    counts, nans = partial_tally(values)
    return len(counts) + bool(nans)


def quantile(share: float, values: Iterable[Any]) -> float | None:
    """Return the quantile at `share`, a fraction from 0 to 1, or None if there are no values.

    It is interpolated linearly, as by numpy and SQL's percentile_cont. NaN sorts last.

    >>> quantile(0.5, [4, 1, None, 2, 3]), quantile(0.9, range(11)), quantile(0.5, [])
    (2.5, 9.0, None)
    """
    counts, nans = partial_tally(values)
    ordered = sorted((_number("a quantile", value) for value in counts), key=comparable)
    ends = list(itertools.accumulate([*map(counts.__getitem__, ordered), nans]))
    if not ends[-1]:
        return None
    place = Fraction(str(share)) * (ends[-1] - 1)
    ordered.append(math.nan)
    low, high = (ordered[bisect.bisect(ends, at)] for at in (math.floor(place), math.ceil(place)))
    if not (math.isfinite(low) and math.isfinite(high)):
        return float(low) + float(high) if low != high else float(low)
    return float(Fraction(low) + (Fraction(high) - Fraction(low)) * (place % 1))
