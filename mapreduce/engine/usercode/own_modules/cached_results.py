"""Finds the results that the program may have changed, as in `get_settings().limit = 5`.

They are written to the `value_file` like variables, and `result_setter` uses them in tasks.
"""

import contextlib
import gc
from collections.abc import Iterator, Mapping
from types import CodeType
from typing import Any, NamedTuple

from mapreduce.engine.usercode.fingerprints.values import Digests
from mapreduce.engine.usercode.own_modules import trees
from mapreduce.engine.usercode.own_modules.value_file import Value
from mapreduce.engine.usercode.shipping import pickling
from mapreduce.engine.usercode.walk import cache_in

MAX_RESULTS = 100
"""A cache with more results is taken for a table of computed answers, rather than of settings."""
MAX_BYTES = 64 << 20
"""How much of all results is sent, apart from small parts. The rest is taken for a model."""
SMALL_BYTES = 64 << 10


class Call(NamedTuple):
    """An entry of a function's cache."""

    key: str
    arguments: bytes
    result: Any


def code_of(value: Any) -> CodeType | None:
    """Return the code of the cached function that a variable holds."""
    return getattr(cache_in(value).__wrapped__, "__code__", None)


def calls_of(value: Any) -> list[Call]:
    """Return the entries with mutable results, if a variable holds a cached function."""
    cached = cache_in(value)
    if cached is None or not 0 < cached.cache_info().currsize <= MAX_RESULTS:
        return []
    calls = []
    for arguments, keywords in _cached_arguments(cached):
        if (key := key_of(arguments, keywords)) is None:
            continue
        result = cached(*arguments, **keywords)
        is_fixed = trees.is_constant(result) or issubclass(type(result), trees.CODE)
        # A copy of an object with `__del__` would release the program's resources.
        if not is_fixed and not hasattr(type(result), "__del__"):
            with contextlib.suppress(Exception):  # an object's own methods may raise anything
                calls.append(Call(key, pickling.dumps((arguments, keywords)), result))
    return calls


def key_of(arguments: tuple[Any, ...], keywords: Mapping[str, Any]) -> str | None:
    """Identify a call across processes. Return None if an argument has only an identity."""
    if all(map(trees.is_immutable, (*arguments, *keywords.values()))):
        with contextlib.suppress(Exception):  # an object's own methods may raise anything
            return Digests(lambda code: code.__name__).of("", (arguments, dict(keywords)))
    return None


def is_small(value: Value) -> bool:
    """Return whether a value's pickle is so short that its checksum covers all contents."""
    return value.stop - value.start <= SMALL_BYTES


def _cached_arguments(cached: Any) -> Iterator[tuple[tuple[Any, ...], dict[str, Any]]]:
    """Yield the positional and keyword arguments of a cache's entries.

    `functools` has no interface for this. In CPython, the wrapper refers to its results, and then
    to the dict of its entries and a marker. A key is a single argument, or a tuple: the positional
    arguments, the marker, the keywords' names and values, and with `typed`, all arguments' types.
    """
    parts = {type(part): part for part in gc.get_referents(cached) if part is not vars(cached)}
    entries, marker = parts[dict], parts[object]
    for key in list(entries):
        items = key if type(key) is tuple else (key,)
        split = next((at for at, item in enumerate(items) if item is marker), None)
        if cached.cache_parameters()["typed"]:
            # Each positional argument takes two items, and each keyword three.
            types = len(items) // 2 if split is None else split + (len(items) - 1 - 2 * split) // 3
            items = items[: len(items) - types]
        named = () if split is None else items[split + 1 :]
        yield items[:split], dict(zip(named[::2], named[1::2], strict=True))
