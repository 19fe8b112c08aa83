"""One run of a job: its subjobs in order, and the specs of their tasks.

The scheduler sees each subjob as a separate job. A subjob is a step, or the sampling before a step
with a total order: a small MapReduce whose one reducer stores the split points of the partitions.
`Run` keeps the state between subjobs; the drivers (`mapreduce.runners.local.driver`, the master)
pass its events to the scheduler. Functions that take a store block on it.

Each step but the last writes its pairs to a folder of "pickle" files, which is deleted with the
run.
"""

from collections import Counter
from collections.abc import Callable, Mapping, Sequence
from typing import Any, NamedTuple

import msgspec
from msgspec.structs import replace

from dynamo.store import Store
from mapreduce.data import formats, inputs, outputs, sampling
from mapreduce.data.inputs import Files, Split
from mapreduce.data.locations import is_url
from mapreduce.data.outputs import Part
from mapreduce.data.pieces import Piece
from mapreduce.errors import OutputChanged
from mapreduce.jobs import provenance, store_keys, summary
from mapreduce.jobs.map_updates import MapOutputUpdates
from mapreduce.jobs.plan import Plan
from mapreduce.jobs.specs import (
    JobSpec,
    MapOutputUpdate,
    SubjobSpec,
    TaskResult,
    TaskSpec,
)
from mapreduce.scheduling.events import AttemptId, JobStarted
from mapreduce.scheduling.status import JobStatus

SKIPPING_FAILURES = 2
"""After this many failures a task searches for bad records. Most other causes are gone by then."""

SENT_CODE_BYTES = 16 << 10
"""Code of up to this size is sent with the first task, which then need not read it."""

ATTACHED_BYTES = 4 << 10
"""Map tasks with an output of up to this size send it with their results, which saves a put, a get
and a delete."""
ALL_ATTACHED_BYTES = 1 << 20
"""The limit for all map tasks of a subjob: the master keeps their results in memory."""

Results = Callable[[str], Sequence[TaskResult]]
"""Returns the results of the winning map attempts of a subjob, in task order."""


class Subjob(NamedTuple):
    """A step, or the sampling before it. `step` counts from 0."""

    step: int
    sampling: bool = False


def subjobs(spec: JobSpec) -> list[Subjob]:
    """The subjobs of a run of the job, in order."""
    return [
        Subjob(number, sampling)
        for number, step in enumerate(spec.steps)
        for sampling in (True, False)
        if not sampling or (step.total_order and step.reducers > 1)
    ]


class RunState(msgspec.Struct, frozen=True, kw_only=True):
    """The results of earlier subjobs, saved when a subjob begins. A new leader needs them to
    continue the run."""

    phase: int = 0
    """The index of the subjob that begins, from 0."""
    steps: tuple[dict[str, Any], ...] = ()
    """Summaries of the finished steps."""
    named_parts: tuple[Part, ...] = ()
    """The parts of named outputs that they wrote."""
    counters: dict[str, int] = {}
    skipped: tuple[dict[str, Any], ...] = ()
    """The first records that they skipped."""
    sampled: dict[str, Any] = {}
    """The summary of the sampling for the current step."""
    input_sizes: dict[str, int] = {}
    """The files that the step before has written: name -> size in bytes."""
    replaces_output: bool = False
    """True if the output folder has the output of an earlier job of the same name."""


