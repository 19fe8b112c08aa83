"""When the latest writes reached this replica.

A write that arrived after a put began was not acknowledged before it, whatever the writers' clocks
say. That settles most overtaken puts: see `dynamo.protocol.overtaken`.
"""

import math
from bisect import bisect_right
from collections.abc import Callable, Iterable

from dynamo.protocol.messages import Overtaker
from dynamo.values.contexts import clock_count, clock_time

REMEMBERED = 80_000
"""A node remembers at least this many arrivals and at most twice as many, in about 10 MiB."""
REPLACED = 10_000
"""The same for writes that newer ones have followed. They matter only while a put is in flight."""


class Arrivals:
    """Times of arrival by the monotonic clock `now`, in memory only.

    A write is named by its key and its `clock_count`. Only their hash is kept: keys may be long.
    """

    def __init__(self, now: Callable[[], float]) -> None:
        self._now = now
        self._recent: dict[int, float] = {}
        self._older: dict[int, float] = {}
        self._replaced: dict[int, list[int]] = {}
        """Hash of a key -> the writes that were once its newest, in order."""
        self._replaced_earlier: dict[int, list[int]] = {}
        self._replaced_count = 0

    def add(self, key: str, writes: Iterable[int], after: int = 0) -> None:
        """`writes` have reached a copy whose newest write was `after`."""
        if len(self._recent) >= REMEMBERED:
            self._older, self._recent = self._recent, {}
        for write in writes:
            self._recent.setdefault(hash((key, write)), self._now())
            if 0 < after < write:
                self._add_replaced(key, after)

    def _add_replaced(self, key: str, write: int) -> None:
        if self._replaced_count >= REPLACED:
            self._replaced_earlier, self._replaced, self._replaced_count = self._replaced, {}, 0
        self._replaced.setdefault(hash(key), []).append(write)
        self._replaced_count += 1

    def report(self, key: str, writes: Iterable[int], put_at: float = math.inf) -> list[Overtaker]:
        """These writes, each with the time since its arrival. Also the first write after the time
        `put_at`, if it is none of them."""
        writes = list(writes)
        found = [Overtaker(key, clock_time(write), self._held_s(key, write)) for write in writes]
        for replaced in (self._replaced_earlier, self._replaced) if put_at < math.inf else ():
            known = replaced.get(hash(key), [])
            place = bisect_right(known, clock_count(None, put_at))
            if place < len(known) and (first := known[place]) not in writes:
                held_s = self._held_s(key, first)
                return [*found, Overtaker(key, clock_time(first), held_s, is_replaced=True)]
        return found

    def _held_s(self, key: str, write: int) -> float:
        name = hash((key, write))
        return self._now() - self._older.get(name, self._recent.get(name, -math.inf))
