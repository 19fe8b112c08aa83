"""Waits for what other threads, greenlets or processes do, with one deadline for all tests."""

import time
from collections.abc import Callable

# Only a hang reaches it, however busy the machine is. To show that something ends without waiting
# for a timeout, a test makes that timeout `FOREVER_S`.
DEADLINE_S = 120.0
FOREVER_S = 3000.0
LONGEST_POLL_S = 0.25


def wait_until(
    condition: Callable[[], object],
    what: str,
    *,
    poll_s: float = 0.01,
    sleep: Callable[[float], object] = time.sleep,
) -> None:
    """Return as soon as `condition()` is true; raise AssertionError with `what` at the deadline.

    Polls are `poll_s` apart at first and become rarer, because they slow down the servers that
    they ask.
    """
    began_at = time.monotonic()
    while not condition():
        waited_s = time.monotonic() - began_at
        if waited_s > DEADLINE_S:
            raise AssertionError(f"waited {DEADLINE_S:.0f} s in vain for: {what}")
        sleep(max(poll_s, min(waited_s / 10, LONGEST_POLL_S)))


def yield_until(condition: Callable[[], object], what: str) -> None:
    """`wait_until` for a condition that other greenlets of this thread make true."""
    import gevent  # some processes that wait here must not load it

    wait_until(condition, what, poll_s=0.002, sleep=gevent.sleep)
