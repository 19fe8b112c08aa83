"""Cache lookups for a run: first of whole subjobs, then of the remaining subjobs' tasks.

Each task has a cache entry. A finished subjob also has a `Record` that lists its tasks and
their counters, so the subjob can be reused even if intermediate data that nothing will read
is gone. Each job has a `LastRun` record, which is used to explain why tasks run again.

All methods block, and leave it to the caller to advance the run.
"""

import math
import time
from collections.abc import Iterable, Mapping, Sequence
from typing import Literal, NamedTuple

import msgspec
from msgspec.structs import replace

from mapreduce.data.outputs import is_main
from mapreduce.engine.runs import effects as run_effects
from mapreduce.engine.runs.listings import Listed
from mapreduce.engine.runs.procedures import Steps
from mapreduce.engine.runs.run import Run
from mapreduce.engine.runs.subjob import Subjob, TaskLayout, WholeSubjob
from mapreduce.engine.scheduling.events import AttemptId, TaskId
from mapreduce.engine.usercode.file_use import files
from mapreduce.engine.usercode.fingerprints import changes
from mapreduce.engine.usercode.fingerprints.prints import Reads, StepPrints
from mapreduce.features.outcomes import FullResult
from mapreduce.features.reuse import effects, fingerprints, older_code, reasons, versions
from mapreduce.features.reuse.contract import Wanted
from mapreduce.features.reuse.fingerprints import Recipe, TaskPrints, digest
from mapreduce.features.reuse.messages import Query
from mapreduce.features.reuse.reads import Checker
from mapreduce.features.reuse.requests import FingerprintCode, Look, Resources, UseCache
from mapreduce.features.reuse.rewritten import Rewritten

CHECKED_SHARE = 0.05
"""The fraction of a stage's cached tasks that `reuse_check` runs again, rounded up."""
CHECKED_LIMIT = 20
"""The maximum number of a stage's cached tasks that `reuse_check` runs again."""


class LastRun(msgspec.Struct, frozen=True):
    """The cache record of a job's latest run that finished a task. Dict keys come from `label`."""

    recipes: dict[str, Recipe] = {}
    accepted: dict[str, tuple[StepPrints, ...]] = {}
    """The fingerprints of older code whose results the run kept with `reuse_despite_changes`."""
    paths: tuple[str, ...] = ()
    """The files that the run's tasks read. A later `reuse_despite_changes` run must check them."""
    definitions: tuple[str, ...] = ()
    """The definitions that the run's tasks loaded by name, whose data must be checked too."""
    written: tuple[str, ...] = ()
    """The files that the run's tasks wrote, such as logs. Changes to these files don't count."""


def label(run: Run, subjob: Subjob) -> str:
    """Return the subjob's name without the run ID, so that it is the same in every run."""
    return subjob.name.removeprefix(run.id)


class Found(NamedTuple):
    """The result of looking up the tasks of one planned subjob in the cache."""

    fingerprints: dict[TaskId, str]
    """The fingerprint under which each task's result is saved if the task runs."""
    results: dict[TaskId, FullResult]
    """The cached results of the tasks that need not run."""
    checked: set[TaskId]
    """The cached tasks that `reuse_check` runs anyway, to compare them with their entries."""
    accepted: tuple[StepPrints, ...]
    """The fingerprints of older code, if `reuse_despite_changes` kept any of its results."""
    matches_recipe: bool
    """Whether all results will come from the code and file versions in the subjob's recipe."""


class Record(msgspec.Struct, frozen=True):
    """The cache record of a finished subjob."""

    results: WholeSubjob[FullResult]
    reads: Reads
    """What was read, besides the input, by this subjob and by the subjobs that it depends on."""


def prepared(*, will_restore: bool) -> Steps["Lookup"]:
    """Fingerprint the job's code and input files, and return a `Lookup`.

    `will_restore` is false for a run that only saves results, and so need not check cached reads.
    """
    code = yield from FingerprintCode()
    lookup = yield from UseCache(lambda using: Lookup(using, code))
    query = lookup.checker.query(lookup.paths_read(), lookup.definitions_loaded())
    if will_restore and query != Query():
        lookup.checker.learn((yield from Look(query)))
    return lookup


