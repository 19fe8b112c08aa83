"""Divides a test's seeds or cases between `make test`, CI and `make test-long`."""

from collections import Counter
from collections.abc import Iterable, Mapping
from itertools import combinations, pairwise, product

import pytest
from hypothesis import settings

fewer_examples = settings(max_examples=settings().max_examples // 4)
"""Hypothesis settings for property tests with expensive examples, such as whole jobs."""


def first(values: Iterable[object], *, in_ci: int, quick: int = 0) -> list[object]:
    """Mark parameters so that `make test` runs the first `quick`, and CI the first `in_ci`."""
    marks = [()] * quick + [pytest.mark.slow] * (in_ci - quick)
    return [
        pytest.param(value, marks=marks[place] if place < in_ci else pytest.mark.long)
        for place, value in enumerate(values)
    ]


def seeds(*, in_ci: int, long: int, quick: int = 0, shares: int = 1) -> pytest.MarkDecorator:
    """Parametrize a test with `seeds`, a range of random seeds.

    `make test` runs the seeds from 1 to `quick`, and CI continues up to `in_ci`. `make test-long`
    runs all seeds up to `long`, split into `shares` cases that can run in parallel.
    """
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
    """Parametrize a test with all combinations of the options, covering each value pair in CI.

    `make test-long` runs the remaining combinations. If an option is a mapping, its keys become the
    test ids.
    """
    return _product(options, together=2)


def each(**options: Iterable[object]) -> pytest.MarkDecorator:
    """Parametrize like `pairs`, but cover only each single value in CI, for independent options."""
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
    """Return a small subset of `rows` that covers every combination of `together` values.

    Rows are chosen greedily by how many combinations they add. Ties go to the least-used values.
    """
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
