"""How many of a test's seeds or rows `make test` runs, how many CI, and `make test-long` all."""

from collections.abc import Iterable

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
