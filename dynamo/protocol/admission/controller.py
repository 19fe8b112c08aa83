"""Decides how much bulk work a node admits, based on the application's latency.

The *window* limits the total cost of the bulk requests in progress. The application is *late*
when its latency nears the target. A *rest* is a pause in proportion to the preceding work.

    the application    clients' bulk requests                    background sweeps
    is absent          pass, once the queue is empty             run
    is on time         share a window, which grows               run
    is late            share a window, which shrinks; each       rest after each slice
                       holds its share during a rest afterwards

The window starts small, as in TCP, because one burst at full speed would spoil a whole
minute's 99th percentile before any feedback arrived.

With a slow disk or link no window meets the target, and the minimum window would starve bulk
work. So a node whose CPU is mostly idle admits a *minimum rate* even if its window is full.
"""

import math
from collections.abc import Hashable
from typing import NamedTuple

MARGIN = 0.5
"""The fraction of the latency target above which the application counts as late.

The margin allows for time spent in the client and the network, which a node can't measure.
"""
MIN_WINDOW_BYTES = 1 << 20
"""The initial and minimum limit on bulk work in progress: the cost of one file chunk."""
MIN_BYTES_PER_S = 32 << 20
"""The rate of bulk work that a node with an idle CPU admits even when its window is full."""
BUSY_SHARE = 1 / 3
"""The fraction of time spent computing at which the minimum rate of bulk work falls to zero."""
REQUEST_REST = 1
SWEEP_REST = 2
"""The pause after throttled work, as a multiple of the time that the work took.

Bulk requests pause less than background sweeps because the small window slows them too. Both
keep about a quarter of their full rate.
"""
SLICE_DIVISOR = 4
"""The factor by which `Controller.slice_size` shrinks a slice."""
MAX_HOLD_S = 1.0
"""The maximum length of a pause, and of a request's hold on its share of the window.

The hold is limited because a request may be waiting for a node that is down. The window also
resets to its minimum after this long without bulk requests.
"""


class _Slot(NamedTuple):
    """The share of the admission window that one bulk request occupies."""

    cost_bytes: int
    began_at: float
    free_at: float


class Controller:
    """Throttles bulk work to keep the application's 99th-percentile latency below `target_s`.

    A target of 0.0 turns throttling off. All times are monotonic.

    >>> controller, chunk = Controller(target_s=0.1), 1 << 20
    >>> controller.update(latency_s=0.3); controller.resume(now=0.0)
    >>> controller.admit("a", chunk, now=0.0), controller.admit("b", chunk, now=0.0)
    (True, False)
    >>> controller.end("a", now=0.01)
    >>> controller.admit("b", chunk, now=0.015), controller.admit("b", chunk, now=0.02)
    (False, True)
    """

    def __init__(self, target_s: float = 0.0) -> None:
        self.target_s = target_s
        self.latency_s = 0.0
        """The application's 99th-percentile latency, or 0.0 if no application is active."""
        self.is_late = False
        self.window_bytes: float = MIN_WINDOW_BYTES
        self.rested_s = 0.0
        """The total length of all pauses imposed on bulk work so far."""
        self._slots: dict[Hashable, _Slot] = {}
        self._full_at = -math.inf
        """When a request last found the window full."""
        self._due_at = -math.inf
        """When the guaranteed minimum rate admits the next request, even if the window is full."""

    def update(self, latency_s: float) -> None:
        """Record the application's current latency, as measured by the `Monitor`."""
        self.latency_s = latency_s if self.target_s else 0.0
        self.is_late = self.latency_s > MARGIN * self.target_s

    def on_step(self, work_s: float, now: float) -> None:
        """Charge a step's computing time, without its commit, against the minimum bulk rate."""
        self._due_at = min(self._due_at + work_s / BUSY_SHARE, now + MAX_HOLD_S)

    # Sweeps --------------------------------------------------------------------------------------

    def rest_s(self, work_s: float, times: int = SWEEP_REST) -> float:
        """Return how long to pause after `work_s` of bulk work; 0.0 unless latency is too high."""
        rest_s = min(times * work_s, MAX_HOLD_S) if self.is_late else 0.0
        self.rested_s += rest_s
        return rest_s

    def slice_size(self, usual: int) -> int:
        """Return the size of a slice of bulk work: `usual`, or less while an application is active.

        Slices shrink before the application is late, because even one long slice delays it.
        """
        return max(usual // SLICE_DIVISOR, 1) if self.latency_s else usual

    def pause_s(self, usual_s: float) -> float:
        """Return the interval between a sweep's slices: `usual_s`, or more if throttled."""
        return usual_s + self.rest_s(usual_s)

    # Requests of clients -------------------------------------------------------------------------

    def resume(self, now: float) -> None:
        """Handle a bulk request's arrival at an empty queue.

        A long idle period resets the window. Idle time earns no credit towards the minimum rate.
        """
        if all(slot.free_at < now - MAX_HOLD_S for slot in self._slots.values()):
            self.window_bytes = MIN_WINDOW_BYTES
        self._due_at = max(self._due_at, now)

    def admit(self, request: Hashable, cost_bytes: int, now: float) -> bool:
        """Try to admit a request, and return whether it may start. If not, retry at `retry_at`."""
        self._slots = {key: slot for key, slot in self._slots.items() if slot.free_at > now}
        used_bytes = sum([slot.cost_bytes for slot in self._slots.values()])
        if used_bytes and used_bytes + cost_bytes > self.window_bytes:
            self._full_at = now
            if now < self._due_at:
                return False
        # Let the minimum rate make up for time that was lost, for example in a slow commit.
        behind_s = min(max(now - self._due_at, 0.0), MAX_HOLD_S)
        self._due_at = now - behind_s + cost_bytes / MIN_BYTES_PER_S
        self._slots[request] = _Slot(cost_bytes, now, now + MAX_HOLD_S)
        return True

    @property
    def retry_at(self) -> float:
        return min([self._due_at, *(slot.free_at for slot in self._slots.values())])

    def end(self, request: Hashable, now: float) -> None:
        """Record that a bulk request was answered, and resize the window.

        A full window's worth of replies multiplies the window by `_headroom`. The window grows
        only if it was full.
        """
        slot = self._slots.get(request)
        if slot is None:
            return
        took_s = now - slot.began_at
        self._slots[request] = slot._replace(free_at=now + self.rest_s(took_s, REQUEST_REST))
        if self.is_late or self._full_at >= slot.began_at:
            grown_bytes = self.window_bytes + (self._headroom(took_s) - 1) * slot.cost_bytes
            self.window_bytes = max(grown_bytes, MIN_WINDOW_BYTES)

    def _headroom(self, took_s: float) -> float:
        """Return the ratio of the allowed to the observed latency, clamped to 0.5 to 2.

        The bulk request's duration `took_s` counts as observed latency too, because application
        requests that are waiting behind it have not been measured yet.
        """
        if not self.latency_s:
            return 2.0
        return min(max(MARGIN * self.target_s / max(self.latency_s, took_s), 0.5), 2.0)
