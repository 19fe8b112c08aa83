"""Expiry of ephemeral copies.

Each purely ephemeral copy (see `dynamo.values.versions`) has an entry in an index on disk, ordered
by the time at which the copy can be dropped. Copy and entry are written in the same commit. Entries
are never updated: a changed copy gets another one, and the sweep reads the copy itself before it
drops it. The sweep works in slices, so that no step takes long.
"""

import math
from collections.abc import Callable, Iterable, Iterator

from dynamo.disk import record
from dynamo.disk.contract import EXPIRIES, expiry_key, when_and_copy_of_expiry
from dynamo.disk.readable import readable
from dynamo.disk.write_batch import WriteBatch
from dynamo.errors import CorruptData
from dynamo.protocol.admission.controller import Controller
from dynamo.protocol.messages import Envelope
from dynamo.protocol.settings import Settings
from dynamo.values import versions

PAUSE_S = 0.05
"""The pause between two slices of the sweep, which leaves time for other work."""


class Expiry:
    """The expiry index of one node, and the sweep over it. `wall` returns this machine's clock."""

    def __init__(
        self,
        staging: WriteBatch,
        settings: Settings,
        wall: Callable[[], float],
        admission: Controller,
    ) -> None:
        self._admission = admission
        self._staging = staging
        self._settings = settings
        self._wall = wall
        self.dropped = 0
        """Number of ephemeral copies dropped since the start."""
        self._start = EXPIRIES[0]
        """The disk key at which the next scan starts. No index entry precedes it.

        Scanning from the beginning would have to skip everything that earlier slices deleted.
        """
        self._first_staged_key = EXPIRIES[1]
        """The smallest disk key among the index entries staged in this step."""
        self._first_expiry = next((when for when, _, _ in self._entries()), math.inf)
        """When the first copy expires; it is dropped `clock_slack_s` later."""
        self._first_staged_expiry = math.inf
        """The earliest expiry staged in this step, which a disk scan can't see yet."""
        self._wake_at = self.idle_until = math.inf if self._first_expiry == math.inf else -math.inf

    def note(self, when: float, partition: int, key: str) -> None:
        """Stage the index entry for a copy that expires at `when`."""
        entry_key = expiry_key(when, partition, key)
        self._staging.put(entry_key, b"", durable=False)
        self._start = min(self._start, entry_key)
        self._first_staged_key = min(self._first_staged_key, entry_key)
        self._first_staged_expiry = min(self._first_staged_expiry, when)
        self._first_expiry = min(self._first_expiry, when)
        self.idle_until = -math.inf  # check in every step, because the wall clock may jump

    def next_wake(self) -> float:
        return self._wake_at

    def tick(self, now: float) -> Iterable[Envelope]:
        """Drop one slice of the expired copies."""
        if self._wake_at <= now and self._wait_s <= 0:
            self._first_expiry = min(self._sweep(), self._first_staged_expiry)
            now += self._admission.rest_s(PAUSE_S)
        self._first_staged_expiry = math.inf
        self._first_staged_key = EXPIRIES[1]
        self._wake_at = self._next_wake(now)
        if self._first_expiry == math.inf:
            self.idle_until = math.inf
        return ()

    def _next_wake(self, now: float) -> float:
        if self._first_expiry == math.inf:
            return math.inf
        # Wait no longer than `clock_slack_s`, because this machine's clock may be set forward.
        planned = now + max(min(self._wait_s, self._settings.clock_slack_s), PAUSE_S)
        return min(planned, self._wake_at) if self._wake_at > now else planned

    @property
    def _wait_s(self) -> float:
        """Seconds until the first copy can be dropped, having expired by every machine's clock."""
        return self._first_expiry + self._settings.clock_slack_s - self._wall()

    def _sweep(self) -> float:
        """Drop a slice of expired copies, and return the next expiry time (infinite if none)."""
        due_by = self._wall() - self._settings.clock_slack_s
        for number, (when, entry_key, copy_key) in enumerate(self._entries()):
            self._start = min(entry_key, self._first_staged_key)
            if when > due_by or number == self._settings.expiry_batch:
                return when
            self._staging.delete(entry_key)
            self._drop_if_due(copy_key, due_by)
        return math.inf

    def _entries(self) -> Iterator[tuple[float, bytes, bytes]]:
        """Yield each index entry's expiry time, its disk key and its copy's disk key, by time.

        Entries in a corrupt block are skipped. The scrub drops their copies.
        """
        for entry_key, _ in readable(self._staging.disk.scan, self._start, EXPIRIES[1]):
            when, copy_key = when_and_copy_of_expiry(entry_key)
            yield when, entry_key, copy_key

    def _drop_if_due(self, disk_key: bytes, due_by: float) -> None:
        try:
            stored = self._staging.outline(disk_key)
            siblings = record.decode(stored).siblings if stored is not None else versions.EMPTY
        except CorruptData:
            return  # the next read or scrub finds the corrupt copy and starts its repair
        if versions.droppable_at(siblings) <= due_by:
            self._staging.delete(disk_key)
            self.dropped += 1
