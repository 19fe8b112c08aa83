"""The worker: gets tasks from the master, runs them in child processes, and reports their results.

One greenlet decides when to report. One report is always in flight: the master holds it until it
has assignments. When attempts end, the worker sends a second report immediately, with the results
since the last one, up to a few megabytes; while prefetched attempts keep the slots busy, it first
gathers results for a moment. It keeps results until a master has accepted them.
"""

import contextlib
import functools
import logging
import math
import platform
import queue
import secrets
import signal
import sys
import time
from collections import deque
from collections.abc import Callable, Sequence
from typing import Any

import gevent
import msgspec
import zerorpc
from gevent.event import Event

from dynamo import release
from dynamo.errors import DynamoError
from dynamo.net.identity import Identity
from dynamo.net.server import exporter
from dynamo.net.transport.connection import Connection, ConnectionLost
from dynamo.net.transport.sockets import shared
from dynamo.open_files import allow_many_files
from dynamo.store import Store
from mapreduce.cluster import serverlog
from mapreduce.cluster.messages import Report, ReportReply, decode_reply, encode, for_one_report
from mapreduce.cluster.serverlog import ServerLog
from mapreduce.cluster.worker import metrics as worker_metrics
from mapreduce.cluster.worker.fitness import Fitness
from mapreduce.cluster.worker.log_aggregation import LogAggregator
from mapreduce.engine.processes.worker_limits import UNLIMITED, WorkerLimits
from mapreduce.engine.scheduling.events import AttemptId
from mapreduce.executor.executor import Executor
from mapreduce.executor.file_limit import slots_that_fit
from mapreduce.executor.process import OpenEndpoint
from mapreduce.features.environments import library_versions
from mapreduce.features.outcomes import Outcome

ANSWER_TIMEOUT_S = 1.5
"""A master that is up answers within `messages.HOLD_S`, half a second."""
SILENT_TIMEOUT_S = 0.8
"""For a master that did not answer the last time: another may lead by now."""
RETRY_S = 0.3
POLL_S = 0.25
"""How often it checks whether prefetched tasks would wait too long for a slot."""
GATHER_S = 0.02
"""The longest time for which results are gathered. A report costs more than an empty task."""
GATHERED_SHARE = 0.25
"""Of the prefetched work; the rest has to last until the reply brings more."""
GOODBYE_TIMEOUT_S = 1.0
SIGTERM_WAIT_S = 1.0
"""Slurm and systemd send SIGTERM to the worker and its tasks, in any order. A task that ended by it
has failed only if the worker still runs this much later."""
LIBRARIES_S = 10.0
"""How often it looks which libraries are installed."""
CONCURRENT_REPORTS = 2
"""One that the master holds, and one with new results."""
UNANSWERED_LIMIT = 32
"""Covers the reports that can fail within `Policy.order_timeout_s`."""


def serve(
    name: str,
    node: str,
    slots: int,
    masters: Sequence[str],
    open_store: Callable[[], Store],
    ready: Callable[[], None] = lambda: None,
    host: str = "",
    allowance: WorkerLimits = UNLIMITED,
    open_store_inside: Callable[[], Store] | None = None,
    open_gate: OpenEndpoint | None = None,
    metrics: str = "",
    cluster: str = "",
    has_joined: bool = False,
    idle_exit_s: float | None = None,
) -> None:
    """Run the worker `name` in this process until SIGTERM or SIGINT.

    `node` is the store node on its host, `host` the address of its machine, `masters` the addresses
    of all masters. `ready` is called once the leading master has accepted a report; the worker
    tries all masters until one leads. `open_store` is pickled for the child processes. Sandboxed
    ones get `open_store_inside` instead, which uses the endpoint that `open_gate` opens for each.
    `allowance` limits what tasks may use of this machine. `metrics` is the address of the worker's
    metrics, "" for none. `cluster` is the cluster's name. For `has_joined` and `idle_exit_s` see
    `TaskServer.run`.
    """
    logging.getLogger("zerorpc").setLevel(logging.CRITICAL)  # it logs errors of calls we repeat
    allow_many_files()
    slots = slots_that_fit(slots)
    shared().cluster = Identity(cluster)
    exported = exporter.Exporter(f"worker {name}", metrics)

    def tell() -> None:
        exported.is_ready = True
        ready()

    worker = TaskServer(
        name, node, slots, masters, open_store, tell, host, allowance, open_store_inside, open_gate
    )
    exported.add(worker_metrics.METRICS, worker.status)
    for number in (signal.SIGTERM, signal.SIGINT):
        gevent.signal_handler(number, worker.stop)
    worker.run(has_joined=has_joined, idle_exit_s=idle_exit_s)


