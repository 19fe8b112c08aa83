"""A size-limited queue of envelopes for the greenlets of one thread, consumed in batches."""

import time
from collections import deque
from collections.abc import Callable, Sequence
from itertools import repeat

import gevent.event

from dynamo.net import wire
from dynamo.protocol.messages import Envelope

LIMIT_BYTES = 128 << 20
"""The maximum estimated size of the envelopes in one queue."""


class Budget:
    """A common limit for the bytes in several queues."""

    def __init__(self, limit_bytes: int) -> None:
        self.limit_bytes = limit_bytes
        self.used_bytes = 0


class EnvelopeQueue:
    """A FIFO queue of envelopes, whose `put` returns False instead of blocking when it is full.

    A queue has its own limit, `LIMIT_BYTES`, and may share a `budget` with others.
    """

    def __init__(self, budget: Budget | None = None) -> None:
        self._budget = budget or Budget(LIMIT_BYTES)
        self._items: deque[tuple[int, float, Envelope]] = deque()
        """The queued entries, as (estimated size, arrival time, envelope)."""
        self.bytes = 0
        """Estimated size of all envelopes."""
        self._filled = gevent.event.Event()

    def put(self, envelopes: Sequence[Envelope]) -> bool:
        """Add all `envelopes` and return True, or add none and return False if they don't fit."""
        sizes = list(map(wire.estimated_bytes, envelopes))
        added = sum(sizes)
        budget = self._budget
        if self._items and self.bytes + added > LIMIT_BYTES:
            return False
        if budget.used_bytes and budget.used_bytes + added > budget.limit_bytes:
            return False
        self._items.extend(zip(sizes, repeat(time.monotonic()), envelopes))
        self._count(added)
        return True

    def force(self, envelopes: Sequence[Envelope]) -> None:
        """Add envelopes at the front, even if the queue is full.

        Use this only for envelopes whose number is bounded elsewhere, such as replies.
        """
        sizes = list(map(wire.estimated_bytes, envelopes))
        items = list(zip(sizes, repeat(time.monotonic()), envelopes))
        self._items.extendleft(reversed(items))
        self._count(sum(sizes))

    def _count(self, added_bytes: int) -> None:
        self.bytes += added_bytes
        self._budget.used_bytes += added_bytes
        if self._items:
            self._filled.set()

    def take(self, limit_bytes: int) -> list[Envelope]:
        """Remove the first envelopes, up to `limit_bytes` but at least one, and return them."""
        taken: list[Envelope] = []
        taken_bytes = 0
        while self._items and (not taken or taken_bytes + self._items[0][0] <= limit_bytes):
            size, _, envelope = self._items.popleft()
            taken.append(envelope)
            taken_bytes += size
        self.bytes -= taken_bytes
        self._budget.used_bytes -= taken_bytes
        if not self._items:
            self._filled.clear()
        return taken

    def remove(self, is_removed: Callable[[Envelope], bool]) -> None:
        """Remove the envelopes for which `is_removed` is true, calling it once each, in order."""
        self._items = deque(item for item in self._items if not is_removed(item[2]))
        self._count(sum(size for size, _, _ in self._items) - self.bytes)
        if not self._items:
            self._filled.clear()

    @property
    def waiting_s(self) -> float:
        """For how long the first envelope has been waiting."""
        return time.monotonic() - self._items[0][1] if self._items else 0.0

    def clear(self) -> None:
        self.take(self.bytes)

    def wait(self, timeout_s: float | None = None) -> None:
        """Return when the queue has an envelope, or after `timeout_s`."""
        self._filled.wait(timeout_s)

    def __len__(self) -> int:
        return len(self._items)
