"""Assignments that wait for a worker's next report, and the report that waits for assignments."""

from typing import NamedTuple, cast

from gevent.event import Event

from mapreduce.cluster.messages import Report, ReportReply
from mapreduce.engine.plan.specs import MapOutputUpdate, SubjobSpec, Task
from mapreduce.engine.scheduling.events import AttemptId
from mapreduce.executor.messages import AnyTask


class _Sent(NamedTuple):
    """An assignment in the reply to the report with this `number`."""

    number: int
    subjob: SubjobSpec
    task: Task


class Mailbox:
    """What the master has for one worker. The newest report gets it; an older one that is still
    held gets an empty reply."""

    def __init__(self) -> None:
        self.session = ""
        self.number = 0
        """That of the newest report in this session: the running attempts of older ones are out of
        date."""
        self.heard_at = float("-inf")
        self.connection = -1
        """The connection of the last report."""
        self.installed = ""
        """The digest of the worker's libraries, from its last report."""
        self.python = self.version = ""
        """Likewise, its versions of Python and of this package."""
        self.trouble = ""
        """Likewise, why it has stepped back."""
        self._last = 0
        self._not_journaled: dict[int, int] = {}
        """By the number of a report: how many entries the journal must have stored to cover it."""
        self._run: dict[AttemptId, Task] = {}
        self._subjobs: dict[str, SubjobSpec] = {}
        """Those of the tasks in `_run`, by name."""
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
        """Note a report that is covered once the journal has stored `entries` entries."""
        self._not_journaled[number] = entries
        self._last = max(self._last, number)

    def journaled(self, entries: int) -> int:
        """The number up to which all reports are covered by the first `entries` entries of the
        journal."""
        for number, needed in list(self._not_journaled.items()):
            if needed <= entries:
                del self._not_journaled[number]
        return min(self._not_journaled, default=self._last + 1) - 1

    def run(self, subjob: SubjobSpec, task: Task) -> None:
        self._run[task.attempt] = task
        self._subjobs[subjob.name] = subjob
        self._changed.set()

    def resend(self, report: Report) -> list[Task]:
        """Queue the assignments again whose reply the worker has not got; returns them. That an
        attempt is missing in a report is not enough: it could run twice."""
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
        """Kill an attempt; if its assignment has not been sent, only drop that."""
        self._sent.pop(attempt, None)
        if self._run.pop(attempt, None) is None:
            self._kill[attempt] = None
            self._changed.set()

    def drain(self, draining: bool) -> None:
        """Ask the worker to drain, or to stop draining. The request is repeated until the worker
        reports that state."""
        self._drain = draining
        self._changed.set()

    def is_draining(self, reported: bool) -> bool:
        """True if the worker must get no further tasks. `reported` is the state in its report."""
        if self._drain in (None, reported):
            self._drain = None
            return reported
        return not reported

    def collect(self, number: int, hold_s: float) -> ReportReply:
        """The reply to the report `number`: what there is, or what arrives within `hold_s`."""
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
