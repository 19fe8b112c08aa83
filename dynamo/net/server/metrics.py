"""Metrics of a node: rates and latencies of requests and commits, and refusals.

They cover the last minute: values are counted in slices of two seconds, and slices older than a
minute are dropped. Durations go into histograms (`dynamo.values.histogram`), which takes less than
a microsecond per request. For charts, each ten-second period of the last hour is summarized
by its number of puts, its number of gets and its 99th percentile latency.
"""

import time
from collections import Counter, defaultdict, deque
from collections.abc import Iterable, Iterator
from typing import Any

from dynamo.protocol.messages import (
    Envelope,
    ErrorReason,
    ErrorReply,
    Get,
    ListKeys,
    Message,
    Put,
)
from dynamo.values.histogram import Histogram, bucket

SLICE_S = 2.0
SHORT_S = 10.0
"""The short window for request rates, and the length of a period in `Metrics.last_hour`."""
LONG_S = 60.0
"""The long window for request rates, which is also the window for percentiles."""
HOUR_S = 3600.0
"""How much of the past `Metrics.last_hour` covers."""
PERCENTILES = {"p50": 50.0, "p95": 95.0, "p99": 99.0, "p99_9": 99.9}
REQUESTS = ("put", "get", "delete", "list")
"""The kinds of client requests. Requests between nodes are not counted."""

_KINDS: dict[type[Message], str] = {
    Put: "put",
    Get: "get",
    ListKeys: "list",
}

_DECLINED = (ErrorReason.OVERLOADED, ErrorReason.OVERDUE)

Begun = tuple[str, float, int]
"""A request in progress: its kind, its start time and its number of keys.

The metrics count a request once for each of its keys.
"""
Slice = defaultdict[str, Histogram]


class SlidingWindow:
    """Named histograms of the last minute's measurements, kept in time slices."""

    def __init__(self, now: float) -> None:
        self._began = now
        self._slices: deque[tuple[float, Slice]] = deque()
        """The start of each slice, and its histograms."""
        self._newest: Slice = defaultdict(Histogram)
        self._older: Slice = defaultdict(Histogram)
        """The merged histograms of the expired slices, kept for totals since the start."""
        self._next_at = now

    def add(self, name: str, value: float, now: float, times: int = 1) -> None:
        """Record a measurement `times` times, at the monotonic time `now`."""
        if now >= self._next_at:
            self._begin_slice(now)
        self._newest[name][bucket(value)] += times

    def histogram(self, name: str, window_s: float, now: float) -> Histogram:
        """Return the histogram of `name` for the last `window_s`, rounded up to whole slices."""
        return sum(self._within(name, window_s, now), Histogram())

    def per_s(self, name: str, window_s: float, now: float) -> float:
        """Return the average number of `name` measurements per second in the last `window_s`."""
        span_s = now - max(_slice_at(now - window_s), self._began)
        return sum(c.total() for c in self._within(name, window_s, now)) / max(span_s, 1.0)

    def total(self, name: str) -> Histogram:
        """Return the histogram of all measurements of `name` since the start."""
        total = Histogram(self._older[name])
        for _, counts in self._slices:
            total.update(counts.get(name, {}))
        return total

    def _within(self, name: str, window_s: float, now: float) -> Iterator[Histogram]:
        first = _slice_at(now - window_s)
        return (counts[name] for began, counts in self._slices if began >= first and name in counts)

    def _begin_slice(self, now: float) -> None:
        while self._slices and self._slices[0][0] < _slice_at(now - LONG_S):
            for name, counts in self._slices.popleft()[1].items():
                self._older[name].update(counts)
        self._newest = defaultdict(Histogram)
        self._slices.append((_slice_at(now), self._newest))
        self._next_at = _slice_at(now) + SLICE_S


def _slice_at(now: float) -> float:
    """Return the start time of the slice that contains `now`."""
    return now // SLICE_S * SLICE_S


