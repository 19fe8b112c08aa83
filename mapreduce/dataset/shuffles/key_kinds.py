"""Warns of keys that can't match or be ordered, such as numbers here and strings there."""

import datetime
import functools
import itertools
import numbers
import uuid
from collections import Counter
from collections.abc import Iterable, Iterator, Sequence
from typing import Any

from mapreduce.api import Context
from mapreduce.api.known_types import ColumnTypes, KnownTypes
from mapreduce.errors import is_pair
from mapreduce.values.portable_hash import is_plain, shape_of

SAMPLE_KEYS = 100
"""How many keys of a join side each task samples to check their types."""
MIN_STRAY_KEYS = 10
"""How many keys of a type that the other side lacks cause a warning if other keys do match.

A reduce task sees only its own keys, so the other side may lack a rare type by chance.
"""
BATCH_KEYS = 256
_COLUMN_KINDS = {
    ("int", "uint", "halffloat", "float", "double", "decimal", "bool"): "number",
    ("string", "large_string", "utf8"): "str",
    ("binary", "large_binary"): "bytes",
    ("timestamp",): "datetime",
    ("date",): "date",
}
"""Type categories by the prefixes of Arrow's type names."""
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
    name = _kind_of_class(type(key))  # type: ignore[arg-type]  # classes are hashable
    return f"{name} with a zone" if name and getattr(key, "tzinfo", None) else name


@functools.lru_cache(maxsize=256)
def _kind_of_class(key_class: type) -> str:
    return next((name for kind, name in _KINDS.items() if issubclass(key_class, kind)), "")


def compare(sample: Iterable[Any], others: Iterable[Any], context: Context) -> None:
    """Warn if the `sample` keys of one join side share no type category with the other side."""
    kinds = set(filter(None, map(kind_of, sample)))
    other = ""
    for other in filter(None, map(kind_of, others if kinds else ())):
        if other in kinds:
            return
    if other:
        _warn_of_join(min(kinds), other, context)


def _warn_of_join(kind: str, other: str, context: Context) -> None:
    first, second = sorted([kind, other])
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


class KindCounter:
    """Counts keys by type category. For speed, callers append to `keys`, and flush in batches."""

    def __init__(self) -> None:
        self.keys: list[Any] = []
        self._counts = Counter[str]()

    def flush(self) -> Counter[str]:
        """Count and clear `keys`, and return the counts of all keys so far."""
        if self.keys and is_plain(shape_of(self.keys)):
            self._counts[kind_of(self.keys[0])] += len(self.keys)
        else:
            self._counts.update(filter(None, map(kind_of, self.keys)))
        self.keys.clear()
        return self._counts


def compare_counts(
    matched: Counter[str], left_only: Counter[str], right_only: Counter[str], context: Context
) -> None:
    """Warn if one side of a shuffled join has keys of a category that the other side lacks."""
    left = matched + left_only
    right = matched + right_only
    min_keys = MIN_STRAY_KEYS if left.keys() & right.keys() else 1
    for side, other in (left, right), (right, left):
        strays = [kind for kind, count in side.items() if kind not in other and count >= min_keys]
        if strays and other:
            _warn_of_join(min(strays), min(other), context)
            return


def checking_columns(types: KnownTypes, key_fields: Sequence[str], context: Context) -> KnownTypes:
    """Return the same types, and warn once their schemas disagree on a key field's category."""

    def check(known: ColumnTypes) -> ColumnTypes:
        for name in key_fields:
            kinds = {_kind_of_column(columns.get(name, "")) for columns in known.rows} - {""}
            warning = (
                f"the inputs disagree on the type of {name!r} ({', '.join(sorted(kinds))}), and "
                "each type is sorted and grouped apart: read the inputs separately, convert the "
                "field to one type, and combine them with union"
            )
            if len(kinds) > 1 and warning not in context.warnings:
                context.warnings.append(warning)
        return known

    return KnownTypes(types, change=check) if key_fields else types


def _kind_of_column(type_name: str) -> str:
    kind = next((kind for start, kind in _COLUMN_KINDS.items() if type_name.startswith(start)), "")
    return f"{kind} with a zone" if kind and "tz=" in type_name else kind
