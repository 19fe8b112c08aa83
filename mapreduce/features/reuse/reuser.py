"""The run hooks (`mapreduce.engine.runs.hooks`) that restore and save finished tasks.

A run with reuse saves its tasks as they finish. Any other run only tracks them, and saves
them if it fails after substantial work. A cache error never fails a run.

Most runs neither reuse nor fail, so `effects` and `lookup` are imported only where they are used.
"""

import contextlib
from collections.abc import Sequence
from dataclasses import dataclass, field
from typing import TYPE_CHECKING

from msgspec.structs import replace

from mapreduce.data.outputs import is_main
from mapreduce.engine.plan.notes import Note
from mapreduce.engine.runs.hooks import Hooks, as_won
from mapreduce.engine.runs.procedures import Procedure, Steps
from mapreduce.engine.runs.run import End, Run
from mapreduce.engine.runs.subjob import Subjob, TaskLayout, WholeSubjob
from mapreduce.engine.scheduling.events import AttemptId, AttemptWon, JobState, OutputLost, TaskId
from mapreduce.engine.usercode.fingerprints.prints import CURRENT, Reads
from mapreduce.errors import JobError
from mapreduce.features.outcomes import FullResult
from mapreduce.features.reuse import report
from mapreduce.features.reuse.contract import KEPT_S, Finished
from mapreduce.features.reuse.requests import Resources, UseCache
from mapreduce.features.reuse.totals import Paths, Total

if TYPE_CHECKING:
    from mapreduce.features.reuse.lookup import Found, Lookup

WORTH_KEEPING_S = 60.0
"""A failed run without reuse is cached only if its finished tasks took longer than this in all."""
BATCH_S = 1.0
"""Finished tasks are saved in a batch once their total running time reaches this."""
CHECKING_SHARE = 0.01
"""Batches grow if the check for changed files takes more than this share of their running time."""
_NOT_SAVED = "finished tasks could not be saved"


@dataclass
class _Work:
    """A subjob's finished tasks as this leader knows them, kept even after the subjob ends."""

    layout: TaskLayout
    spare_number: int
    """The attempt number for restored results. No real attempt uses it."""
    found: "Found | None" = None
    winners: dict[TaskId, AttemptWon] = field(default_factory=dict)
    unsaved: dict[TaskId, AttemptWon] = field(default_factory=dict)
    is_published: bool = False
    is_complete: bool = True
    """False if a result was not saved because something that it depended on had changed."""
    reads: Total = field(default_factory=Total)
    """The combined reads of all winning attempts."""
    of_maps: Total = field(default_factory=Total)