def _period_at(now: float) -> int:
    """Return the index of the ten-second period that contains `now`."""
    return int(now // SHORT_S)


class Metrics:
    """The metrics of one node. Times are those of `time.monotonic`."""

    def __init__(self, now: float) -> None:
        self.began = now
        self.refused: Counter[str] = Counter()
        """Number of error replies, to clients and to nodes, by reason."""
        self._recent = SlidingWindow(now)
        self._load: deque[tuple[int, list[float]]] = deque(maxlen=int(HOUR_S / SHORT_S))
        """(period index, [puts, gets, p99 in ms]) for each ten-second period with requests."""
        self._period_ends_at = (_period_at(now) + 1) * SHORT_S

    def begun(self, requests: Iterable[Envelope]) -> dict[int, Begun]:
        """Start timing the client requests among `requests`, and return the timings by id."""
        now = time.monotonic()
        begun = {}
        for request in requests:
            message = request.message
            kind = _KINDS.get(type(message))
            if kind is not None:
                keys = 1
                if type(message) is Put:
                    keys = len(message.items)
                    if keys and message.items[0].value is None:
                        kind = "delete"
                elif type(message) is Get:
                    # A get that was sent to several nodes is counted only by the first.
                    if request.receiver in message.asked[1:]:
                        continue
                    keys = len(message.keys)
                begun[message.id] = kind, now, keys
        return begun

    def answered(self, begun: Begun) -> None:
        """Record the latency of a client request whose reply has just become ready."""
        kind, began, keys = begun
        now = time.monotonic()
        self._add(kind, now - began, now, keys)

    def failed(self, failure: ErrorReply, begun: Begun | None) -> None:
        """Count an error reply, and record its latency if the request came from a client.

        `begun` is None for other requests. Requests declined because the node is busy or
        slow are not timed, because their quick replies would make the latencies look good.
        """
        self.refused[failure.reason.value] += 1
        if begun is not None and failure.reason not in _DECLINED:
            self.answered(begun)

    def committed(self, writes: int, began: float) -> None:
        """Record the duration and the number of writes of a successful commit."""
        now = time.monotonic()
        self._add("commit", now - began, now)
        self._add("writes", writes, now)

    def status(self, now: float) -> dict[str, Any]:
        writes = self._recent.histogram("writes", LONG_S, now)
        return {
            "uptime_s": now - self.began,
            "requests": {kind: self._durations(kind, now) for kind in REQUESTS},
            "commits": {
                **self._durations("commit", now),
                "writes": {name: writes.percentile(share) for name, share in PERCENTILES.items()},
            },
            "refused": dict(self.refused),
        }

    def since_start(self) -> dict[str, Histogram]:
        """Return duration histograms since the node's start, per request kind and for commits."""
        return {name: self._recent.total(name) for name in (*REQUESTS, "commit")}

    def last_hour(self, now: float) -> list[list[float]]:
        """Return [puts, gets, p99 latency in ms] for each ten-second period of the last hour.

        The oldest period comes first. Periods before the node's start are left out, as is
        the current, incomplete period.
        """
        if now >= self._period_ends_at:
            self._end_period(now)
        known = dict(self._load)
        first = max(_period_at(self.began), _period_at(now - HOUR_S))
        return [known.get(period, [0, 0, 0.0]) for period in range(first, _period_at(now))]

    def _add(self, name: str, value: float, now: float, times: int = 1) -> None:
        if now >= self._period_ends_at:
            self._end_period(now)
        self._recent.add(name, value, now, times)

    def _end_period(self, now: float) -> None:
        """Save the summary of a finished period before the sliding window drops its data."""
        end = self._period_ends_at
        histograms = {kind: self._recent.histogram(kind, SHORT_S, end) for kind in REQUESTS}
        p99_ms = 1000 * sum(histograms.values(), Histogram()).percentile(99)
        if p99_ms:
            load = [histograms["put"].total(), histograms["get"].total(), round(p99_ms, 3)]
            self._load.append((_period_at(end) - 1, load))
        self._period_ends_at = (_period_at(now) + 1) * SHORT_S

    def _durations(self, name: str, now: float) -> dict[str, Any]:
        rates = {
            f"per_s_{window_s:.0f}s": self._recent.per_s(name, window_s, now)
            for window_s in (SHORT_S, LONG_S)
        }
        return {**rates, **durations(self._recent.histogram(name, LONG_S, now))}


def durations(seconds: Histogram) -> dict[str, Any]:
    """Return the percentiles of durations, and the histogram for merging across nodes."""
    percentiles = {
        f"{name}_ms": round(1000 * seconds.percentile(share), 3)
        for name, share in PERCENTILES.items()
    }
    return {**percentiles, "histogram_s": seconds.pairs()}
