"""Notices that a running job has too few tasks for its slots, and says once how to get more.

A job is *narrow* while none of its tasks is waiting and it uses at most half of the slots
available to it. The job receives a note if it has been narrow for `MIN_S` and for most of a
stage, and if there is a remedy. So the last few tasks of a long stage cause no note.
"""

from collections.abc import Iterable, Iterator, Mapping, Sequence
from typing import NamedTuple

from mapreduce.data.formats import FILES
from mapreduce.engine.plan.notes import IDLE, Note, advice_in
from mapreduce.engine.plan.options import MIB
from mapreduce.engine.plan.specs import StageHints
from mapreduce.engine.runs.run import Run
from mapreduce.engine.runs.subjob import Subjob
from mapreduce.engine.scheduling.events import AttemptId
from mapreduce.engine.scheduling.resources import Claim, Resources
from mapreduce.engine.scheduling.status import RunningAttempt, StatusViews, WorkerStatus
from mapreduce.engine.tasks.progress import AttemptProgress
from mapreduce.terminal import safe_name

MIN_S = 20.0
INTERVAL_S = 1.0


class _Stage(NamedTuple):
    """A running subjob's current stage: its map tasks or, once they are done, its reduces."""

    subjob: Subjob
    kind: str
    began_at: float
    total: int
    waiting: int
    request: Resources
    busy: Sequence[RunningAttempt]
    """One attempt for each running task."""
    spare: Sequence[RunningAttempt]
    """Backup attempts and reduces that wait for maps. Their slots are counted as free."""


class IdleWatch:
    """Watches a scheduler's runs for stages that leave most slots idle.

    If `slots` is given, it overrides the worker's slot count. The local runner needs that,
    because its worker offers no more slots than the job has tasks.
    """

    def __init__(self, scheduler: StatusViews, slots: int = 0) -> None:
        self._scheduler = scheduler
        self._slots = slots
        self._due_at = 0.0
        self._narrow_since: dict[tuple[str, str], float] = {}
        """When each stage began to leave most slots idle, by subjob name and task kind."""

    def look(self, runs: Iterable[Run], progress: Iterable[AttemptProgress], now: float) -> None:
        """Add a note to runs that have long left slots idle. `now` is the scheduler's time."""
        if now < self._due_at:
            return
        self._due_at = now + INTERVAL_S
        before = self._narrow_since
        self._narrow_since = {}
        watched = [run for run in runs if run.running() and not advice_in(run.driver_notes)]
        workers = {worker.name: worker for worker in self._scheduler.workers()} if watched else {}
        reports = {report.attempt: report for report in progress}
        for run in watched:
            for stage, used, possible in self._narrow_stages(run, workers):
                key = stage.subjob.name, stage.kind
                since = self._narrow_since[key] = before.get(key, now)
                is_due = now - since >= max(MIN_S, since - stage.began_at)
                if is_due and (remedy := _remedy(run, stage, reports, possible)):
                    run.driver_notes.append(_note(run, stage, used, possible, remedy))
                    break

    def _narrow_stages(
        self, run: Run, workers: Mapping[str, WorkerStatus]
    ) -> Iterator[tuple[_Stage, int, int]]:
        """Yield `(stage, used slots, possible slots)` if more tasks could double the slots used."""
        running = {subjob: self._scheduler.running(subjob.name) for subjob in run.running()}
        if not all(running.values()):
            return
        stages = [_current_stage(run, *item) for item in running.items()]
        if any(stage.waiting for stage in stages):
            return
        used, free = self._used_and_free(stages, workers)
        for stage in stages:
            more = [
                slots
                for name, worker in workers.items()
                if not worker.draining
                for slots in _fitting(self._claim(worker, stage), free[name])
            ]
            if limit := run.spec.max_running:
                del more[max(0, limit - sum(len(other.busy) for other in stages)) :]
            if 0 < used <= sum(more):
                yield stage, used, used + sum(more)

    def _used_and_free(
        self, stages: Sequence[_Stage], workers: Mapping[str, WorkerStatus]
    ) -> tuple[int, dict[str, Claim]]:
        """Return the number of slots that busy tasks use, and each worker's free resources."""
        used = 0
        free = {
            name: status.capacity.whole(self._slots or status.slots).minus(Claim(**status.claimed))
            for name, status in workers.items()
        }
        for stage in stages:
            for attempt in (*stage.busy, *stage.spare):
                worker = workers[attempt.worker]
                claimed = worker.capacity.claim(stage.request, worker.slots)
                free[attempt.worker] = free[attempt.worker].plus(claimed)
            for attempt in stage.busy:
                claim = self._claim(workers[attempt.worker], stage)
                used = used + claim.slots
                free[attempt.worker] = free[attempt.worker].minus(claim)
        return used, free

    def _claim(self, worker: WorkerStatus, stage: _Stage) -> Claim:
        return worker.capacity.claim(stage.request, self._slots or worker.slots)