class Reuser(Hooks):
    """The hooks that restore one run's tasks from the cache, and save its new results."""

    def __init__(self, run: Run) -> None:
        self._run = run
        self.supplies = run.spec.reuses
        self._reports = {subjob: report.Report() for subjob in run.subjobs.values()}
        for subjob in self._reports if self.supplies else ():
            subjob.hook_notes = self._reports[subjob].notes
        self._lookup: Lookup | None = None
        self._work: dict[Subjob, _Work] = {}
        self._exact: set[Subjob] = set()
        """The finished subjobs whose results come from exactly the fingerprinted code and input."""
        self._unsaved_s = self._saved_s = 0.0
        self._difference = ""
        """The error message if `reuse_check` has found a differing result, or ""."""
        self._ttl_s = None if run.spec.reuses else KEPT_S
        self._recorded: tuple[object, ...] | None = None
        """The parts of this run's latest `LastRun` record that can change during the run."""
        self._is_busy = False
        """Whether fingerprinting or saving is in progress."""

    # Restoring -----------------------------------------------------------------------------------

    def _prepare(self) -> Procedure:
        """Take the fingerprints of the job's code and files."""
        if self._run.is_of_other_release:  # Its results must not be cached as this release's.
            return
        self._is_busy = True
        try:
            from mapreduce.features.reuse.lookup import prepared

            self._lookup = yield from prepared(will_restore=self._run.spec.reuses)
        except Exception as error:
            self._warn("nothing is reused or saved, as the job can't be checked for changes", error)
        self._is_busy = False

    def run_begins(
        self, spare: int, *, is_settled: bool
    ) -> Steps[dict[str, WholeSubjob[FullResult]]]:
        yield from self._prepare()
        whole: dict[Subjob, WholeSubjob[FullResult]] = {}
        if (lookup := self._lookup) and not (is_settled or self._run.ending):
            try:
                whole = yield from UseCache(lambda _: lookup.whole(spare))
            except Exception as error:
                self._warn("the cache could not be read", error)
        self._exact.update(whole)
        return {subjob.name: results for subjob, results in whole.items()}

    def subjob_begins(self, subjob: Subjob, spare: int, now: float) -> Steps[Sequence[AttemptWon]]:
        found = None
        layout = subjob.layout
        if self._run.spec.reuses:
            yield lambda: not self._is_busy
        if (lookup := self._lookup) and not self._run.ending:
            try:
                found = yield from UseCache(lambda _: lookup.tasks(subjob, layout, spare, now))
            except Exception as error:
                self._warn("the cache could not be read", error)
            else:
                self._reports[subjob].checked = len(found.checked)
                if len(found.results) + len(found.checked) < len(found.fingerprints):
                    self._reports[subjob].why = lookup.why_it_runs(subjob)
        done = as_won(found.results, spare) if found else ()
        self._work[subjob] = _Work(layout, spare, found)
        for won in done:
            self._won(won)
        return done

    # Following the run ---------------------------------------------------------------------------

    def subjob_continues(self, subjob: Subjob, spare: int, done: Sequence[AttemptWon]) -> None:
        self._work[subjob] = _Work(subjob.layout, spare)
        for won in done:
            self._won(won)

    def task_changed(self, change: AttemptWon | OutputLost) -> None:
        if isinstance(change, AttemptWon):
            self._won(change)
        else:
            self._lost(change.task)

    def _won(self, won: AttemptWon) -> None:
        task = won.attempt.task
        if work := self._work.get(self._run.subjobs[task.job]):
            work.winners[task] = won
            work.reads.add(won.result.reads)
            if task.kind == "map":
                work.of_maps.add(won.result.reads)
            if not won.result.reused_as:
                work.unsaved[task] = won
                self._unsaved_s += won.result.busy_seconds

    def _lost(self, task: TaskId) -> None:
        if work := self._work.get(self._run.subjobs[task.job]):
            work.winners.pop(task, None)
            work.unsaved.pop(task, None)

    def subjob_is_published(self, subjob: Subjob) -> None:
        if work := self._work.get(subjob):
            work.is_published = True

    # Saving --------------------------------------------------------------------------------------

    def background(self) -> Procedure | None:
        check_s = self._lookup.check_s if self._lookup else 0.0
        batch_s = max(BATCH_S, check_s / CHECKING_SHARE)
        is_due = self._run.spec.reuses and not self._is_busy and self._unsaved_s >= batch_s
        return self._save_all() if is_due else None

    def run_fails(self, end: End) -> Steps[str]:
        run = self._run
        is_unwanted = end.state is JobState.KILLED and not (run.is_interrupted or run.spec.reuses)
        if is_unwanted or not self.is_worth_keeping:
            return ""
        yield lambda: not self._is_busy
        return (yield from self.keep())

    @property
    def is_worth_keeping(self) -> bool:
        """Whether the finished tasks should be cached if the run does not succeed."""
        return self._run.spec.reuses or self._unsaved_s > WORTH_KEEPING_S

    def _save_all(self) -> Procedure:
        """Save all tasks that have finished so far. `_is_busy` must be false."""
        self._is_busy = True
        self._unsaved_s = 0.0
        was_ending = bool(self._run.ending)
        for subjob, work in list(self._work.items()):
            if self._lookup and (work.unsaved or not work.found):
                try:
                    yield from self._save(self._lookup, subjob, work)
                except Exception as error:
                    # When a run begins to end, it stops waiting for a worker. `keep` tries again.
                    if was_ending or not self._run.ending:
                        self._warn(_NOT_SAVED, error)
                        work.unsaved.clear()
                        work.is_complete = False
        self._is_busy = False

    def subjob_is_done(self, subjob: Subjob) -> Procedure:
        """Save a finished subjob's remaining tasks and its record.

        Raises:
            JobError: `reuse_check` found a result that differs from the cache.
        """
        if self._run.spec.reuses and subjob in self._work:
            yield lambda: not self._is_busy
            yield from self._save_all()
            if self._difference:
                raise JobError(self._difference)
            yield from self._record_whole(subjob)
        if self._run.spec.reuses and subjob is self._run.last:
            yield from self._record_run()

    def keep(self) -> Steps[str]:
        """Save a failing run's finished tasks, and return advice on how to resume, or ""."""
        if not self._run.spec.reuses:
            yield from self._prepare()
        yield from self._save_all()
        for subjob, work in self._work.items():
            if work.is_published and subjob not in self._exact:
                yield from self._record_whole(subjob)
        if (caller := self._run.spec.caller) and not caller.keeps_cache:
            return ""  # The cache ends with this `mapreduce cluster` command, so give no advice.
        return report.kept(self._saved_s, self._run.spec.reuses) if self._saved_s else ""

    def _save(self, lookup: "Lookup", subjob: Subjob, work: _Work) -> Procedure:
        from mapreduce.features.reuse import effects

        if work.found is None:
            done = {task: won.result for task, won in work.winners.items()}
            work.found = yield from UseCache(lambda _: lookup.own(subjob, work.layout, done))
        found = work.found
        batch = dict(work.unsaved)
        of_maps = work.of_maps.reads()
        covered = {kind: lookup.covered(subjob, kind) for kind in ("map", "reduce")}

        def settled(won: AttemptWon) -> FullResult:
            result: FullResult = won.result
            kind = won.attempt.task.kind
            reads = Total([of_maps, result.reads]).reads() if kind == "reduce" else result.reads
            return replace(result, reads=lookup.checker.settled(subjob.step, reads, covered[kind]))

        of_all = dict.fromkeys(work.reads.paths().definitions, CURRENT)
        loaded = lookup.checker.expanded(subjob.step, of_maps.definitions).keys() - covered["map"]
        loaded |= lookup.checker.expanded(subjob.step, of_all).keys() - covered["reduce"]
        if (used := replace(work.reads.paths(), definitions=tuple(loaded))) != Paths():
            yield from UseCache(lambda _: lookup.checker.note(subjob.step, used, self._ttl_s))
        if batch and (changed := (yield from lookup.first_change(loaded))):
            raise JobError(f"{changed} was changed while the job ran")
        finished = [
            Finished(found.fingerprints[task], won.attempt, settled(won), work.is_published)
            for task, won in batch.items()
            if found.fingerprints[task] and _has_data(subjob, won.result)
        ]
        if changed := max((entry.result.reads.changed for entry in finished), default=""):
            self._warn(_NOT_SAVED, report.changed_since_read(changed))
            finished = [entry for entry in finished if not entry.result.reads.changed]
        # Tasks whose output is already deleted also count as saved work, because the next run
        # skips their whole step.
        deleted = (won.result for won in batch.values() if not _has_data(subjob, won.result))
        self._saved_s += sum(result.busy_seconds for result in deleted)
        for entry in finished:
            if entry.attempt.task in found.checked:
                yield from self._check(subjob, entry, work.spare_number)
        if finished and not self._difference:
            count = yield from UseCache(lambda using: effects.save(using, finished, self._ttl_s))
            remote = sum(
                effects.are_remote(self._run, entry.attempt, entry.result.parts)
                for entry in finished
            )
            if remote:
                remedy = "to reuse them, write to the store or to file://"
                self._warn("on a cluster, tasks that write to this URL always run", remedy)
            if count + remote < len(finished):
                self._warn("some tasks were not saved", "the cache has no room for them")
            self._saved_s += (
                sum(entry.result.busy_seconds for entry in finished) * count / len(finished)
            )
            yield from self._record_run()
        work.unsaved = {
            task: won for task, won in work.unsaved.items() if batch.get(task) is not won
        }

    def _check(self, subjob: Subjob, fresh: Finished, spare_number: int) -> Procedure:
        from mapreduce.features.reuse import effects

        spare = AttemptId(fresh.attempt.task, spare_number)
        if (yield from UseCache(lambda using: effects.differs(using, fresh, spare))):
            self._difference = report.difference(fresh.attempt.task, subjob.step)

    def _record_whole(self, subjob: Subjob) -> Procedure:
        """Write the record that lets later runs skip the subjob, if it matches its recipe."""
        work = self._work[subjob]
        lookup = self._lookup
        found = work.found
        if not (lookup and found and found.matches_recipe and lookup.fingerprints[subjob]):
            return
        if not self._exact.issuperset(subjob.needs) or not all(found.fingerprints.values()):
            return
        if not work.is_complete or work.reads.reads().changed:
            return
        from mapreduce.features.reuse import effects
        from mapreduce.features.reuse.lookup import Record

        self._exact.add(subjob)
        key = lookup.fingerprints[subjob]
        winners = dict(work.winners)
        ttl_s = self._ttl_s

        own = lookup.checker.settled(
            subjob.step, work.reads.reads(), lookup.covered(subjob, "reduce")
        )
        reads = Total([own, *(lookup.whole_reads[need] for need in subjob.needs)]).reads()
        lookup.whole_reads[subjob] = reads

        def write(using: Resources) -> None:
            results = [
                replace(winners[task].result, pieces=(), reads=Reads(), reused_as=fingerprint)
                for task, fingerprint in found.fingerprints.items()
            ]
            maps = len(work.layout.splits)
            layout = work.layout
            record = WholeSubjob(tuple(results[:maps]), tuple(results[maps:]), layout.partitions)
            effects.write_record(using, key, Record(record, reads), ttl_s)

        with contextlib.suppress(Exception):  # Without the record, tasks are still reused singly.
            yield from UseCache(write)

    def _record_run(self) -> Procedure:
        """Write the job's `LastRun` record.

        This is called only once a task has finished, so that a run which is stopped at once
        does not hide the previous run from `reuse_despite_changes`.
        """
        if (lookup := self._lookup) is None:
            return
        from mapreduce.features.reuse import effects
        from mapreduce.features.reuse.lookup import LastRun, label

        run = self._run
        accepted = {
            label(run, subjob): work.found.accepted
            for subjob, work in self._work.items()
            if work.found and work.found.accepted
        }
        paths = lookup.paths_read()
        definitions = lookup.definitions_loaded()
        written = lookup.paths_written()
        if self._recorded == (set(accepted), paths, definitions, written):
            return
        self._recorded = set(accepted), paths, definitions, written
        recipes = {label(run, subjob): recipe for subjob, recipe in lookup.recipes.items()}
        record = LastRun(recipes, accepted, paths, definitions, written)
        with contextlib.suppress(Exception):
            yield from UseCache(
                lambda using: effects.write_record(using, lookup.job_key, record, self._ttl_s)
            )

    def _warn(self, what: str, reason: object) -> None:
        if self._run.spec.reuses:
            last_line = str(reason).strip().rpartition("\n")[2]
            note = Note(topic="warning", text=f"{what}: {last_line}", subject=what)
            if all(other.subject != what for other in self._run.driver_notes):
                self._run.driver_notes.append(note)


def _has_data(subjob: Subjob, result: FullResult) -> bool:
    """Return whether all of a task's output still exists. The run deletes unneeded data."""
    has_file = any(is_main(part.name) for part in result.parts)
    return (subjob.has_pieces or not result.pieces) and (subjob.has_files or not has_file)
