"""Restarts the endless loops of a client or link after an unexpected error."""

import logging
from collections.abc import Callable

import gevent
from gevent.hub import get_hub

log = logging.getLogger("dynamo.hub")

RESTART_S = 0.1
"""The pause before a restart, so that an error that repeats does not occupy the whole thread."""


def supervised(
    loop: Callable[[], None], on_error: Callable[[BaseException], None] = lambda error: None
) -> gevent.Greenlet:
    """Spawn a greenlet that runs `loop` until the greenlet is killed.

    If the loop raises an error, `on_error` must fail the calls that the loop was working on.
    """
    return gevent.spawn(_supervise, loop, on_error)


def _supervise(loop: Callable[[], None], on_error: Callable[[BaseException], None]) -> None:
    while True:
        try:
            loop()
        except gevent.GreenletExit:
            raise
        except (KeyboardInterrupt, SystemExit) as error:
            # In a program that uses gevent, signal handlers run in any greenlet. Their
            # exceptions are meant for the main greenlet, which may handle them and continue.
            get_hub().handle_system_error(type(error), error)
        except BaseException as error:
            log.exception("%s has failed, and is restarted", loop.__qualname__)
            on_error(error)
            gevent.sleep(RESTART_S)
