"""Recognizes a CSV field whose values are all numbers, apart from a few such as `#N/A`."""

from collections.abc import Iterable

from mapreduce.data.formats.delimited.strict_types import FLOAT, INT

MAX_ODD_VALUES = 3
"""A nearly numeric field has at most this many distinct values that are not numbers."""
VALUES_PER_ODD_VALUE = 10
"""A nearly numeric field has at least this many distinct values for each of those."""
ENOUGH_VALUES = MAX_ODD_VALUES * VALUES_PER_ODD_VALUE


def odd_values(strings: Iterable[str]) -> set[str]:
    """Return the strings that are not numbers, stopping once there are too many."""
    odd = set()
    for text in strings:
        if not (FLOAT.accepts(text) or INT.accepts(text)):
            odd.add(text)
            if len(odd) > MAX_ODD_VALUES:
                break
    return odd


def is_tolerated(odd_count: int, distinct_count: int) -> bool:
    """Return whether a field with these numbers of distinct values is numeric or nearly so.

    >>> [is_tolerated(*counts) for counts in [(0, 1), (1, 9), (1, 10), (3, 30), (4, 1000)]]
    [True, False, True, True, False]
    """
    return odd_count <= min(MAX_ODD_VALUES, distinct_count // VALUES_PER_ODD_VALUE)
