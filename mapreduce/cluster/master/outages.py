"""Recognizes temporary outages of the store, and retries calls during them.

Any other error would recur on every retry, so it fails only the job that it concerns.
"""

from collections.abc import Callable
from typing import TypeVar

import gevent

from dynamo.errors import BatchFailed, CorruptData, DynamoError, RequestError
from mapreduce.errors import JobError, JobFailed, TermOver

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


def is_outage(error: BaseException | None) -> bool:
    """Return whether an error is temporary, because nodes are down, slow or out of space.

    >>> from dynamo.errors import TooLarge, Unreachable
    >>> is_outage(Unreachable("no node answers")), is_outage(TooLarge("value", 9, 8))
    (True, False)
    """
    if isinstance(error, BatchFailed):
        return all(map(is_outage, error.failed.values()))
    if isinstance(error, JobError | JobFailed):  # these may just wrap a store error for the user
        return is_outage(error.__cause__)
    is_final = isinstance(error, RequestError | CorruptData | TermOver)
    return isinstance(error, DynamoError) and not is_final
