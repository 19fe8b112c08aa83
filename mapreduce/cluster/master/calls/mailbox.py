"""The master's queue of instructions for each worker, delivered in replies to its reports."""

from typing import NamedTuple, cast

from gevent.event import Event

from mapreduce.cluster.messages import Report, ReportReply
from mapreduce.engine.plan.specs import MapOutputUpdate, SubjobSpec, Task
from mapreduce.engine.scheduling.events import AttemptId
from mapreduce.executor.messages import AnyTask


class _Sent(NamedTuple):
    """A task assignment that was sent in the reply to the report with this `number`."""

    number: int
    subjob: SubjobSpec
    task: Task


class Mailbox:
    """The master's pending instructions for one worker, and what the worker last reported.

    Instructions go into the reply to the newest report. An older report that is still waiting
    gets an empty reply.
    """

    def __init__(self) -> None:
        self.session = ""
        self.number = 0
        """The highest report number in this session. Older reports list outdated attempts."""
        self.heard_at = float("-inf")
        self.connection = -1
        """The id of the connection on which the last report arrived."""
        self.installed = ""
        """The digest of the worker's libraries, from its last report."""
        self.python = self.version = ""
        """The worker's versions of Python and of this package, from its last report."""
        self.trouble = ""
        """Why the worker can't run tasks, or "", from its last report."""
        self._last = 0
        self._not_journaled: dict[int, int] = {}
        """Maps a report number to the count of stored journal entries that covers its results."""
        self._run: dict[AttemptId, Task] = {}
        self._subjobs: dict[str, SubjobSpec] = {}
        """The specs of the subjobs of the queued tasks in `_run`, by name."""
        self._sent: dict[AttemptId, _Sent] = {}
        """Assignments that no report has confirmed yet."""
        self._kill: dict[AttemptId, None] = {}
        self._updates: list[MapOutputUpdate] = []
        self._drain: bool | None = None
        self._turn = 0
        self._changed = Event()

    @property
    def is_reporting(self) -> bool:
        """False if the worker has signed off, or was lost."""
        return self.heard_at > float("-inf")

    def begin(self, session: str) -> None:
        """Start a new session: the worker's process was restarted."""
        self.session = session
        self.number = 0
        self._last = 0
        self._not_journaled.clear()
        self._sent.clear()

    def received(self, number: int, entries: int) -> None:
        """Record that a report's results are safe once `entries` journal entries are stored."""
        self._not_journaled[number] = entries
        self._last = max(self._last, number)

    def journaled(self, entries: int) -> int:
        """Return the report number up to which all results are in the stored journal.

        `entries` is the number of journal entries stored so far.
        """
        for number, needed in list(self._not_journaled.items()):
            if needed <= entries:
                del self._not_journaled[number]
        return min(self._not_journaled, default=self._last + 1) - 1

    def run(self, subjob: SubjobSpec, task: Task) -> None:
        self._run[task.attempt] = task
        self._subjobs[subjob.name] = subjob
        self._changed.set()

    def resend(self, report: Report) -> list[Task]:
        """Requeue and return the tasks whose assignments were in replies that the worker missed.

        The worker must list the report as unanswered. If an attempt were resent merely because
        it is absent from a report, it could run twice.
        """
        for attempt in (*report.running, *report.returned, *(o.attempt for o in report.finished)):
            self._sent.pop(attempt, None)
        lost = [sent for sent in self._sent.values() if sent.number in report.unanswered]
        for _, subjob, task in lost:
            del self._sent[task.attempt]
            self.run(subjob, task)
        return [sent.task for sent in lost]

    def update_reduce(self, update: MapOutputUpdate) -> None:
        """Send further pieces to a reduce attempt that started early."""
        self._updates.append(update)
        self._changed.set()

    def kill(self, attempt: AttemptId) -> None:
        """Tell the worker to kill an attempt, or just drop the assignment if it is still queued."""
        self._sent.pop(attempt, None)
        if self._run.pop(attempt, None) is None:
            self._kill[attempt] = None
            self._changed.set()

    def drain(self, draining: bool) -> None:
        """Ask the worker to start or stop draining, in every reply until it confirms."""
        self._drain = draining
        self._changed.set()

    def is_draining(self, reported: bool) -> bool:
        """Return whether the worker is draining. A pending request overrides what it `reported`."""
        if self._drain in (None, reported):
            self._drain = None
            return reported
        return not reported

    def collect(self, number: int, hold_s: float) -> ReportReply:
        """Return the reply to report `number`, waiting up to `hold_s` if nothing is queued."""
        self._turn += 1
        turn = self._turn
        self._changed.set()
        self._changed = changed = Event()
        if not (self._run or self._kill or self._updates or self._drain is not None):
            changed.wait(hold_s)
        if turn != self._turn:
            return ReportReply()
        names = dict.fromkeys(attempt.task.job for attempt in self._run)
        reply = ReportReply(
            kill=tuple(self._kill),
            phases=tuple(self._subjobs[name] for name in names),
            run=cast("tuple[AnyTask, ...]", tuple(self._run.values())),
            map_output_updates=tuple(self._updates),
            drain=self._drain,
        )
        for attempt, task in self._run.items():
            self._sent[attempt] = _Sent(number, self._subjobs[attempt.task.job], task)
        self._updates.clear()
        self._kill.clear()
        self._run.clear()
        self._subjobs.clear()
        return reply
