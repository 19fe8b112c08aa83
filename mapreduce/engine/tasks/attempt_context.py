"""The context of one attempt at a task."""

import time
from collections import Counter
from collections.abc import Callable, Iterable, Iterator, Mapping
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any, NamedTuple

from dynamo.store import Store
from mapreduce.api import Context, Step
from mapreduce.data.formats import Batch
from mapreduce.data.inputs import Files, InputSpec
from mapreduce.data.inputs.reader import Sources
from mapreduce.engine.plan.notes import Note
from mapreduce.engine.plan.specs import MapOutputUpdate, MapTask, SubjobSpec, TaskSpec, slices_of
from mapreduce.engine.shuffle.ordering import Ordering
from mapreduce.engine.shuffle.pieces import Group, Piece
from mapreduce.engine.shuffle.progress import ReduceProgress
from mapreduce.engine.tasks.attempt_output import AttemptOutput
from mapreduce.engine.usercode.shipping.loading import Program
from mapreduce.engine.usercode.shipping.sidefiles import SideFiles


class AttemptEnvironment(NamedTuple):
    """The stores and local files of a task.

    `store` contains the inputs and outputs, if they are in a store. `pieces` is the store for
    pieces and split points. `files` says whether plain paths are local or in the store.
    `scratch` is a folder for temporary files.
    """

    store: Store
    pieces: Store
    files: Files
    scratch: Path
    side_files: SideFiles
    next_update: Callable[[], MapOutputUpdate] | None = None
    """Waits for and returns the next map output update, in a reduce that started early."""
    folder: str = ""
    """Local inputs and outputs are relative to this folder, as user code may call `chdir`."""
    keeps_pieces: bool = False
    """Whether pieces are kept for reuse. They then expire later, and are always compressed."""
    url_variables: Mapping[str, str] = {}
    """The values of the names, such as `${TOKEN}`, in the URLs of inputs."""

    def sources(self) -> Sources:
        return Sources(self.store, self.folder, self.url_variables)


class Selection:
    """Chooses the records that an attempt processes. This base class selects all of them.

    Subclasses in `mapreduce.features.skipping` select fewer, to find and skip bad records.
    """

    is_whole = True
    keeps_output = True
    may_leave_out = False
    """Whether any attempt of this task may skip records.

    If so, every attempt must read whole, unfiltered records, so that a record has the same
    index in all attempts.
    """
    gate_at: Callable[[int], Callable[[Any], bool]] | None = None
    """See `EngineState.gate_at`."""

    @property
    def is_done(self) -> bool:
        """True if no further record will be selected."""
        return False

    def select_records(self, batch: Batch, input: str) -> Iterator[Batch]:
        """Yield the selected records of a batch from the file `input`."""
        yield batch

    def select_groups(self, groups: Iterator[Group]) -> Iterator[Group]:
        """Return the selected groups of a partition."""
        return groups

    def restart(self) -> "Selection":
        """Return the same selection for a second pass over the records."""
        return self


ALL_RECORDS = Selection()


@dataclass(slots=True)
class AttemptContext:
    """Everything that the functions of one attempt share."""

    subjob: SubjobSpec
    task_spec: TaskSpec
    program: Program
    environment: AttemptEnvironment
    context: Context
    output: AttemptOutput
    selection: Selection
    counters: Counter[str] = field(default_factory=Counter)
    waited_s: float = 0.0
    """The time that a reduce task has spent waiting for map tasks to finish."""
    progress: ReduceProgress = field(default_factory=ReduceProgress)
    heavy_keys: Iterable[tuple[Any, float]] = ()
    """Keys of a total order that are too large for one partition, with their share of all pairs."""
    notes: list[Note] = field(default_factory=list)
    fetched_pieces: tuple[Piece, ...] | None = None
    """All pieces of a reduce task, once it has begun to read them."""

    @property
    def map_task(self) -> MapTask:
        assert isinstance(self.task_spec, MapTask)
        return self.task_spec

    def wait_for_update(self) -> MapOutputUpdate:
        """Wait for news of further finished maps, in a reduce task that started early."""
        assert self.environment.next_update is not None
        began = time.perf_counter()
        update = self.environment.next_update()
        self.waited_s += time.perf_counter() - began
        return update

    @property
    def step(self) -> Step:
        return self.program.steps[self.subjob.step]

    @property
    def input(self) -> InputSpec:
        """The input that a map task reads a split of."""
        return self.subjob.inputs[self._input_index]

    @property
    def input_step(self) -> int | None:
        """The index of the step that wrote `input`, or None for the user's own input."""
        return self.subjob.input_steps[self._input_index]

    @property
    def _input_index(self) -> int:
        """The index of the input that the split belongs to, or 0 for an empty split."""
        slices = slices_of(self.task_spec)
        return slices[0].input if slices else 0

    def input_records(self) -> int:
        """Return the records that a map task has read so far, or a reduce task's input pairs."""
        return self.counters["map_input_records"] + self.counters["reduce_input_records"]

    @property
    def ordering(self) -> Ordering:
        step = self.step
        sort_values = False if self.subjob.sampling else step.sort_values  # samples have only keys
        return Ordering(step.sort_key, step.descending, step.group_key, sort_values)
