"""The envelopes that wait for a node's next step.

Work in progress comes before new work: replies first, then the requests of other coordinators, such
as copies, then the requests of clients. Each kind of request has a limit of its own, so clients
can't use up the capacity that replication needs.
"""

from collections.abc import Callable, Iterator, Sequence

import gevent.event

from dynamo.net.transport.queue import EnvelopeQueue
from dynamo.net.transport.waiting import wait_for
from dynamo.protocol.messages import Envelope, Get, ListKeys, Put

SLICE_BYTES = 64 << 10
"""The size of a slice of envelopes. A step checks its limits after taking each slice."""

_NEW_WORK = frozenset({Put, Get, ListKeys})


class Inbox:
    """A node's incoming envelopes, in one queue for work in progress and one for new work.

    Not thread-safe: only the greenlets of one gevent hub may use it.
    """

    def __init__(self) -> None:
        self._begun = EnvelopeQueue()
        self._new = EnvelopeQueue()
        self._filled = gevent.event.Event()

    @property
    def bytes(self) -> int:
        """Estimated size of all envelopes."""
        return self._begun.bytes + self._new.bytes

    def __len__(self) -> int:
        return len(self._begun) + len(self._new)

    def put(self, requests: Sequence[Envelope]) -> list[Envelope]:
        """Add requests, and return those that were rejected because their queue is full."""
        self._filled.set()
        parts = self._sorted(requests)
        return [request for queue, group in parts if not queue.put(group) for request in group]

    def force(self, envelopes: Sequence[Envelope]) -> None:
        """Add envelopes even if that exceeds the size limits of the queues."""
        if envelopes:
            self._filled.set()
            for queue, group in self._sorted(envelopes):
                queue.force(group)

    def slices(
        self, limit_bytes: int, has_room: Callable[[], bool]
    ) -> Iterator[tuple[list[Envelope], float]]:
        """Yield the envelopes for one step in slices, each with the seconds it has waited.

        Stop after about `limit_bytes`, or when `has_room` returns false. At least one slice
        of waiting client requests is always included, so that a node which can't keep up
        with replication does not starve its clients.
        """
        has_new = False
        while self and limit_bytes > 0 and has_room():
            queue = self._begun or self._new
            has_new |= queue is self._new
            waited_s = queue.waiting_s
            bytes_before = queue.bytes
            envelopes = queue.take(SLICE_BYTES)
            limit_bytes -= bytes_before - queue.bytes
            yield envelopes, waited_s
        if self._new and not has_new:
            waited_s = self._new.waiting_s
            yield self._new.take(SLICE_BYTES), waited_s

    def remove(self, is_removed: Callable[[Envelope], bool]) -> None:
        self._begun.remove(is_removed)
        self._new.remove(is_removed)

    def clear(self) -> None:
        self._begun.clear()
        self._new.clear()

    def wait(self, timeout_s: float | None) -> None:
        """Return when there is an envelope, after `wake`, or after `timeout_s`."""
        if not self:
            wait_for(self._filled, timeout_s)
        self._filled.clear()

    def wake(self) -> None:
        self._filled.set()

    def _sorted(self, envelopes: Sequence[Envelope]) -> list[tuple[EnvelopeQueue, list[Envelope]]]:
        begun: list[Envelope] = []
        new: list[Envelope] = []
        for envelope in envelopes:
            (new if type(envelope.message) in _NEW_WORK else begun).append(envelope)
        parts = (self._begun, begun), (self._new, new)
        return [(queue, group) for queue, group in parts if group]
