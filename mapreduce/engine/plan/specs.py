"""Specifications of jobs and tasks, and the results of tasks: plain data sent between processes.

All of it can be encoded as msgpack or JSON. Nothing here holds a class, a function or a pickle.
"""

from collections.abc import Sequence
from typing import Literal, TypeGuard

import msgspec

from mapreduce.api.sightings import Sighting
from mapreduce.data.inputs import InputSpec, Split
from mapreduce.data.locations import KEYS
from mapreduce.data.outputs import Part
from mapreduce.data.slices import Slice
from mapreduce.engine.plan.notes import Note
from mapreduce.engine.plan.options import JobOptions, LineOptions, StepOptions
from mapreduce.engine.scheduling.events import AttemptId
from mapreduce.engine.scheduling.resources import Resources
from mapreduce.engine.shuffle.map_output import MapOutput
from mapreduce.engine.shuffle.pieces import Piece, with_updates

INTERMEDIATE_FORMAT = "pickle"
"""The file format of the data between two steps."""
ITEMS_FILE = ".items-"
"""How the names of the side files with `Items` begin."""
CODE_FILE = ".mapreduce-code"
"""The name of the side file with a large pickle of the job's code."""
OUR_FILES = ITEMS_FILE, CODE_FILE


class Compared(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """The program's values in the modules that tasks import: see
    `mapreduce.features.own_modules`."""

    checksums: dict[str, int] = {}
    """By the place of each variable."""
    assigned: tuple[str, ...] = ()
    """The places that tasks may change. They are compared only before the first task."""
    locations: dict[str, tuple[str, ...]] = {}
    """The paths in the program of those top-level modules among them that are sent as files."""
    modules: tuple[str, ...] = ()
    """The names of the modules that the job's code reaches."""


class Code(msgspec.Struct, frozen=True, kw_only=True):
    """The kind of the user's code. The code itself is stored at `store_keys.code(run)`.

    "source": the text of a Python file. It is loaded as a module, and the names in the job's steps,
    or the name of a whole job, are looked up in it.
    "pickle": a cloudpickle from a running program. The names in the steps are only for people.
    "executables": the names in the steps are commands, and no code is stored.
    """

    kind: Literal["source", "pickle", "executables"] = "source"
    lines: LineOptions = LineOptions()
    filename: str = "job.py"
    """The user's name of the source file, for tracebacks and messages."""
    job: str | None = None
    """The name of a `Job` or a `Dataset` in the source, or of a function that returns one."""
    pipeline: dict[str, str | list[int | None]] = {}
    """The arguments of `Dataset.to_job`. With the same ones, tasks get the same steps."""
    mappers: tuple[str, ...] = ()
    """The mappers of single inputs. `InputSpec.mapper` is an index into them, from 1."""
    libraries: tuple[str, ...] = ()
    """The modules that its processes may find imported: see
    `mapreduce.engine.usercode.preloading`."""
    compared: Compared = Compared()
    log_levels: dict[str, int] = {}
    """Those of the program's loggers: see `mapreduce.engine.usercode.shipping.log_levels`."""
    import_sites: tuple[str, ...] = ()
    """The imports that started the job: see `mapreduce.engine.usercode.shipping.recursion`."""


class Read(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """One input of a step: the output of the step with the index `step`, or if that is None the
    files `JobSpec.inputs[input]`."""

    step: int | None = None
    input: int = 0
    mapper: int = 0
    """For the output of a step, what `InputSpec.mapper` is for files."""


class StageHints(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """What only the program knows of the map or reduce tasks of a step. It changes no result: see
    `mapreduce.features.diagnostics.idle_slots`."""

    is_chosen: bool = False
    """True if the user has chosen their number, or limits their calls with `concurrency`."""
    calls: tuple[str, ...] = ()
    """Their operations that would take `per_task`, such as "map(transcribe)"."""
    calls_on_many: tuple[str, ...] = ()
    """Those of them that get many items even of one record, as after `flat_map`."""
    ungroups: bool = False
    """True for reduce tasks in which each value is an item, and not each key."""


class StepSpec(StepOptions, frozen=True, kw_only=True):
    """One step of a job: its options, and what it reads."""

    reads: tuple[Read, ...] | None = None
    """None: the step before; for the first step, all inputs of the job."""
    broadcast: tuple[int, ...] = ()
    """The indexes of the steps whose whole output each of its tasks can read."""
    portion_records: int = 0
    """If not 0, each task writes *portions*: files of so many records, and a shorter last one. A
    step that reads them has a task for each."""
    map_hints: StageHints = StageHints()
    reduce_hints: StageHints = StageHints()

    @property
    def request(self) -> Resources:
        return Resources(self.cpus, self.memory, self.gpus)

    def label(self, index: int) -> str:
        """The step for messages, if it has that index in its job.

        >>> StepSpec(mapper="Words", reducer="Sum").label(0), StepSpec().label(1)
        ('step 1 (Words, Sum)', 'step 2')
        """
        names = ", ".join(filter(None, (self.mapper, self.reducer)))
        return f"step {index + 1} ({names})" if names else f"step {index + 1}"


class SideFile(msgspec.Struct, frozen=True, kw_only=True):
    """A file or a zipped module that is sent with the job. `path` is in the store if the job's
    inputs are, else in the local file system."""

    name: str
    path: str
    executable: bool = False
    code_only: bool = False
    """For a package that is not zipped yet: send only its code, no other files in its folder."""
    digest: str = ""
    """In the store: the SHA-256 of the file that was sent. All users can write there."""
    content: bytes | None = None
    """For a file that exists only in memory yet: see
    `mapreduce.engine.usercode.shipping.modules`."""


class Dependency(msgspec.Struct, frozen=True):
    """One entry of `depends_on`: see `mapreduce.features.reuse.code.dependencies`."""

    name: str
    version: str
    """As the program has seen it that has created the job."""
    path: str = ""


class Caller(msgspec.Struct, frozen=True):
    """The program that runs a job under `mapreduce cluster`. All servers share its disk."""

    folder: str
    """Its current folder."""
    inheritance: str
    """The path of a private file with its `Inheritance`, as variables may be secrets."""
    began_ns: int
    """When it began the job."""
    keeps_cache: bool = True
    """False if the cache for reuse ends with the cluster."""


class JobSpec(JobOptions, frozen=True, kw_only=True):
    """A complete job description, as given by the user: its options, and the following."""

    name: str
    inputs: tuple[InputSpec, ...]
    """All files that its steps read."""
    output: str
    code: Code = Code()
    steps: tuple[StepSpec, ...] = (StepSpec(),)
    files: tuple[SideFile, ...] = ()
    modules: tuple[SideFile, ...] = ()
    env: dict[str, str] = msgspec.field(default_factory=dict)
    """Environment variables of its tasks. Never show or store them:
    `mapreduce.features.environments.variables`."""
    requirements: str = ""
    """The libraries that workers install for it: see
    `mapreduce.features.environments.requirements`."""
    depends_on: tuple[Dependency, ...] = ()
    python: str = ""
    """The version of Python that pickled the code, such as "3.11"."""
    owner: str = ""
    """Who created the job, by the name of their key; "" if there was none. The master sets it."""
    series: str = ""
    """For a job with a generated name: that of its `Job`. Reuse compares the runs of a series."""
    arguments: bytes = b""
    """The arguments of the command that created the job: see `dynamo.cli.jobs.job_creation`."""
    submission: str = ""
    """A random text of the client. A call that creates a job can be repeated with the same one."""
    is_attached: bool = False
    """True if only the program that submits the job can read its result: see
    `mapreduce.cluster.master.abandoned`."""
    accepts_inline_output: bool = False
    """True if that program needs no folder: see `mapreduce.cluster.inline_output`."""
    caller: Caller | None = None

    def writes_portions(self, step: int | None) -> bool:
        """`step` is the writer of an input: an index, or None for the user's files."""
        return step is not None and self.steps[step].portion_records > 0

    def has_backups(self, step: StepSpec) -> bool:
        """True if slow tasks of a step get a second attempt. Async mappers usually call other
        systems, which would get these calls twice."""
        return not step.concurrency if self.backups is None else self.backups

    @property
    def updates_table(self) -> bool:
        """True if files of earlier jobs may stay next to its own
        (`mapreduce.engine.runs.tables`)."""
        return self.append or self.overwrite_partitions

    @property
    def changes_output(self) -> bool:
        """True if its folder may have the output of any earlier job."""
        return (self.overwrite or self.updates_table) and not self.output.startswith(KEYS)

    @property
    def limits_tasks(self) -> bool:
        """True if a task fails when it takes too long or too much memory. Then tasks don't grow
        with the input."""
        return bool(self.time_limit_s or self.memory_limit_bytes)

    @property
    def attempts_outlive_processes(self) -> bool:
        """True if an attempt can succeed although a process that ran it has died, and has perhaps
        left data behind. The search for bad records continues in a new process."""
        return bool(self.skip_bad_records)

    @property
    def reuses(self) -> bool:
        """True if any of its options asks for reuse."""
        return self.reuse or self.reuse_despite_changes or self.reuse_check

    @property
    def pipeline_options(self) -> dict[str, bool]:
        """Those that a `Dataset` in a job file must know, and that may differ from run to run."""
        return {"reuse": self.reuses}


class SubjobSpec(msgspec.Struct, frozen=True, kw_only=True, tag=True):
    """What all attempts of a subjob need to know. A worker receives it once, before the first."""

    name: str
    """The same as `TaskId.job` of its tasks."""
    spec: JobSpec
    run: str
    """The unique name of the run, used in store keys such as `store_keys.code(run)`."""
    update: str = ""
    writer: str = ""
    """For these two see `Output`."""
    code: bytes | None = None
    """The code of the run, unless it is large: then tasks read it from the store."""
    step: int = 0
    """The index of the step, from 0."""
    inputs: tuple[InputSpec, ...] = ()
    """All that the step reads. The input of a slice is an index into them."""
    input_steps: tuple[int | None, ...] = ()
    """For each of `inputs` the step that wrote it; None for the user's files."""
    sampling: bool = False
    """True: only compute the split points between the partitions of a total order."""
    output: str = ""
    output_format: str = ""
    attached_bytes: int = 0
    """If all pieces of a map task together have at most this size, its result has them."""
    uncompressed_bytes: int = 0
    """On one machine, each map task stores so much of its pieces without compression."""
    first_slice: Slice | None = None
    """The beginning of the step's input. A Parquet output can take its column types from there."""
    compares_libraries: bool = False
    """True if the workers have not all installed the same:
    `mapreduce.features.environments.library_versions`."""
    partitions: int = 0
    """See `Layout.partitions`."""
    broadcast: tuple[tuple[str, dict[str, bytes]], ...] = ()
    """For each of `StepSpec.broadcast` its folder, and if that is a URL its files' digests."""
    salts: bytes = b""
    """See `Layout.salts`."""

    @property
    def reducers(self) -> int:
        """The number of reduce tasks of the step."""
        wanted = self.step_spec.reducers
        return self.partitions if wanted == "auto" else wanted

    @property
    def step_spec(self) -> StepSpec:
        return self.spec.steps[self.step]

    @property
    def is_last_step(self) -> bool:
        return self.step == len(self.spec.steps) - 1


class MapOutputUpdate(msgspec.Struct, frozen=True, kw_only=True, tag=True):
    """Further pieces for a reduce attempt that started before all maps were done."""

    attempt: AttemptId
    pieces: tuple[Piece, ...] = ()
    maps_left: int = 0
    """How many maps have not finished yet."""
    after_maps: int = 0
    """How many finished maps the attempt must know already; 0: this update lists all of them."""
    known_maps: int = 0
    """How many finished maps the attempt knows after this update."""


class Task(msgspec.Struct, frozen=True, kw_only=True, tag=True, omit_defaults=True):
    """One attempt, as assigned to a worker. Each kind is a subclass, whose name is its tag."""

    attempt: AttemptId
    failures: int = 0
    """How often the task has failed before."""

    @property
    def share_name(self) -> str:
        """See `Context.split`."""
        return f"{self.attempt.task.kind} {self.attempt.task.index}"


class MapTask(Task, frozen=True, kw_only=True):
    """Map the records of a split."""

    split: Split
    limit: int | None = None
    """The number of records to map, for a test run; None: all."""
    digests: dict[str, bytes] = {}
    """Those of the split's files, by path, if they are data between steps at a URL."""

    @property
    def share_name(self) -> str:
        """The number of a map task changes when a file is added before it."""
        return f"map {self.split.name or self.attempt.task.index}"


class ReduceTask(Task, frozen=True, kw_only=True):
    """Reduce the pieces of a partition."""

    pieces: tuple[Piece, ...] = ()
    maps_left: int = 0
    """How many maps have not finished yet. Their pieces follow in a `MapOutputUpdate`."""
    known_maps: int = 0
    """How many finished maps `pieces` covers, counted as in `MapOutputUpdate`."""

    def with_update(self, update: MapOutputUpdate) -> "ReduceTask":
        """A copy that includes the pieces of `update`, which may replace earlier ones."""
        pieces = with_updates(self.pieces, update.pieces)
        return msgspec.structs.replace(
            self, pieces=pieces, maps_left=update.maps_left, known_maps=update.known_maps
        )


class RewriteTask(Task, frozen=True, kw_only=True):
    """Write a part of the job's output again, with the `schema` of all (`engine.runs.schemas`)."""

    part: Part
    schema: str


TaskSpec = MapTask | ReduceTask
"""The tasks of steps. Features add theirs in `mapreduce.executor.messages`."""


def slices_of(task: Task) -> Sequence[Slice]:
    """What a task reads of input files."""
    return task.split.slices if isinstance(task, MapTask) else ()


def is_early(task: Task) -> TypeGuard[ReduceTask]:
    """True for a reduce task that still waits for maps."""
    return isinstance(task, ReduceTask) and task.maps_left > 0


class IsolationCost(msgspec.Struct, frozen=True):
    """The time before a task that went into checking some objects of the job's code for changes, or
    into loading the code again because of them. It is not part of the task's `seconds`."""

    seconds: float
    names: tuple[str, ...]
    was_reloaded: bool = False


class TaskResult(msgspec.Struct, frozen=True, kw_only=True):
    """What a successful attempt has stored.

    A map task of a step with reducers has pieces, at most one for each partition and sorted run. A
    reduce task, and a map task of a step without reducers, has a part of the output. Both may have
    parts of named outputs. Features add fields in a subclass, which the engine carries unread
    (`mapreduce.features.outcomes`).
    """

    pieces: MapOutput | tuple[Piece, ...] = ()
    """Single pieces, as tasks make them and older journals have them, become a `MapOutput`."""
    parts: tuple[Part, ...] = ()
    counters: dict[str, int] = {}
    seconds: float = 0.0
    waited_seconds: float = 0.0
    """The part of `seconds` in which an early reduce has waited for maps."""
    notes: tuple[Note, ...] = ()
    is_async: bool = False
    """True if its mapper was async. Only tasks see that of a mapper that a function returns."""
    sightings: dict[str, Sighting] = {}

    def __post_init__(self) -> None:
        msgspec.structs.force_setattr(self, "pieces", self.map_output if self.pieces else ())

    @property
    def map_output(self) -> MapOutput:
        return self.pieces if isinstance(self.pieces, MapOutput) else MapOutput.of(self.pieces)

    @property
    def busy_seconds(self) -> float:
        return self.seconds - self.waited_seconds
