"""The state of one run of a job: the graph of its subjobs, its progress and its output.

`mapreduce.engine.runs.lifecycle` changes a run; drivers read it. Each step but the last writes a
folder of files for later steps, which is deleted when these have finished.
"""

from collections import Counter
from collections.abc import Iterable, Iterator, Sequence
from operator import attrgetter
from typing import NamedTuple

from msgspec.structs import replace

from dynamo.store import Store
from mapreduce.data import formats, outputs
from mapreduce.data.inputs import Files, InputSpec, Split
from mapreduce.data.inputs.sources import Extent, InputFile
from mapreduce.data.outputs import Part
from mapreduce.data.outputs.partition_checks import respelled
from mapreduce.data.outputs.parts import final_name, tag_for, tagged
from mapreduce.data.outputs.updates import KnownFiles
from mapreduce.data.slices import summary_of_splits
from mapreduce.engine.plan.notes import Note
from mapreduce.engine.plan.plan import ExecutionPlan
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
"""The limit on output sent with results, per subjob, because the master keeps it in memory."""
UNCOMPRESSED_BYTES = 512 << 20
"""Without a cluster, this many bytes of a shuffle are not compressed, shared equally by the maps.
A small shuffle fits in the page cache, so compression helps only a large shuffle."""


class End(NamedTuple):
    """How a run ends. `error` is "" unless it has failed."""

    state: JobState
    error: str = ""


