"""Stores what attempts print, and the worker's server log, during attempts and when they end."""

import time
from collections.abc import Callable, Mapping

import gevent
from gevent.event import Event
from gevent.threadpool import ThreadPool

from dynamo.store import Store
from mapreduce.cluster import serverlog
from mapreduce.cluster.serverlog import ServerLog
from mapreduce.engine.plan import store_keys
from mapreduce.engine.scheduling.events import AttemptId
from mapreduce.features.outcomes import Outcome

SAVE_S = 1.0
"""How often new output of running attempts is stored."""
FLUSH_S = 0.25
"""How soon the server log is stored when the worker has nothing more to run. The lines of several
short tasks and jobs are stored together."""
SHUTDOWN_S = 1.0
"""How long `stop` waits for the store."""


class LogAggregator:
    """Copies a worker's logs to the store in the background.

    Only one put runs at a time, so an attempt's newest output is stored last. Logs that can't be
    stored are dropped. `printed` returns the output of the running attempts. Not thread-safe.
    """

    def __init__(
        self, store: Store, printed: Callable[[], Mapping[AttemptId, str]], server_log: ServerLog
    ) -> None:
        self._store = store
        self._printed = printed
        self._server_log = server_log
        self._ended: dict[AttemptId, str] = {}
        self._stored: dict[AttemptId, str] = {}
        """The stored output of the running attempts."""
        self._server_log_due_at = 0.0
        self._changed = Event()
        self._stopping = False
        self._threads = ThreadPool(1)
        self._saver: gevent.Greenlet | None = None

    def start(self) -> None:
        """Store logs in the background from now on."""
        self._saver = gevent.spawn(self._run)

    def ended(self, outcome: Outcome) -> None:
        """Store all output of an attempt that has ended, and its error."""
        self._stored.pop(outcome.attempt, None)
        text = outcome.output
        if outcome.error:
            text += ("\n" if text and not text.endswith("\n") else "") + outcome.error
        if text:
            self._ended[outcome.attempt] = text
            self._changed.set()

    def flush_soon(self) -> None:
        """Store the server log within `FLUSH_S`, because the run may be about to end."""
        self._server_log_due_at = min(self._server_log_due_at, time.monotonic() + FLUSH_S)
        self._changed.set()

    def stop(self) -> None:
        """Store the remaining logs, waiting at most `SHUTDOWN_S`."""
        self._stopping = True
        self._changed.set()
        if self._saver:
            self._saver.join(SHUTDOWN_S)

    def _run(self) -> None:
        while not self._stopping or self._ended:
            self._changed.wait(max(self._server_log_due_at - time.monotonic(), 0.0))
            self._changed.clear()
            ended = self._ended
            self._ended = {}
            texts = {**self._changed_output(), **ended}
            logs = {
                store_keys.log(attempt): text.encode("utf-8", "replace")
                for attempt, text in texts.items()
                # Auxiliary tasks may belong to a dry run, which must store nothing.
                if not store_keys.is_errand(attempt.task.job)
            }
            server_log = self._due_server_log()
            if logs or server_log:
                self._threads.apply(serverlog.save, (self._store, {**logs, **server_log}))

    def _due_server_log(self) -> dict[str, bytes]:
        now = time.monotonic()
        if now < self._server_log_due_at and not self._stopping:
            return {}
        self._server_log_due_at = now + SAVE_S
        return self._server_log.take()

    def _changed_output(self) -> dict[AttemptId, str]:
        """Return the full output of each running attempt that has printed since the last call."""
        printed = {attempt: text for attempt, text in self._printed().items() if text}
        changed = {a: text for a, text in printed.items() if text != self._stored.get(a)}
        self._stored = printed
        return changed
