"""Cached queries ("questions") to the cluster's servers, shared by all the dashboard's viewers."""

import glob
import heapq
import itertools
import math
import threading
import time
from collections import OrderedDict
from collections.abc import Callable, Hashable, Iterable, Mapping, Sequence
from functools import partial
from typing import Any, Generic, NamedTuple, TypeVar

import msgspec

from dynamo.cli.health import observation
from dynamo.cli.options import open_master
from dynamo.cli.store import ring as ring_commands
from dynamo.cli.ui import browsing, cluster_page, job_result, timeline
from dynamo.cli.views import gateway_view, node_view
from dynamo.config import ClusterConfig
from dynamo.errors import DynamoError
from dynamo.files.catalog import folders
from dynamo.net.client import Client
from dynamo.store import Store
from dynamo.system.threads import ThreadPool
from mapreduce.cluster import history
from mapreduce.cluster.connection import Connection
from mapreduce.cluster.history import PastTask
from mapreduce.engine.plan import store_keys
from mapreduce.engine.plan.specs import JobSpec
from mapreduce.errors import JobError
from mapreduce.features.report.record import JobRecord, current_steps, of_reply
from mapreduce.runners.cluster import logs
from mapreduce.runners.cluster.logs import Log

EVERY_S = 1.0
SHARE = 0.2
"""A slow query is repeated less often, so that it runs for at most this fraction of the time."""
MAX_INTERVAL_S = 30.0
"""The cap on the refresh interval that `SHARE` imposes on a slow query."""
FIRST_WAIT_S = 0.1
"""How long a page waits for an answer if there is none, or only one older than `OLD_S`."""
NEXT_WAIT_S = 0.01
"""How long a page waits for a refresh when a recent answer is already cached."""
DATA_WAIT_S = 1.0
"""Replaces `FIRST_WAIT_S` for stored data, which is read again whenever a user loads a page."""
_DATA = ("page", "item", "result")
OLD_S = 60.0
OVERDUE_S = 5.0
"""A page says that its data are old if their refresh has been due for longer than this."""

MAX_CACHED = 200
"""How many queries are cached. The least recently used is evicted first."""
JOBS_SHOWN = 200
TASKS_LIMIT = 1000
"""The timeline of a past run shows at most this many tasks, those that ended last."""
LOGS_LIMIT = 50
"""How many attempts a page shows the logs of."""
LOG_CHARACTERS = 20_000
"""A page shows only this many characters from the end of a log."""
SELDOM_S = 10.0
"""The refresh interval for data that rarely changes."""

JOB_S = 40e-6
TASK_S = 12e-6
"""The estimated time that the master spends per job, and per task, when listing them."""
SEARCH_S = 1e-6
"""The estimated time that the master spends per kept job on a search by name."""
NODES_PER_S = 10
"""The maximum rate of node status queries, since each costs the dashboard about 1 ms."""

Value = TypeVar("Value")


class Answer(NamedTuple, Generic[Value]):
    """A query's last successful result and its age. `error` is set if the last refresh failed."""

    value: Value | None
    error: str = ""
    age_s: float = 0.0
    is_missing: bool = False
    """True if the master knows no such job."""
    is_overdue: bool = False
    """True if the value should have been refreshed long ago, and the refresh has not ended yet."""


class JobList(NamedTuple):
    """The newest jobs that match a search, and the numbers of those that are not shown."""

    records: Sequence[JobRecord] = ()
    older: int = 0
    hidden_actions: int = 0
    cost_s: float = 0.0
    """The estimated time that the master has spent on the list."""


def ask_in_parallel(*answers: Callable[[], Answer[Any]]) -> list[Answer[Any]]:
    """Get several answers at the same time, so that a page waits only for the slowest."""
    with ThreadPool(max(1, len(answers)), "page") as threads:
        return list(threads.map(lambda answer: answer(), answers))