class Run:
    """The state of a run outside the scheduler's tables.

    `files` says whether plain paths are local or in the store. `work` is a folder for the data
    between steps. `limit` is the number of input records to map; it needs a runner that runs one
    task at a time. `code` is that of the run, which is also in the store.
    """

    def __init__(
        self,
        id: str,
        spec: JobSpec,
        files: Files,
        work: str,
        limit: int | None = None,
        code: bytes | None = None,
    ) -> None:
        self.id = id
        self.spec = spec
        self.keep_parts = False
        """True once the output may be visible. Then its parts must not be deleted."""
        self.visible: tuple[Part, ...] = ()
        """The parts of the job's output, set when `commit` begins to publish them."""
        self.rewritten: dict[str, Part] = {}
        """Name -> the part that is published instead of a task's own (`mapreduce.jobs.schemas`)."""
        self.state = RunState()
        """The current subjob, and the results of earlier ones."""
        self.splits: list[Split] = []
        """The splits of the current subjob's map tasks: all of the input, or a sample of it."""
        self._plan = Plan(spec)
        self._files = files
        self._work = work.rstrip("/")
        self._limit = limit
        self._code = code if code is not None and len(code) <= SENT_CODE_BYTES else None
        self._subjobs = subjobs(spec)
        self._splits: list[Split] = []
        self._step_digests: dict[str, bytes] = {}
        """Of the files that the step before has written, by name. A master stores them instead."""
        self._pieces: list[list[Piece]] | None = None
        self.updates = MapOutputUpdates()
        """For the current subjob's reduces that started early."""
        self._total_counters = summary.TotalCounters()

    @property
    def sends_code(self) -> bool:
        """True if tasks get the code with their specs, and don't read it from the store."""
        return self._code is not None

    @property
    def phase(self) -> Subjob:
        return self._subjobs[self.state.phase]

    @property
    def job(self) -> str:
        """The scheduler's name of the current subjob."""
        return store_keys.subjob(self.id, *self.phase)

    @property
    def all_phases(self) -> list[str]:
        """The scheduler's names of all subjobs, in order."""
        return [store_keys.subjob(self.id, *subjob) for subjob in self._subjobs]

    @property
    def is_last(self) -> bool:
        return self.state.phase == len(self._subjobs) - 1

    @property
    def reducers(self) -> int:
        """The number of reduce tasks of the current subjob."""
        return 1 if self.phase.sampling else self.spec.steps[self.phase.step].reducers

    @property
    def output(self) -> str:
        """The folder that the current step writes."""
        return self.spec.output if self._is_final else self._intermediate_folder(self.phase.step)

    @property
    def output_format(self) -> str:
        return self._plan.output_format(self.phase.step)

    @property
    def _is_final(self) -> bool:
        """True if the current step writes the job's output."""
        return self.phase.step == len(self.spec.steps) - 1

    def _intermediate_folder(self, step: int) -> str:
        return f"{self._work}/step-{step + 1}"

    # Starting a subjob ---------------------------------------------------------------------------

    def plan(self, store: Store) -> JobStarted:
        """Compute and locate the splits of the current subjob. Raises `InputMissing`."""
        step, is_sampling = self.phase
        if not (self._splits and self._follows_its_sampling):
            self._splits = inputs.plan(
                self._files,
                self._plan.inputs(step, self._intermediate_folder),
                store,
                split_bytes=self.spec.split_bytes,
                least_split_bytes=self.spec.least_split_bytes,
                task_per_file=self.spec.task_per_file and not self._plan.needs(step),
                combine_files=self.spec.combine_files or bool(self._plan.needs(step)),
            )
            self._check_input_sizes()
        self.splits = self._splits
        if is_sampling:
            self.splits = sampling.chosen(self._splits, self.spec.steps[step].reducers)
        self._pieces, self.updates = None, MapOutputUpdates()
        return self._started(store)

    def _check_input_sizes(self) -> None:
        """Raise if files between two steps were added, removed or cut. Tasks check the content."""
        step = self.phase.step
        if not self.state.input_sizes or self._plan.input_steps(step) != (step - 1,):
            return
        planned: Counter[str] = Counter()
        for part in (part for split in self._splits for part in split.slices):
            planned[part.path.rpartition("/")[2]] += part.size_bytes
        if planned != Counter(self.state.input_sizes):
            raise OutputChanged(self._intermediate_folder(self.phase.step - 1))

    def _started(self, store: Store) -> JobStarted:
        return JobStarted(
            self.job,
            tuple(split.nodes for split in self.splits),
            tuple(self._nodes_of_reducer(store, index) for index in range(self.reducers)),
            self.spec.max_attempts,
            priority=self.spec.priority,
            max_running=self.spec.max_running,
            # On one machine all slots are busy with maps, and fetching pieces early gains nothing.
            slow_start=1.0 if self._files == "local" else self.spec.slow_start,
            backups=self.spec.backups,
        )

    def resume(self, state: RunState, splits: Sequence[Split], store: Store) -> JobStarted:
        """Begin the subjob of a saved `state` with its `splits`. Called instead of `plan`."""
        self.state = state
        self.splits = list(splits)
        self._splits, self._pieces = [], None
        return self._started(store)

    @property
    def _follows_its_sampling(self) -> bool:
        before = self.state.phase - 1
        return before >= 0 and self._subjobs[before].step == self.phase.step

    def _nodes_of_reducer(self, store: Store, reducer: int) -> tuple[str, ...]:
        if self._files == "local":
            return ()
        return store.locate(store_keys.reducer_key(self.job, reducer))

    # Running -------------------------------------------------------------------------------------

    def task_spec(self, attempt: AttemptId, map_results: Results, failures: int = 0) -> TaskSpec:
        """The spec of an attempt. `failures` is the number of earlier failures of its task."""
        index, skipping = attempt.task.index, self._is_skipping(failures)
        if attempt.task.kind == "reduce":
            left = len(self.splits) - len(map_results(self.job))
            return TaskSpec(
                attempt=attempt,
                pieces=self._pieces_for(index, map_results),
                maps_left=left,
                known_maps=self.updates.won,
                skipping=skipping and not left,
            )
        split, limit = self.splits[index], self._records_left(map_results)
        digests = self._digests_for(split)
        return TaskSpec(
            attempt=attempt, split=split, limit=limit, skipping=skipping, digests=digests
        )

    def _digests_for(self, split: Split) -> dict[str, bytes]:
        """See `TaskSpec.digests`. A file that no task wrote gets those of an empty file."""
        if self.phase.step == 0 or not is_url(self._work):
            return {}
        paths = (part.path for part in split.slices)
        return {p: self._step_digests.get("/".join(p.split("/")[-2:]), b"") for p in paths}

    def _is_skipping(self, failures: int) -> bool:
        """True when a task should search for bad records: it has failed twice or has one attempt
        left."""
        needed = min(SKIPPING_FAILURES, self.spec.max_attempts - 1)
        return self.spec.skip_bad_records > 0 and failures >= needed

    @property
    def subjob_spec(self) -> SubjobSpec:
        """The spec of the current subjob, for the workers."""
        step, is_sampling = self.phase
        return SubjobSpec(
            name=self.job,
            spec=self.spec,
            run=self.id,
            code=self._code,
            step=step,
            inputs=self._plan.inputs(step, self._intermediate_folder),
            input_steps=self._plan.input_steps(step),
            sampling=is_sampling,
            output=self.output,
            output_format=self.output_format,
            attached_bytes=self._attached_bytes,
            first_slice=next(iter(self.splits[0].slices), None) if self.splits else None,
        )

    @property
    def _attached_bytes(self) -> int:
        if self._files == "local":
            return 0
        return min(ATTACHED_BYTES, ALL_ATTACHED_BYTES // max(1, len(self.splits)))

    def _records_left(self, map_results: Results) -> int | None:
        """How many input records may still be mapped; None: no limit."""
        if self._limit is None or self.phase.step > 0:
            return None
        read = (result.counters.get("map_input_records", 0) for result in map_results(self.job))
        return max(0, self._limit - sum(read))

    def _pieces_for(self, partition: int, map_results: Results) -> tuple[Piece, ...]:
        if self._pieces is None:
            self._pieces = [[] for _ in range(self.reducers)]
            for piece in (p for result in map_results(self.job) for p in result.pieces):
                self._pieces[piece.partition].append(piece)
        return tuple(self._pieces[partition])

    def maps_changed(self) -> None:
        """Forget the cached list of pieces, as a map has finished or lost its output."""
        self._pieces = None

    # Slow start ----------------------------------------------------------------------------------

    def map_won(self, result: TaskResult) -> None:
        """A map has finished. Running reduces get its pieces with the next updates."""
        self.maps_changed()
        self.updates.map_finished(result)

    def map_output_updates(self, map_results: Results) -> list[tuple[str, MapOutputUpdate]]:
        """The updates to send to early reduces now, each with its worker."""
        if not self.updates:
            return []
        results = map_results(self.job)
        return self.updates.due(results, len(self.splits) - len(results))

    # Results -------------------------------------------------------------------------------------

    def counters(self, results: Sequence[TaskResult], status: JobStatus) -> dict[str, int]:
        """The summed counters of all steps. Those of the current step come from its `results`."""
        counters = Counter(self.state.counters)
        counters.update(self._counted(results, status))
        return dict(sorted(counters.items()))

    def _counted(self, results: Sequence[TaskResult], status: JobStatus) -> Counter[str]:
        if self.phase.sampling:
            return Counter()
        counters = self._total_counters.of(results)
        counters.update(summary.locality_counters(status))
        return counters

    def skipped(self, results: Sequence[TaskResult]) -> list[dict[str, Any]]:
        """The first records that all steps skipped. Those of the current step come from its
        `results`."""
        now = [] if self.phase.sampling else summary.skipped_records(results, self.phase.step)
        return [*self.state.skipped, *now][: summary.SKIPPED_LISTED]

    def step_summaries(self, status: JobStatus) -> list[dict[str, Any]]:
        """Summaries (`mapreduce.jobs.summary.step`) of all steps up to the current one."""
        if self.phase.sampling:
            return list(self.state.steps)
        return [*self.state.steps, {**self.state.sampled, **summary.step(status)}]

    def job_summary(
        self, status: JobStatus, results: Sequence[TaskResult], seconds: float
    ) -> dict[str, Any]:
        """The summary of the job so far, `seconds` after its start."""
        steps, counters = self.step_summaries(status), self.counters(results, status)
        return summary.summarise(self.spec.name, seconds, steps, counters, self.skipped(results))

    def as_job_status(self, status: JobStatus) -> JobStatus:
        """The status of the job, from the scheduler's status of the current subjob."""
        return replace(
            status,
            job=self.spec.name,
            step=self.phase.step + 1,
            steps=len(self.spec.steps),
            sampling=self.phase.sampling,
        )

    def output_parts(self, results: Sequence[TaskResult]) -> list[Part]:
        """The parts of the job's output, named ones included; none before the last subjob."""
        parts = [*_parts(results), *self.state.named_parts] if self.is_last else []
        return [self.rewritten.get(part.name, part) for part in parts]

    def names(self, results: Sequence[TaskResult]) -> list[str]:
        """The file names of the main output, in partition order."""
        if self._merged:
            return [self._merged]
        return [part.name for part in _parts(results) if outputs.is_main(part.name)]

    @property
    def _merged(self) -> str:
        """The name of the merged output file, or "" if each partition has its own file."""
        if not self.spec.merged or not self._is_final:
            return ""
        return outputs.merged_name(formats.writing(self.spec.output_format).extension)

    def commit(
        self, store: Store, results: Sequence[TaskResult], step_summaries: Mapping[str, Any]
    ) -> None:
        """Publish the output of the current subjob, for users or for the next step."""
        if self.phase.sampling:
            return
        if self._is_final:
            parts = self.output_parts(results)
            self.visible = tuple(parts)
        else:
            parts = [part for part in _parts(results) if outputs.is_main(part.name)]
        sink = outputs.open_output(self._files, self.output, store, self.id)
        self._save_digests(store, parts)
        if self._is_final and self.state.replaces_output:
            sink.replace(self.id, parts, step_summaries, self._merged)
        else:
            sink.commit(parts, step_summaries, self._merged)

    def digests(self, parts: Sequence[Part]) -> dict[str, bytes]:
        """The digests of the pickled files that the commit of `parts` creates, by name."""
        merged = self._merged
        of_files: dict[str, list[bytes | None]] = {}
        for part in parts:
            name = merged if merged and outputs.is_main(part.name) else part.name
            of_files.setdefault(name, []).append(part.digests)
        return {
            name: b"".join(filter(None, digests))
            for name, digests in of_files.items()
            if None not in digests
        }

    def _save_digests(self, store: Store, parts: Sequence[Part]) -> None:
        if self._files == "store":
            between = store_keys.step_digests(self.id, self.phase.step)
            prefix = store_keys.output_digests(self.id) if self._is_final else between
            provenance.save_digests(store, prefix, self.digests(parts))
        else:
            folder = self.output.rpartition("/")[2]
            self._step_digests |= {f"{folder}/{n}": d for n, d in self.digests(parts).items()}

    def advance(self, status: JobStatus, results: Sequence[TaskResult]) -> None:
        """Continue with the next subjob, as the current one has succeeded."""
        state = self.state
        if self.phase.sampling:
            sampled = {"sample": summary.sample(status, results)}
            self.state = replace(state, phase=state.phase + 1, sampled=sampled)
            return
        named = (part for part in _parts(results) if not outputs.is_main(part.name))
        main = (part for part in _parts(results) if outputs.is_main(part.name))
        self.state = RunState(
            phase=state.phase + 1,
            steps=tuple(self.step_summaries(status)),
            named_parts=(*state.named_parts, *named),
            counters=self.counters(results, status),
            skipped=tuple(self.skipped(results)),
            input_sizes={part.name: part.size_bytes for part in main},
            replaces_output=state.replaces_output,
        )

    def discard(self, store: Store, attempt: AttemptId, result: TaskResult) -> None:
        """Delete the unused result of an attempt."""
        job = attempt.task.job
        keys = [key for piece in result.pieces for key in store_keys.block_keys(job, piece)]
        store.multi_delete(keys, durable=False)
        if not self.keep_parts:
            for part in result.parts:
                outputs.open_output(self._files, self.output, store).discard(part)


def _parts(results: Sequence[TaskResult]) -> list[Part]:
    return [part for result in results for part in result.parts]
