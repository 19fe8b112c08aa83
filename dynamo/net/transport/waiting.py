"""A cheap wait with a timeout, for the few places that every request passes."""

from gevent.event import AsyncResult, Event
from gevent.hub import Waiter, get_hub


def wait_for(event: Event | AsyncResult, timeout_s: float | None) -> None:
    """Return when `event` is ready, or after `timeout_s`.

    `event.wait(timeout_s)` does the same, but creates and manages an exception for each wait.
    """
    if timeout_s is None or event.ready():
        event.wait()
        return
    waiter = Waiter()
    resume = waiter.switch
    timer = get_hub().loop.timer(timeout_s)
    try:
        timer.start(resume, None, update=True)  # the loop's clock is behind after a long step
        event.rawlink(resume)
        waiter.get()
    finally:
        event.unlink(resume)
        timer.close()
