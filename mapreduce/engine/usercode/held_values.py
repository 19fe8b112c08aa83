"""Fails a task whose combiner class holds values back for its `cleanup`.

A combiner's `reduce` runs whenever the buffer is full, and its pairs replace the values of one
key. Pairs from `cleanup` have no place in that, so the held values would be lost silently.

Dropping a key is no mistake, and neither is a `cleanup`: a class may filter keys, and also be the
job's reducer, which yields a summary at its end.
"""

import contextlib
import inspect
from collections import Counter
from collections.abc import Callable, Iterable, Iterator
from typing import Any

from mapreduce.api import Context, Pair
from mapreduce.engine.usercode.error_context import shown
from mapreduce.engine.usercode.method_checks import is_generator
from mapreduce.errors import JobError, is_pair, place_of

MAX_DROPPED_KEYS = 100_000
"""How many dropped keys a task remembers. This limits the memory that a filter uses."""


class CombinerWithCleanup:
    """A combiner's `reduce` method that remembers the keys for which it has returned no pairs."""

    def __init__(
        self,
        reduce: Callable[[Any, Iterator[Any]], Iterable[Pair]],
        clean_up: Callable[[], Iterable[Pair]],
        context: Context,
    ) -> None:
        self.__wrapped__ = reduce  # this attribute also gives errors the method's name
        self._clean_up = clean_up
        self._context = context
        self._returns_pairs = _yields_or_emits(reduce)
        """Whether `reduce` contains `yield` or `emit`, or has returned a pair for any key."""
        self._first_dropped = ""
        self._dropped_hashes: set[int] = set()

    def __call__(self, key: Any, values: Iterator[Any]) -> Iterator[Pair]:
        has_pairs = False
        for pair in self.__wrapped__(key, values):
            has_pairs = True
            yield pair
        if has_pairs:
            self._returns_pairs = True
        elif len(self._dropped_hashes) < MAX_DROPPED_KEYS:
            self._first_dropped = self._first_dropped or shown(key)
            self._dropped_hashes.add(_hash(key))

    def check(self) -> None:
        """Raise `JobError` if `cleanup` returns a key that `reduce` has dropped.

        If `reduce` returns no pairs at all, any pair from `cleanup` is an error. Call this after
        the last call of the combiner.
        """
        if not self._dropped_hashes:
            return
        pairs = self._try_cleanup()
        for key, _ in filter(is_pair, pairs):
            if _hash(key) in self._dropped_hashes:
                raise self._error(shown(key))
        if pairs and not self._returns_pairs:
            raise self._error(self._first_dropped)

    def _try_cleanup(self) -> list[Pair]:
        """Return the pairs from `cleanup`, without changing the job's counters or outputs."""
        context = self._context
        saved = context.counters, context._engine.write_named, context._engine.where
        pairs: list[Pair] = []
        context.counters = Counter()
        context._engine.write_named = lambda _, key, value: pairs.append((key, value))
        # A reducer's summary may fail in a map task, such as the mean of no keys.
        with contextlib.suppress(Exception):
            pairs.extend(self._clean_up())
        pairs.extend(context._engine.emitted)  # the pairs that were emitted before an error
        context._engine.emitted.clear()
        context.counters, context._engine.write_named, context._engine.where = saved
        return pairs

    def _error(self, shown_key: str) -> JobError:
        return JobError(
            f"the combiner {place_of(self)} returned no pair for the key {shown_key}, "
            "and the pairs from a combiner's `cleanup` are not used: yield them in `reduce`, "
            "or use this class only as the reducer"
        )


def _yields_or_emits(method: Callable[..., Any]) -> bool:
    code = getattr(inspect.unwrap(method), "__code__", None)
    return is_generator(method) or (code is not None and "emit" in code.co_names)


def _hash(key: Any) -> int:
    return hash(repr(key))  # the key itself may be unhashable
