"""Limits the CPU time of tasks with a token bucket that fills at a steady rate.

Tasks run until the bucket is empty, and are then stopped until it is full again. They can
overdraw the bucket, because CPU time is only measured at intervals. The level is then
negative, and the pause is longer. Time is an argument: nothing here reads a clock.
"""

PERIOD_S = 0.25
"""The time in which the token bucket fills. Throttled tasks pause about once per period."""
SLICE_S = 0.01
"""The minimum time between measurements, because the kernel counts CPU time in such ticks."""
POLL_S = 0.1
"""The interval at which idle tasks are measured."""
MAX_STOP_S = 1.0
"""The maximum pause. Tasks then run briefly in any case, so their connections don't time out."""
EVADED_S = 2.0
"""The excess CPU time per CPU at which tasks are considered to have evaded the throttle.

Stopped tasks could not use this much, so something must be resuming them.
"""


class Throttle:
    """A token bucket that limits CPU time to the fraction `share` of `cpus` CPUs.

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
        """The allowed CPU seconds per second of real time."""
        self._full = self._level = self._rate * PERIOD_S
        self._stopped_s = 0.0
        self._idle = True
        self.stopped = False

    def spend(self, used_s: float, passed_s: float) -> None:
        """Record that the tasks used `used_s` of CPU time in `passed_s`, and update `stopped`."""
        self._idle = used_s == 0 and not self.stopped
        self._level = min(self._full, self._level + self._rate * passed_s - used_s)
        if not self.stopped:
            self.stopped = self._level <= 0
            self._stopped_s = 0.0
        else:
            self._stopped_s += passed_s
            self.stopped = self._level < self._full and self._stopped_s < MAX_STOP_S

    @property
    def owed_s(self) -> float:
        """The CPU time that the tasks have used beyond their share."""
        return max(0.0, -self._level)

    @property
    def evaded(self) -> bool:
        return self.owed_s > EVADED_S * self._cpus

    @property
    def pause_s(self) -> float:
        """The time until the next measurement, when the bucket could be empty or full again."""
        if self.stopped:
            full_s = (self._full - self._level) / self._rate
            return max(SLICE_S, min(full_s, MAX_STOP_S - self._stopped_s))
        return POLL_S if self._idle else max(SLICE_S, self._level / self._cpus)
