"""Makes dicts of rows that all have the same fields."""

import functools
from collections.abc import Callable, Iterable, Iterator, Sequence
from typing import Any

_MOST_FIELDS = 256
"""Code for more would take long to compile, and gain little."""


def dicts_of(names: Sequence[Any], rows: Iterable[Sequence[Any]]) -> Iterator[dict[Any, Any]]:
    """A dict for each row, which has a value for each name.

    >>> list(dicts_of(["word", "count"], [("to", 2), ("be", 1)]))
    [{'word': 'to', 'count': 2}, {'word': 'be', 'count': 1}]
    """
    if not 0 < len(names) <= _MOST_FIELDS:
        return (dict(zip(names, row)) for row in rows)
    return _maker(len(names))(rows, *names)


@functools.cache
def _maker(count: int) -> Callable[..., Iterator[dict[Any, Any]]]:
    """Python builds `{a: x, b: y}` three times as fast as `dict(zip(names, row))`. So this writes
    the code for a number of fields, as `namedtuple` does. No name from a file is in it:

        lambda rows, name0, name1: ({name0: value0, name1: value1} for value0, value1, in rows)
    """
    names = ", ".join(f"name{at}" for at in range(count))
    values = ", ".join(f"value{at}" for at in range(count))
    fields = ", ".join(f"name{at}: value{at}" for at in range(count))
    code = f"lambda rows, {names}: ({{{fields}}} for {values}, in rows)"
    return eval(compile(code, __file__, "eval"), {})  # type: ignore[no-any-return]