class Question(Generic[Value]):
    """A cached query that is refreshed on demand by one background thread at a time.

    `every_s` is the minimum interval between calls of `ask`, or a function that computes the
    interval from the result.
    """

    def __init__(
        self, ask: Callable[[], Value], every_s: float | Callable[[Value], float] = EVERY_S
    ) -> None:
        self._ask = ask
        self._every_s = every_s
        self._changed = threading.Condition()
        self._asking = False
        self._next_at = 0.0
        self._latest = Answer[Value](None)
        self._value_at = 0.0
        self._outdated_at = 0.0
        """An answer that was asked for before this time is outdated."""

    def answer(self, first_wait_s: float = FIRST_WAIT_S) -> Answer[Value]:
        """Return the cached answer, after starting a refresh if due and waiting briefly for it."""
        with self._changed:
            if not self._asking and time.monotonic() >= self._next_at:
                self._asking = True
                threading.Thread(target=self._answer, daemon=True).start()
            is_recent = self._has_recent and not self._is_overdue
            wait_s = NEXT_WAIT_S if is_recent or self._latest.error else first_wait_s
            self._changed.wait_for(lambda: not self._asking, wait_s)
            age_s = time.monotonic() - self._value_at
            return self._latest._replace(age_s=age_s, is_overdue=self._is_overdue)

    @property
    def _is_overdue(self) -> bool:
        due_at = max(self._next_at, self._outdated_at)
        return self._asking and time.monotonic() > due_at + OVERDUE_S

    @property
    def _has_recent(self) -> bool:
        oldest_at = max(self._outdated_at, time.monotonic() - OLD_S)
        return self._latest.value is not None and self._value_at > oldest_at

    def ask_again(self) -> None:
        """Mark the cached answer as outdated, so that the next `answer` refreshes it."""
        with self._changed:
            self._next_at = 0.0
            self._outdated_at = time.monotonic()

    def _answer(self) -> None:
        began_at = time.monotonic()
        pause_s = EVERY_S
        last = self._latest.value
        try:
            value = self._ask()
            answer = Answer(value)
            pause_s = self._every_s(value) if callable(self._every_s) else self._every_s
            pause_s = max(pause_s, min(MAX_INTERVAL_S, (time.monotonic() - began_at) / SHARE))
        except JobError as failed:
            answer = Answer[Value](None, str(failed), is_missing=True)
        except DynamoError as failed:
            answer = Answer(last, str(failed))
        except Exception as failed:  # the page shows the error, and a retry may succeed
            answer = Answer(last, f"{type(failed).__name__}: {failed}")
        with self._changed:
            self._asking = False
            self._latest = answer
            self._next_at = began_at + pause_s if began_at >= self._outdated_at else 0.0
            if not answer.error:
                self._value_at = began_at
            self._changed.notify_all()


