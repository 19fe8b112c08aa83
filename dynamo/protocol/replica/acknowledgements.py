"""When this node has acknowledged the latest writes.

A write that a node acknowledged after a put began was not complete with that node before it,
whatever the writers' clocks say. That settles overtaken puts: see `dynamo.protocol.overtaken`.

A replica acknowledges a write when it merges it, a coordinator only when it answers the client.
The time between is what lets a racing writer prove that the writes were concurrent.
"""

import math
from bisect import bisect_right
from collections.abc import Callable

import msgspec

REMEMBERED = 80_000
"""A node remembers the newest write of at least this many keys and at most twice as many, in about
25 MiB."""
REPLACED = 10_000
"""The same for writes that newer ones have followed. They matter only while a put is in flight."""


class Acknowledged(msgspec.Struct, frozen=True, gc=False):
    """A write that was newer than all that the node had acknowledged for its key."""

    write: int
    at: float
    """By the monotonic clock; minus infinity if it is not known."""
    previous: int
    """The newest write until then."""


class Acknowledgements:
    """Times by the monotonic clock `now`, in memory only.

    A write is named by its `clock_count`. Of a key only the hash is kept: keys may be long.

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
        """The node acknowledges `write`. `had` is the newest write that its copy had before; it
        counts only if the key is not remembered, and then as acknowledged long ago."""
        name = hash(key)
        last = self._last(name)
        if last is not None:
            if write <= last.write:
                return
            had = last.write
            if last.at > -math.inf:
                self._add_replaced(name, last)
        if len(self._newest) >= REMEMBERED:
            self._newest_earlier = self._newest
            self._newest = {}
        write, at = (write, self._now()) if write > had else (had, -math.inf)
        self._newest[name] = Acknowledged(write, at, had)

    def age_s(self, key: str, after: int) -> float:
        """How long ago the node first acknowledged a write of `key` that is newer than `after`.
        0.0 if it has not done so yet; infinite if it does not remember."""
        name = hash(key)
        last = self._last(name)
        if last is None:
            return math.inf
        if last.write <= after:
            return 0.0
        known = [*self._replaced_earlier.get(name, ()), *self._replaced.get(name, ()), last]
        first = known[bisect_right(known, after, hi=len(known) - 1, key=lambda one: one.write)]
        return math.inf if first.previous > after else self._now() - first.at

    def _last(self, name: int) -> Acknowledged | None:
        return self._newest.get(name) or self._newest_earlier.get(name)

    def _add_replaced(self, name: int, replaced: Acknowledged) -> None:
        if self._replaced_count >= REPLACED:
            self._replaced_earlier = self._replaced
            self._replaced = {}
            self._replaced_count = 0
        self._replaced.setdefault(name, []).append(replaced)
        self._replaced_count += 1
