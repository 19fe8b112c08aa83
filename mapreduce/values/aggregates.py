"""The functions behind the named reducers and combiners, such as "sum" and "mean".

"sum", "mean", "min" and "max" leave out nulls, and return None if nothing is left. NaN is a number
that is greater than all others. Integers and decimals are added exactly.

Each function reads its values only once, because a key's values may not fit into memory.
"""

import decimal
import itertools
import math
import operator
from collections.abc import Callable, Iterable, Iterator
from datetime import timedelta
from decimal import Decimal
from fractions import Fraction
from typing import Any

from mapreduce.values.canonical import NULL, ORDERED, canonical, comparable
from mapreduce.values.partials import Partial, PartialTotal, exact_sums

PLAIN_NUMBERS = frozenset([bool, int, float])
"""For these types `add` is the operator +."""
_FEW_FLOATS = 256
"""The maximum number of floats that `total` adds on its fast path, a single call of `sum`."""
_are_floats = frozenset([float]).issuperset
_EXACT = decimal.Context(decimal.MAX_PREC, Emin=decimal.MIN_EMIN, Emax=decimal.MAX_EMAX, traps=[])
"""A decimal context that never rounds a sum. Python's default rounds to 28 digits."""


def count(values: Iterable[Any]) -> int:
    """Count the values, including nulls and the values that each `Partial` represents.

    >>> count(["a", None, Partial(3)])
    5
    """
    return sum(value.size if type(value) is Partial else 1 for value in values)


# Sums --------------------------------------------------------------------------------------------


def add(left: Any, right: Any) -> Any:
    """Add two values, ignoring nulls. This is the combiner "sum".

    >>> add(None, 2), add(Decimal("1e30"), 1)
    (2, Decimal('1000000000000000000000000000001'))
    """
    left = _summand(left)
    right = _summand(right)
    if left is None or right is None:
        return right if left is None else left
    if isinstance(left, Decimal) or isinstance(right, Decimal):
        return _EXACT.add(left, right)
    return left + right


def _summand(value: Any) -> Any:
    """Convert any null to None, and a numpy number to a Python number to avoid overflow."""
    if type(value) in PLAIN_NUMBERS or isinstance(value, Decimal | complex):
        return value
    plain = canonical(value)
    return plain if plain is None or type(plain) in PLAIN_NUMBERS else value


def total(values: Iterable[Any]) -> Any:
    """Return the sum of the non-null values, or None if there are none.

    Floats are added in order by Python's `sum`. Integers are added separately, so the result
    does not depend on which of them a map task has already added.

    >>> total([2, None, 0.5]), total([None])
    (2.5, None)
    """
    rest = itertools.chain(values)  # calls `iter(values)` only once, however often it is resumed
    integers = None
    for value in rest:
        if type(value) is not int:
            ahead = [value, *itertools.islice(rest, _FEW_FLOATS if type(value) is float else 0)]
            if integers is None and len(ahead) <= _FEW_FLOATS and _are_floats(map(type, ahead)):
                return sum(ahead)
            return _mixed_total(itertools.chain(ahead, rest), integers)
        integers = value if integers is None else integers + value
    return integers


def _mixed_total(values: Iterable[Any], start: int | None) -> Any:
    exact: Any = start or 0
    has_values = start is not None

    def others() -> Iterator[Any]:
        nonlocal exact, has_values
        for value in values:
            if type(value) is float:
                yield value
            elif type(value) is int and type(exact) is int:
                exact += value
            elif (value := _summand(value)) is None:
                continue
            elif isinstance(value, int | Decimal):
                exact = add(exact, value)
            else:
                yield value
            has_values = True

    terms = others()
    first = next(terms, 0)
    if isinstance(first, timedelta):  # a duration can't be added to the 0 with which `sum` starts
        duration = sum(terms, first)
        return add(duration, exact or None)
    rest = sum(itertools.chain([first], terms))
    if not has_values:
        return None
    return exact + rest if type(exact) is int else add(exact, rest)


