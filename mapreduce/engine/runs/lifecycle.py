"""The life of a run as a state machine: `Lifecycle.handle(event, now) -> list[Action]`.

It reads no clock and does no I/O. The master, the runners on one machine, Spark and the simulation
all drive it, through `mapreduce.engine.runs.tracker`.

Another master may already lead while this one still works, and this one may die after any action.
So five rules hold:

- A subjob's tasks start only when every later leader would find its layout (its splits).
- An output is published only after the masters have decided its commit. The decision and the
  journal name the winning attempts, so every leader publishes the same parts.
- Data is not deleted while a later leader might publish it, or rerun a task that reads it.
- Users learn of the end only after the masters have agreed on it. Later leaders then only clean up.
- The final record is stored after the cleanup, so a new leader repeats an interrupted cleanup.
"""

import contextlib
from collections.abc import Mapping
from typing import Any, NamedTuple

from msgspec.structs import replace

from dynamo.errors import CorruptData
from mapreduce.engine.plan.call_counters import CALL_COUNTERS
from mapreduce.engine.plan.reject_limit import RejectLimit
from mapreduce.engine.runs import journal_entries, portion_limit, requests
from mapreduce.engine.runs.cleanup import Cleaner
from mapreduce.engine.runs.commit import Committer
from mapreduce.engine.runs.hooks import Hooks, Reporter, as_won
from mapreduce.engine.runs.journal_entries import Entry, JournalState
from mapreduce.engine.runs.procedures import Procedure, Procedures, Request
from mapreduce.engine.runs.requests import Commit, StoredRun
from mapreduce.engine.runs.run import End, Run
from mapreduce.engine.runs.subjob import Subjob, WholeSubjob
from mapreduce.engine.scheduling import events
from mapreduce.engine.scheduling.events import JobState

ATTEMPTS_EACH = 1_000_000
"""The size of each leader's range of attempt numbers, so that no two leaders use the same number.

The range is large because a reduce may be lost once per map task, and because nothing limits
how often a task is preempted or killed by users.
"""


class Begin(NamedTuple):
    """Start a new run.

    The driver has already planned and stored the layouts of the first subjobs, because a job
    whose input is missing must be refused before anything is stored.
    """


class TakeOver(NamedTuple):
    """Continue a run that an earlier leader began `age_s` seconds ago.

    `workers` are the workers that may still be running its attempts.
    """

    age_s: float
    workers: tuple[str, ...] = ()


class Kill(NamedTuple):
    """Kill the run.

    `interrupted` means that the user pressed Ctrl-C. `reason` is set if a master kills the run.
    """

    interrupted: bool = False
    reason: str = ""


class Pause(NamedTuple):
    """The user has paused or resumed the run."""

    paused: bool


class Answer(NamedTuple):
    """The driver has carried out a request, or has failed to."""

    request: Request[Any]
    result: Any = None
    error: Exception | None = None


class Ended(NamedTuple):
    """Tell the users that the run has ended. Its cleanup follows."""

    end: End


Event = Begin | TakeOver | Kill | Pause | Answer | events.Action
"""An input of `Lifecycle`. This includes the scheduler's actions for the run's subjobs."""
Action = Request[Any] | Entry | events.Event | Ended
"""An output of `Lifecycle`: an I/O request, a journal entry, a scheduler event or the run's end."""


