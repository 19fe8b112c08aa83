"""The server log: what masters and workers log about a run, stored under the run's keys.

Each value at `store_keys.server_log(run, server, incarnation, sequence)` is some lines of one
server, in UTF-8:

    SECONDS TEXT        seconds since 1970, by that server's clock

`server` is KIND-NAME, `incarnation` a master's term or the session of a worker's process. A new run
of the job, or the job's removal, deletes the lines.
"""

import contextlib
import functools
import time
from collections import OrderedDict
from collections.abc import Callable, Mapping
from typing import NamedTuple

from dynamo.errors import DynamoError
from dynamo.store import Store
from mapreduce.engine.plan import store_keys
from mapreduce.engine.scheduling.events import AttemptId, TaskId

LIMIT_CHARACTERS = 1 << 20
"""The maximum log size per server and run. Further lines are dropped."""
LINE_CHARACTERS = 300
REMEMBERED_RUNS = 200


class Line(NamedTuple):
    """One log line from a server such as "worker-w1". `at` is a Unix timestamp."""

    at: float
    server: str
    text: str


class ServerLog:
    """Buffers one server's log lines, by run, until they are stored."""

    def __init__(
        self, server: str, incarnation: str, clock: Callable[[], float] = time.time
    ) -> None:
        self._server = server
        self._incarnation = incarnation
        self._clock = clock
        self._sequence = 0
        self._waiting: dict[str, list[str]] = {}
        self._left: OrderedDict[str, int] = OrderedDict()
        """How many more characters may be logged for each run, least recently used first."""

    def log(self, subjob: str, text: str) -> None:
        """Add a line to the log of the run that `subjob` belongs to."""
        run = store_keys.run_of(subjob)
        left = self._left.get(run, LIMIT_CHARACTERS)
        if left <= 0 or store_keys.is_errand(subjob):
            return
        if "\n" in text or len(text) > LINE_CHARACTERS:
            text = " ".join(text.split())[:LINE_CHARACTERS]
        left -= len(text)
        if left <= 0:
            text = "log limit for this run reached; further lines are dropped"
        self._waiting.setdefault(run, []).append(f"{self._clock():.3f} {text}\n")
        self._remember(run, left)

    def take(self, run: str | None = None) -> dict[str, bytes]:
        """Remove and return the buffered lines by store key, for one run or by default for all."""
        runs = list(self._waiting) if run is None else [run]
        items = {}
        for name in runs:
            if lines := self._waiting.pop(name, None):
                self._sequence += 1
                key = store_keys.server_log(name, self._server, self._incarnation, self._sequence)
                items[key] = "".join(lines).encode("utf-8", "replace")
        return items

    def close(self, run: str) -> None:
        """Discard the buffered lines of an ended run, and ignore its later lines."""
        self._waiting.pop(run, None)
        self._remember(run, 0)

    def _remember(self, run: str, left: int) -> None:
        self._left[run] = left
        self._left.move_to_end(run)
        if len(self._left) > REMEMBERED_RUNS:
            self._left.popitem(last=False)


def save(store: Store, logs: Mapping[str, bytes]) -> None:
    """Store server logs and attempt logs. Errors are ignored, so that logging fails no run.

    A server that was paused may store logs after the removal of their job. Then it deletes them
    again, because nothing else would.
    """
    with contextlib.suppress(DynamoError):
        store.multi_put(logs, durable=False)
        status_keys = {key: store_keys.status_for_log(key) for key in logs}
        statuses = store.multi_get(set(status_keys.values()))
        orphans = [key for key, status in status_keys.items() if not statuses[status].values]
        store.multi_delete(orphans, durable=False)


def read(store: Store, run: str) -> list[Line]:
    """Return the log lines of all servers about a run, in time order."""
    lines = []
    prefix = store_keys.server_log(run)
    keys = list(store.list(prefix))
    readings = store.multi_get(keys)
    for key in keys:
        server = key.removeprefix(prefix).partition(":")[0]
        text = (readings[key].value or b"").decode("utf-8", "replace")
        for line in text.split("\n")[:-1]:
            at, _, message = line.partition(" ")
            lines.append(Line(float(at), server, message))
    return sorted(lines, key=lambda line: line.at)


@functools.lru_cache(1000)
def step_of(subjob: str) -> str:
    """Return the part of a subjob's name that identifies its step.

    >>> step_of("wc-1a2b.2.sample")
    '2.sample'
    """
    return subjob.removeprefix(f"{store_keys.run_of(subjob)}.")


def name(id: AttemptId | TaskId) -> str:
    """Return an attempt's or task's name for the log, with its step unless that is the first.

    >>> name(AttemptId(TaskId("wc-1a2b.1", "map", 3), 1)), name(TaskId("wc-1a2b.2", "reduce", 0))
    ('map-00003.1', '2/reduce-00000')
    """
    step = step_of(id.task.job if isinstance(id, AttemptId) else id.job)
    return str(id) if step == "1" else f"{step}/{id}"


def in_one_line(error: str) -> str:
    return "; ".join(error.strip().replace(":\n", ": ").splitlines())


def error_summary(error: str) -> str:
    """Shorten a traceback to one line: the exception and its location in the user's code.

    A commit error has its cause at the beginning, so all its lines are joined instead.

    >>> error_summary("the output could not be committed: no space\\nremove it")
    'the output could not be committed: no space; remove it'
    >>> error_summary("Traceback ...\\nValueError: too large\\nin MyMapper.map (wc.py, line 3)")
    'ValueError: too large, in MyMapper.map (wc.py, line 3)'
    """
    lines = error.strip().splitlines() or [""]
    if "could not be committed" in lines[0]:
        return in_one_line(error)
    return ", ".join(lines[-2:]) if lines[-1].startswith("in ") else lines[-1]
