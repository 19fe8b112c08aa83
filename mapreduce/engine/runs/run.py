"""One run of a job: the graph of its subjobs, and what follows from their state.

`mapreduce.engine.runs.lifecycle` changes a run; drivers read it. Each step but the last writes a
folder of files for later steps, which is deleted when these have finished.
"""

from collections import Counter
from collections.abc import Iterable, Sequence
from typing import NamedTuple

from msgspec.structs import replace

from dynamo.store import Store
from mapreduce.data import formats, outputs
from mapreduce.data.inputs import Files, InputSpec, Split
from mapreduce.data.locations import is_url
from mapreduce.data.outputs import Part
from mapreduce.data.outputs.parts import final_name, tag_for, tagged
from mapreduce.data.outputs.updates import KnownFiles
from mapreduce.engine.plan.notes import Note
from mapreduce.engine.plan.plan import Plan
from mapreduce.engine.plan.specs import JobSpec, MapTask, SubjobSpec, TaskSpec
from mapreduce.engine.runs.listings import Listings
from mapreduce.engine.runs.subjob import Subjob, TaskTables
from mapreduce.engine.scheduling.events import AttemptId, JobStarted, JobState
from mapreduce.engine.scheduling.status import JobStatus
from mapreduce.errors import OutputChanged

SENT_CODE_BYTES = 16 << 10
"""Code of up to this size is sent with the first task, which then need not read it."""

ATTACHED_BYTES = 4 << 10
"""Map tasks with an output of up to this size send it with their results, which saves a put, a get
and a delete."""
ALL_ATTACHED_BYTES = 1 << 20
"""The limit for all map tasks of a subjob: the master keeps their results in memory."""
UNCOMPRESSED_BYTES = 512 << 20
"""On one machine, so much of a shuffle is not compressed; each map task gets an equal share. The
file cache holds a small shuffle, so only a large one gains from being compressed."""


class End(NamedTuple):
    """How a run ends. `error` is "" unless it has failed."""

    state: JobState
    error: str = ""


