"""How many tasks a worker should prefetch, in addition to those that run.

A worker that asks for its next task only when one has ended is idle for one round trip to the
master. This matters only for short tasks. So a worker prefetches enough tasks for `PREFETCH_S` of
work, estimated by the longest of its recent tasks. If a running task turns out to be long, the
worker returns the waiting ones, as another worker may be free.

So prefetching delays another job's fair share by about `PREFETCH_S`. While other users' jobs
run, the scheduler prefetches potentially long tasks only up to their user's fair share.
"""

PREFETCH_S = 0.1
"""The seconds of work to queue per slot: about two round trips to a busy master."""
PREFETCH_LIMIT = 64
"""The maximum number of waiting tasks for each slot."""
STUCK_S = 0.25
"""A task that has run for this time counts as long, whatever the earlier ones took."""
_DECAY = 0.9
"""The factor by which the estimated task duration can shrink after each shorter task."""


class PrefetchWindow:
    """Computes the number of tasks to prefetch from the durations of recent ones.

    >>> window = PrefetchWindow()
    >>> window.size(slots=2)
    0
    >>> for _ in range(3):
    ...     window.add(0.002)
    >>> window.size(slots=2)
    100
    >>> window.work_s(tasks=100, slots=2)
    0.1
    >>> window.add(1.0)
    >>> window.size(slots=2)
    0
    """

    def __init__(self) -> None:
        self._seconds: float | None = None

    def add(self, seconds: float) -> None:
        """Note the duration of a task that has ended."""
        self._seconds = max(seconds, (self._seconds or 0.0) * _DECAY)

    def size(self, slots: int) -> int:
        """Return how many tasks should wait for all `slots` together."""
        if self._seconds is None:
            return 0
        return slots * min(PREFETCH_LIMIT, int(PREFETCH_S / max(self._seconds, 1e-6)))

    def work_s(self, tasks: int, slots: int) -> float:
        """Estimate, on the high side, how long this many tasks keep the slots busy."""
        return (self._seconds or 0.0) * tasks / slots