def _fitting(claim: Claim, free: Claim) -> list[int]:
    """Return the slot count of each additional task with this claim that fits into `free`.

    >>> _fitting(Claim(slots=4, gpus=1), Claim(slots=60, gpus=2))
    [4, 4]
    """
    return [claim.slots] * min((has // need for need, has in zip(claim, free) if need), default=0)


def _current_stage(run: Run, subjob: Subjob, attempts: Sequence[RunningAttempt]) -> _Stage:
    status = subjob.status()
    if status.map.done < status.map.total:
        kind = "map"
        tasks = status.map
        began_at = status.map.started_at
    else:
        kind = "reduce"
        tasks = status.reduce
        began_at = status.map.ended_at
    busy = {
        entry.attempt.task: entry for entry in reversed(attempts) if entry.attempt.task.kind == kind
    }
    return _Stage(
        subjob,
        kind,
        began_at or status.started_at or 0.0,
        tasks.total,
        tasks.waiting,
        run.spec.steps[subjob.step].request,
        list(busy.values()),
        [entry for entry in attempts if busy.get(entry.attempt.task) is not entry],
    )


# What the user is told ---------------------------------------------------------------------------


def _note(run: Run, stage: _Stage, used: int, possible: int, remedy: str) -> Note:
    step = run.spec.steps[stage.subjob.step]
    count = len(stage.busy)
    code = (step.mapper if stage.kind == "map" else step.reducer) or "the job"
    tasks = f"{count:,} {stage.kind} task{'s' * (count > 1)}"
    text = f"{code} runs in {tasks}, on {used:,} of {possible:,} slots. {remedy}"
    return Note(topic=IDLE, text=safe_name(text), step=stage.subjob.step + 1, subject=stage.kind)


def _remedy(
    run: Run, stage: _Stage, reports: Mapping[AttemptId, AttemptProgress], slots: int
) -> str:
    """Return advice on how to divide a stage into more tasks.

    Return "" if the user chose the number of tasks, or if the work can't be divided.
    """
    step = run.spec.steps[stage.subjob.step]
    hints = step.map_hints if stage.kind == "map" else step.reduce_hints
    known = (reports[task.attempt] for task in stage.busy if task.attempt in reports)
    begun = [task for task in known if task.usage and task.usage.records]
    if not begun or hints.is_chosen or _is_chosen_by_options(run, stage):
        return ""
    divisible = [task for task in begun if _has_several_items(stage, hints, task)]
    formats = {source.format for source in run.plan.files(stage.subjob.step)}
    if divisible and stage.kind == "map" and FILES in formats:  # per_task refuses their paths
        return "Each file gets a task of its own with task_per_file=True (--task-per-file)"
    if calls := hints.calls if divisible else hints.calls_on_many:
        return (
            f"If {' or '.join(calls)} is the slow part, give it per_task=N, where N items take "
            "about ten seconds. If it uses a model, load that in a function with "
            '@mapreduce.per_process, and reserve its size, as in memory="4GiB"'
        )
    if stage.subjob.sampling:
        return ""
    if stage.kind == "map":
        return _smaller_splits(stage, divisible, slots)
    has_keys = not all(task.has_one_key for task in divisible)
    if has_keys and 2 * stage.total <= slots:
        return f"More tasks can share its keys with reducers={slots} (--reducers {slots})"
    return ""


def _is_chosen_by_options(run: Run, stage: _Stage) -> bool:
    spec = run.spec
    index = stage.subjob.step
    if stage.kind == "reduce":
        return spec.steps[index].reducers not in (1, "auto")
    writers = run.plan.input_steps(index)
    is_by_file = spec.task_per_file and None in writers
    is_by_items = any(map(spec.writes_portions, writers))
    return bool(spec.split_bytes or spec.steps[index].max_splits or is_by_file or is_by_items)


def _has_several_items(stage: _Stage, hints: StageHints, task: AttemptProgress) -> bool:
    """Return whether a task's input has several items that separate tasks could process."""
    # A task counts a whole batch of records before it calls user code. So this test detects
    # several records even if the task is still processing its first record.
    has_records = task.usage is not None and task.usage.records > 1
    if stage.kind == "reduce":
        return has_records and (hints.ungroups or not task.has_one_key)
    return has_records or len(stage.subjob.layout.splits[task.attempt.task.index].slices) > 1


def _smaller_splits(stage: _Stage, tasks: Iterable[AttemptProgress], slots: int) -> str:
    splits = (stage.subjob.layout.splits[task.attempt.task.index] for task in tasks)
    size_bytes = sum(
        part.size_bytes
        for split in splits
        for part in split.slices
        if part.source != "range" and (part.splittable or len(split.slices) > 1)
    )
    split_bytes = -(-size_bytes // slots)
    split_mib = split_bytes // MIB or f"{split_bytes / MIB:.2g}"
    flag = f" (--split-mib {split_mib})"
    return f"More tasks can share its input with {split_bytes=}{flag}" if split_bytes else ""