def partial_total(values: Iterable[Any]) -> PartialTotal:
    """Condense values or partial totals, without rounding, into one input for `exact_total`."""
    floats = []
    others = None
    for value in values:
        for term in value.terms if type(value) is PartialTotal else (_summand(value),):
            if type(term) is float and math.isfinite(term):
                floats.append(term)
            else:
                others = add(others, int(term) if type(term) is bool else term)
    sums = exact_sums(floats) or (0.0,) if floats else ()
    return PartialTotal(sums if others is None else (*sums, others))


def exact_total(values: Iterable[Any]) -> Any:
    """Return a sum that does not depend on the order. Floats are added as by `math.fsum`.

    >>> exact_total([1e100, 0.5, None, partial_total([-1e100, 2])]), exact_total([])
    (2.5, None)
    """
    terms = partial_total(values).terms
    floats = [term for term in terms if type(term) is float]
    rest = next((term for term in terms if type(term) is not float), None)
    return add(math.fsum(floats), rest) if floats else rest


# Means -------------------------------------------------------------------------------------------


def mean(values: Iterable[Any]) -> float | None:
    """Return the exact sum divided by the count. For floats this equals `statistics.fmean`.

    >>> mean([0.1] * 10), mean([Partial(2, (3.0,)), None, 6]), mean([math.inf, -math.inf])
    (0.1, 3.0, nan)
    """
    terms = _Terms()
    floats = math.fsum(terms.finite_floats(values))
    if terms.not_finite:
        return terms.not_finite
    if terms.decimals:
        return float((Fraction(terms.decimals) + Fraction(floats)) / terms.size)
    return floats / terms.size if terms.size else None


def partial_mean(values: Iterable[Any]) -> Partial:
    """Condense values into a `Partial` that `mean` accepts in their place."""
    terms = _Terms()
    floats = exact_sums(terms.finite_floats(values))
    others: list[float | Decimal] = [terms.decimals, terms.not_finite]
    return Partial(terms.size, (*floats, *(other for other in others if other)))


class _Terms:
    """Counts the values of a mean, and adds those that `math.fsum` would round or refuse."""

    size = 0
    decimals = Decimal()
    not_finite = 0.0

    def finite_floats(self, values: Iterable[Any]) -> Iterator[float]:
        """Yield the values that `math.fsum` can add, and accumulate the others in attributes."""
        for value in values:
            if type(value) in PLAIN_NUMBERS and math.isfinite(value):
                self.size += 1
                yield value
            elif type(value) is Partial:
                # The recursive call adds `len(value.sums)` back.
                self.size += value.size - len(value.sums)
                yield from self.finite_floats(value.sums)
            elif (value := _summand(value)) is not None:
                self.size += 1
                if not math.isfinite(value):
                    self.not_finite += float(value)
                elif isinstance(value, Decimal):
                    self.decimals = _EXACT.add(self.decimals, value)
                else:
                    yield value


# Extremes ----------------------------------------------------------------------------------------


def minimum(values: Iterable[Any]) -> Any:
    """Return the smallest non-null value. The first wins a tie.

    >>> minimum([math.nan, None, 3]), maximum([1, math.nan, 9]), maximum([None])
    (3, nan, None)
    """
    return _extreme(values, operator.lt)


def maximum(values: Iterable[Any]) -> Any:
    """Return the largest non-null value. The first wins a tie."""
    return _extreme(values, operator.gt)


def lesser(left: Any, right: Any) -> Any:
    """Return the smaller of two values, ignoring nulls. This is the combiner "min"."""
    if type(left) in PLAIN_NUMBERS and type(right) in PLAIN_NUMBERS and left <= right:
        return left
    return _extreme((left, right), operator.lt)


def greater(left: Any, right: Any) -> Any:
    """Return the larger of two values, ignoring nulls. This is the combiner "max"."""
    if type(left) in PLAIN_NUMBERS and type(right) in PLAIN_NUMBERS and left >= right:
        return left
    return _extreme((left, right), operator.gt)


def _extreme(values: Iterable[Any], beats: Callable[[Any, Any], Any]) -> Any:
    best = None
    best_rank = NULL
    for value in values:
        is_own_rank = (type(value) is float and value == value) or type(value) in ORDERED
        rank = value if is_own_rank else comparable(value)
        if rank is not NULL and (best_rank is NULL or beats(rank, best_rank)):
            best = value
            best_rank = rank
    return best
