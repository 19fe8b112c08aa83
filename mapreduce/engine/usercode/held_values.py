"""Fails a task whose combiner class holds values back for its `cleanup`.

A combiner's `reduce` runs whenever the buffer is full, and its pairs replace the values of one
key. Pairs from `cleanup` have no place in that, so the held values would be lost silently.

A `cleanup` alone is no mistake: a class may also be the job's reducer, and yield a summary there.
"""

from collections.abc import Callable, Iterable, Iterator
from typing import Any

from mapreduce.api import Pair
from mapreduce.engine.usercode.error_context import shown
from mapreduce.errors import JobError, place_of


class CombinerWithCleanup:
    """A combiner's `reduce` method that remembers a key for which it has returned no pairs."""

    def __init__(
        self,
        reduce: Callable[[Any, Iterator[Any]], Iterable[Pair]],
        clean_up: Callable[[], Iterable[Pair]],
    ) -> None:
        self.__wrapped__ = reduce  # this attribute also gives errors the method's name
        self._clean_up = clean_up
        self._dropped_key = ""

    def __call__(self, key: Any, values: Iterator[Any]) -> Iterator[Pair]:
        has_pairs = False
        for pair in self.__wrapped__(key, values):
            has_pairs = True
            yield pair
        if not (has_pairs or self._dropped_key):
            self._dropped_key = shown(key)

    def check(self) -> None:
        """Raise `JobError` if `reduce` has dropped a key, and `cleanup` returns pairs.

        Call this after the last call of the combiner.
        """
        if self._dropped_key and list(self._clean_up()):
            raise JobError(
                f"the combiner {place_of(self)} returned no pair for the key {self._dropped_key}, "
                "and the pairs from a combiner's `cleanup` are not used: yield them in `reduce`, "
                "or use this class only as the reducer"
            )
