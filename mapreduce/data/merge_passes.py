"""The passes of an external merge, for more sorted runs than can be read at the same time."""

from collections.abc import Callable
from typing import TypeVar

Run = TypeVar("Run")


def merge_in_passes(runs: list[Run], fan_in: int, merge: Callable[[list[Run]], Run]) -> list[Run]:
    """Merge adjacent runs, so that equal keys keep their order, until at most `fan_in` remain.

    >>> merge_in_passes(list("abcdefg"), 2, "".join)
    ['abcd', 'efg']
    """
    while len(runs) > fan_in:
        runs = [merge(runs[at : at + fan_in]) for at in range(0, len(runs), fan_in)]
    return runs
