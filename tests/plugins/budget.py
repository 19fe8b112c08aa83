"""A pytest plugin that applies the mark `max_cases` to the cases of a parametrized test.

`max_cases(quick=2)` keeps two of the quick cases in `make test`, and marks the others `slow`.
`max_cases(slow=2)` keeps two of the slow cases in CI, and marks the others `long`.
"""

from collections import Counter, defaultdict
from collections.abc import Iterable, Iterator, Sequence

import pytest


@pytest.hookimpl(tryfirst=True)  # the marks must exist before -m and -k select tests
def pytest_collection_modifyitems(items: list[pytest.Item]) -> None:
    # The slow limit is applied first, so that a case dropped from `make test` still runs in CI.
    for item in _surplus(items, "slow"):
        item.add_marker(pytest.mark.long)
    for item in _surplus(items, "quick"):
        item.add_marker(pytest.mark.slow)


def _surplus(items: Iterable[pytest.Item], length: str) -> Iterator[pytest.Item]:
    """Yield the "quick" or "slow" cases that exceed their test's `max_cases` limit."""
    by_test = defaultdict(list)
    for item in items:
        limits = _limits(item)
        if length in limits and _length(item) == length:
            by_test[item.nodeid.partition("[")[0], limits[length]].append(item)
    for (_, limit), cases in by_test.items():
        yield from _without(cases, limit)


def _limits(item: pytest.Item) -> dict[str, int]:
    mark = item.get_closest_marker("max_cases")
    if mark is None:
        return {}
    if mark.args or mark.kwargs.keys() - {"quick", "slow"}:
        raise pytest.UsageError(f"{item.nodeid}: max_cases takes only quick=N and slow=N")
    return mark.kwargs


def _length(item: pytest.Item) -> str:
    marks = {mark.name for mark in item.iter_markers()}
    if "long" in marks:
        return "long"
    return "slow" if marks & {"slow", "faults", "systems"} else "quick"


def _without(cases: Sequence[pytest.Item], count: int) -> list[pytest.Item]:
    """Return all cases except `count`, which vary each parameter as much as possible.

    Among equally varied cases, those that are evenly spread from the first to the last are kept.
    """
    surplus = dict(enumerate(cases))
    uses: Counter[tuple[int, str]] = Counter()
    for number in range(min(count, len(cases))):
        aim = round(number * (len(cases) - 1) / max(1, count - 1))
        ranks = {
            place: (sum(uses[value] for value in _values(case)), abs(place - aim))
            for place, case in surplus.items()
        }
        uses.update(_values(surplus.pop(min(ranks, key=ranks.get))))
    return list(surplus.values())


def _values(case: pytest.Item) -> list[tuple[int, str]]:
    """Return the position and id of each of a case's parameters."""
    return list(enumerate(case.name.partition("[")[2].removesuffix("]").split("-")))