class TaskServer:
    """One worker. Used in the hub of the thread that creates it."""

    def __init__(
        self,
        name: str,
        node: str,
        slots: int,
        masters: Sequence[str],
        open_store: Callable[[], Store],
        ready: Callable[[], None],
        host: str = "",
        allowance: WorkerLimits = UNLIMITED,
        open_store_inside: Callable[[], Store] | None = None,
        open_gate: OpenEndpoint | None = None,
    ) -> None:
        self._name = name
        self._node = node
        self._slots = slots
        self._host = host
        self._masters = deque(masters)
        """Their addresses; the first is called next."""
        self._failed_calls = 0
        """How many calls in a row no leader has accepted."""
        self._is_relayed = False
        """True while a standby forwards the reports to the leader."""
        self._silent: set[str] = set()
        """Masters that did not answer the last call."""
        self._term = 0
        """The newest term in which a master has replied."""
        self._ready: Callable[[], None] | None = ready
        self._allowance = msgspec.structs.replace(
            allowance, worker=name, cpus=allowance.cpus or slots
        )
        self._open_store_inside = open_store_inside or open_store
        self._open_gate = open_gate
        self._fitness = Fitness(self._allowance)
        self._logged_trouble = ""
        self._store = open_store()
        self._session = secrets.token_hex(8)
        self._server_log = ServerLog(f"worker-{name}", self._session)
        self._number = 0
        self._client: Connection | None = None
        self._last_clients: dict[str, Connection] = {}
        """The last connection to each master that did not accept a report. It stays open until
        there is another: a master considers a worker without a connection lost."""
        self._last_problem = ""
        self._active: set[AttemptId] = set()
        """Attempts that were accepted and have not ended."""
        self._unsent: list[Outcome] = []
        self._unconfirmed: dict[int, list[Outcome]] = {}
        """Results that are not known to be in the journal, by the number of their report: the next
        leader may need them again."""
        self._returned: list[AttemptId] = []
        self._missed_updates: set[AttemptId] = set()
        """Reduces that started early and may have missed an update."""
        self._unanswered: deque[int] = deque(maxlen=UNANSWERED_LIMIT)
        """They stay in all later reports: a master may get the reports themselves much later."""
        self._in_flight = 0
        """How many reports have no reply yet."""
        self._results_in_flight: dict[int, tuple[Outcome, ...]] = {}
        """The results in these reports, by number. A paused leader may hold them."""
        self._is_gathering = False
        """While True, attempts that end need not wake the hub: `_collect` follows anyway."""
        self._stopping = False
        self._draining = False
        self._has_joined = False
        self._busy_at = time.monotonic()
        """When it last had an attempt."""
        self._changed = Event()
        self._done: queue.SimpleQueue[Outcome] = queue.SimpleQueue()
        self._wake = gevent.get_hub().loop.async_()
        self._wake.start(self._changed.set)

    def stop(self) -> None:
        """Make `run` return."""
        self._stopping = True
        self._changed.set()

    def status(self) -> dict[str, Any]:
        """The figures for `worker_metrics`."""
        return {
            "name": self._name,
            "node": self._node,
            "slots": self._slots,
            "tasks": len(self._active),
            "unconfirmed": len(self._unsent) + sum(map(len, self._unconfirmed.values())),
            "has_master": self._term > 0 and not self._failed_calls,
        }

    def run(self, *, has_joined: bool = False, idle_exit_s: float | None = None) -> None:
        """Work until `stop`, or until there was no task for `idle_exit_s`; then end all child
        processes and send the last report. Masters forget a worker that `has_joined` once it is
        gone."""
        self._has_joined = has_joined
        watching = gevent.spawn(self._fitness.watch)
        try:
            with Executor(
                self._slots,
                self._open_store_inside,
                self._on_done,
                place=f"worker {self._name}",
                allowance=self._allowance,
                open_gate=self._open_gate,
            ) as executor:
                self._executor = executor
                self._logs = LogAggregator(self._store, executor.printed, self._server_log)
                self._logs.start()
                while not self._stopping:
                    self._changed.clear()
                    self._collect()
                    self._log_trouble()
                    has_news = self._unsent or self._returned or self._missed_updates
                    if not self._in_flight or (has_news and self._in_flight < CONCURRENT_REPORTS):
                        self._in_flight += 1
                        gevent.spawn(self._report)
                    self._changed.wait(POLL_S)
                    self._gather()
                    self._stop_if_idle(idle_exit_s or math.inf)
            self._say_goodbye()
            self._logs.stop()
        finally:
            watching.kill()
            if close := getattr(self._store, "close", None):
                close()
            self._wake.stop()
            self._wake.close()
            for client in (self._client, *self._last_clients.values()):
                if client is not None:
                    client.close()

    def _gather(self) -> None:
        if seconds := min(GATHER_S, GATHERED_SHARE * self._executor.waiting_s):
            self._is_gathering = True
            gevent.sleep(seconds)
            self._is_gathering = False

    def _stop_if_idle(self, limit_s: float) -> None:
        if self._active:
            self._busy_at = time.monotonic()
        elif time.monotonic() - self._busy_at > limit_s:
            self._log_once(f"no task for {limit_s:g} s; it ends")
            self.stop()

    def _on_done(self, outcome: Outcome) -> None:
        """Called in a thread of the executor."""
        if outcome.error:
            self._fitness.check()
        self._done.put(outcome)
        if not self._is_gathering:
            self._wake.send()

    def _collect(self) -> None:
        """Collect the attempts that have ended or were returned; store the logs of those that have
        ended."""
        while not self._done.empty():
            outcome = self._done.get()
            if outcome.result is None and "SIGTERM" in outcome.error:
                gevent.spawn_later(SIGTERM_WAIT_S, self._end_unless_stopping, outcome)
            else:
                self._end(outcome)
        returned = self._executor.return_prefetched()
        self._active.difference_update(returned)
        self._returned += returned
        for attempt in returned:
            self._log(attempt, "returned: no free slot soon")

    def _end(self, outcome: Outcome) -> None:
        self._active.discard(outcome.attempt)
        self._log(outcome.attempt, _how_it_ended(outcome))
        has_log = bool(outcome.output or outcome.error)
        self._unsent.append(msgspec.structs.replace(outcome, output="", has_log=has_log))
        self._logs.ended(outcome)

    def _end_unless_stopping(self, outcome: Outcome) -> None:
        if not self._stopping:
            self._end(outcome)
            self._changed.set()

    # Reports to the master -----------------------------------------------------------------------

    def _report(self) -> None:
        """Send a report and carry out the reply. What no master accepted is sent again."""
        report = self._next_report()
        address = self._masters[0]
        answered_before = list(self._unconfirmed)
        self._results_in_flight[report.number] = report.finished
        relayed = self._is_relayed or self._tries_standby
        try:
            timeout_s = SILENT_TIMEOUT_S if address in self._silent else ANSWER_TIMEOUT_S
            reply = self._call("relay" if relayed else "report", report, timeout_s)
        except (ConnectionLost, zerorpc.TimeoutExpired):
            self._silent.add(address)
            self._not_accepted(
                report, address, f"no master answers at {address}; trying the next one"
            )
        except (zerorpc.RemoteError, DynamoError) as error:
            self._silent.discard(address)
            reason = getattr(error, "msg", error)
            self._not_accepted(report, address, f"the master rejected a report: {reason}")
        else:
            if reply.term < self._term:
                self._not_accepted(report, address, f"the master at {address} no longer leads")
            else:
                self._last_problem = ""
                self._failed_calls = 0
                self._is_relayed = relayed
                self._silent.discard(address)
                self._accepted(report, reply, answered_before)
                self._carry_out(reply)
        finally:
            self._in_flight -= 1
            self._changed.set()

    @property
    def _tries_standby(self) -> bool:
        """True in every second round of failed calls to all masters: the leader may be reachable
        through a standby only."""
        return len(self._masters) > 1 and self._failed_calls // len(self._masters) % 2 == 1

    def _accepted(self, report: Report, reply: ReportReply, answered_before: list[int]) -> None:
        """Keep the results of a report until they are `journaled`. `answered_before` are the
        numbers of the reports that had a reply when this one was sent: `journaled` covers only
        these."""
        self._results_in_flight.pop(report.number, None)
        if reply.term > self._term:
            self._term = reply.term
            self._log_to_all(f"following the master of term {reply.term}")
            self._missed_updates.update(self._executor.early)
            # The new leader takes the next report for all that this worker has.
            for sent in (self._results_in_flight, self._unconfirmed):
                self._unsent[:0] = [outcome for outcomes in sent.values() for outcome in outcomes]
                sent.clear()
        for number in answered_before:
            if number <= reply.journaled:
                self._unconfirmed.pop(number, None)
        if report.finished:
            self._unconfirmed[report.number] = list(report.finished)
        if self._ready:
            ready = self._ready
            self._ready = None
            ready()

    def _not_accepted(self, report: Report, address: str, reason: str) -> None:
        """Keep the contents of a report for the next one, and try the next master."""
        self._unsent[:0] = self._results_in_flight.pop(report.number, ())
        self._returned[:0] = report.returned
        self._unanswered.append(report.number)
        self._missed_updates.update(self._executor.early)
        self._log_once(reason)
        self._failed_calls = self._failed_calls + 1
        self._is_relayed = False
        if self._masters[0] == address:
            self._masters.rotate(-1)
            self._replace_client(address, self._client)
        gevent.sleep(RETRY_S / len(self._masters))

    def _next_report(self, goodbye: bool = False) -> Report:
        self._number += 1
        finished = for_one_report(self._unsent)
        del self._unsent[: len(finished)]
        returned = self._returned
        self._returned = []
        missed_updates = self._missed_updates.intersection(self._executor.early)
        self._missed_updates = set()
        return Report(
            worker=self._name,
            node=self._node,
            host=self._host,
            slots=self._slots,
            session=self._session,
            number=self._number,
            term=self._term,
            running=tuple(sorted(self._active.union(one.attempt for one in self._unsent))),
            finished=tuple(finished),
            returned=tuple(returned),
            missed_updates=tuple(missed_updates),
            unanswered=tuple(self._unanswered),
            prefetch=0 if goodbye else self._executor.prefetch,
            progress=() if goodbye else self._executor.progress,
            kept_for=() if goodbye else self._executor.runs,
            draining=self._draining,
            trouble=self._fitness.trouble,
            goodbye=goodbye,
            has_joined=self._has_joined,
            capacity=self._allowance.capacity,
            installed=_installed(int(time.monotonic() / LIBRARIES_S)),
            python=platform.python_version(),
            version=release.VERSION,
        )

    def _carry_out(self, reply: ReportReply) -> None:
        if self._stopping:
            return
        if reply.drain is not None:
            self._draining = reply.drain
        for attempt in reply.kill:
            self._executor.kill(attempt)
            self._active.discard(attempt)
            self._log(attempt, "killed on the master's request")
        if reply.ended:
            self._executor.forget(reply.ended)
        subjobs = {subjob.name: subjob for subjob in reply.phases}
        for task in reply.run:
            if task.attempt not in self._active:
                self._active.add(task.attempt)
                self._log(task.attempt, "accepted")
                self._executor.start(subjobs[task.attempt.task.job], task)
        missed = (
            update.attempt
            for update in reply.map_output_updates
            if not self._executor.update_reduce(update)
        )
        self._missed_updates.update(missed)

    def _log(self, attempt: AttemptId, event: str) -> None:
        self._server_log.log(attempt.task.job, f"{serverlog.name(attempt)} {event}")
        if not self._active:
            self._logs.flush_soon()

    def _log_to_all(self, text: str) -> None:
        """Log a line for each run that has attempts here."""
        for subjob in {attempt.task.job for attempt in self._active}:
            self._server_log.log(subjob, text)

    def _say_goodbye(self) -> None:
        """Send the last report, so that the master need not wait for a timeout."""
        self._collect()
        for attempt in sorted(self._active):
            self._log(attempt, "handed back: the worker stops")
        with contextlib.suppress(zerorpc.TimeoutExpired, zerorpc.RemoteError, DynamoError):
            method = "relay" if self._is_relayed else "report"
            self._call(method, self._next_report(goodbye=True), GOODBYE_TIMEOUT_S)

    def _call(self, method: str, report: Report, timeout_s: float) -> ReportReply:
        address = self._masters[0]
        client = self._client = self._client or Connection(address, timeout_s, shared())
        try:
            protocols = release.SERVER_TO_MASTER
            return decode_reply(
                client(method, encode(report), timeout_s=timeout_s, protocols=protocols)
            )
        except (ConnectionLost, zerorpc.TimeoutExpired):
            self._replace_client(address, client)  # after a timeout it may hang
            raise

    def _replace_client(self, address: str, client: Connection | None) -> None:
        """Use another connection for the next report."""
        if client is not None and client is self._client:
            self._client = None
            if last := self._last_clients.pop(address, None):
                last.close()
            self._last_clients[address] = client

    def _log_trouble(self) -> None:
        if (trouble := self._fitness.trouble) != self._logged_trouble:
            self._logged_trouble = trouble
            self._log_once(f"it takes no tasks: {trouble}" if trouble else "it takes tasks again")

    def _log_once(self, problem: str) -> None:
        """Log a problem unless it was the last one: calls are repeated several times a second."""
        if problem != self._last_problem:
            self._last_problem = problem
            self._log_to_all(problem)
            with contextlib.suppress(OSError):  # the log's disk may be full
                print(f"worker {self._name}: {problem}", file=sys.stderr, flush=True)


@functools.lru_cache(1)
def _installed(period: int) -> str:
    return library_versions.installed_digest()


def _how_it_ended(outcome: Outcome) -> str:
    if outcome.result is not None:
        return "done"
    return f"failed: {serverlog.error_summary(outcome.error)}"
