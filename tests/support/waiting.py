"""Helpers that wait for other threads, greenlets or processes, with one deadline for all tests."""

import time
from collections.abc import Callable
from typing import TypeVar

T = TypeVar("T")

# The deadline is so long that only a hang reaches it, even on a busy machine. To show that an
# operation does not wait for a timeout, a test sets that timeout to `FOREVER_S`.
DEADLINE_S = 300.0
FOREVER_S = 3000.0
MAX_POLL_S = 0.25


def wait_until(
    condition: Callable[[], T],
    what: str,
    *,
    poll_s: float = 0.01,
    deadline_s: float = DEADLINE_S,
    sleep: Callable[[float], object] = time.sleep,
) -> T:
    """Return the first true value of `condition()`; raise AssertionError at the deadline.

    Polls are `poll_s` apart at first and become rarer, because they slow down the servers that
    they ask.
    """
    began_at = time.monotonic()
    while not (value := condition()):
        waited_s = time.monotonic() - began_at
        if waited_s > deadline_s:
            raise AssertionError(f"waited {deadline_s:.0f} s in vain for: {what}")
        sleep(max(poll_s, min(waited_s / 10, MAX_POLL_S)))
    return value


def yield_until(condition: Callable[[], object], what: str) -> None:
    """Wait like `wait_until`, but let this thread's other greenlets run meanwhile."""
    import gevent  # imported late, because some users of this module must not load gevent

    wait_until(condition, what, poll_s=0.002, sleep=gevent.sleep)


def stall(seconds: float, sleep: Callable[[float], T] = time.sleep) -> T:
    """Sleep to simulate a slow or paused component.

    Use this only to inject a fault, never to wait for an event. The test must also pass if the
    delay lasts much longer.
    """
    return sleep(seconds)
