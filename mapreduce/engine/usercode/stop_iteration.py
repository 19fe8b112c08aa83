"""Detects a StopIteration that a user's function raises inside an iterator that a method returns.

`map(price, names)` calls the user's function from C. If the function raises StopIteration, the
iterator seems to end there, and the other pairs would be lost silently. The exception's traceback
shows whether it came from a function.
"""

import gc
import itertools
from collections.abc import Iterable, Iterator
from types import GeneratorType, TracebackType

from mapreduce.api import Pair
from mapreduce.errors import stopped

_CALLING = frozenset(
    [
        *(map, filter, itertools.starmap, itertools.filterfalse, itertools.takewhile),
        *(itertools.dropwhile, itertools.accumulate, itertools.groupby),
    ]
)
"""Iterators that call a function for each element."""
_CONTAINERS = frozenset(
    [
        *(zip, enumerate, itertools.chain, itertools.islice),
        *(itertools.zip_longest, itertools.compress),
        type(iter(())),  # `chain` holds its arguments in a tuple iterator.
    ]
)
"""Iterators that may wrap a `_CALLING` iterator, either directly or inside a tuple."""
SAFE_TYPES = frozenset([list, tuple, GeneratorType, type({}.items())])
"""Common result types that a stray StopIteration cannot truncate, and that need no guard."""


def guarded(pairs: Iterable[Pair]) -> Iterable[Pair]:
    """Wrap `pairs` so that a StopIteration from a function inside it raises RuntimeError.

    An iterable that calls no functions is returned unchanged, and so is not slowed down.
    """
    return _watched(iter(pairs)) if _calls(pairs) else pairs


def _calls(iterator: object) -> bool:
    """Return whether the iterator, or an iterator inside it, calls a function."""
    if type(iterator) not in _CONTAINERS:
        return type(iterator) in _CALLING
    for part in gc.get_referents(iterator):
        for each in part if type(part) is tuple else (part,):
            if _calls(each):
                return True
    return False


def _watched(pairs: Iterator[Pair]) -> Iterator[Pair]:
    while True:
        try:
            pair = next(pairs)
        except StopIteration as end:
            assert end.__traceback__ is not None
            if _is_from_function(end.__traceback__.tb_next):
                raise stopped(end) from None
            return
        yield pair


def _is_from_function(trace: TracebackType | None) -> bool:
    """Return whether a StopIteration came from a Python function other than `__next__`."""
    return trace is not None and trace.tb_frame.f_code.co_name != "__next__"
