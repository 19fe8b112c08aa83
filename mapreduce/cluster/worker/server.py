"""The worker: gets tasks from the master, runs them in child processes, and reports their results.

One report is always in flight as a long poll: the master delays its reply until it has
assignments. When attempts end, the worker at once sends a second report with the new results, up
to a few megabytes. If prefetched attempts keep the slots busy, it first waits briefly to batch
results. The worker keeps each result until the master confirms that it is in the journal.
"""

import contextlib
import functools
import logging
import math
import os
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

from dynamo import keyfiles, release
from dynamo.errors import DynamoError
from dynamo.net.identity import Identity
from dynamo.net.server import exporter
from dynamo.net.transport.connection import Connection, ConnectionLost
from dynamo.net.transport.sockets import shared
from dynamo.store import Store
from dynamo.system.open_files import allow_many_files
from mapreduce.cluster import serverlog
from mapreduce.cluster.messages import Report, ReportReply, decode_reply, encode, for_one_report
from mapreduce.cluster.serverlog import ServerLog
from mapreduce.cluster.worker import metrics as worker_metrics
from mapreduce.cluster.worker.health_check import Fitness
from mapreduce.cluster.worker.log_aggregation import LogAggregator
from mapreduce.cluster.worker.turns import MastersTurns
from mapreduce.engine.processes.worker_limits import UNLIMITED, WorkerLimits
from mapreduce.engine.scheduling.events import AttemptId
from mapreduce.executor.executor import Executor
from mapreduce.executor.file_limit import slots_that_fit
from mapreduce.executor.process import OpenEndpoint
from mapreduce.features.environments import library_versions
from mapreduce.features.outcomes import Outcome

ANSWER_TIMEOUT_S = 1.5
"""The timeout for a report. A live master answers within `messages.HOLD_S`, half a second."""
SILENT_TIMEOUT_S = 0.8
"""The shorter timeout for a master that did not answer last time, as another may lead by now."""
RETRY_S = 0.3
POLL_S = 0.25
"""How often the worker checks whether prefetched tasks would wait too long for a slot."""
GATHER_S = 0.02
"""The longest delay for batching results, which helps as a report costs more than a tiny task."""
GATHERED_SHARE = 0.25
"""The longest delay for batching results, as a fraction of the duration of the prefetched work.
The remaining work must keep the slots busy until the reply brings more."""
GOODBYE_TIMEOUT_S = 1.0
SIGTERM_WAIT_S = 1.0
"""How long to wait before reporting a task that SIGTERM killed as failed. Slurm and systemd signal
the worker and its tasks in any order, and a shutdown must not count as a task failure."""
LIBRARIES_S = 10.0
"""How often the worker recomputes the digest of its installed libraries."""
CONCURRENT_REPORTS = 2
"""The maximum number of reports in flight: one long poll, and one that carries new results."""
UNANSWERED_LIMIT = 32
"""How many failed reports are remembered: all that can fail within `Policy.order_timeout_s`."""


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

    Args:
        name: The worker's name.
        node: The store node on the worker's host.
        slots: How many tasks may run at the same time.
        masters: The addresses of all masters, which are tried in turn until one leads.
        open_store: Opens the store. It is pickled for the task processes.
        ready: Called once the leader has accepted a report.
        host: The address of this machine.
        allowance: The limits on what tasks may use of this machine.
        open_store_inside: Replaces `open_store` in sandboxed task processes.
        open_gate: Opens the endpoint through which a sandboxed process reaches the store.
        metrics: The address at which to serve metrics, or "" for none.
        cluster: The cluster's name.
        has_joined: True if the worker is not in cluster.ini, so masters forget it when it stops.
        idle_exit_s: Stop after this long without a task.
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
    key = os.environ.get(keyfiles.ENVIRONMENT, "")
    turns = MastersTurns(tuple(masters), key, cluster, allowance.is_sandboxed)
    exported.add(worker_metrics.METRICS, worker.status)
    for number in (signal.SIGTERM, signal.SIGINT):
        gevent.signal_handler(number, worker.stop)
    worker.run(has_joined=has_joined, idle_exit_s=idle_exit_s, turns=turns)


