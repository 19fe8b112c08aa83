"""Waits for what other threads, greenlets or processes do, with one deadline for all tests."""

import time
from collections.abc import Callable
from typing import TypeVar

T = TypeVar("T")

# Only a hang reaches it, however busy the machine is. To show that something ends without waiting
# for a timeout, a test makes that timeout `FOREVER_S`.
DEADLINE_S = 300.0
FOREVER_S = 3000.0
LONGEST_POLL_S = 0.25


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
        sleep(max(poll_s, min(waited_s / 10, LONGEST_POLL_S)))
    return value


def yield_until(condition: Callable[[], object], what: str) -> None:
    """`wait_until` for a condition that other greenlets of this thread make true."""
    import gevent  # some processes that wait here must not load it

    wait_until(condition, what, poll_s=0.002, sleep=gevent.sleep)


def stall(seconds: float, sleep: Callable[[float], T] = time.sleep) -> T:
    """Play a slow or stopped party. The delay is the fault that the test injects, never a wait for
    something: the test must also pass if it lasts much longer."""
    return sleep(seconds)
