"""Decides how much bulk work a node admits, by the latency of the application.

    the application    bulk requests of clients                  the node's own sweeps
    is absent          pass, once none waits any more            run
    is on time         share a window, which grows               run
    is late            share a window, which shrinks; each       rest after each slice
                       keeps its room for a rest after its reply

The window begins small, like that of TCP: one burst at full speed would spoil the 99th percentile
of a whole minute before any feedback came.

With a slow disk or link no window meets the target, and the smallest one for each round trip would
starve bulk work. So a node that mostly waits admits a *least rate*, even if its window is full.
"""

import math
from collections.abc import Hashable
from typing import NamedTuple

MARGIN = 0.5
"""The application is late from this share of the target on: a node does not see the time that
requests spend in the client and on the network."""
SMALLEST_WINDOW_BYTES = 1 << 20
"""One chunk, or a batch that costs as much."""
LEAST_BYTES_PER_S = 32 << 20
BUSY_SHARE = 1 / 3
"""The least rate of a node that only waits. It falls to none for one that computes for this share
of the time."""
REQUEST_REST, SWEEP_REST = 1, 2
"""A rest is so many times as long as the work before it. Requests rest less, because the small
window slows them too. Both keep about a quarter of their rate."""
LONGEST_S = 1.0
"""No rest is longer, and no request keeps its room for longer: it may wait for a node that is down.
After so long without bulk requests the window begins anew."""


class _Room(NamedTuple):
    """The part of the window that one request has."""

    cost_bytes: int
    began_at: float
    free_at: float


class Controller:
    """`target_s` is for the 99th percentile; 0.0 for none. Times are monotonic.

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
        """That of the application; 0.0 if there is none."""
        self.is_late = False
        self.window_bytes: float = SMALLEST_WINDOW_BYTES
        self.rested_s = 0.0
        """The sum of all rests so far."""
        self._rooms: dict[Hashable, _Room] = {}
        self._full_at = -math.inf
        """When a request last found the window full."""
        self._due_at = -math.inf
        """When the least rate admits the next request."""

    def update(self, latency_s: float) -> None:
        """Take the monitor's figure."""
        self.latency_s = latency_s if self.target_s else 0.0
        self.is_late = self.latency_s > MARGIN * self.target_s

    def on_step(self, work_s: float, now: float) -> None:
        """The driver tells for how long a step has computed, without its commit."""
        self._due_at = min(self._due_at + work_s / BUSY_SHARE, now + LONGEST_S)

    # Sweeps --------------------------------------------------------------------------------------

    def rest_s(self, work_s: float, times: int = SWEEP_REST) -> float:
        """How long to rest after work that has taken `work_s`."""
        rest_s = min(times * work_s, LONGEST_S) if self.is_late else 0.0
        self.rested_s += rest_s
        return rest_s

    def pause_s(self, usual_s: float) -> float:
        """The time from one slice of a sweep to the next."""
        return usual_s + self.rest_s(usual_s)

    # Requests of clients -------------------------------------------------------------------------

    def resume(self, now: float) -> None:
        """A bulk request has arrived, and no other one waits. The idle time earns nothing."""
        if all(room.free_at < now - LONGEST_S for room in self._rooms.values()):
            self.window_bytes = SMALLEST_WINDOW_BYTES
        self._due_at = max(self._due_at, now)

    def admit(self, request: Hashable, cost_bytes: int, now: float) -> bool:
        """True if a request may begin now. Otherwise ask again at `retry_at`."""
        self._rooms = {one: room for one, room in self._rooms.items() if room.free_at > now}
        used_bytes = sum([room.cost_bytes for room in self._rooms.values()])
        if used_bytes and used_bytes + cost_bytes > self.window_bytes:
            self._full_at = now
            if now < self._due_at:
                return False
        behind_s = min(max(now - self._due_at, 0.0), LONGEST_S)  # after a slow commit
        self._due_at = now - behind_s + cost_bytes / LEAST_BYTES_PER_S
        self._rooms[request] = _Room(cost_bytes, now, now + LONGEST_S)
        return True

    @property
    def retry_at(self) -> float:
        return min([self._due_at, *(room.free_at for room in self._rooms.values())])

    def end(self, request: Hashable, now: float) -> None:
        """A request is answered. The replies of one window together scale it by the application's
        headroom. Only a window that was full grows."""
        room = self._rooms.get(request)
        if room is None:
            return
        took_s = now - room.began_at
        self._rooms[request] = room._replace(free_at=now + self.rest_s(took_s, REQUEST_REST))
        if self.is_late or self._full_at >= room.began_at:
            grown_bytes = self.window_bytes + (self._headroom(took_s) - 1) * room.cost_bytes
            self.window_bytes = max(grown_bytes, SMALLEST_WINDOW_BYTES)

    def _headroom(self, took_s: float) -> float:
        """From 0.5 to 2. The time of the bulk request counts too: a request of the application that
        waits behind it is not timed yet."""
        if not self.latency_s:
            return 2.0
        return min(max(MARGIN * self.target_s / max(self.latency_s, took_s), 0.5), 2.0)
