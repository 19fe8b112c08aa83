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
        type(iter(())),  # over the arguments of `chain`
    ]
)
"""Iterators that may contain such ones, some of them in tuples."""
SAFE_TYPES = frozenset([list, tuple, GeneratorType, type({}.items())])
"""The usual types of results. They can't end early in this way."""


def guarded(pairs: Iterable[Pair]) -> Iterable[Pair]:
    """The same pairs. Raises RuntimeError if a function inside the iterator raises StopIteration.
    Only iterators that call functions become slower."""
    return _watched(iter(pairs)) if _calls(pairs) else pairs


def _calls(iterator: object) -> bool:
    """True if the iterator, or one inside it, calls a function."""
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
    """False if the iterator has really ended: in C code, or in a `__next__` method of the user."""
    return trace is not None and trace.tb_frame.f_code.co_name != "__next__"