class Lookup:
    """Finds a run's cached subjobs and tasks, and explains why the others must run."""

    def __init__(self, using: Resources, code: Sequence[StepPrints]) -> None:
        self._using = using
        self._run = run = using.run
        self._listed: Listed = {}
        """The input listings behind the fingerprints. A reused step keeps them as its own."""
        inputs = [
            versions.of_step(using.store, run, step, using.began_ns, self._listed)
            for step in range(len(code))
        ]
        self._rewritten = Rewritten(using)
        self._files = [self._rewritten.with_first_versions(*pair) for pair in enumerate(inputs)]
        self.checker = Checker(using, code)
        self.whole_reads: dict[Subjob, Reads] = {}
        """The `Record.reads` of each subjob whose record this run has found or written."""
        self._refusals: dict[Subjob, dict[str, None]] = {job: {} for job in run.subjobs.values()}
        self.recipes: dict[Subjob, Recipe] = {}
        self.fingerprints: dict[Subjob, str] = {}
        for subjob in run.subjobs.values():
            step = subjob.step
            named = self.checker.with_named_files(step)
            own = fingerprints.recipe(run, subjob, named, self._files[step], self.recipes)
            self.recipes[subjob], self.fingerprints[subjob] = own, own.fingerprint
        self._fingerprinted = self._fingerprinted_files()
        self.check_s = 0.0
        """How long `first_change` last took to examine this machine's files."""
        self.job_key = digest("last run", run.spec.series or run.spec.name)
        self.last_run = effects.read_record(using, self.job_key, LastRun) or LastRun()

    def why_it_runs(self, subjob: Subjob) -> str:
        name = label(self._run, subjob)
        last = self.last_run
        old = last.recipes.get(name)
        refusals = self._refusals[subjob]
        return reasons.explain(self.recipes[subjob], old, name in last.accepted, refusals)

    def paths_read(self) -> tuple[str, ...]:
        """Return the files that cached tasks have read, which must be checked for changes."""
        older = self.last_run.paths if self._run.spec.reuse_despite_changes else ()
        return tuple(sorted(self.checker.paths.union(older)))

    def definitions_loaded(self) -> tuple[str, ...]:
        """Return the definitions that cached tasks have loaded, which must be checked too."""
        older = self.last_run.definitions if self._run.spec.reuse_despite_changes else ()
        return tuple(sorted(self.checker.definitions.union(older)))

    def paths_written(self) -> tuple[str, ...]:
        """Return the files that cached tasks have written, which are not checked."""
        older = self.last_run.written if self._run.spec.reuse_despite_changes else ()
        return tuple(sorted(self.checker.written.union(older)))

    def _reads_are_unchanged(
        self, subjob: str, reads: Reads, *, ignores_code: bool = False
    ) -> bool:
        """Return whether `reads` are unchanged. If not, remember why for `why_it_runs`."""
        of_code = () if ignores_code else self.checker.code_changes(reads)
        refusals = dict.fromkeys([*self.checker.changes(reads), *of_code])
        self._refusals[self._run.subjobs[subjob]] |= refusals
        return not refusals

    def _restore(
        self, wanted: Sequence[Wanted], *, ignores_code: bool = False
    ) -> list[FullResult | None]:
        """Restore entries, and discard those whose reads have changed.

        The reads are checked again because another run may have replaced an entry meanwhile.
        """
        results = effects.restore(self._using, wanted)
        for index, (request, result) in enumerate(zip(wanted, results)):
            subjob = request.attempt.task.job
            if result and not self._reads_are_unchanged(
                subjob, result.reads, ignores_code=ignores_code
            ):
                run_effects.delete(self._using.store, self._run, [(request.attempt, result)])
                results[index] = None
        return results

    # Whole subjobs -------------------------------------------------------------------------------

    def whole(self, number: int | None) -> dict[Subjob, WholeSubjob[FullResult]]:
        """Return the results of the subjobs that can be reused without running any task.

        The results are restored with the attempt number `number`. None makes this a dry run.
        """
        run = self._run
        whole = {}
        read = {self._run.last}
        if number is not None:
            self.checker.renew()
            self._rewritten.save()
        for subjob in () if run.spec.reuse_check else reversed(run.subjobs.values()):
            if results := self._whole(subjob, number, is_read=subjob in read):
                whole[subjob] = results
                run.listings.keep(subjob.step, self._listed)
            else:
                read.update(subjob.needs, map(run.of_step, run.plan.needs(subjob.step)))
        return whole

    def _whole(
        self, subjob: Subjob, number: int | None, is_read: bool
    ) -> WholeSubjob[FullResult] | None:
        using = self._using
        key = self.fingerprints[subjob]
        stored = effects.read_record(using, key, Record) if key else None
        if stored is None or not self._reads_are_unchanged(subjob.name, stored.reads):
            return None
        record = stored.results
        self.whole_reads[subjob] = stored.reads
        saved = record.by_task(subjob.name)
        # Request even unneeded entries, so that they don't expire while the job stays the same.
        wanted = [
            Wanted(result.reused_as, AttemptId(task, number or 0), False, is_read)
            for task, result in saved.items()
        ]
        needed = {task for task, result in saved.items() if _has_data(task, result, is_read)}
        cached = using.cache.find(saved[task].reused_as for task in needed)
        if not all(saved[task].reused_as in cached for task in needed):
            return None
        if number is None:
            return record
        restored = dict(zip(saved, self._restore(wanted)))
        # Another run may have replaced some entries with the results of other map output.
        is_mixed = any(new and new.checksum != saved[t].checksum for t, new in restored.items())
        if is_mixed or not all(restored[task] for task in needed):
            unused = [
                (AttemptId(task, number), result) for task, result in restored.items() if result
            ]
            run_effects.delete(using.store, self._run, unused)
            return None
        effects.write_record(using, key, stored, None)
        results = [
            restored[task] or effects.as_reused(replace(result, parts=()), request)
            for (task, result), request in zip(saved.items(), wanted)
        ]
        maps = len(record.maps)
        return record._replace(maps=tuple(results[:maps]), reduces=tuple(results[maps:]))

    # Single tasks --------------------------------------------------------------------------------

    def own(self, subjob: Subjob, layout: TaskLayout, done: Mapping[TaskId, FullResult]) -> Found:
        """Fingerprint a started subjob's tasks for saving, without looking them up.

        `done` contains the results of the tasks that have finished so far.
        """
        prints = self._task_prints(subjob, layout)
        code = self.recipes[subjob].code
        maps = _by_task(subjob, "map", prints.maps(code))
        used = [(task in done and done[task].reused_as) or own for task, own in maps.items()]
        reduces = _by_task(subjob, "reduce", prints.reduces(code, used))
        is_mixed = any(result.despite_changes for result in done.values())
        accepted = self._older_code(subjob) if is_mixed else ()
        return Found(maps | reduces, {}, set(), accepted, prints.matches_files() and not is_mixed)

    def tasks(self, subjob: Subjob, layout: TaskLayout, number: int | None, salt: object) -> Found:
        """Look up a subjob's tasks, and restore the results of those that need not run.

        `number` is the attempt number for restored results, or None for a dry run. `salt` seeds
        the choice of the tasks that `reuse_check` runs again.
        """
        prints = self._task_prints(subjob, layout)
        codes = self.recipes[subjob].code, *self._older_code(subjob)
        found = Found({}, {}, set(), (), True)
        choices = [_by_task(subjob, "map", prints.maps(code)) for code in codes]
        self._take(found, choices, number, salt)
        used = [
            found.results[task].reused_as if task in found.results else own
            for task, own in choices[0].items()
        ]
        choices = [_by_task(subjob, "reduce", prints.reduces(code, used)) for code in codes]
        self._take(found, choices, number, salt)
        is_mixed = any(result.despite_changes for result in found.results.values())
        return found._replace(
            accepted=codes[1:] if is_mixed else (),
            matches_recipe=prints.matches_files() and not is_mixed,
        )

    def _take(
        self,
        found: Found,
        choices: Sequence[Mapping[TaskId, str]],
        number: int | None,
        salt: object,
    ) -> None:
        """Look up the tasks of one stage, and add the hits to `found`.

        `choices` has the tasks' fingerprints for each accepted code version, the current first.
        """
        using = self._using
        own = choices[0]
        ignores_code = self._run.spec.reuse_despite_changes
        found.fingerprints.update(own)
        for prints in choices:
            left = {task: key for task, key in prints.items() if key and task not in found.results}
            cached = using.cache.find(left.values())
            hits = [
                task
                for task, key in left.items()
                if key in cached
                and task not in found.checked
                and self._reads_are_unchanged(
                    task.job, cached[key].reads, ignores_code=ignores_code
                )
            ]
            if prints is own and self._run.spec.reuse_check:
                found.checked.update(_sample(hits, salt))
            taken = [
                task for task in hits if self._run.can_skip_tasks and task not in found.checked
            ]
            wanted = [Wanted(left[task], AttemptId(task, number or 0)) for task in taken]
            results: Sequence[FullResult | None] = (
                [effects.as_reused(cached[request.fingerprint], request) for request in wanted]
                if number is None
                else self._restore(wanted, ignores_code=ignores_code)
            )
            for task, result in zip(taken, results):
                if result:
                    has_changes = ignores_code and any(self.checker.code_changes(result.reads))
                    is_older = has_changes or left[task] != own[task]
                    found.results[task] = replace(result, despite_changes=is_older)

    def _older_code(self, subjob: Subjob) -> tuple[StepPrints, ...]:
        """Return the older code versions that `reuse_despite_changes` accepts, newest first."""
        name = label(self._run, subjob)
        last = self.last_run.recipes.get(name)
        own = self.recipes[subjob].code
        if last is None or not self._run.spec.reuse_despite_changes:
            return ()
        older = last.code, *self.last_run.accepted.get(name, ())
        similar = (code for code in older if code.maps.keys() == own.maps.keys())
        written = set(self.paths_written())
        return tuple(
            older_code.usable(code, own, written) for code in similar if code.all != own.all
        )

    def _task_prints(self, subjob: Subjob, layout: TaskLayout) -> TaskPrints:
        sampling = next((need for need in subjob.needs if need.sampling), None)
        points = effects.split_points(self._using, sampling.step) if sampling else b""
        inputs = self._files[subjob.step]
        return TaskPrints(self._run, subjob, layout, self.recipes[subjob], inputs, points)

    # Before saving -------------------------------------------------------------------------------

    def covered(self, subjob: Subjob, kind: str) -> set[str]:
        """Return the definitions that the fingerprints of all tasks of one kind include."""
        code = self.recipes[subjob].code
        if kind == "reduce":  # Its fingerprint includes those of all maps.
            return {name for part in code.all for name in part.definitions}
        return set.intersection(*(set(part.definitions) for part in code.maps.values()))

    def first_change(self, definitions: Iterable[str]) -> Steps[str]:
        """Return a fingerprinted file that has changed since the run began, or "".

        This also fetches the digests of `definitions`, so that one task does both on a cluster.
        """
        paths = tuple(sorted(self.checker.unwritten(self._fingerprinted)))
        depends_on = [dependency for dependency in self._run.spec.depends_on if dependency.path]
        began_ns = self._using.began_ns
        needs_worker = began_ns is None and bool(paths or depends_on)
        query = Query(
            definitions=self.checker.unknown(definitions),
            fingerprinted=paths if needs_worker else None,
        )
        answer = Reads() if query == Query() else (yield from Look(query))
        self.checker.learn(answer)
        if began_ns is None:
            return answer.changed

        def check_here(using: Resources) -> str:
            began = time.monotonic()
            folder = versions.located(using.run, "")
            changed = changes.first_change(paths, depends_on, began_ns, folder)
            self.check_s = time.monotonic() - began
            return changed

        return (yield from UseCache(check_here))

    def _fingerprinted_files(self) -> set[str]:
        prints = [code for recipe in self.recipes.values() for code in recipe.all_code]
        named = {path for code in prints for path in code.named}
        if self._using.began_ns is not None:  # Omit masked paths, and those of other folders.
            stamps = {path: files.stamp(versions.located(self._run, path)) for path in named}
            named = {path for path in named if stamps[path] != files.MISSING}
        return named.union(*(code.files for code in prints))


def _has_data(task: TaskId, result: FullResult, is_read: bool) -> bool:
    """Return whether the run needs a cached task's output, and not just its counters."""
    is_output = is_read and (task.kind == "reduce" or bool(result.parts))
    return is_output or not all(is_main(part.name) for part in result.parts)


def _by_task(
    subjob: Subjob, kind: Literal["map", "reduce"], prints: Sequence[str]
) -> dict[TaskId, str]:
    return {TaskId(subjob.name, kind, index): key for index, key in enumerate(prints)}


def _sample(tasks: Sequence[TaskId], salt: object) -> list[TaskId]:
    count = min(CHECKED_LIMIT, math.ceil(CHECKED_SHARE * len(tasks)))
    return sorted(tasks, key=lambda task: digest(salt, task.index))[:count]
