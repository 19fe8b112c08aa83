"""The leader's handling of workers' reports, which it answers with task assignments.

This code runs in gevent's event loop; see `mapreduce.cluster.master.dispatcher`.

Only a worker itself stores whether it is draining. The master repeats the request until the
worker's reports confirm it, and a later leader learns it from the same reports.
"""

import time

import gevent
import msgspec

from dynamo.errors import RequestError
from dynamo.net.transport.access import connection
from mapreduce.cluster.master.calls.mailbox import Mailbox
from mapreduce.cluster.master.dispatcher import Dispatcher
from mapreduce.cluster.messages import HOLD_S, Report, ReportReply
from mapreduce.engine.plan import store_keys
from mapreduce.engine.plan.specs import is_early
from mapreduce.engine.scheduling import events
from mapreduce.errors import TermOver
from mapreduce.features.outcomes import Outcome

SESSION_TIMEOUT_S = 2.0
"""A second process with the name of a worker that has reported within this time is rejected. A
worker reports at least twice a second."""
RETURN_S = 1.0
"""A worker is considered dead if it does not report within this time after its connection closes.
A live worker closes a connection only after it has opened another."""
RETURN_CHECKS = 4
LOST_SHOWN_S = 300.0
"""How long a silent worker that is not in cluster.ini is listed before it is forgotten."""
FORGET_CHECK_S = 1.0


