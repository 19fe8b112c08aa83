"""Changes an output's files in parallel, and never leaves a change running.

After an error or Ctrl-C, the caller restores the old output. A move that ended later would take a
file out of that output again, although its `_SUCCESS` says that it is complete.
"""

import logging
import threading
from collections.abc import Callable, Iterable
from typing import Generic, TypeVar

from dynamo.system.threads import ThreadPool

log = logging.getLogger("mapreduce.outputs")

T = TypeVar("T")

MOVES_AT_ONCE = 16
"""The number of parallel moves. At a URL each takes several requests."""


def in_parallel(change: Callable[[T], None], items: Iterable[T]) -> None:
    """Call `change` for each item. No call is still running when an exception is raised."""
    changes = _Changes(change)
    with ThreadPool(MOVES_AT_ONCE, "commit") as threads:
        try:
            list(threads.map(changes.make, items))
        finally:
            changes.stop()


class _Changes(Generic[T]):
    """Counts the running changes, because Ctrl-C can end a pool's own wait for its threads."""

    def __init__(self, change: Callable[[T], None]) -> None:
        self._change = change
        self._ended = threading.Condition()
        self._running = 0
        self._is_stopped = False

    def make(self, item: T) -> None:
        with self._ended:
            if self._is_stopped:
                return
            self._running += 1
        try:
            self._change(item)
        finally:
            with self._ended:
                self._running -= 1
                self._ended.notify()

    def stop(self) -> None:
        """Begin no further change, and wait for the running changes. Ctrl-C is raised only then."""
        interrupt: BaseException | None = None
        while True:
            try:
                if interrupt:
                    log.warning("waiting for the output's files that are being moved")
                with self._ended:
                    self._is_stopped = True
                    self._ended.wait_for(lambda: not self._running)
                break
            except (KeyboardInterrupt, SystemExit) as error:  # from a signal handler
                interrupt = error
        if interrupt:
            raise interrupt
