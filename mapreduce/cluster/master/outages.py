"""Which errors a master waits out, and how. Any other error would come again however often the
call is repeated, so it fails the one job that it concerns."""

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
    """Repeat `call` until it returns, or raises an error that `should_retry` rejects. Outside the
    hub, `sleep` must be `time.sleep`."""
    while True:
        try:
            return call()
        except DynamoError as error:
            if not should_retry(error):
                raise
        sleep(pause_s)


def is_outage(error: BaseException | None) -> bool:
    """True if the same call can succeed later: nodes are down, slow or out of space.

    >>> from dynamo.errors import TooLarge, Unreachable
    >>> is_outage(Unreachable("no node answers")), is_outage(TooLarge("value", 9, 8))
    (True, False)
    """
    if isinstance(error, BatchFailed):
        return all(map(is_outage, error.failed.values()))
    if isinstance(error, JobError | JobFailed):  # these may only put an error in the user's terms
        return is_outage(error.__cause__)
    is_final = isinstance(error, RequestError | CorruptData | TermOver)
    return isinstance(error, DynamoError) and not is_final