class Run:
    """The state of one run, except for its tasks, which are in the scheduler's `tables`.

    `files` says whether plain paths are local or in the store. `work` is a folder for the data
    between steps. `limit` is the number of input records to map; it needs a runner that runs one
    task at a time. `code` is the job's source or pickle, which is also in the store.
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
        self.plan = ExecutionPlan(spec)
        self.files = files
        self.code = code if code is not None and len(code) <= SENT_CODE_BYTES else None
        """The job's code if it is small enough to send. If None, tasks read it from the store."""
        self._work = work.rstrip("/")
        self._limit = limit
        self._steps: list[Subjob] = []
        self.subjobs: dict[str, Subjob] = {}
        """The subjobs by name, in dependency order."""
        for step in range(len(spec.steps)):
            self._add_step(step, tables)
        self.last = self._steps[-1]
        """The subjob that writes the job's output. It depends on all other subjobs."""

        self.listings = Listings(files, spec, (subjob.step for subjob in self.subjobs.values()))
        self.table_files = KnownFiles()
        self.unique_id = id
        """Identifies this run in its output folder. Without a cluster, `id` is not unique."""
        self.replaces_output = spec.changes_output
        """True if the output folder may have the output of an earlier job."""
        self.driver_notes: list[Note] = []
        """Notes for the user that come from the run's driver rather than from tasks."""
        self.person = ""
        """The user whose fair share of the cluster's slots this run uses."""
        self.paused = False
        self.kill_wanted = False
        self.is_interrupted = False
        """True if Ctrl-C killed the run. Its finished work is then kept, as after a failure."""
        self.kept = ""
        """A message on how to resume, if the run did not succeed but saved work for reuse."""
        self.can_skip_tasks = True
        """False if the scheduler can reuse only whole subjobs, not individual tasks."""
        self.takeovers = 0
        self.is_of_other_release = False
        """True if the run began under another `worker` protocol number, so no task may start."""
        self.has_logs = False
        """True once a master has seen an attempt fail, or end with printed output."""
        self.spellings: dict[str, str] = {}
        """Maps partition folders of the tasks' parts to the table's folders with equal numbers."""
        self.rewritten: dict[str, Part] = {}
        """Parts rewritten with the common schema, by name. They replace the tasks' own parts."""
        self.visible: tuple[Part, ...] = ()
        """The output parts that may be visible. Set just before they are published."""
        self.written_keys = 0, 0
        """The progress of a `keys:PREFIX` commit, set by the committing thread for `JobStatus`."""
        self.commit_waits_for = ""
        """Why the commit or another request is waiting, for the user. The driver sets it."""
        self.verified_bytes = 0, 0
        """The progress of verifying cached data, set by the reading threads for `JobStatus`."""
        self.keep_parts = False
        """True if it is unknown which parts are visible. Then all are left to the collector."""
        self.ending: End | None = None
        """How this leader wants the run to end. Once this is set, no further subjob begins."""
        self.end: End | None = None
        """How the run ended. Set only once every later leader would agree."""
        self.is_swept = False
        """True once the run has ended, and has deleted its temporary data."""
        self.is_closed = False
        """True once the run has ended, is cleaned up, and its final record is stored."""

    def _add_step(self, step: int, tables: TaskTables) -> None:
        needs = [self._steps[need] for need in self.plan.needs(step)]
        if self.spec.steps[step].is_second_pass:
            needs += [need for need in self._steps[step - 1].needs if need.sampling]
        elif self.spec.steps[step].total_order and self.spec.steps[step].reducers not in (0, 1):
            sampling = Subjob(self.id, tables, step, needs, sampling=True)
            self.subjobs[sampling.name] = sampling
            needs = [sampling]
        subjob = Subjob(self.id, tables, step, needs)
        self.subjobs[subjob.name] = subjob
        self._steps.append(subjob)

    # The graph -----------------------------------------------------------------------------------

    def ready(self) -> list[Subjob]:
        """Return the subjobs that have not begun and whose dependencies have all finished."""
        waiting = (subjob for subjob in self.subjobs.values() if not subjob.is_begun)
        return [subjob for subjob in waiting if all(need.result for need in subjob.needs)]

    def running(self) -> list[Subjob]:
        return [subjob for subjob in self.subjobs.values() if subjob.is_running]

    def unfinished(self) -> list[Subjob]:
        """Return the scheduled subjobs that have no `result` yet."""
        return [s for s in self.subjobs.values() if s.is_scheduled and not s.result]

    def unread(self) -> list[Subjob]:
        """Return the steps whose files still exist although all their readers have finished."""
        waiting = (step for step in self._steps if not step.result)
        read = {need for step in waiting for need in self.plan.needs(step.step)}
        return [s for s in self._steps if s.result and s.has_files and s.step not in read]

    def of_step(self, step: int) -> Subjob:
        """Return the subjob that writes a step's output."""
        return self._steps[step]

    def part_versions(self, step: int) -> dict[str, str]:
        """Return a content digest for each file that a finished step wrote, by file name."""
        result = self._steps[step].result
        return result.versions if result else {}

    def folder(self, step: int) -> str:
        """Return the output folder of a step."""
        return self.spec.output if step == self.last.step else step_folder(self._work, step)

    @property
    def reads_in_place(self) -> bool:
        """Whether the data between steps is at a URL: see `mapreduce.data.outputs.in_place`."""
        return outputs.is_remote(self._work)

    def files_in_place(self, step: int) -> dict[str, list[InputFile]]:
        """Return the files of earlier steps that a step reads in place, by folder."""
        writers = self.plan.needs(step) if self.reads_in_place else ()
        return {self.folder(writer): list(self._files_of(writer)) for writer in writers}

    def _files_of(self, step: int) -> Iterator[InputFile]:
        subjob = self._steps[step]
        assert subjob.result
        for name, size_bytes in sorted(subjob.result.sizes.items()):
            extents = (Extent(0, size_bytes),) if size_bytes else ()
            # Tasks verify the content against its digests, so they need no version.
            yield InputFile(f"{self.folder(step)}/{subjob.places[name]}", name, "", extents)

    def inputs(self, step: int) -> tuple[InputSpec, ...]:
        return self.plan.inputs(step, self.folder)

    def check_sizes(self, step: int, splits: Iterable[Split]) -> None:
        """Raise `OutputChanged` if a step's intermediate input is not as earlier steps wrote it.

        Only file names and sizes are compared here. Tasks check the content.
        """
        writers = self.plan.input_steps(step)
        sizes_by_input: dict[int, Counter[str]] = {}
        for part in (part for split in splits for part in split.slices):
            name = part.path.rpartition("/")[2]
            if part.source == "store" and (writer := writers[part.input]) is not None:
                name = part.path.removeprefix(f"{self.folder(writer)}/")
            sizes_by_input.setdefault(part.input, Counter())[name] += part.size_bytes
        for need in {writer for writer in writers if writer is not None}:
            result = self._steps[need].result
            assert result
            read = [sizes for index, sizes in sizes_by_input.items() if writers[index] == need]
            if any(sizes != Counter(result.sizes) for sizes in read or [Counter()]):
                raise OutputChanged(self.folder(need))

    # Messages for the scheduler and the tasks ----------------------------------------------------

    def started(self, subjob: Subjob) -> JobStarted:
        """Return the event that submits a subjob to the scheduler."""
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
            checksum_of=attrgetter("checksum"),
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
            input_summary=summary_of_splits(splits),
            attached_bytes=attached_bytes,
            uncompressed_bytes=UNCOMPRESSED_BYTES // max(1, len(splits)),
            first_slice=next(iter(splits[0].slices), None) if splits else None,
            partitions=subjob.layout.partitions,
            salts=subjob.layout.salts,
            broadcast=tuple(
                (self.folder(sent), self._digests_by_place(sent))
                for sent in self.spec.steps[step].broadcast
            ),
        )

    def _digests_by_place(self, step: int) -> dict[str, bytes]:
        subjob = self._steps[step]
        return {place: subjob.digests[name] for name, place in subjob.places.items()}

    def task_spec(self, attempt: AttemptId, failures: int = 0) -> TaskSpec:
        """Return an attempt's spec. `failures` is the number of earlier failures of its task."""
        subjob = self.subjobs[attempt.task.job]
        task = subjob.task_spec(attempt, failures)
        if not isinstance(task, MapTask):
            return task
        digests = self._digests_for(subjob.step, task.split) if self.reads_in_place else {}
        return replace(task, limit=self._records_left(subjob, task.split), digests=digests)

    def _digests_for(self, step: int, split: Split) -> dict[str, bytes]:
        """Return the expected digests of a split's intermediate files, by path.

        A file that no task wrote is expected to be empty.
        """
        writers = self.plan.input_steps(step)
        return {
            part.path: self._steps[writer].digests.get(part.path.rpartition("/")[2], b"")
            for part in split.slices
            if (writer := writers[part.input]) is not None
        }

    def _records_left(self, subjob: Subjob, split: Split) -> int | None:
        """Return how many more records of the user's files a step may map, or None for no limit."""
        if self._limit is None or not self._is_input(subjob.step, split):
            return None
        done = zip(subjob.layout.splits, subjob.map_results())  # with a limit, maps run in order
        counted = (result.counters for s, result in done if self._is_input(subjob.step, s))
        return max(
            0, self._limit - sum(counters.get("map_input_records", 0) for counters in counted)
        )

    def _is_input(self, step: int, split: Split) -> bool:
        """Return whether a split comes from the user's files rather than from an earlier step."""
        return all(self.plan.input_steps(step)[part.input] is None for part in split.slices[:1])

    # Progress ------------------------------------------------------------------------------------

    @property
    def is_cleaning_up(self) -> bool:
        """True from the run's end until it is closed, or merely waits to store its final record."""
        only_waits = self.is_swept and self.commit_waits_for
        return bool(self.end and not (self.is_closed or only_waits))

    def status(self) -> JobStatus | None:
        """Return the run's status, or None if this leader has scheduled no subjob yet.

        The status describes the first unfinished subjob. Later subjobs that have already
        started are listed in `parallel`.
        """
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
            first_error=next((status.first_error for status in statuses if status.first_error), ""),
            backups=sum(status.backups for status in statuses),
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
        """Return the counters so far, summed over all steps."""
        counters: Counter[str] = Counter()
        for subjob in self.subjobs.values():
            counters.update(subjob.counters())
        return dict(sorted(counters.items()))

    # The output ----------------------------------------------------------------------------------

    @property
    def update(self) -> str:
        """The run's unique id if the job adds to a table, otherwise "" (see `Output.update`)."""
        return self.unique_id if self.spec.updates_table else ""

    @property
    def writer(self) -> str:
        """The name under which the run claims its output folder (see `Output.writer`).

        A program under `mapreduce cluster` claims the folder before the run exists, so it uses
        the job's name, which it makes unique.
        """
        return self.spec.name if self.spec.caller else self.unique_id

    @property
    def writes_files(self) -> bool:
        return self.spec.output_format == formats.FILES

    def open_output(self, store: Store, folder: str = "") -> outputs.Output:
        """Open a folder that the run writes, by default the job's output folder."""
        path = folder or self.spec.output
        owner = self.spec.owner
        return outputs.open_output(
            self.files,
            path,
            store,
            self.id,
            owner,
            update=self.update,
            writer=self.writer,
            is_intermediate=path.startswith(f"{self._work}/"),
        )

    def published(self, parts: Iterable[Part]) -> list[Part]:
        """Return the tasks' parts as they are published, with rewritten parts substituted.

        When the job adds to a table, empty parts are left out and names include the run's tag.
        """
        if self.update:
            tag = tag_for(self.update)
            parts = (replace(part, name=tagged(part.name, tag)) for part in parts if part.records)
            parts = (respelled(part, self.spellings) for part in parts)
        return [self.rewritten.get(part.name, part) for part in parts]

    def output_parts(self) -> list[Part]:
        """Return the parts of the main and named outputs, or [] before the last subjob starts."""
        if not self.last.is_scheduled:
            return []
        named = (part for step in self._steps if step.result for part in step.result.named_parts)
        return self.published((*self.last.parts(), *named))

    def output_names(self) -> list[str]:
        """Return the file names of the main output, in partition order."""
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
    """Return the folder for a step's intermediate files, inside the run's folder `work`."""
    return f"{work}/step-{step + 1}"


def digests_of(parts: Sequence[Part], merged: str) -> dict[str, bytes]:
    """Return the digests of the pickled files that a commit of `parts` creates, by name.

    `merged` is the name of the single file into which the main output is merged, or "".
    """
    by_file: dict[str, list[bytes | None]] = {}
    for part in parts:
        name = merged if merged and outputs.is_main(part.name) else part.name
        by_file.setdefault(name, []).append(part.digests)
    return {
        name: b"".join(filter(None, digests))
        for name, digests in by_file.items()
        if None not in digests
    }
