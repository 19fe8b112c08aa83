"""Simulated network links with limited bandwidth and added latency."""

from collections import Counter
from dataclasses import dataclass, field

import msgspec

from dynamo.protocol.messages import Envelope, Request

Call = tuple[str, str, int]
"""The sender of a request, its receiver, and its id."""


def call_of(envelope: Envelope) -> Call:
    """Return the identity of the request that an envelope contains or replies to."""
    ends = envelope.sender, envelope.receiver
    requester, responder = ends if isinstance(envelope.message, Request) else reversed(ends)
    return requester, responder, envelope.message.id


@dataclass
class SlowLink:
    """One machine's slow link. Each direction has one queue, limited to `bytes_per_s`."""

    machine: str
    bytes_per_s: float
    delay_s: float
    """The one-way latency of the link."""
    carried_bytes: Counter[str] = field(default_factory=Counter)
    """The number of bytes that the link has carried, by direction ("in" or "out")."""
    _free_at: dict[str, float] = field(default_factory=dict)

    def carry(self, envelope: Envelope, now: float) -> float:
        """Queue an envelope, and return the number of seconds until it arrives.

        >>> from dynamo.protocol.messages import Ping
        >>> link, ping = SlowLink("n1", bytes_per_s=34, delay_s=0.5), Envelope("n2", "n1", Ping(1))
        >>> link.carry(ping, now=0.0), link.carry(ping, now=0.0)
        (1.5, 2.5)
        """
        direction = "in" if envelope.receiver == self.machine else "out"
        size_bytes = len(msgspec.msgpack.encode(envelope))
        self.carried_bytes[direction] += size_bytes
        begins_at = max(self._free_at.get(direction, now), now)
        self._free_at[direction] = begins_at + size_bytes / self.bytes_per_s
        return self._free_at[direction] + self.delay_s - now