class Questions:
    """All cached queries about one cluster, made with this process's key. Thread-safe."""

    def __init__(self, config: ClusterConfig) -> None:
        self.config = config
        self._master = open_master(config) if config.masters else None
        self.store = Client(
            config.node_addresses.values(), silence_s=config.timeout_s, cluster=config.required_name
        )
        self._nodes_every_s = max(EVERY_S, len(config.nodes) / NODES_PER_S)
        self._nodes_seldom_s = max(SELDOM_S, 4 * self._nodes_every_s)
        self._lock = threading.Lock()
        self._questions: OrderedDict[Hashable, Question[Any]] = OrderedDict()

    def close(self) -> None:
        self.store.close()
        if self._master:
            self._master.close()

    @property
    def master(self) -> Connection:
        """The connection to the masters. Raises `ConfigError` if cluster.ini has none."""
        return self._master or open_master(self.config)

    def _answer(
        self,
        name: Hashable,
        ask: Callable[[], Value],
        every_s: float | Callable[[Value], float] = EVERY_S,
    ) -> Answer[Value]:
        """Return the answer of the cached query `name`, creating it from `ask` if needed."""
        with self._lock:
            question = self._questions.setdefault(name, Question(ask, every_s))
            self._questions.move_to_end(name)
            if len(self._questions) > MAX_CACHED:
                self._questions.popitem(last=False)
        return question.answer(DATA_WAIT_S if _is_data(name) else FIRST_WAIT_S)

    # Jobs ----------------------------------------------------------------------------------------

    def jobs(self, text: str = "", state: str = "") -> Answer[JobList]:
        return self._answer(
            ("jobs", text, state),
            lambda: search_jobs(self.master, text, state),
            lambda jobs: pause_s(jobs.cost_s),
        )

    def job(self, name: str) -> Answer[JobRecord]:
        return self._answer(("job", name), lambda: of_reply(self.master.job_status(name)))

    def spec(self, record: JobRecord) -> Answer[JobSpec]:
        """Return a job's specification, which is fetched only once per revision."""
        key = store_keys.spec(record.name, record.revision)
        return self._answer(
            ("spec", key, record.created_at),
            lambda: msgspec.msgpack.decode(self.store.get(key).value or b"", type=JobSpec),
            math.inf,
        )

    def changed(self, name: str) -> None:
        """Invalidate a job's cached record and the job lists, after the job was changed."""
        with self._lock:
            outdated = [
                question
                for key, question in self._questions.items()
                if key == ("job", name) or (isinstance(key, tuple) and key[0] == "jobs")
            ]
        for question in outdated:
            question.ask_again()

    def tasks(self, record: JobRecord) -> Answer[list[PastTask]]:
        """Return the most recent tasks of a job's latest run.

        Finished steps come from the stored history, and the current step from the master.
        """
        name = record.name
        run = record.run
        past = Answer[list[PastTask]]([])
        if record.state.ended:
            past = self.past_tasks(name, run, ended_at=record.ended_at or 0.0)
            if past.value:
                return past
        elif record.step > 1:
            past = self.past_tasks(name, run, record.step)
        now = self._answer(
            ("tasks", run),
            lambda: msgspec.convert(self.master.latest_tasks(name), list[PastTask]),
            lambda tasks: pause_s(TASK_S * len(tasks)),
        )
        both = {(task.step, task.task): task for task in (*(now.value or ()), *(past.value or ()))}
        return now._replace(value=list(both.values()))

    def past_tasks(
        self, name: str, run: str, step: int = 0, ended_at: float = 0.0
    ) -> Answer[list[PastTask]]:
        """Return the most recent tasks in a run's stored history.

        Pass the current `step` of a running job, or `ended_at` for a run that has ended. The
        master may store the last tasks seconds after the end, so the query is still refreshed,
        at growing intervals.
        """
        return self._answer(
            ("history", run, step),
            lambda: latest(history.tasks(self.store, name, run)),
            lambda _: SELDOM_S if step else max(SELDOM_S, time.time() - ended_at),
        )

    def runs(self, name: str) -> Answer[list[JobRecord]]:
        """Return a job's finished runs, newest first."""
        return self._answer(("runs", name), lambda: history.runs(self.store, name))

    def logs(self, record: JobRecord, task: str) -> Answer[list[Log]]:
        """Return the logs of `task`, such as "map-00003" or "2/map-00003.1".

        If `task` is "", return up to `LOGS_LIMIT` logs, those of running attempts first.
        """

        def ask() -> list[Log]:
            stored = logs.read_keys(self.store, record.run, log_keys(self.store, record, task))
            return [log._replace(text=log_end(log.text)) for log in stored if log.text]

        running = tuple(active.attempt for active in record.tasks[:LOGS_LIMIT])
        steps = tuple((current.step, current.sampling) for current in current_steps(record))
        return self._answer(("logs", record.run, task, steps, running), ask)

    # Data ----------------------------------------------------------------------------------------

    def forget_data(self) -> None:
        """Drop the cached listings, values and results."""
        with self._lock:
            for name in list(filter(_is_data, self._questions)):
                del self._questions[name]

    def page(self, prefix: str, after: str) -> Answer[browsing.Page]:
        ask = partial(browsing.page, self.store, prefix, after)
        return self._answer(("page", prefix, after), ask, SELDOM_S)

    def item(self, key: str) -> Answer[browsing.Item]:
        ask = partial(browsing.item, self.store, self.config, key)
        return self._answer(("item", key), ask, SELDOM_S)

    def result(self, record: JobRecord) -> Answer[job_result.Result]:
        ask = partial(job_result.read, self.store, record)
        return self._answer(("result", record.run), ask, SELDOM_S)

    # The cluster ---------------------------------------------------------------------------------

    def nodes(self) -> Answer[dict[str, Any]]:
        """Return each node's status by name, or an error string if it did not answer."""
        ask = partial(node_view.statuses, self.store, self.config)
        return self._answer("nodes", ask, self._nodes_every_s)

    def quota_warnings(self) -> Answer[list[str]]:
        return self._answer("quotas", partial(folders.warnings, self.store), SELDOM_S)

    def load(self) -> Answer[cluster_page.Load]:

        def ask() -> cluster_page.Load:
            loads = self.store.last_hour()
            by_name = {name: loads[at] for name, at in self.config.node_addresses.items()}
            return cluster_page.load(by_name)

        return self._answer("load", ask, self._nodes_seldom_s)

    def scoreboard(self) -> Answer[dict[str, Any]]:
        if self._master is None:
            return Answer(None)
        return self._answer("scoreboard", self._master.scoreboard)

    def leaders(self) -> Answer[dict[str, dict[str, Any]]]:
        """Return each master's view of who leads, by the master's address."""
        if self._master is None:
            return Answer({})
        return self._answer("leaders", self._master.leader_infos, 2.0)

    def workers(self) -> Answer[observation.Workers]:
        if self._master is None:
            return Answer(None)
        ask = partial(observation.ask_workers, self._master, self.config)
        return self._answer("workers", ask, 2.0)

    def refusals(self) -> Answer[Mapping[str, str]]:
        ask = partial(observation.ask_refusals, self.config)
        return self._answer("refusals", ask, self._nodes_every_s)

    def gateways(self) -> Answer[list[gateway_view.Row]]:
        return self._answer("gateways", partial(gateway_view.rows, self.config), SELDOM_S)

    def unlisted(self, ring: dict[str, Any]) -> Answer[dict[str, Any]]:
        """Return the statuses of the members of `ring` that cluster.ini does not list."""
        ask = partial(observation.ask_unlisted, ring, self.config)
        return self._answer(("unlisted", ring["epoch"]), ask, self._nodes_every_s)

    def ring(self) -> Answer[dict[str, Any]]:
        """Return the ring and any membership change, as `dynamo ring --json` prints them."""
        return self._answer("ring", partial(ring_commands.look, self.config), self._nodes_seldom_s)


