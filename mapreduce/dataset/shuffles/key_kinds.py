"""Warns of a join whose keys can't match, such as numbers on one side and strings on the other."""

import datetime
import itertools
import numbers
import uuid
from collections.abc import Iterable, Iterator
from typing import Any

from mapreduce.api import Context
from mapreduce.errors import is_pair

SAMPLE_KEYS = 100
"""How many keys of a join side each task samples to check their types."""
_KINDS: dict[type, str] = {
    str: "str",
    numbers.Number: "number",
    bytes: "bytes",
    datetime.datetime: "datetime",
    datetime.date: "date",
    datetime.time: "time",
    datetime.timedelta: "timedelta",
    uuid.UUID: "UUID",
}


def kind_of(key: Any) -> str:
    """Name a key's type category, or return "" if unknown. Different categories never match.

    >>> kind_of((1.5, "a")), kind_of((1, None))
    ('(number, str)', '')
    """
    if isinstance(key, tuple):
        kinds = list(map(kind_of, key))
        return f"({', '.join(kinds)})" if all(kinds) else ""
    name = next((name for kind, name in _KINDS.items() if isinstance(key, kind)), "")
    return f"{name} with a zone" if name and getattr(key, "tzinfo", None) else name


def compare(sample: Iterable[Any], others: Iterable[Any], context: Context) -> None:
    """Warn if the `sample` keys of one join side share no type category with the other side."""
    kinds = set(filter(None, map(kind_of, sample)))
    other = ""
    for other in filter(None, map(kind_of, others if kinds else ())):
        if other in kinds:
            return
    if other:
        first, second = sorted([min(kinds), other])
        context.warnings.append(
            f"a join has keys of the type {first} on one side and {second} on the other, which "
            "never match: convert one side, as with read(types=...); partition columns are read "
            "as integers or strings"
        )


def watched(pairs: Iterable[Any], others: Iterable[Any], context: Context) -> Iterator[Any]:
    """Pass pairs through, warning if the types of their first keys can't match `others`."""
    rest = iter(pairs)

    def first() -> Iterator[Any]:
        sample = []
        for pair in itertools.islice(rest, SAMPLE_KEYS):
            if is_pair(pair):
                sample.append(pair[0])
            yield pair
        compare(sample, others, context)

    return itertools.chain(first(), rest)
