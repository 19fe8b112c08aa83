"""A client's links to one node, which keep its reads from waiting for its writes.

A link makes one exchange at a time, and the node holds that exchange open while a put waits for
the disks. So reads have their own link. A connection costs a handshake, so that link is first used
when a read would have to share an exchange with a write.
"""

from collections.abc import Callable
from itertools import filterfalse

import msgspec

from dynamo.net.transport.link import Link
from dynamo.protocol.messages import Envelope, Get, GetRing, ListKeys


class LinkPair:
    """A `NodeLink` from the client `me`. `make_link` returns a link with the given sender name."""

    def __init__(self, me: str, make_link: Callable[[str], Link]) -> None:
        # A node keeps one queue of replies for each sender, so each link needs its own name.
        self._reader = f"{me}-reads"
        self._make_link = make_link
        self._writes = self._reads = make_link(me)
        self._links = [self._writes]
        self._has_written = False
        """Whether a write was sent since the link for writes was last idle."""
        self.address = self._writes.address

    @property
    def up(self) -> bool:
        return self._writes.up and self._reads.up

    @property
    def idle(self) -> bool:
        """Whether a read would be sent at once."""
        return self._reads.idle or (self._reads is self._writes and self._has_written)

    @property
    def round_trip_s(self) -> float:
        return self._reads.round_trip_s or self._writes.round_trip_s

    @property
    def backlog(self) -> int:
        return sum([link.backlog for link in self._links])

    @property
    def unanswered(self) -> int:
        return sum([link.unanswered for link in self._links])

    def send(self, requests: list[Envelope]) -> None:
        reads = list(filter(_is_read, requests))
        self._has_written &= not self._writes.idle
        if others := list(filterfalse(_is_read, requests)):
            self._has_written |= type(others[0].message) is not GetRing
            self._writes.send(others)
        if not reads:
            return
        if self._has_written and self._reads is self._writes:
            self._reads = self._make_link(self._reader)
            self._links.append(self._reads)
        if self._reads is not self._writes:
            reads = [msgspec.structs.replace(read, sender=self._reader) for read in reads]
        self._reads.send(reads)

    def has_queued(self, id: int) -> bool:
        return any(link.has_queued(id) for link in self._links)

    def is_receiving(self, id: int) -> bool:
        return any(link.is_receiving(id) for link in self._links)

    def close(self) -> None:
        for link in self._links:
            link.close()


def _is_read(request: Envelope) -> bool:
    """Return whether a request is a get or a listing. A get with a Paxos round may write."""
    message = request.message
    return (type(message) is Get and message.round is None) or type(message) is ListKeys
