"""A subjob: the part of a run that the scheduler sees as one job, and the specs of its tasks.

A subjob is a step, or the sampling before a step with a total order: a small MapReduce whose one
reducer stores the split points of the partitions.
"""

import hashlib
from collections import Counter
from collections.abc import Callable, Iterable, Sequence
from typing import Any, Generic, NamedTuple, Protocol, TypeVar

import msgspec

from mapreduce.columns.sightings import Sighting, merge_all
from mapreduce.data.inputs import Split
from mapreduce.data.outputs import Part, is_main
from mapreduce.engine.plan import store_keys
from mapreduce.engine.plan.call_counters import CALL_COUNTERS
from mapreduce.engine.plan.notes import Note
from mapreduce.engine.plan.specs import MapOutputUpdate, MapTask, ReduceTask, TaskResult, TaskSpec
from mapreduce.engine.runs.counters import TotalCounters, locality_counters
from mapreduce.engine.runs.map_updates import MapOutputUpdates
from mapreduce.engine.scheduling.events import AttemptId, TaskId
from mapreduce.engine.scheduling.status import JobStatus, TaskStatus
from mapreduce.engine.shuffle import map_output

Result = TypeVar("Result", bound=TaskResult)


class TaskTables(Protocol):
    """The read-only view of the scheduler that a run needs: task statuses and results."""

    def status(self, job: str) -> JobStatus: ...

    def tasks(self, job: str) -> list[TaskStatus]: ...

    def map_results(self, job: str) -> list[Any]: ...

    def results(self, job: str) -> list[Any]: ...


class TaskLayout(msgspec.Struct, frozen=True):
    """The tasks of a subjob: a split for each map, and for each reduce the node of its pieces."""

    splits: Sequence[Split] = ()
    reduce_nodes: tuple[tuple[str, ...], ...] = ()
    partitions: int = 0
    """The number of reducers of the step, as decided when it, or its sampling, was planned."""
    salts: bytes = b""
    """One byte per reducer, which selects the nodes for its pieces. Empty without a cluster."""
    ring_shares: dict[str, float] = {}
    """The result of `home_nodes.ring_shares` when the subjob was planned."""


class SubjobResult(msgspec.Struct, frozen=True, kw_only=True):
    """What the rest of a run needs to know about a subjob whose output is published.

    The run's `Reporter` adds fields in a subclass, which the engine passes on without reading.
    """

    counters: dict[str, int] = {}
    named_parts: tuple[Part, ...] = ()
    """The parts of named outputs, which are published with the job's output."""
    sizes: dict[str, int] = {}
    """The size in bytes of each file written for later steps, by file name."""
    partitions: int = 0
    """The step's number of reducers, as decided during planning."""
    versions: dict[str, str] = {}
    """A content digest of each file written for later steps, by file name."""
    sightings: dict[str, Sighting] = {}


class WholeSubjob(NamedTuple, Generic[Result]):
    """The results of all tasks of a subjob, supplied by hooks so that no task has to run.

    The results contain no pieces. They contain main output parts only if those will be read.
    """

    maps: tuple[Result, ...]
    reduces: tuple[Result, ...]
    partitions: int = 0
    """The step's number of reducers, as decided during planning."""

    @property
    def layout(self) -> TaskLayout:
        """A layout with the right numbers of tasks, which have nothing to read."""
        return TaskLayout([Split(())] * len(self.maps), ((),) * len(self.reduces), self.partitions)

    def by_task(self, subjob: str) -> dict[TaskId, Result]:
        maps = (TaskId(subjob, "map", index) for index in range(len(self.maps)))
        reduces = (TaskId(subjob, "reduce", index) for index in range(len(self.reduces)))
        return dict(zip(maps, self.maps)) | dict(zip(reduces, self.reduces))


