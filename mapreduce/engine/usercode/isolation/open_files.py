"""Flushes the files that the user's variables keep open, as a log or a table of results may be.

A plain loop writes them through one buffer, which Python flushes at exit. Here the program and each
task process have their own buffer and position, and a task process may be killed once it is idle.
"""

import contextlib
import io
import itertools
import os
from collections import deque
from collections.abc import Iterable, Iterator
from types import ModuleType
from typing import Any

from mapreduce.engine.usercode.isolation.referents import levels_below
from mapreduce.engine.usercode.isolation.sharing import CODE

MAX_DEPTH = 7
"""Enough references to reach the file of a `csv.DictWriter` in an object in a dict."""
MAX_PARTS = 1000
"""A larger collection is taken for data, and is not searched for files."""

_BUFFERED = io.TextIOWrapper, io.BufferedWriter, io.BufferedRandom
_SIZED: tuple[Any, ...] = dict, list, tuple, set, frozenset, deque
_NOT_SEARCHED = *CODE, ModuleType


def flush(values: Iterable[Any]) -> list[io.IOBase]:
    """Flush and return the files in `values` that are open for writing. Pipes are left alone."""
    flushed = []
    for level in itertools.islice(levels_below([*values], _searched), MAX_DEPTH):
        for file in (part for part in level if type(part) in _BUFFERED):
            with contextlib.suppress(ValueError):  # The file is closed.
                if file.writable() and file.seekable():
                    file.flush()
                    flushed.append(file)
    return flushed


@contextlib.contextmanager
def shared_with_tasks(values: Iterable[Any]) -> Iterator[None]:
    """Let the program's files in `values` continue after what tasks append during the block."""
    at_end = []
    for file in flush(values):
        with contextlib.suppress(ValueError):  # It has no descriptor.
            if (size := _size(file)) == os.lseek(file.fileno(), 0, os.SEEK_CUR):
                at_end.append((file, size))
    try:
        yield
    finally:
        for file, size in at_end:
            with contextlib.suppress(ValueError, OSError):  # It is closed or compressed.
                if _size(file) > size:  # Otherwise its buffer may contain unread lines.
                    file.seek(0, os.SEEK_END)


def _size(file: io.IOBase) -> int:
    return os.fstat(file.fileno()).st_size


def _searched(level: list[Any]) -> Iterator[Any]:
    budget = 10 * MAX_PARTS
    for part in level:
        if issubclass(kind := type(part), _NOT_SEARCHED):
            continue
        size = _length_method(kind)(part) if issubclass(kind, _SIZED) else 1
        if size <= min(MAX_PARTS, budget):
            budget -= size
            yield part


def _length_method(kind: Any) -> Any:
    """Return the `__len__` of a collection's built-in base class, so that no user code runs."""
    return next(filter(_SIZED.__contains__, kind.__mro__)).__len__
