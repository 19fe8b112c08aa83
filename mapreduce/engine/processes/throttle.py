"""Limits the processor time of tasks with a token bucket that fills at a steady rate.

Tasks run until the bucket is empty, and are then stopped until it is full again. They may take more
than it had, as time is measured at intervals. Then the level is negative, and they pause for
longer. Time is an argument: nothing here reads a clock.
"""

PERIOD_S = 0.25
"""The bucket holds the processor time of this period. Tasks stop and continue about as often."""
SLICE_S = 0.01
"""The minimum time between measurements: the kernel counts processor time in units of this size."""
POLL_S = 0.1
"""The interval at which idle tasks are measured."""
LONGEST_STOP_S = 1.0
"""After this time tasks run for a slice, whatever they owe. Otherwise their connections would time
out."""
EVADED_S = 2.0
"""Tasks that owe this much time of all processors can't have been stopped: something resumes
them."""


class Throttle:
    """Limits processor time to the fraction `share` of `cpus` processors.

    >>> throttle = Throttle(share=0.1, cpus=2)
    >>> throttle.spend(0.0, passed_s=1.0)
    >>> throttle.stopped
    False
    >>> throttle.spend(0.09, passed_s=0.05)  # the bucket had 0.05 + 0.01
    >>> throttle.stopped, round(throttle.pause_s, 3)
    (True, 0.4)
    >>> throttle.spend(0.0, passed_s=0.41)
    >>> throttle.stopped
    False
    """

    def __init__(self, share: float, cpus: int) -> None:
        self._cpus = cpus
        self._rate = share * cpus
        """Seconds of processor time per second."""
        self._full = self._level = self._rate * PERIOD_S
        self._stopped_s = 0.0
        self._idle = True
        self.stopped = False

    def spend(self, used_s: float, passed_s: float) -> None:
        """Set `stopped` after the tasks have used `used_s` of processor time within `passed_s`."""
        self._idle = used_s == 0 and not self.stopped
        self._level = min(self._full, self._level + self._rate * passed_s - used_s)
        if not self.stopped:
            self.stopped = self._level <= 0
            self._stopped_s = 0.0
        else:
            self._stopped_s += passed_s
            self.stopped = self._level < self._full and self._stopped_s < LONGEST_STOP_S

    @property
    def owed_s(self) -> float:
        """The processor time that the tasks have used beyond their share."""
        return max(0.0, -self._level)

    @property
    def evaded(self) -> bool:
        return self.owed_s > EVADED_S * self._cpus

    @property
    def pause_s(self) -> float:
        """The time until the next measurement: at the latest when the bucket may be empty, or is
        full again."""
        if self.stopped:
            full_s = (self._full - self._level) / self._rate
            return max(SLICE_S, min(full_s, LONGEST_STOP_S - self._stopped_s))
        return POLL_S if self._idle else max(SLICE_S, self._level / self._cpus)
