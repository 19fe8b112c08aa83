"""The context of one attempt at a task."""

from collections import Counter
from collections.abc import Callable
from pathlib import Path
from typing import NamedTuple

from dynamo.store import Store
from mapreduce.api import Context, Step
from mapreduce.data.inputs import Files, InputSpec
from mapreduce.data.ordering import Ordering
from mapreduce.data.pieces import Piece
from mapreduce.data.shuffle import ReduceProgress
from mapreduce.jobs.specs import MapOutputUpdate, SubjobSpec, TaskSpec
from mapreduce.tasks.attempt_output import AttemptOutput
from mapreduce.tasks.record_selection import Selection
from mapreduce.usercode.shipping.loading import Program
from mapreduce.usercode.shipping.sidefiles import SideFiles


class AttemptEnvironment(NamedTuple):
    """The stores and local files of a task.

    `store` has the inputs and outputs, if these are in a store. `pieces` has pieces and split
    points. `files` says whether plain paths are local or in the store. `scratch` is a folder for
    temporary files.
    """

    store: Store
    pieces: Store
    files: Files
    scratch: Path
    side_files: SideFiles
    next_update: Callable[[], MapOutputUpdate] | None = None
    """Blocks until the next map output update for an early reduce arrives, and returns it."""
    folder: str = ""
    """Local inputs and outputs are relative to this folder, as user code may call `chdir`."""


class AttemptContext(NamedTuple):
    """Everything that the functions of one attempt share."""

    subjob: SubjobSpec
    task_spec: TaskSpec
    program: Program
    environment: AttemptEnvironment
    context: Context
    counters: Counter[str]
    output: AttemptOutput
    selection: Selection
    fetched: list[Piece]
    """The pieces of a reduce task, once it has all."""
    progress: ReduceProgress

    @property
    def step(self) -> Step:
        return self.program.steps[self.subjob.step]

    @property
    def input(self) -> InputSpec:
        """The input that a map task reads a split of."""
        return self.subjob.inputs[self._input_index]

    @property
    def input_step(self) -> int | None:
        """The step that has written `input`; None for the user's files."""
        return self.subjob.input_steps[self._input_index]

    @property
    def _input_index(self) -> int:
        """An empty split counts as one of the first input."""
        split = self.task_spec.split
        return split.slices[0].input if split and split.slices else 0

    def input_records(self) -> int:
        """The records that a map task has read so far, or the pairs that a reduce task has got."""
        return self.counters["map_input_records"] + self.counters["reduce_input_records"]

    @property
    def ordering(self) -> Ordering:
        step = self.step
        sort_values = False if self.subjob.sampling else step.sort_values  # samples have only keys
        return Ordering(step.sort_key, step.descending, step.group_key, sort_values)
