"""The results of `aggregate` that say how values are spread: "std", "count_distinct", quantiles.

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
from mapreduce.values.canonical import CANONICAL, canonical, comparable, has_nan

_ROOT_BITS = 128
"""A root with so many bits rounds to the right float."""


class Moments(NamedTuple):
    """Stands for `size` numbers. The sums leave out NaN and infinities."""

    size: int
    total: Fraction
    squares: Fraction
    are_finite: bool


def partial_moments(values: Iterable[Any]) -> Moments:
    """Numerators are added for each denominator, which is far faster than to add fractions."""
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
    """The standard deviation of a sample, as from `statistics.stdev`; None for fewer than two.

    >>> std([1e9 + 1, None, partial_moments([1e9 + 2, 1e9 + 3])]), std([5])
    (1.0, None)
    """
    size, total, squares, are_finite = partial_moments(values)
    if size < 2 or not are_finite:
        return None if size < 2 else math.nan
    above, below = ((squares - total * total / size) / (size - 1)).as_integer_ratio()
    return math.isqrt(above * below << 2 * _ROOT_BITS) / (below << _ROOT_BITS)


def _number(result: str, value: Any) -> Any:
    """Python's own number for a value; None for a null."""
    if type(value) not in CANONICAL and not isinstance(value, Decimal):
        value = canonical(value)
    if not isinstance(value, int | float | Decimal | Fraction | None):
        remedy = "give a function that makes a number of it"
        if isinstance(value, str):
            remedy = "convert strings with read(types=...)"
        raise JobError(f"{result} needs numbers, not {shown(value)}: {remedy}")
    return value


class Tally(NamedTuple):
    """Stands for values: how often each occurs. NaN is counted apart, as it equals nothing."""

    counts: Counter[Any]
    nans: int


def partial_tally(values: Iterable[Any]) -> Tally:
    """A first value that is a `Tally` is changed, because a copy would take as long as all else."""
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
        elif not isinstance(same, tuple) and has_nan(same):
            nans += 1
        else:
            try:
                counts[same] += 1
            except TypeError:
                raise JobError(
                    f"values are counted like keys, and {shown(value)} can't be a key: give a "
                    "function that makes a tuple of it"
                ) from None
    return Tally(counts, nans)


def count_distinct(values: Iterable[Any]) -> int:
    """
    >>> count_distinct([1, 1.0, None, "1", math.nan, float("nan")])
    3
    """
    counts, nans = partial_tally(values)
    return len(counts) + bool(nans)


def quantile(share: float, values: Iterable[Any]) -> float | None:
    """The value that `share` of the others are below. Between two values it is interpolated
    linearly, as by numpy and by SQL's percentile_cont. NaN is greater than all other numbers.

    >>> quantile(0.5, [4, 1, None, 2, 3]), quantile(0.9, range(11)), quantile(0.5, [])
    (2.5, 9.0, None)
    """
    counts, nans = partial_tally(values)
    ordered = sorted((_number("a quantile", one) for one in counts), key=comparable)
    ends = list(itertools.accumulate([*map(counts.__getitem__, ordered), nans]))
    if not ends[-1]:
        return None
    place = Fraction(str(share)) * (ends[-1] - 1)
    ordered.append(math.nan)
    low, high = (ordered[bisect.bisect(ends, at)] for at in (math.floor(place), math.ceil(place)))
    if not (math.isfinite(low) and math.isfinite(high)):
        return float(low) + float(high) if low != high else float(low)
    return float(Fraction(low) + (Fraction(high) - Fraction(low)) * (place % 1))
