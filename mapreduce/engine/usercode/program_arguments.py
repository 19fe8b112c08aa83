"""Gives tasks the `sys.argv` of their program, and notices whether the job's code reads it."""

import contextlib
import sys
from collections.abc import Callable, Iterator
from typing import Any

from mapreduce.engine.usercode import frames

were_read = False
"""Whether the job's code has read anything but the program's name, also through a library."""


@contextlib.contextmanager
def applied(arguments: list[str]) -> Iterator[None]:
    """Set `sys.argv` during the block."""
    global were_read
    before = sys.argv, were_read
    sys.argv, were_read = _Arguments(arguments), False
    try:
        yield
    finally:
        sys.argv, were_read = before


def _noticed(method: Callable[..., Any]) -> Callable[..., Any]:
    def read(arguments: list[str], *others: Any) -> Any:
        global were_read
        if not were_read and others != (0,):
            were_read = frames.is_for_user(sys._getframe(1))
        return method(arguments, *others)

    return read


class _Arguments(list[str]):
    __add__ = _noticed(list.__add__)
    __contains__ = _noticed(list.__contains__)
    __getitem__ = _noticed(list.__getitem__)
    __iter__ = _noticed(list.__iter__)
    __len__ = _noticed(list.__len__)
    __reduce__ = _noticed(lambda arguments: (list, (list.copy(arguments),)))
    __repr__ = _noticed(list.__repr__)
    copy = _noticed(list.copy)
    index = _noticed(list.index)
    pop = _noticed(list.pop)
