"""Code that runs for every row, value or key. _row_loops.pyx replaces it, if it is compiled."""

import functools
import itertools
import sys
from collections.abc import Callable, Iterable, Iterator
from operator import contains, itemgetter
from typing import Any

import mapreduce.extensions as extensions
from mapreduce.values.snapshots import IMMUTABLE, are_plain, snapshot

_IS_COMPILED = not extensions.why_missing("mapreduce.data._row_loops")


def classes_of(values: Iterable[Any]) -> set[type]:
    """Return the set of the values' types."""
    return set(map(type, values))


def has_plain_values(row: dict[Any, Any]) -> bool:
    """Return whether all values have `IMMUTABLE` types. `row` must not be a dict subclass."""
    return are_plain(map(type, row.values()))


def alike_columns(rows: list[Any], names: list[str]) -> dict[str, list[Any]] | None:
    """Transpose rows to columns. Return None unless all are dicts with exactly these keys."""
    if not (classes_of(rows) <= {dict} and set(map(len, rows)) <= {len(names)}):
        return None
    try:
        return {name: list(map(itemgetter(name), rows)) for name in names}
    except KeyError:
        return None


def split_fields(
    row: dict[Any, Any], names: tuple[str, ...], kinds: tuple[set[type], ...], count: int
) -> tuple[tuple[Any, ...], tuple[Any, ...]] | None:
    """Return the first `count` of the named fields, and the other named fields.

    Returns None if a field is absent, or if its type is not in its set in `kinds`.
    """
    try:
        values = tuple([row[name] for name in names])
    except KeyError:
        return None
    is_known = all(map(contains, kinds, map(type, values)))
    return (values[:count], values[count:]) if is_known else None


def opening_brackets(text: bytes) -> int:
    """Count the occurrences of [ and {."""
    return text.count(b"[") + text.count(b"{")


def taken(pairs: Iterator[Any], count: int) -> list[Any]:
    """Return snapshots of the next `count` pairs. Items that are not pairs pass unchanged."""
    # The compiled loop needs this frame too: `Once` tolerates a resumed pass over exhausted
    # values only if the nearest Python function uses `islice` or the like.
    if _IS_COMPILED and not extensions.is_profiled():
        return _row_loops.taken(pairs, count)
    batch: list[Any] = []
    add = batch.append
    immutable = IMMUTABLE
    for pair in itertools.islice(pairs, count):
        try:
            key, value = pair
        except (TypeError, ValueError):
            add(pair)
            continue
        kind = type(value)
        if kind is tuple:  # an inline loop, because `are_plain` takes twice as long
            for part in value:
                if type(part) not in immutable:
                    break
            else:
                kind = str  # treat the tuple like any immutable type
        if kind in immutable and type(key) in immutable and type(pair) is tuple:
            add(pair)
        else:
            add(snapshot(pair))
    return batch


def class_changer(old: type, new: type) -> Callable[[Any], Any]:
    """Return a method for the class `old` that changes `self` to the class `new`, and returns it.

    Both classes must have the same base and the same `__slots__`, without a `__dict__`.
    """

    def change_class(self: Any) -> Any:
        self.__class__ = new
        return self

    return change_class


def audit(hook: Callable[[str, Any], None], event: str) -> None:
    """Call `hook` for this audit event, and perhaps for others. A process can have one such hook.

    Each `id()` is an audit event, so a hook that filters events in Python slows down every row.
    """
    _add_audit_hook(hook)


_add_audit_hook = functools.cache(sys.addaudithook)

if _IS_COMPILED:
    from mapreduce.data import _row_loops

    audit = _row_loops.audit
    classes_of = _row_loops.classes_of
    has_plain_values = _row_loops.has_plain_values
    alike_columns = _row_loops.alike_columns
    split_fields = _row_loops.split_fields
    opening_brackets = _row_loops.opening_brackets
    class_changer = _row_loops.class_changer
