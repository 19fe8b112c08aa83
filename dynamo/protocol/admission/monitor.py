"""Measures the application's latency, and shares it with the nodes that can affect it.

Only a coordinator can time a request, but the bulk work that delays the request may come from any
node that shares a replica with it. So the figure travels two hops, in `Envelope.latency_s`:

    coordinator  ── in requests ──▶  its replicas  ── in replies ──▶  all who send them work

It goes no further, so it can't circle after the application has stopped.
"""

import math
from collections import deque

import msgspec

from dynamo.protocol.admission.costs import size_bytes
from dynamo.protocol.messages import Envelope, KeyRequest, Message, Request

SAMPLES = 100
"""The 99th-percentile latency is estimated as the maximum of this many recent requests."""
RECENT_S = 2.0
"""Latency measurements older than this are ignored."""
MIN_REQUESTS = 20
"""The number of requests within `RECENT_S` at which an application counts as active."""
SMALL_BYTES = 64 << 10
"""Requests with larger values are not measured, because their size alone can make them slow."""


class Monitor:
    """Tracks the application's 99th-percentile latency, which is 0.0 while none is active.

    All times are monotonic.

    >>> monitor = Monitor()
    >>> monitor.add(took_s=0.2, requests=1, now=5.0); monitor.latency_s(5.0)
    0.0
    >>> monitor.add(took_s=0.01, requests=30, now=5.5); monitor.latency_s(6.0)
    0.2
    >>> monitor.latency_s(9.0)
    0.0
    """

    def __init__(self) -> None:
        self._took_s: deque[float] = deque(maxlen=SAMPLES)
        self._answered_at = deque([-math.inf] * MIN_REQUESTS, maxlen=MIN_REQUESTS)
        self._present_until = -math.inf
        self._of_coordinators = _ReportedLatency()
        self._of_replicas = _ReportedLatency()

    def on_answered(self, request: Message, reply: Message, took_s: float, now: float) -> None:
        """Record the latency of an application's request. Each key of a batch is one sample."""
        requests = len(request.keys) if isinstance(request, KeyRequest) else 0
        if requests and size_bytes(request) + size_bytes(reply) <= requests * SMALL_BYTES:
            self.add(took_s, requests, now)

    def add(self, took_s: float, requests: int, now: float) -> None:
        """Record that this many `requests` each took `took_s`."""
        if self._answered_at[-1] < now - RECENT_S:
            self._took_s.clear()
        self._took_s.extend([took_s] * requests)
        self._answered_at.extend([now] * requests)
        # An application that waits for slow replies sends fewer requests. It must still count as
        # active, or throttling would stop at the worst moment.
        is_held_up = took_s > RECENT_S / MIN_REQUESTS and now - took_s < self._present_until
        if is_held_up or self._answered_at[0] >= now - RECENT_S:
            self._present_until = now + RECENT_S

    def hear(self, envelope: Envelope, now: float) -> None:
        """Record the latency that another member reports in `envelope`."""
        is_request = isinstance(envelope.message, Request)
        (self._of_coordinators if is_request else self._of_replicas).add(envelope.latency_s, now)

    def tell(self, envelopes: list[Envelope], now: float) -> list[Envelope]:
        """Return a step's outgoing envelopes with `latency_s` filled in."""
        in_requests = self._own_s(now)
        in_replies = max(in_requests, self._of_coordinators.latency_s(now))
        if not in_replies:
            return envelopes
        return [
            msgspec.structs.replace(
                sent, latency_s=in_requests if isinstance(sent.message, Request) else in_replies
            )
            for sent in envelopes
        ]

    def latency_s(self, now: float) -> float:
        """Return the highest application latency that this node's bulk work could worsen."""
        heard = self._of_coordinators.latency_s(now), self._of_replicas.latency_s(now)
        return max(self._own_s(now), *heard)

    def _own_s(self, now: float) -> float:
        return max(self._took_s) if now < self._present_until else 0.0


class _ReportedLatency:
    """The highest latency that other members have reported recently.

    A lower report replaces it after `RECENT_S / 8`, well before it would expire.
    """

    def __init__(self) -> None:
        self._latency_s = 0.0
        self._at = -math.inf

    def add(self, latency_s: float, now: float) -> None:
        if latency_s >= self._latency_s or self._at < now - RECENT_S / 8:
            self._latency_s = latency_s
            self._at = now

    def latency_s(self, now: float) -> float:
        return self._latency_s if self._at >= now - RECENT_S else 0.0
