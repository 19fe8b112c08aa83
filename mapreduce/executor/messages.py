"""What an executor sends to a child process."""

import msgspec

from mapreduce.data.inputs import Files
from mapreduce.engine.plan.notes import Note
from mapreduce.engine.plan.specs import (
    MapOutputUpdate,
    MapTask,
    ReduceTask,
    RewriteTask,
    SubjobSpec,
)
from mapreduce.engine.processes.worker_limits import WorkerLimits
from mapreduce.features.environments.requirements import InstallTask
from mapreduce.features.reuse.code.messages import FingerprintTask, LookTask
from mapreduce.features.skipping.selection import SelectedTask

IDLE_EXIT = 75
"""The exit code of a child that has waited in vain for another run."""


class ChildConfig(msgspec.Struct, frozen=True):
    """The first message. `open_store` is a pickled function."""

    open_store: bytes
    files: Files
    place: str
    """The name of the machine or worker in error messages."""
    allowance: WorkerLimits = WorkerLimits()
    may_rest: bool = False
    """True if it may keep results of `per_process` for later runs."""


class Rest(msgspec.Struct, frozen=True, tag=True):
    """The run has ended. The child answers `Rested`, and exits if no `Resume` comes in time."""

    idle_s: float


class Resume(msgspec.Struct, frozen=True, tag=True):
    """Another run begins. The child repeats its `Rested`, to show that it still waits."""

    config: ChildConfig


class KeptFunction(msgspec.Struct, frozen=True):
    """A function with `per_process(keep=True)`."""

    name: str
    package: str = ""
    """The package that has both defined and decorated it, if any."""


class Rested(msgspec.Struct, frozen=True):
    """The child has dropped the code of its run."""

    kept: frozenset[KeptFunction] = frozenset()
    """The functions whose results it has. Without any it exits."""
    memory_bytes: int = 0
    advice: tuple[Note, ...] = ()


AnyTask = (
    MapTask | ReduceTask | RewriteTask | SelectedTask | InstallTask | FingerprintTask | LookTask
)
"""The tasks of the engine, and those of the features. `handlers` has what each kind does."""
Message = SubjobSpec | AnyTask | MapOutputUpdate | Rest | Resume
"""All later messages."""