class Run:
    """The state of a run outside the scheduler's `tables`.

    `files` says whether plain paths are local or in the store. `work` is a folder for the data
    between steps. `limit` is the number of input records to map; it needs a runner that runs one
    task at a time. `code` is that of the run, which is also in the store.
    """

    def __init__(
        self,
        id: str,
        spec: JobSpec,
        tables: TaskTables,
        files: Files,
        work: str,
        *,
        limit: int | None = None,
        code: bytes | None = None,
    ) -> None:
        self.id = id
        self.spec = spec
        self.plan = Plan(spec)
        self.files = files
        self.code = code if code is not None and len(code) <= SENT_CODE_BYTES else None
        """None if tasks have to read it from the store."""
        self._work = work.rstrip("/")
        self._limit = limit
        self._steps: list[Subjob] = []
        self.subjobs: dict[str, Subjob] = {}
        """By name. Each comes after all that it needs."""
        for step in range(len(spec.steps)):
            self._add_step(step, tables)
        self.last = self._steps[-1]
        """The subjob that writes the job's output. It needs all others."""

        self.listings = Listings(files, spec, (one.step for one in self.subjobs.values()))
        self.table_files = KnownFiles()
        self.unique_id = id
        """Marks the output that replaces another. Without a cluster, `id` is the job's name."""
        self.replaces_output = spec.changes_output
        """True if the output folder may have the output of an earlier job."""
        self.driver_notes: list[Note] = []
        """What its driver has to tell the user."""
        self.person = ""
        """Whose share of a cluster's slots it uses."""
        self.paused = False
        self.kill_wanted = False
        self.is_interrupted = False
        """True if it is killed by Ctrl-C. Then it keeps its finished work, as after a failure."""
        self.kept = ""
        """If it has not succeeded and has saved work: how to continue."""
        self.can_skip_tasks = True
        """False if its scheduler can only skip whole subjobs."""
        self.takeovers = 0
        self.has_logs = False
        """Set by a master once an attempt has ended that has printed something, or has failed."""
        self.rewritten: dict[str, Part] = {}
        """Name -> the part that is published instead of a task's own
        (`mapreduce.engine.runs.schemas`)."""
        self.visible: tuple[Part, ...] = ()
        """The parts of the job's output, from the moment at which they are being published."""
        self.written_keys = 0, 0
        """See `JobStatus.written_keys`. The thread that commits sets it."""
        self.commit_waits_for = ""
        """See `Output.on_wait`. The same thread sets it."""
        self.verified_bytes = 0, 0
        """See `JobStatus.verified_bytes`. The threads that read the cache set it."""
        self.keep_parts = False
        """True if parts of a failed commit may still be visible. Then none may be deleted."""
        self.ending: End | None = None
        """How this leader wants the run to end. No further subjob begins."""
        self.end: End | None = None
        """The same, once every later leader would agree."""
        self.is_closed = False
        """True once it has ended, is cleaned up, and its final record is stored."""

    def _add_step(self, step: int, tables: TaskTables) -> None:
        needs = [self._steps[need] for need in self.plan.needs(step)]
        if self.spec.steps[step].total_order and self.spec.steps[step].reducers not in (0, 1):
            sampling = Subjob(self.id, tables, step, needs, sampling=True)
            self.subjobs[sampling.name], needs = sampling, [sampling]
        subjob = Subjob(self.id, tables, step, needs)
        self.subjobs[subjob.name] = subjob
        self._steps.append(subjob)

    # The graph -----------------------------------------------------------------------------------

    def ready(self) -> list[Subjob]:
        """The subjobs that have not begun, and whose inputs are all there."""
        waiting = (subjob for subjob in self.subjobs.values() if not subjob.is_begun)
        return [subjob for subjob in waiting if all(need.result for need in subjob.needs)]

    def running(self) -> list[Subjob]:
        return [subjob for subjob in self.subjobs.values() if subjob.is_running]

    def unfinished(self) -> list[Subjob]:
        """The subjobs whose results only the scheduler has."""
        return [one for one in self.subjobs.values() if one.is_scheduled and not one.result]

    def unread(self) -> list[Subjob]:
        """The steps that still have their files, though all their readers have finished."""
        waiting = (step for step in self._steps if not step.result)
        read = {need for step in waiting for need in self.plan.needs(step.step)}
        return [one for one in self._steps if one.result and one.has_files and one.step not in read]

    def of_step(self, step: int) -> Subjob:
        """The subjob that writes a step's output."""
        return self._steps[step]

    def part_versions(self, step: int) -> dict[str, str]:
        """See `SubjobResult.versions`. The step has finished."""
        result = self._steps[step].result
        return result.versions if result else {}

    def folder(self, step: int) -> str:
        """The folder that a step writes."""
        return self.spec.output if step == self.last.step else step_folder(self._work, step)

    def inputs(self, step: int) -> tuple[InputSpec, ...]:
        return self.plan.inputs(step, self.folder)

    def check_sizes(self, step: int, splits: Iterable[Split]) -> None:
        """Raise if files that `step` reads of other steps were added, removed, moved or cut. Tasks
        check the content."""
        writers = self.plan.input_steps(step)
        found: dict[int, Counter[str]] = {}
        for part in (part for split in splits for part in split.slices):
            name = part.path.rpartition("/")[2]
            if part.source == "store" and (writer := writers[part.input]) is not None:
                name = part.path.removeprefix(f"{self.folder(writer)}/")
            found.setdefault(part.input, Counter())[name] += part.size_bytes
        for need in {writer for writer in writers if writer is not None}:
            result = self._steps[need].result
            assert result
            read = [sizes for index, sizes in found.items() if writers[index] == need]
            if any(sizes != Counter(result.sizes) for sizes in read or [Counter()]):
                raise OutputChanged(self.folder(need))

    # What the scheduler and the tasks get --------------------------------------------------------

    def started(self, subjob: Subjob) -> JobStarted:
        # With one worker, early reduces and backups would only take slots from other tasks.
        is_local = self.files == "local"
        return JobStarted(
            subjob.name,
            tuple(split.nodes for split in subjob.layout.splits),
            subjob.layout.reduce_nodes,
            self.spec.max_attempts,
            priority=self.spec.priority,
            max_running=self.spec.max_running,
            slow_start=1.0 if is_local else self.spec.slow_start,
            backups=self.spec.has_backups(self.spec.steps[subjob.step]) and not is_local,
            paused=self.paused,
            group=self.id,
            request=self.spec.steps[subjob.step].request,
            person=self.person,
            is_followed=subjob is not self.last,
            maps_vary=subjob.maps_vary,
        )

    def subjob_spec(self, subjob: Subjob) -> SubjobSpec:
        splits = subjob.layout.splits
        step = subjob.step
        attached_bytes = min(ATTACHED_BYTES, ALL_ATTACHED_BYTES // max(1, len(splits)))
        return SubjobSpec(
            name=subjob.name,
            spec=self.spec,
            run=self.id,
            update=self.update,
            writer=self.writer,
            code=self.code,
            step=step,
            sampling=subjob.sampling,
            inputs=self.inputs(step),
            input_steps=self.plan.input_steps(step),
            output=self.folder(step),
            output_format=self.plan.output_format(step),
            attached_bytes=0 if self.files == "local" else attached_bytes,
            uncompressed_bytes=UNCOMPRESSED_BYTES // max(1, len(splits)),
            first_slice=next(iter(splits[0].slices), None) if splits else None,
            partitions=subjob.layout.partitions,
            salts=subjob.layout.salts,
            broadcast=tuple(
                (self.folder(sent), self._steps[sent].digests if is_url(self._work) else {})
                for sent in self.spec.steps[step].broadcast
            ),
        )

    def task_spec(self, attempt: AttemptId, failures: int = 0) -> TaskSpec:
        """The spec of an attempt. `failures` is the number of earlier failures of its task."""
        subjob = self.subjobs[attempt.task.job]
        task = subjob.task_spec(attempt, failures)
        if not isinstance(task, MapTask):
            return task
        digests = self._digests_for(subjob.step, task.split) if is_url(self._work) else {}
        return replace(task, limit=self._records_left(subjob, task.split), digests=digests)

    def _digests_for(self, step: int, split: Split) -> dict[str, bytes]:
        """See `TaskSpec.digests`. A file that no task wrote gets those of an empty file."""
        writers = self.plan.input_steps(step)
        return {
            part.path: self._steps[writer].digests.get(part.path.rpartition("/")[2], b"")
            for part in split.slices
            if (writer := writers[part.input]) is not None
        }

    def _records_left(self, subjob: Subjob, split: Split) -> int | None:
        """How many records of the user's files a step may still map; None: no limit."""
        if self._limit is None or not self._is_input(subjob.step, split):
            return None
        done = zip(subjob.layout.splits, subjob.map_results())  # they have run in order
        counted = (result.counters for one, result in done if self._is_input(subjob.step, one))
        return max(0, self._limit - sum(one.get("map_input_records", 0) for one in counted))

    def _is_input(self, step: int, split: Split) -> bool:
        """True for a split of the user's files, False for one of what a step has written."""
        return all(self.plan.input_steps(step)[part.input] is None for part in split.slices[:1])

    # Progress ------------------------------------------------------------------------------------

    def status(self) -> JobStatus | None:
        """That of the first subjob that has not finished, with the later ones that have started
        beside it. None if this leader has started none."""
        started = [subjob for subjob in self.subjobs.values() if subjob.is_scheduled]
        if not started:
            return None
        index = next((n for n, subjob in enumerate(started) if not subjob.result), -1)
        statuses = [self._status_of(subjob) for subjob in started]
        state, error = self.end or End(JobState.RUNNING)
        return replace(
            statuses[index],
            state=state,
            error=error,
            committing=self.last.is_scheduled and statuses[-1].committing,
            written_keys=self.written_keys,
            first_error=next((one.first_error for one in statuses if one.first_error), ""),
            backups=sum(one.backups for one in statuses),
            parallel=tuple(statuses[index:][1:]),
        )

    def _status_of(self, subjob: Subjob) -> JobStatus:
        status = subjob.status()
        step = f"{subjob.step + 1}/" if len(self.spec.steps) > 1 else ""
        return replace(
            status,
            first_error=status.first_error and step + status.first_error,
            job=self.spec.name,
            step=subjob.step + 1,
            steps=len(self.spec.steps),
            sampling=subjob.sampling,
        )

    def counters(self) -> dict[str, int]:
        """The sums over all steps so far."""
        counters: Counter[str] = Counter()
        for subjob in self.subjobs.values():
            counters.update(subjob.counters())
        return dict(sorted(counters.items()))

    # The output ----------------------------------------------------------------------------------

    @property
    def update(self) -> str:
        """See `Output.update`."""
        return self.unique_id if self.spec.updates_table else ""

    @property
    def writer(self) -> str:
        """See `Output.writer`. A caller claims the output before there is a run, and gives each
        job a new name."""
        return self.spec.name if self.spec.caller else self.unique_id

    @property
    def writes_files(self) -> bool:
        return self.spec.output_format == formats.FILES

    def open_output(self, store: Store, folder: str = "") -> outputs.Output:
        """One of the folders that the run writes; by default the job's output."""
        path = folder or self.spec.output
        owner = self.spec.owner
        return outputs.open_output(
            self.files, path, store, self.id, owner, update=self.update, writer=self.writer
        )

    def published(self, parts: Iterable[Part]) -> list[Part]:
        """What the output gets for these parts of tasks. A table gets none without rows."""
        if self.update:
            tag = tag_for(self.update)
            parts = (replace(part, name=tagged(part.name, tag)) for part in parts if part.records)
        return [self.rewritten.get(part.name, part) for part in parts]

    def output_parts(self) -> list[Part]:
        """The parts of the job's output, named ones included; none before the last subjob."""
        if not self.last.is_scheduled:
            return []
        named = (part for step in self._steps if step.result for part in step.result.named_parts)
        return self.published((*self.last.parts(), *named))

    def output_names(self) -> list[str]:
        """The file names of the main output, in partition order."""
        if self.merged_name:
            return [self.merged_name]
        names = [
            part.name for part in self.published(self.last.parts()) if outputs.is_main(part.name)
        ]
        is_sorted = self.spec.partition_by or self.writes_files
        return sorted(map(final_name, names)) if is_sorted else names

    @property
    def merged_name(self) -> str:
        """The name of the merged output file, or "" if each partition has its own file."""
        if not self.spec.merged:
            return ""
        return outputs.merged_name(formats.writing(self.spec.output_format).extension)


def step_folder(work: str, step: int) -> str:
    """Where a step that is not the last writes its files, in a run's folder `work`."""
    return f"{work}/step-{step + 1}"


def digests_of(parts: Sequence[Part], merged: str) -> dict[str, bytes]:
    """The digests of the pickled files that a commit of `parts` creates, by name. `merged` is the
    name of the one file for the main output, or ""."""
    of_files: dict[str, list[bytes | None]] = {}
    for part in parts:
        name = merged if merged and outputs.is_main(part.name) else part.name
        of_files.setdefault(name, []).append(part.digests)
    return {
        name: b"".join(filter(None, digests))
        for name, digests in of_files.items()
        if None not in digests
    }