class Subjob:
    """One subjob of a run. `step` counts from 0. `needs` are the subjobs that must finish first."""

    def __init__(
        self,
        run: str,
        tables: TaskTables,
        step: int,
        needs: Sequence["Subjob"],
        *,
        sampling: bool = False,
    ) -> None:
        self.name = store_keys.subjob(run, step, sampling)
        self.step = step
        self.sampling = sampling
        self.needs = needs
        self.layout = TaskLayout()
        self.is_begun = False
        """True once the subjob's planning has started, or it was loaded in a takeover."""
        self.is_scheduled = False
        """True once this leader's scheduler has been told to run the subjob."""
        self.has_ended = False
        """True once the scheduler has ended the subjob, successfully or not."""
        self.result: SubjobResult | None = None
        """Set once later subjobs may read this subjob's output. Always None for the last subjob."""
        self.has_pieces = self.has_files = True
        """False once this leader starts deleting the pieces or intermediate files, respectively."""
        self.digests: dict[str, bytes] = {}
        """The digests of the pickled files that this leader has published, by name."""
        self.places: dict[str, str] = {}
        """If later steps read the parts in place, their paths in the step's folder, by name."""
        self.parts_won = 0
        """An upper bound on `len(self.parts())`, which is slower to compute."""
        self.hook_notes: Callable[[Subjob], Iterable[Note]] = lambda subjob: ()
        """A callback that returns the hooks' notes for the user about this subjob."""
        self.updates = MapOutputUpdates()
        self._tables = tables
        self._final_status: JobStatus | None = None
        self._counters = TotalCounters()

    def __repr__(self) -> str:
        return self.name

    @property
    def reducers(self) -> int:
        """The number of its reduce tasks, once it is planned."""
        return len(self.layout.reduce_nodes)

    @property
    def is_running(self) -> bool:
        return self.is_scheduled and not self.has_ended

    # Tasks ---------------------------------------------------------------------------------------

    def task_spec(self, attempt: AttemptId, failures: int = 0) -> TaskSpec:
        """Return an attempt's spec. `failures` is the number of earlier failures of its task."""
        index = attempt.task.index
        if attempt.task.kind == "map":
            return MapTask(attempt=attempt, failures=failures, split=self.layout.splits[index])
        results = self.map_results()
        return ReduceTask(
            attempt=attempt,
            failures=failures,
            pieces=map_output.for_reducer((result.map_output for result in results), index),
            maps_left=len(self.layout.splits) - len(results),
            known_maps=self.updates.won,
        )

    def on_map_won(self, result: TaskResult) -> None:
        """Note a finished map. Running reduces get its pieces with the next updates."""
        self.updates.map_finished(result)

    def take_due_updates(self) -> list[tuple[str, MapOutputUpdate]]:
        """Return the (worker, update) pairs that tell running reduces of newly finished maps."""
        if not self.updates:
            return []
        results = self.map_results()
        return self.updates.due(results, len(self.layout.splits) - len(results))

    # Results -------------------------------------------------------------------------------------

    def status(self) -> JobStatus:
        return self._final_status or self._tables.status(self.name)

    def tasks(self) -> list[TaskStatus]:
        return self._tables.tasks(self.name)

    def map_results(self) -> list[TaskResult]:
        return self._tables.map_results(self.name)

    def results(self) -> list[Any]:
        """Return the results of the winning attempts: the maps, then the reduces."""
        return self._tables.results(self.name)

    def parts(self) -> list[Part]:
        """Return the parts that the winning attempts wrote, including named outputs."""
        return [part for result in self.results() for part in result.parts]

    def counters(self) -> Counter[str]:
        """Return the summed counters of the winning attempts; for a sampling, only its calls."""
        if self.result:
            return Counter(self.result.counters)
        if not self.is_scheduled:
            return Counter()
        counters = self._counters.of(self.results())
        if self.sampling:
            return +Counter({name: counters[name] for name in CALL_COUNTERS})
        counters.update(locality_counters(self.status()))
        return counters

    def sightings(self) -> dict[str, Sighting]:
        """Return the merged reports on whether tasks saw the fields and results the job expects."""
        if self.result:
            return self.result.sightings
        results = self.results() if self.is_scheduled and not self.sampling else ()
        return merge_all(result.sightings for result in results)

    def as_result(self) -> SubjobResult:
        """Build the `SubjobResult`. The subjob must have succeeded."""
        parts = [] if self.sampling else self.parts()
        return SubjobResult(
            counters=dict(self.counters()),
            named_parts=tuple(part for part in parts if not is_main(part.name)),
            sizes={part.name: part.size_bytes for part in parts if is_main(part.name)},
            partitions=self.layout.partitions,
            sightings=self.sightings(),
            versions={
                part.name: hashlib.sha256(part.digests).hexdigest()[:32]
                for part in parts
                if is_main(part.name) and part.digests is not None
            },
        )

    def finish(self, result: SubjobResult) -> None:
        """Keep only `result` and the status: the scheduler may now forget the tasks."""
        self._final_status = self.status()
        self.result = result
        self.layout = TaskLayout()
        self.updates = MapOutputUpdates()
        self._counters = TotalCounters()
