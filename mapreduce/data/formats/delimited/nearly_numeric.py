"""Recognizes a CSV field whose values are all numbers, apart from a few such as `#N/A`."""

import re
from collections.abc import Iterable

from mapreduce.data.formats.delimited.strict_types import FLOAT, INT

MAX_ODD_VALUES = 3
"""A nearly numeric field has at most this many distinct values that are not numbers."""
VALUES_PER_ODD_VALUE = 10
"""A nearly numeric field has at least this many distinct values for each of those."""
ENOUGH_VALUES = MAX_ODD_VALUES * VALUES_PER_ODD_VALUE

_SPACE = "[ \N{NO-BREAK SPACE}\N{NARROW NO-BREAK SPACE}]"
_NOTATIONS = (
    r"[1-9]\d{0,2}(?:,\d{2,3})*,\d{3}(?:\.\d+)?",  # 1,234.5, and 1,23,456 as in India
    r"[1-9]\d{0,2}(?:['\u2019]\d{3})+(?:\.\d+)?",  # 1'234.5
    rf"[1-9]\d{{0,2}}(?:{_SPACE}\d{{3}})+[.,]\d+",  # 1 234,5
    r"(?:\d+|[1-9]\d{0,2}(?:\.\d{3})+),\d+",  # 3,5 and 1.234,5
)
REGIONAL_NUMBER = re.compile(rf" *-?(?:{'|'.join(_NOTATIONS)}) *", re.ASCII)
"""Matches a number with thousands separators or a decimal comma."""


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
