"""Retries the master's calls during temporary outages of the store.

Any other error would recur on every retry, so it fails only the job that it concerns.
"""

from collections.abc import Callable
from typing import TypeVar

import gevent

from dynamo.errors import DynamoError
from mapreduce.engine.store_outages import is_outage

__all__ = ["is_outage", "retry"]

T = TypeVar("T")


def retry(
    call: Callable[[], T],
    should_retry: Callable[[DynamoError], bool],
    pause_s: float,
    sleep: Callable[[float], object] = gevent.sleep,
) -> T:
    """Repeat `call` until it returns, or raises an error that `should_retry` rejects.

    In a thread outside gevent's event loop, pass `sleep=time.sleep`.
    """
    while True:
        try:
            return call()
        except DynamoError as error:
            if not should_retry(error):
                raise
        sleep(pause_s)
