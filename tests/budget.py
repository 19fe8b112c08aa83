"""A pytest plugin that applies budget.toml by marking rows of tests as `slow` or `long`."""

import tomllib
from collections import defaultdict
from collections.abc import Iterable, Mapping, Sequence
from pathlib import Path

import pytest

_BUDGET = tomllib.loads(Path(__file__).with_suffix(".toml").read_text())
PROMISES = {promise: f"tests/{test}" for promise, test in _BUDGET["promises"].items()}
ROWS_IN_CI = {f"tests/{test}": count for test, count in _BUDGET["rows_in_ci"].items()}
QUICK_ROWS = {f"tests/{test}": count for test, count in _BUDGET["quick_rows"].items()}


@pytest.hookimpl(tryfirst=True)  # before -m and -k select
def pytest_collection_modifyitems(items: list[pytest.Item]) -> None:
    # In this order, so that a row that leaves `make test` never leaves CI.
    for item in _surplus(items, "slow", ROWS_IN_CI):
        item.add_marker(pytest.mark.long)
    for item in _surplus(items, "quick", QUICK_ROWS):
        item.add_marker(pytest.mark.slow)


def _surplus(
    items: Iterable[pytest.Item], length: str, limits: Mapping[str, int]
) -> list[pytest.Item]:
    """Return the rows of the given length that exceed their test's limit."""
    by_test = defaultdict(list)
    for item in items:
        test = item.nodeid.partition("[")[0]
        if test in limits and _length(item) == length:
            by_test[test].append(item)
    return [row for test, rows in by_test.items() for row in _without(rows, limits[test])]


def _length(item: pytest.Item) -> str:
    marks = {mark.name for mark in item.iter_markers()}
    if "long" in marks:
        return "long"
    return "slow" if marks & {"slow", "faults", "systems"} else "quick"


def _without(rows: Sequence[pytest.Item], count: int) -> list[pytest.Item]:
    """All rows but `count`, which are spread from the first to the last."""
    kept = {round(number * (len(rows) - 1) / max(1, count - 1)) for number in range(count)}
    return [row for place, row in enumerate(rows) if place not in kept]
