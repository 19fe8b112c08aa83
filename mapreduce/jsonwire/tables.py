"""The JSON master's tables of jobs, with their folders and tasks, and of workers."""

import posixpath
from collections.abc import Sequence
from dataclasses import dataclass, field
from enum import StrEnum

from mapreduce.engine.scheduling.events import AttemptId
from mapreduce.jsonwire import messages

UNASSIGNED = 0
"""The placeholder for `worker_pid` in a task that is not yet assigned to a worker."""


class WorkerState(StrEnum):
    READY = "ready"
    BUSY = "busy"
    DEAD = "dead"


class Phase(StrEnum):
    """The current phase of a job. `list`, `split` and `copy` are work of the master itself."""

    LIST = "list"
    MAP = "map"
    GROUP = "group"
    SPLIT = "split"
    REDUCE = "reduce"
    COPY = "copy"


@dataclass
class Job:
    """The state of one job in the JSON master. Job ids count from 0.

    All paths are relative to the folder in which the master and the workers run.
    """

    id: int
    request: messages.NewMasterJob
    began: float = 0.0
    phase: Phase = Phase.LIST
    tasks: Sequence[messages.Task] = ()
    """The tasks of the current phase."""
    missing: list[str] = field(default_factory=list)
    """Files that a worker has reported as finished but not written."""

    @property
    def outputs(self) -> list[str]:
        return [output for task in self.tasks for output in task.outputs]

    @property
    def name(self) -> str:
        return f"job-{self.id}"

    @property
    def folder(self) -> str:
        return f"var/{self.name}"

    @property
    def mapper_output(self) -> str:
        return f"{self.folder}/mapper-output"

    @property
    def grouper_output(self) -> str:
        return f"{self.folder}/grouper-output"

    @property
    def reducer_output(self) -> str:
        return f"{self.folder}/reducer-output"

    @property
    def groups(self) -> list[str]:
        """The input files of the reducers. All lines of a key are in one file."""
        return [f"{self.grouper_output}/input_{i}" for i in range(self.request.num_reducers)]

    def map_tasks(self, input_files: list[str]) -> list[messages.NewWorkerJob]:
        """Return one task for each requested mapper. Some tasks may have no input files."""
        files = distribute(input_files, self.request.num_mappers)
        return _tasks(files, self.request.mapper_executable, self.mapper_output)

    def sort_tasks(self, mapped_files: list[str], workers: int) -> list[messages.NewSortJob]:
        """Return one sort task for each worker, but no more tasks than there are files."""
        return [
            messages.NewSortJob(
                input_files=files,
                output_file=f"{self.grouper_output}/sorted_{i}",
                worker_pid=UNASSIGNED,
            )
            for i, files in enumerate(distribute(mapped_files, min(workers, len(mapped_files))))
        ]

    def reduce_tasks(self) -> list[messages.NewWorkerJob]:
        files = [[group] for group in self.groups]
        return _tasks(files, self.request.reducer_executable, self.reducer_output)


def _tasks(files: list[list[str]], executable: str, output: str) -> list[messages.NewWorkerJob]:
    return [messages.NewWorkerJob(inputs, executable, output, UNASSIGNED) for inputs in files]


def distribute(files: list[str], count: int) -> list[list[str]]:
    """Distribute files round-robin to `count` lists, whose lengths differ by at most one.

    >>> distribute(["a", "b", "c", "d", "e"], 4)
    [['a', 'e'], ['b'], ['c'], ['d']]
    """
    return [files[index::count] for index in range(count)]


@dataclass
class KnownWorker:
    """The master's record of a registered worker, which is kept even after the worker dies."""

    pid: int
    host: str
    port: int
    tasks: dict[AttemptId, messages.Task] = field(default_factory=dict)
    dead: bool = False
    unreachable: bool = False
    """Whether messages can't reach the worker, which then counts as dead despite any heartbeats."""

    @property
    def state(self) -> WorkerState:
        if self.dead:
            return WorkerState.DEAD
        return WorkerState.BUSY if self.tasks else WorkerState.READY

    def finished_attempt(self, status: messages.Status) -> AttemptId | None:
        """Return this worker's attempt that `status` reports as finished, or None."""
        if status.status != messages.FINISHED:
            return None
        for attempt, task in self.tasks.items():
            if _same_files(status.outputs, task.outputs):
                return attempt
        return None

    def __str__(self) -> str:
        return f"worker {self.pid} at {self.host}:{self.port}"


def _same_files(reported: list[str], expected: list[str]) -> bool:
    """Return whether both lists name the same files, even if a worker reports absolute paths.

    >>> _same_files(["/me/var/job-0//b", "/me/var/job-0/a"], ["var/job-0/b", "var/job-0/a"])
    True
    >>> _same_files(["var/job-0/a"], ["var/job-1/a"])
    False
    """
    pairs = zip(
        sorted(map(posixpath.normpath, reported)), sorted(map(posixpath.normpath, expected))
    )
    return len(reported) == len(expected) and all(r == e or r.endswith(f"/{e}") for r, e in pairs)