class WorkerService:
    """Answers workers' reports during one leader term."""

    def __init__(self, dispatcher: Dispatcher) -> None:
        self._dispatcher = dispatcher
        self._handle = dispatcher.handle
        self._forget_at: dict[str, float] = {}
        """When to forget each worker that is not in cluster.ini, unless it reports again."""

    def report(self, report: Report) -> ReportReply:
        """Process a worker's report, and reply as soon as there is something for the worker."""
        self._check_term(report)
        mailbox = self._dispatcher.mailbox(report.worker)
        term = self._dispatcher.term
        # Answer a worker's first report at once, because the reply tells it the new term and
        # so makes it resend its results.
        hold_s = HOLD_S if report.session == mailbox.session else 0.0
        self._check_session(mailbox, report)
        mailbox.connection = connection.get()
        mailbox.python = report.python
        mailbox.version = report.version
        self._remember(report)
        self._note_libraries(mailbox, "" if report.goodbye else report.installed)
        for outcome in report.finished:
            if outcome.has_log:
                self._note_log(outcome.attempt.task.job)
            self._handle(_as_event(outcome, report.worker))
        for attempt in report.missed_updates:
            self._dispatcher.tracker.resend_updates(attempt, report.worker)
        for attempt in report.returned:
            self._handle(events.AttemptReturned(attempt, report.worker))
        for task in mailbox.resend(report):
            if is_early(task):  # the worker ignored map updates for a reduce it had not received
                self._dispatcher.tracker.resend_updates(task.attempt, report.worker)
        mailbox.received(report.number, self._dispatcher.journal.noted)
        self._dispatcher.notes[report.worker] = report.progress
        if report.goodbye:
            self._handle(events.WorkerLost(report.worker, hands_back=True))
            return ReportReply(term=term)
        if report.number > mailbox.number:
            mailbox.number = report.number
            mailbox.trouble = report.trouble
            draining = mailbox.is_draining(report.draining) or bool(report.trouble)
            heartbeat = _as_heartbeat(report, draining)
            self._handle(msgspec.structs.replace(heartbeat, complete=report.term == term))
        self._dispatcher.roster.add(report.worker, HOLD_S)
        reply = mailbox.collect(report.number, hold_s)
        journaled = mailbox.journaled(self._dispatcher.journal.kept)
        ended = tuple(filter(self._has_ended, report.kept_for))
        return msgspec.structs.replace(reply, term=term, journaled=journaled, ended=ended)

    def _note_log(self, subjob: str) -> None:
        if run := self._dispatcher.tracker.run(store_keys.run_of(subjob)):
            run.has_logs = True

    def _has_ended(self, id: str) -> bool:
        run = self._dispatcher.tracker.run(id)
        return self._dispatcher.knows_all_jobs if run is None else run.end is not None

    def connection_closed(self, closed: int) -> None:
        """Handle a closed connection: its worker is declared lost unless it reports again soon."""
        for worker, mailbox in self._dispatcher.mailboxes.items():
            if mailbox.connection == closed and mailbox.is_reporting:
                self._dispatcher.spawn(self._await_return, worker, mailbox, mailbox.heard_at)

    def _await_return(self, worker: str, mailbox: Mailbox, heard_at: float) -> None:
        """Declare the worker lost unless it reports again within `RETURN_S`."""
        # Sleep in several steps, so that queued reports are read if this process was paused.
        for _ in range(RETURN_CHECKS):
            gevent.sleep(RETURN_S / RETURN_CHECKS)
            if mailbox.heard_at != heard_at:
                return
        mailbox.heard_at = float("-inf")
        self._handle(events.WorkerLost(worker, signed_off=False))

    def _note_libraries(self, mailbox: Mailbox, installed: str) -> None:
        if installed != mailbox.installed:
            mailbox.installed = installed
            digests = {other.installed for other in self._dispatcher.mailboxes.values()} - {""}
            self._dispatcher.libraries_differ = len(digests) > 1

    def _remember(self, report: Report) -> None:
        """Set the time at which to forget a worker that is not in cluster.ini.

        Such workers have a new name at each start, so their entries would otherwise pile up.
        """
        is_watched = report.worker in self._forget_at
        if report.has_joined or is_watched:
            keep_s = 0.0 if report.goodbye and report.has_joined else LOST_SHOWN_S
            self._forget_at[report.worker] = time.monotonic() + keep_s
            if not is_watched:
                self._dispatcher.spawn(self._forget_when_gone, report.worker)

    def _forget_when_gone(self, worker: str) -> None:
        while time.monotonic() < self._forget_at[worker]:
            gevent.sleep(FORGET_CHECK_S)
        self._handle(events.WorkerForgotten(worker))
        del self._forget_at[worker]
        self._dispatcher.mailboxes.pop(worker, None)
        self._dispatcher.notes.pop(worker, None)

    def _check_term(self, report: Report) -> None:
        """End this term if the worker has seen a newer term, because it would ignore all replies.

        Either another master leads, or the masters lost their disks and restarted at term 1.
        """
        if report.term > self._dispatcher.term:
            self._dispatcher.election.raise_above(report.term)
            raise TermOver(self._dispatcher.term)

    def _check_session(self, mailbox: Mailbox, report: Report) -> None:
        """Detect a worker that was restarted: the attempts of its last session are lost."""
        now = time.monotonic()
        if report.session != mailbox.session:
            if now - mailbox.heard_at < SESSION_TIMEOUT_S:
                raise RequestError(
                    f"another worker named {report.worker} is already running; "
                    "each needs a name of its own"
                )
            self._handle(events.WorkerLost(report.worker))
            mailbox.begin(report.session)
        mailbox.heard_at = float("-inf") if report.goodbye else now


def _as_heartbeat(report: Report, draining: bool) -> events.WorkerReported:
    return events.WorkerReported(
        report.worker,
        report.node,
        report.slots,
        report.running,
        host=report.host,
        draining=draining,
        progress=tuple((p.attempt, p.progress) for p in report.progress if p.progress is not None),
        prefetch=report.prefetch,
        capacity=report.capacity,
        usages=tuple((p.attempt, p.usage) for p in report.progress if p.usage),
        waits=tuple((p.attempt, p.waited_s) for p in report.progress if p.waited_s),
    )


def _as_event(outcome: Outcome, worker: str) -> events.Event:
    if outcome.result is not None:
        return events.AttemptSucceeded(outcome.attempt, worker, outcome.result, outcome.usage)
    return events.AttemptFailed(
        outcome.attempt,
        worker,
        outcome.error,
        outcome.lost,
        outcome.usage,
        outcome.is_final,
        outcome.outage,
    )
