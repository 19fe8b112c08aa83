"""How many of a test's seeds or rows `make test` runs, how many CI, and `make test-long` all."""

from collections import Counter
from collections.abc import Iterable, Mapping
from itertools import combinations, pairwise, product

import pytest
from hypothesis import settings

fewer_examples = settings(max_examples=settings().max_examples // 4)
"""For a property test whose examples are expensive, as those that run jobs are."""


def first(values: Iterable[object], *, in_ci: int, quick: int = 0) -> list[object]:
    """Parameters of which `make test` runs the first `quick`, and CI the first `in_ci`."""
    marks = [()] * quick + [pytest.mark.slow] * (in_ci - quick)
    return [
        pytest.param(value, marks=marks[place] if place < in_ci else pytest.mark.long)
        for place, value in enumerate(values)
    ]


def seeds(*, in_ci: int, long: int, quick: int = 0, shares: int = 1) -> pytest.MarkDecorator:
    """The parameter `seeds`: a range. `make test` runs the seeds from 1 to `quick`, CI also those
    up to `in_ci`, and `make test-long` all up to `long`: together, or in `shares` side by side."""
    ranges = [(1, quick, ()), (quick + 1, in_ci, pytest.mark.slow)]
    borders = [long * share // shares for share in range(shares + 1)]
    ranges += [(before + 1, last, pytest.mark.long) for before, last in pairwise(borders)]
    rows = [
        pytest.param(range(start, last + 1), marks=marks, id=f"{start}-{last}")
        for start, last, marks in ranges
        if start <= last
    ]
    return pytest.mark.parametrize("seeds", rows)


def pairs(**options: Iterable[object]) -> pytest.MarkDecorator:
    """A parameter for each option. In CI each value meets each value of every other option;
    `make test-long` runs the rest of the product. A mapping gives names to its values."""
    return _product(options, together=2)


def each(**options: Iterable[object]) -> pytest.MarkDecorator:
    """Like `pairs`, for options that hardly bear on each other: each value runs in CI."""
    return _product(options, together=1)


def _product(options: Mapping[str, Iterable[object]], together: int) -> pytest.MarkDecorator:
    named = [_named(name, values) for name, values in options.items()]
    rows = list(product(*(range(len(values)) for values in named)))
    in_ci = _covering(rows, together)
    parameters = []
    for row in rows:
        names, values = zip(*(option[place] for option, place in zip(named, row)))
        marks = () if row in in_ci else pytest.mark.long
        parameters.append(pytest.param(*values, marks=marks, id="-".join(names)))
    return pytest.mark.parametrize(tuple(options), parameters)


def _named(option: str, values: Iterable[object]) -> list[tuple[str, object]]:
    if isinstance(values, Mapping):
        return list(values.items())
    return [
        (str(value), value)
        if isinstance(value, str | int | float | None)
        else (getattr(value, "__name__", f"{option}{place}"), value)
        for place, value in enumerate(values)
    ]


def _covering(rows: list[tuple[int, ...]], together: int) -> set[tuple[int, ...]]:
    """Few of the rows, which have every combination of `together` values that any row has. Each
    next one adds the most combinations, and of such rows it has the values that were used least."""
    missing = {row: set(combinations(enumerate(row), together)) for row in rows}
    used: Counter[tuple[int, int]] = Counter()
    chosen = set()

    def worth(row: tuple[int, ...]) -> tuple[int, int]:
        return len(missing[row]), -sum(used[value] for value in enumerate(row))

    while missing:
        best = max(missing, key=worth)
        chosen.add(best)
        used.update(enumerate(best))
        added = missing[best]
        missing = {row: left for row, own in missing.items() if (left := own - added)}
    return chosen
