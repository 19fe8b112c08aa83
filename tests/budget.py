"""A pytest plugin: marks as `long` what budget.toml takes out of CI."""

import tomllib
from collections import defaultdict
from collections.abc import Iterable, Mapping, Sequence
from pathlib import Path

import pytest

_BUDGET = tomllib.loads(Path(__file__).with_suffix(".toml").read_text())
PROMISES = {promise: f"tests/{test}" for promise, test in _BUDGET["promises"].items()}
ROWS_IN_CI = {f"tests/{test}": count for test, count in _BUDGET["rows_in_ci"].items()}


@pytest.hookimpl(tryfirst=True)  # before -m and -k select
def pytest_collection_modifyitems(items: list[pytest.Item]) -> None:
    for item in left_out(items, ROWS_IN_CI):
        item.add_marker(pytest.mark.long)


def left_out(items: Iterable[pytest.Item], rows_in_ci: Mapping[str, int]) -> list[pytest.Item]:
    """Quick rows, and those that are `long` anyway, don't count."""
    slow = defaultdict(list)
    for item in items:
        if (test := item.nodeid.partition("[")[0]) in rows_in_ci:
            marks = {mark.name for mark in item.iter_markers()}
            if marks & {"slow", "faults", "systems"} and "long" not in marks:
                slow[test].append(item)
    return [row for test, rows in slow.items() for row in _without(rows, rows_in_ci[test])]


def _without(rows: Sequence[pytest.Item], count: int) -> list[pytest.Item]:
    """All rows but `count`, which are spread from the first to the last."""
    kept = {round(number * (len(rows) - 1) / max(1, count - 1)) for number in range(count)}
    return [row for place, row in enumerate(rows) if place not in kept]
