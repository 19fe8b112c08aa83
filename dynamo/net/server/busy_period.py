"""Estimates how long a call has waited in its socket while the node was computing."""

import math

GAP_S = 0.005
"""The longest pause after a computation in which a call is assumed to have waited for it."""


class BusyPeriod:
    """The latest period in which a step kept the event loop from reading calls.

    ZeroMQ does not record when a message has arrived. Without this estimate, a read that needs no
    step would always look fast to admission control. All times are monotonic.

    >>> busy = BusyPeriod()
    >>> busy.begin(now=10.0); busy.end(now=10.2)
    >>> busy.earliest_arrival(now=10.201), busy.earliest_arrival(now=11.0)
    (10.0, 11.0)
    """

    def __init__(self) -> None:
        self._began_at = -math.inf
        self._ended_at = -math.inf

    def begin(self, now: float) -> None:
        self._began_at = now

    def end(self, now: float) -> None:
        self._ended_at = now

    def earliest_arrival(self, now: float) -> float:
        """Return the earliest time at which a call that is read `now` may have arrived."""
        return self._began_at if now < self._ended_at + GAP_S else now
