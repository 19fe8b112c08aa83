"""Fast conversion to dicts of rows that all have the same fields."""

import functools
from collections.abc import Callable, Iterable, Iterator, Sequence
from typing import Any

_MAX_FIELDS = 256
"""The widest row for which code is generated. Wider rows would compile slowly and gain little."""


def dicts_of(names: Sequence[Any], rows: Iterable[Sequence[Any]]) -> Iterator[dict[Any, Any]]:
    """Return an iterator that converts each row of values to a dict with the keys `names`.

    >>> list(dicts_of(["word", "count"], [("to", 2), ("be", 1)]))
    [{'word': 'to', 'count': 2}, {'word': 'be', 'count': 1}]
    """
    if not 0 < len(names) <= _MAX_FIELDS:
        return (dict(zip(names, row)) for row in rows)
    return _maker(len(names))(rows, *names)


@functools.cache
def _maker(count: int) -> Callable[..., Iterator[dict[Any, Any]]]:
    """Compile a function that converts rows of `count` values to dicts.

    Python builds `{a: x, b: y}` three times as fast as `dict(zip(names, row))`, so the code
    is generated, as in `namedtuple`. Field names are arguments and never part of the code:

        lambda rows, name0, name1: ({name0: value0, name1: value1} for value0, value1, in rows)
    """
    names = ", ".join(f"name{at}" for at in range(count))
    values = ", ".join(f"value{at}" for at in range(count))
    fields = ", ".join(f"name{at}: value{at}" for at in range(count))
    code = f"lambda rows, {names}: ({{{fields}}} for {values}, in rows)"
    return eval(compile(code, __file__, "eval"), {})  # type: ignore[no-any-return]
