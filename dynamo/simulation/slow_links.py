"""Machines that reach the others over a link with a rate and a delay."""

from collections import Counter
from dataclasses import dataclass, field

import msgspec

from dynamo.protocol.messages import Envelope, Request

Call = tuple[str, str, int]
"""The sender of a request, its receiver, and its id."""


def call_of(envelope: Envelope) -> Call:
    """The request that an envelope is, or answers."""
    ends = envelope.sender, envelope.receiver
    requester, responder = ends if isinstance(envelope.message, Request) else reversed(ends)
    return requester, responder, envelope.message.id


@dataclass
class SlowLink:
    """The link of one machine. All envelopes to it share the rate, and so do all from it."""

    machine: str
    bytes_per_s: float
    delay_s: float
    """Of one direction."""
    carried_bytes: Counter[str] = field(default_factory=Counter)
    """By direction, "in" or "out"."""
    _free_at: dict[str, float] = field(default_factory=dict)

    def carry(self, envelope: Envelope, now: float) -> float:
        """Queue an envelope; returns how long it takes to arrive.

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
