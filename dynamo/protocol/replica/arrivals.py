"""When the latest writes reached this replica.

A write that arrived after a put began was not acknowledged before it, whatever the writers' clocks
say. That settles most overtaken puts: see `dynamo.protocol.overtaken`.
"""

import math
from collections.abc import Callable, Iterable

from dynamo.protocol.messages import Overtaker
from dynamo.values.contexts import clock_time

REMEMBERED = 80_000
"""A node remembers at least this many arrivals and at most twice as many, in about 10 MiB."""


class Arrivals:
    """Times of arrival by the monotonic clock `now`, in memory only.

    A write is named by its key and its `clock_count`. Only their hash is kept: keys may be long.
    """

    def __init__(self, now: Callable[[], float]) -> None:
        self._now = now
        self._recent: dict[int, float] = {}
        self._older: dict[int, float] = {}

    def add(self, key: str, writes: Iterable[int]) -> None:
        if len(self._recent) >= REMEMBERED:
            self._older, self._recent = self._recent, {}
        for write in writes:
            self._recent.setdefault(hash((key, write)), self._now())

    def report(self, key: str, writes: Iterable[int]) -> list[Overtaker]:
        """These writes, each with the time since its arrival."""
        return [Overtaker(key, clock_time(write), self._held_s(key, write)) for write in writes]

    def _held_s(self, key: str, write: int) -> float:
        name = hash((key, write))
        return self._now() - self._older.get(name, self._recent.get(name, -math.inf))