class Lifecycle:
    """Takes one run from its start, or from a takeover, to its final record."""

    def __init__(self, run: Run, hooks: Hooks, reporter: Reporter) -> None:
        self.run = run
        self.is_loading = False
        """True during a takeover, until the scheduler has the run's subjobs."""
        self.hooks = hooks
        self._reporter = reporter
        self._whole: Mapping[str, WholeSubjob[Any]] | None = None if hooks.supplies else {}
        """The subjobs whose results all come from the hooks. While None, no subjob may begin."""
        self._actions: list[Action] = []
        self._procedures = Procedures(self._emit)
        self._now = self._began_at = 0.0
        self._committer = Committer(
            run,
            summarize=lambda: reporter.summary(run, self._now - self._began_at),
            end_run=self._end,
        )
        self._kill_reason = ""
        self._rejects = RejectLimit(run.spec)
        self._cleaner = Cleaner(run, self._procedures)
        self._committing: set[Subjob] = set()
        """The subjobs whose commit this leader has begun."""
        self._is_held = False
        """True while no attempt may start, because this leader's takeover is not stored."""

    @property
    def is_idle(self) -> bool:
        """True if none of the run's procedures is in progress."""
        return not self._procedures

    def handle(self, event: Event, now: float) -> list[Action]:
        """Apply `event`, and return the actions it requires. `now`, in seconds, never decreases."""
        self._now = now
        self._actions = []
        match event:
            case Begin() if self.hooks.supplies:
                self._began_at = now
                self._procedures.start(self._settle_whole())
            case Begin():
                self._began_at = now
                for subjob in self.run.ready():
                    subjob.is_begun = True
                    self.hooks.subjob_continues(subjob, 0, ())
                    self._schedule(subjob, self.run.started(subjob))
                self._kill_if_wanted()
            case TakeOver(age_s, workers):
                self._began_at = now - age_s
                self._procedures.start(self._take_over(workers))
            case Kill(interrupted, reason):
                self._kill_reason = reason
                self.run.kill_wanted = True
                self.run.is_interrupted = interrupted
                self._kill_if_wanted()
            case Pause(paused):
                self.run.paused = paused
                for subjob in () if self._is_held and not paused else self.run.running():
                    self._emit((events.JobPaused if paused else events.JobResumed)(subjob.name))
            case Answer(request, result, error):
                self._procedures.answer(request, result, error)
            case _:
                self._on_scheduler_action(event)
        self._procedures.wake()
        if not self.run.ending and (procedure := self.hooks.background()):
            self._procedures.start(procedure)
        return self._actions

    def _on_scheduler_action(self, action: events.Action) -> None:
        subjobs = self.run.subjobs
        match action:
            case events.AttemptWon(attempt=attempt, result=result):
                self._emit(action)
                self.hooks.task_changed(action)
                if attempt.task.kind == "map":
                    subjobs[attempt.task.job].on_map_won(result)
                # Tasks that call services get no backup attempts by default. It is not too late to
                # forbid them, because a stage starts no backups before its first result.
                has_calls = not result.counters.keys().isdisjoint(CALL_COUNTERS)
                if (result.is_async or has_calls) and self.run.spec.backups is None:
                    self._emit(events.BackupsForbidden(attempt.task.job))
                subjobs[attempt.task.job].parts_won += len(result.parts)
                self._count_rejects(action)
                self._enforce_limits(subjobs[attempt.task.job])
            case events.OutputLost(task=task):
                self._rejects.record(task, {})
                self._emit(action)
                self.hooks.task_changed(action)
            case events.FailureCounted():
                self._emit(action)
            case events.DiscardResult(attempt=attempt, result=result, winner=winner):
                if winner:
                    self._emit(winner)
                self._cleaner.discard(attempt, result)
            case events.KillAttempt() if self.run.is_swept:
                # The attempt's worker was paused, so it may have written data after the cleanup.
                self._procedures.start(self._cleaner.sweep_later())
            case events.CommitJob(job=job) if self._committer.is_concluded:
                self._committer.restore_output()
                self._emit(events.JobCommitted(job))
            case events.CommitJob(job=job):
                self._committing.add(subjobs[job])
                self._procedures.start(self._commit(subjobs[job]))
            case events.JobEnded(job=job, state=state, error=error):
                self._on_subjob_ended(subjobs[job], End(state, error))

    def _count_rejects(self, won: events.AttemptWon) -> None:
        if not self.run.subjobs[won.attempt.task.job].sampling:
            self._rejects.record(won.attempt.task, won.result.counters)

    def _refusal(self, subjob: Subjob) -> str:
        """Return an error message if there are too many rejects or portions, otherwise ""."""
        return self._rejects.refusal() or portion_limit.refusal(self.run, subjob)

    def _enforce_limits(self, subjob: Subjob) -> None:
        # A committing subjob can't be killed, so in that case `_commit` reports the failure.
        reason = self._refusal(subjob)
        if reason and not subjob.status().committing:
            self._end(End(JobState.FAILED, reason))

    def _emit(self, action: Action) -> None:
        self._actions.append(action)

    # Starting subjobs ----------------------------------------------------------------------------

    def _advance(self) -> None:
        """Begin all subjobs whose inputs are ready."""
        self._kill_if_wanted()
        if not (self.run.ending or self._is_being_killed or self._whole is None):
            for subjob in self.run.ready():
                subjob.is_begun = True
                if whole := self._whole.get(subjob.name):
                    subjob.layout = whole.layout
                    done = as_won(whole.by_task(subjob.name), 0)
                    started = replace(self.run.started(subjob), done=done, checksum_of=None)
                    self._schedule(subjob, started)
                else:
                    self._procedures.start(self._begin(subjob))

    def _settle_whole(self) -> Procedure:
        """Decide and store which subjobs the hooks supply in full.

        All leaders must use the same choice, because a supplied subjob has no output files
        if all its readers are supplied too.
        """
        is_settled = self._whole is not None
        whole = yield from self.hooks.run_begins(self._spare_attempt, is_settled=is_settled)
        if not (is_settled or self.run.ending):
            try:
                yield from requests.SaveWhole(whole)
            except Exception as error:
                self._end(End(JobState.FAILED, f"the job could not be planned: {error}"))
                return
            yield from requests.ConfirmTerm()
            self._whole = whole
            self._advance()

    def _begin(self, subjob: Subjob) -> Procedure:
        """Plan the subjob's splits, store them, and give its tasks to the scheduler."""
        if self._is_held:
            yield lambda: not self._is_held or self.run.ending
        if self.run.ending:
            return
        if not subjob.layout.splits:
            try:
                subjob.layout = yield from requests.PlanSplits(subjob)
                yield from requests.SaveLayout(subjob)
            except Exception as error:
                reason = f"step {subjob.step + 1} could not be planned: {error}"
                self._end(End(JobState.FAILED, reason))
                return
            yield from requests.ConfirmTerm()
        done = yield from self.hooks.subjob_begins(subjob, self._spare_attempt, self._now)
        if self.hooks.supplies and not (done or self.run.ending):
            with contextlib.suppress(Exception):  # then a later leader starts the subjob anew
                yield from requests.SaveUnsupplied(subjob)
        if not self.run.ending:
            self._actions += done
            started = replace(self.run.started(subjob), done=tuple(done))
            if self.hooks.supplies:
                started = replace(started, first_attempt=self._spare_attempt + 1)
            self._schedule(subjob, started)
            self._kill_if_wanted()

    @property
    def _spare_attempt(self) -> int:
        """The attempt number for supplied results, just below this leader's real attempts."""
        return ATTEMPTS_EACH * self.run.takeovers

    def _schedule(self, subjob: Subjob, started: events.JobStarted) -> None:
        subjob.is_scheduled = True
        subjob.parts_won = sum(len(won.result.parts) for won in started.done)
        for won in started.done:
            self._count_rejects(won)
        if self._is_held and not started.paused:
            started = replace(started, paused=True, pause_reason="for the store to accept writes")
        self._emit(started)

    # Taking over ---------------------------------------------------------------------------------

    def _take_over(self, workers: tuple[str, ...]) -> Procedure:
        """Continue the subjobs that have begun, or end the run as an earlier leader has decided."""
        run = self.run
        self.is_loading = True
        stored = yield from requests.Load()
        run.takeovers += 1
        journals = self._restore(stored)
        decided = stored.decisions.get(run.last.name)
        if stored.conclusion:
            yield from self._committer.restore_conclusion(stored.conclusion)
            decided = stored.conclusion.end
        elif not (stored.is_retracted or isinstance(decided, End)):
            try:
                yield from requests.SaveTakeover()
            except Exception:  # the store may be full, so try again in the background
                self._is_held = True
        yield from requests.ConfirmTerm()  # otherwise two leaders might share attempt numbers
        self.is_loading = False
        if decided == End(JobState.SUCCEEDED):
            self._restore_success(self._last_winners(stored, journals))
            return
        if stored.is_retracted and not stored.conclusion:
            named = (part for result in stored.results.values() for part in result.named_parts)
            own = (p for won in self._last_winners(stored, journals) for p in won.result.parts)
            run.visible = tuple(run.published((*own, *named)))
            reason = yield from self._committer.retract("the output could not be committed")
            decided = End(JobState.FAILED, reason)
        if isinstance(decided, End):
            self._end(decided, is_decided=True)
            for winner in (won for done, _ in journals.values() for won in done):
                self._cleaner.discard(winner.attempt, winner.result)
        else:
            self._resume(stored, journals, workers)

    def _last_winners(
        self, stored: StoredRun, journals: Mapping[Subjob, JournalState]
    ) -> tuple[events.AttemptWon, ...]:
        """Return the winning attempts of the last subjob, and restore the matching layout."""
        last = self.run.last
        if whole := (stored.whole or {}).get(last.name):
            last.is_begun = True
            last.layout = whole.layout
            return as_won(whole.by_task(last.name), 0)
        return journals[last].done if last in journals else ()

    def _restore_success(self, winners: tuple[events.AttemptWon, ...]) -> None:
        """Give the finished last subjob to the scheduler, whose tables the final record needs.

        No I/O follows before the run ends, so users never see it running again.
        """
        last = self.run.last
        if not last.is_begun or len(winners) != len(last.layout.splits) + last.reducers:
            raise CorruptData(f"the journal of {last} is incomplete")
        started = replace(self.run.started(last), resumed=True, done=winners, checksum_of=None)
        self._schedule(last, started)

    def _resume(
        self, stored: StoredRun, journals: Mapping[Subjob, JournalState], workers: tuple[str, ...]
    ) -> None:
        run = self.run
        if self._is_held:
            self._procedures.start(self._release())
        for subjob, (done, failed) in journals.items():
            if self.hooks.supplies and not (done or subjob.name in stored.unsupplied):
                subjob.is_begun = False  # the hooks may not have been asked yet
                continue
            first_attempt = self._spare_attempt + 1
            self.hooks.subjob_continues(subjob, self._spare_attempt, done)
            started = replace(run.started(subjob), resumed=True, workers=workers)
            started = replace(started, done=done, failed=failed, first_attempt=first_attempt)
            if subjob.name in stored.decisions:
                started = replace(started, checksum_of=None)
            else:
                # Journal the reduces again. Otherwise an earlier leader's late entry could replace
                # one of them, after the commit, by an attempt that has read other map output.
                self._actions += (won for won in done if won.attempt.task.kind == "reduce")
            self._schedule(subjob, started)
        if self.hooks.supplies:
            self._whole = stored.whole
            self._procedures.start(self._settle_whole())
        # The previous leader may have died while deleting the data of finished subjobs.
        finished = (subjob for subjob in run.subjobs.values() if subjob.result)
        self._procedures.start(self._cleaner.free(dict.fromkeys(finished)))
        self._advance()

    def _release(self) -> Procedure:
        """Wait until the store accepts the takeover, and then let attempts start."""
        try:
            yield from requests.SaveTakeover()
        except Exception as error:
            # A commit needs no attempts, and must not be cut short.
            yield lambda: self._committing.isdisjoint(self.run.running())
            if not self.run.kill_wanted:
                self._end(End(JobState.FAILED, f"a new leader could not continue the job: {error}"))
            return
        yield from requests.ConfirmTerm()
        self._is_held = False
        for subjob in () if self.run.paused else self.run.running():
            self._emit(events.JobResumed(subjob.name, by_user=False))

    def _restore(self, stored: StoredRun) -> dict[Subjob, JournalState]:
        """Bring the run to the stored state. Returns the subjobs that have to continue."""
        self.run.replaces_output |= stored.replaces_output
        self._committer.decided = dict(stored.decisions)
        journals = {}
        for name, subjob in self.run.subjobs.items():
            subjob.result = stored.results.get(name)
            if subjob.result:
                self._rejects.record(name, subjob.result.counters)
            subjob.is_begun = name in stored.results or name in stored.begun
            if name in stored.begun:
                subjob.layout, entries = stored.begun[name]
                decision = stored.decisions.get(name)
                decided = decision.entries if isinstance(decision, Commit) else None
                journals[subjob] = journal_entries.replay(entries, decided)
        return journals

    # Committing ----------------------------------------------------------------------------------

    def _commit(self, subjob: Subjob) -> Procedure:
        """Commit a subjob whose tasks are done, and tell the scheduler how that has ended."""
        if reason := self._refusal(subjob):
            self._emit(events.CommitFailed(subjob.name, reason))
            return
        try:
            yield from self.hooks.subjob_is_done(subjob)
            yield from self._committer.commit(subjob)
        except Exception as error:
            self._emit(events.CommitFailed(subjob.name, str(error)))
        else:
            self.hooks.subjob_is_published(subjob)
            self._emit(events.JobCommitted(subjob.name))

    def _on_subjob_ended(self, subjob: Subjob, end: End) -> None:
        if end.state is JobState.FAILED and len(self.run.spec.steps) > 1:
            end = End(end.state, f"step {subjob.step + 1}: {end.error}")
        subjob.has_ended = True
        if end.state is not JobState.SUCCEEDED or subjob is self.run.last:
            self._end(end)
        elif not self.run.ending:
            self._procedures.start(self._finish(subjob))

    def _finish(self, subjob: Subjob) -> Procedure:
        """Store a committed subjob's result, free unneeded data and begin the next subjobs."""
        result = self._reporter.subjob_result(self.run, subjob)
        try:
            yield from requests.SaveResult(subjob, result)
        except Exception as error:
            reason = f"the result of step {subjob.step + 1} could not be stored: {error}"
            self._end(End(JobState.FAILED, reason))
        else:
            map_results = subjob.map_results()
            subjob.finish(result)
            self._procedures.start(self._cleaner.free({subjob: map_results}))
            self._advance()

    # Ending --------------------------------------------------------------------------------------

    @property
    def _is_being_killed(self) -> bool:
        """True if a kill can end the run directly. A decided output may be partly visible."""
        return self.run.kill_wanted and not self._committer.is_output_decided

    def _kill_if_wanted(self) -> None:
        """Have the scheduler end a killed run's subjobs, unless they are being committed."""
        if self.run.kill_wanted and not (self.is_loading or self.run.ending):
            for subjob in self.run.running():
                self._emit(events.JobKilled(subjob.name))
            if self._is_being_killed and not self.run.running():
                self._end(End(JobState.KILLED))

    def _end(self, end: End, is_decided: bool = False) -> None:
        if not self.run.ending:
            if end.state is JobState.KILLED and not is_decided:
                end = End(end.state, f"{self._kill_reason}\n{end.error}".strip())
            self.run.ending = end
            for subjob in self.run.running():
                self._emit(events.JobKilled(subjob.name, by_user=False))
            self._procedures.start(self._close(end, is_decided or end.state is JobState.SUCCEEDED))

    def _close(self, end: End, is_decided: bool) -> Procedure:
        """Have the masters agree on the run's end, announce it, and clean up."""
        run = self.run
        if not is_decided:
            run.kept = yield from self.hooks.run_fails(end)
            if run.kept and end.error:
                end = End(end.state, f"{end.error.rstrip()}\n{run.kept}")
            yield from requests.Decide(run.last, end)
        yield from self._committer.conclude(end)
        run.end = end
        self._emit(Ended(end))
        yield from self._cleaner.close(has_supplied_results=self.hooks.supplies)
