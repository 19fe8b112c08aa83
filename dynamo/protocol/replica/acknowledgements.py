"""Remembers when this node acknowledged recent writes.

If a node acknowledged a write after some put began, then that acknowledgement can't have
completed the write before the put, whatever the writers' clocks say. Clients use this to
resolve puts that meet a later timestamp; see `dynamo.protocol.overtaken`.

A replica acknowledges a write when it merges it, but a coordinator does so only when it
answers the client. That delay lets a racing writer prove that the two writes were concurrent.

A replica loses the acknowledgement times in a restart. It may also discard a time after 80,000
other keys have been written, or 10,000 values have been overwritten.
"""

import math
from bisect import bisect_right
from collections.abc import Callable

import msgspec

REMEMBERED = 80_000
"""The number of keys per generation in the cache of newest writes.

Two generations are kept, which take about 25 MiB.
"""
REPLACED = 10_000
"""The number of superseded writes per cache generation. They matter only to puts in flight."""


class Acknowledged(msgspec.Struct, frozen=True, gc=False):
    """The acknowledgement of a write that was, at that time, the newest of its key."""

    write: int
    at: float
    """The monotonic time of the acknowledgement, or minus infinity if it is unknown."""
    previous: int
    """The timestamp (`clock_count`) of the key's previous newest write."""


class Acknowledgements:
    """An in-memory cache of when writes were acknowledged, by the monotonic clock `now`.

    A write is identified by its `clock_count`. Keys may be long, so only their hashes are kept.

    >>> clock = iter([10.0, 12.0, 15.0, 15.0]).__next__
    >>> known = Acknowledgements(clock)
    >>> known.add("door", 200, had=100); known.add("door", 300, had=200)
    >>> [known.age_s("door", after) for after in (50, 150, 250, 350)]
    [inf, 5.0, 3.0, 0.0]
    """

    def __init__(self, now: Callable[[], float]) -> None:
        self._now = now
        self._newest: dict[int, Acknowledged] = {}
        self._newest_earlier: dict[int, Acknowledged] = {}
        self._replaced: dict[int, list[Acknowledged]] = {}
        self._replaced_earlier: dict[int, list[Acknowledged]] = {}
        self._replaced_count = 0

    def add(self, key: str, write: int, had: int) -> None:
        """Record that the node acknowledges `write` now.

        `had` is the newest write in the local copy before this one. It is used only if the key
        is not in the cache, and is then assumed to have been acknowledged long ago.
        """
        key_hash = hash(key)
        last = self._last(key_hash)
        if last is not None:
            if write <= last.write:
                return
            had = last.write
            if last.at > -math.inf:
                self._add_replaced(key_hash, last)
        if len(self._newest) >= REMEMBERED:
            self._newest_earlier = self._newest
            self._newest = {}
        if write > had:
            self._newest[key_hash] = Acknowledged(write, self._now(), had)
        else:
            self._newest[key_hash] = Acknowledged(had, -math.inf, had)

    def age_s(self, key: str, after: int) -> float:
        """Return how long ago the node first acknowledged a write of `key` newer than `after`.

        The result is 0.0 if it has not done so yet, and infinite if it has forgotten.
        """
        key_hash = hash(key)
        last = self._last(key_hash)
        if last is None:
            return math.inf
        if last.write <= after:
            return 0.0
        known = [*self._replaced_earlier.get(key_hash, ()), *self._replaced.get(key_hash, ()), last]
        first = known[bisect_right(known, after, hi=len(known) - 1, key=lambda ack: ack.write)]
        return math.inf if first.previous > after else self._now() - first.at

    def _last(self, key_hash: int) -> Acknowledged | None:
        return self._newest.get(key_hash) or self._newest_earlier.get(key_hash)

    def _add_replaced(self, key_hash: int, replaced: Acknowledged) -> None:
        if self._replaced_count >= REPLACED:
            self._replaced_earlier = self._replaced
            self._replaced = {}
            self._replaced_count = 0
        self._replaced.setdefault(key_hash, []).append(replaced)
        self._replaced_count += 1
