"""The messages between an executor and its child processes."""

import pickle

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
from mapreduce.engine.usercode.kept import KeptFunction
from mapreduce.features.environments.requirements import InstallTask
from mapreduce.features.reuse.messages import FingerprintTask, LookTask
from mapreduce.features.skipping.selection import SelectedTask

IDLE_EXIT = 75
"""The exit code of an idle child that timed out while waiting for another run."""


class ChildConfig(msgspec.Struct, frozen=True):
    """The first message to a new child process. `open_store` is a pickled function."""

    open_store: bytes
    files: Files
    place: str
    """The name of the machine or worker in error messages."""
    allowance: WorkerLimits = WorkerLimits()
    may_rest: bool = False
    """Whether the child may stay alive after the run, to keep its `per_process` results."""
    reserve: bytes = pickle.dumps(None)
    """A pickled `Reserve` for rate limits, if a program's tasks may be on several machines."""


class Rest(msgspec.Struct, frozen=True, tag=True):
    """Tells a child that its run has ended.

    The child answers `Rested`, and exits if no `Resume` arrives within `idle_s`.
    """

    idle_s: float


class Resume(msgspec.Struct, frozen=True, tag=True):
    """Tells an idle child that a new run begins. It repeats `Rested` to show that it is alive."""

    config: ChildConfig


class Rested(msgspec.Struct, frozen=True):
    """A child's confirmation that it has unloaded the code of its last run."""

    kept: frozenset[KeptFunction] = frozenset()
    """The functions whose results the child keeps. The child exits if there are none."""
    memory_bytes: int = 0
    advice: tuple[Note, ...] = ()


AnyTask = (
    MapTask | ReduceTask | RewriteTask | SelectedTask | InstallTask | FingerprintTask | LookTask
)
"""Every kind of task that a child can run. `handlers` contains the function for each."""
Message = SubjobSpec | AnyTask | MapOutputUpdate | Rest | Resume
"""Any message that the executor sends to a child after `ChildConfig`."""