def _is_data(name: Hashable) -> bool:
    return isinstance(name, tuple) and name[0] in _DATA


def search_jobs(master: Connection, text: str, state: str) -> JobList:
    """Return the newest jobs whose names contain `text` in any case.

    `state` may also be "paused" or "".
    """
    listing = master.list_jobs(
        JOBS_SHOWN,
        name=f"*{_in_any_case(text)}*" if text else "*",
        states=[] if state in ("", "paused") else [state],
        paused=state == "paused" if state else None,
        hide_actions=not text,
    )
    records = list(map(of_reply, listing["jobs"]))
    counts = listing["counts"]
    cost_s = JOB_S * len(records) + (SEARCH_S * counts["kept"] if text else 0.0)
    return JobList(records, counts["listed"] - len(records), counts["hidden"], cost_s)


def _in_any_case(text: str) -> str:
    """Return a glob pattern that matches `text` in upper or lower case.

    >>> _in_any_case("Wc-*")
    '[wW][cC]-[*]'
    """
    return "".join(f"[{c.lower()}{c.upper()}]" if c.isalpha() else glob.escape(c) for c in text)


def log_keys(store: Store, record: JobRecord, task: str) -> list[str]:
    """Return up to `LOGS_LIMIT` store keys of logs. Without `task`, running attempts come first."""
    current = store_keys.subjob(record.run, record.step - 1, record.sampling)
    running = (
        store_keys.logs(f"{record.run}.{active.step}" if active.step else current) + active.attempt
        for active in (() if task else record.tasks)
    )
    first = itertools.islice(logs.current_keys(store, record, task), LOGS_LIMIT)
    return list(dict.fromkeys([*running, *first]))[:LOGS_LIMIT]


def log_end(text: str) -> str:
    """Shorten a log to its last `LOG_CHARACTERS` characters, in whole lines if possible."""
    if len(text) <= LOG_CHARACTERS:
        return text
    end = text[-LOG_CHARACTERS:]
    return "...\n" + (end.partition("\n")[2] or end)


def pause_s(seconds: float) -> float:
    """Return the refresh interval for a query that costs the master `seconds` each time.

    The interval limits the query to 0.3% of the master's time.

    >>> pause_s(0.001), pause_s(0.03)
    (1.0, 10.0)
    """
    return max(EVERY_S, seconds / 0.003)


def latest(tasks: Iterable[PastTask]) -> list[PastTask]:
    """Return the `TASKS_LIMIT` tasks that ended last, ignoring tasks with unknown times."""

    def ended_at(task: PastTask) -> float:
        known = (attempt for attempt in task.attempts if timeline.has_times(attempt))
        return max((attempt.ended_at or math.inf for attempt in known), default=0.0)

    return [task for task in heapq.nlargest(TASKS_LIMIT, tasks, key=ended_at) if ended_at(task)]