class TaskServer:
    """A worker, which runs tasks and reports to the master. Use it only in the creating thread."""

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
        """The masters' addresses. Reports go to the first, and a failure rotates the list."""
        self._failed_calls = 0
        """The number of consecutive reports that no leader has accepted."""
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
        """The numbers of recent failed reports. Every later report repeats them, because the
        master may still receive a failed report much later."""
        self._in_flight = 0
        """How many reports have no reply yet."""
        self._results_in_flight: dict[int, tuple[Outcome, ...]] = {}
        """The results in reports awaiting a reply, by report number. They are kept for a new
        leader, because a paused leader may never reply."""
        self._is_gathering = False
        """True while results are being batched, so ended attempts need not wake the main loop."""
        self._stopping = False
        self._draining = False
        self._has_joined = False
        self._busy_at = time.monotonic()
        """When the worker last had an active attempt."""
        self._changed = Event()
        self._done: queue.SimpleQueue[Outcome] = queue.SimpleQueue()
        self._wake = gevent.get_hub().loop.async_()
        self._wake.start(self._changed.set)

    def stop(self) -> None:
        """Make `run` return."""
        self._stopping = True
        self._changed.set()

    def status(self) -> dict[str, Any]:
        """Return the values for the worker's Prometheus metrics."""
        return {
            "name": self._name,
            "node": self._node,
            "slots": self._slots,
            "tasks": len(self._active),
            "unconfirmed": len(self._unsent) + sum(map(len, self._unconfirmed.values())),
            "has_master": self._term > 0 and not self._failed_calls,
        }

    def run(
        self,
        *,
        has_joined: bool = False,
        idle_exit_s: float | None = None,
        turns: MastersTurns | None = None,
    ) -> None:
        """Run tasks until `stop` is called, or until the worker has been idle for `idle_exit_s`.

        Then end all child processes and send a last report. `has_joined` means that the worker
        is not in cluster.ini, so masters forget it once it is gone. `turns` serves rate limits.
        """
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
                reserve=turns,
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
        """Wait briefly to batch more results, if prefetched tasks keep the slots busy."""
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
        """Pass an attempt's outcome from an executor thread to the main loop."""
        if outcome.error:
            self._fitness.check()
        self._done.put(outcome)
        if not self._is_gathering:
            self._wake.send()

    def _collect(self) -> None:
        """Queue ended attempts, and prefetched attempts to give back, for the next report."""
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
        """Send a report and carry out the reply. On failure, requeue the report's contents."""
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
                if self._failed_calls:
                    self._log_once(f"the master at {address} accepts reports now")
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
        """True if the next report should be relayed, in case only a standby can reach the leader.

        While reports fail, direct and relayed rounds over all masters alternate.
        """
        return len(self._masters) > 1 and self._failed_calls // len(self._masters) % 2 == 1

    def _accepted(self, report: Report, reply: ReportReply, answered_before: list[int]) -> None:
        """Handle an accepted report, keeping its results until the master has journaled them.

        `answered_before` lists the reports that already had a reply when this report was sent.
        `reply.journaled` is valid only for those.
        """
        self._results_in_flight.pop(report.number, None)
        if reply.term > self._term:
            self._term = reply.term
            self._log_to_all(f"following the master of term {reply.term}")
            self._missed_updates.update(self._executor.early)
            # Resend all unjournaled results, because the new leader treats the next report as
            # the complete state of this worker.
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
            running=tuple(sorted(self._active.union(o.attempt for o in self._unsent))),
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
            self._replace_client(address, client)  # a zerorpc client may hang after a timeout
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
        """Log a problem unless it repeats the previous one, as retries are frequent."""
        if problem != self._last_problem:
            self._last_problem = problem
            self._log_to_all(problem)
            with contextlib.suppress(OSError):  # the log's disk may be full
                print(f"worker {self._name}: {problem}", file=sys.stderr, flush=True)


@functools.lru_cache(1)
def _installed(period: int) -> str:
    """Return a digest of the installed libraries, cached until `period` changes."""
    return library_versions.installed_digest()


def _how_it_ended(outcome: Outcome) -> str:
    if outcome.result is not None:
        return "done"
    return f"failed: {serverlog.error_summary(outcome.error)}"
