"""Reads the task logs of a run from the store, and follows them while the run continues."""

import contextlib
import itertools
import time
from collections import Counter
from collections.abc import Callable, Iterable, Iterator
from typing import NamedTuple

from dynamo.errors import DynamoError
from dynamo.store import Store
from mapreduce.engine.plan import store_keys
from mapreduce.features.report.record import TASKS_LIMIT, JobRecord, current_steps, describes_run
from mapreduce.runners.task_output import Printed, news

READ_AT_ONCE = 50
POLL_S = 0.5
READ_AGAIN_S = 1.0
"""The minimum interval between reads of the logs. Workers store new output this often."""
PAUSE_FACTOR = 10
"""The next read waits this many times as long as the last one took: a slow store is asked less."""
LAST_LOG_S = 0.1
"""How long to wait after a job ends, because the last task's log may still be on its way."""


TRACEBACK = "Traceback (most recent call last):\n"


class Log(NamedTuple):
    """The output that an attempt printed, such as attempt "map-00003.1" of step "2"."""

    step: str
    attempt: str
    text: str


def read(store: Store, run: str, task: str | None = None) -> Iterator[Log]:
    """Iterate over the logs of a run, in order of step, kind and task.

    `task` selects a kind, a task or an attempt: "map", "map-00003" or "map-00003.1". A prefix
    such as "2/" restricts the selection to that step.
    """
    return read_keys(store, run, _keys(store, run, task))


def follow(store: Store, ask: Callable[[], JobRecord], task: str | None = None) -> Iterator[Log]:
    """Yield the existing logs of the current run, and then new output until the job ends.

    Each `Log` has only the new text of an attempt. `ask` returns the job's record.
    """
    changing = _ChangingLogs(store)
    record = ask()
    run = record.run
    ended = False
    while True:
        record = ask()
        run = record.run if describes_run(record, run) else run
        for log, before in changing.read(record, run, _keys(store, run, task)):
            if new := news(before, log.text):
                yield log._replace(text=new)
        if ended:
            return
        ended = record.run != run or record.state.ended
        time.sleep(POLL_S)


class _ChangingLogs:
    """Reads a run's logs repeatedly. Until the run ends, it skips the logs that seem complete."""

    def __init__(self, store: Store) -> None:
        self._store = store
        self._texts: dict[str, str] = {}
        self._complete: set[str] = set()
        self._running: set[str] = set()

    def read(self, record: JobRecord, run: str, keys: Iterable[str]) -> Iterator[tuple[Log, str]]:
        """Yield each log that may have changed, together with its text at the previous call."""
        now_running = {task.attempt for task in record.tasks}
        running = now_running | self._running
        self._running = now_running
        # A full list omits attempts, and a new leader's list is empty until workers report.
        knows_all_running = 0 < len(record.tasks) < TASKS_LIMIT
        if record.state.ended or record.run != run:
            self._complete.clear()  # a slow store may have received a log's end much later
        keys = [key for key in keys if key not in self._complete]
        for key, log in zip(keys, read_keys(self._store, run, keys), strict=True):
            before = self._texts.get(key, "")
            if knows_all_running and log.attempt not in running and before == log.text:
                # A log is stored shortly after its attempt ends, so it is considered complete
                # only once it has stopped changing.
                self._complete.add(key)
            self._texts[key] = log.text
            yield log, before


class ShownLogs:
    """Shows on stderr what the tasks of a cluster's job print: call it with each record of the job.

    It never fails. If the store does not answer, the output is shown later or not at all.
    """

    def __init__(self, store: Store) -> None:
        self._store = store
        self._changing = _ChangingLogs(store)
        self._printed: Printed | None = None
        self._next_read = 0.0
        self._own_characters: Counter[tuple[str, str]] = Counter()
        """Each log's length while its attempt was running. A failure's traceback comes later."""
        self._has_cut = False

    def __call__(self, record: JobRecord) -> None:
        has_ended = record.state.ended
        if record.is_silent and self._printed is None:  # most short jobs need not ask the store
            return
        if self._printed is None:
            self._printed = Printed(record.steps, f"see `mapreduce logs {record.name}`")
        if not record.run or self._printed.is_full:
            return
        if has_ended and not record.is_silent:
            time.sleep(LAST_LOG_S)
        began = time.monotonic()
        if began < self._next_read and not has_ended:
            return
        with contextlib.suppress(DynamoError):
            self._show(record, self._printed, has_ended)
        now = time.monotonic()
        self._next_read = now + max(READ_AGAIN_S, PAUSE_FACTOR * (now - began))

    def _show(self, record: JobRecord, printed: Printed, has_ended: bool) -> None:
        run = record.run
        may_have_errors = not has_ended or bool(record.first_error)
        if self._has_cut and not may_have_errors:
            # No attempt has failed, so the tasks themselves have printed these tracebacks.
            self._changing = _ChangingLogs(self._store)
        keys = _keys(self._store, run) if has_ended else current_keys(self._store, record)
        running = {task.attempt for task in record.tasks}
        for log, before in self._changing.read(record, run, keys):
            if log.attempt in running:
                self._own_characters[log[:2]] = len(before)
            output = self._without_error(log) if may_have_errors else log.text
            printed.show(log.step, log.attempt, output, has_ended=has_ended)

    def _without_error(self, log: Log) -> str:
        """Return a log without a failed attempt's traceback, which the job's summary shows."""
        error_at = log.text.find(TRACEBACK, self._own_characters[log[:2]])
        if error_at < 0:
            return log.text
        self._has_cut = True
        return log.text[:error_at]


def current_keys(store: Store, record: JobRecord, task: str = "") -> Iterator[str]:
    """Yield the log keys of the current steps, or of the step that `task` names.

    Other steps are not listed, because a running job may have very many keys.
    """
    run = record.run
    (step, _, start) = task.rpartition("/")
    current = (store_keys.subjob(run, s.step - 1, s.sampling) for s in current_steps(record))
    for subjob in [f"{run}.{step}"] if step else current:
        keys = store.list(store_keys.logs(subjob) + start)
        yield from (key for key in keys if _matches_task(key, run, task))


def _keys(store: Store, run: str, task: str | None = None) -> list[str]:
    keys = store.list(store_keys.run_keys(run))
    return [key for key in keys if ":log:" in key and _matches_task(key, run, task or "")]


def _matches_task(key: str, run: str, task: str) -> bool:
    step, _, attempt = key.removeprefix(store_keys.run_keys(run)).partition(":log:")
    wanted_step, _, wanted = task.rpartition("/")
    names = "", attempt.partition("-")[0], attempt.partition(".")[0], attempt
    return wanted_step in ("", step) and wanted in names


def read_keys(store: Store, run: str, keys: Iterable[str]) -> Iterator[Log]:
    """Yield the logs stored at `keys`. A missing log has empty text."""
    remaining = iter(keys)
    while batch := list(itertools.islice(remaining, READ_AT_ONCE)):
        readings = store.multi_get(batch)
        for key in batch:
            step, _, attempt = key.removeprefix(store_keys.run_keys(run)).partition(":log:")
            yield Log(step, attempt, (readings[key].value or b"").decode(errors="replace"))
