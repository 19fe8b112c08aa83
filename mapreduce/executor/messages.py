"""What an executor sends to a child process."""

import msgspec

from mapreduce.data.inputs import Files
from mapreduce.environments.requirements import InstallTask
from mapreduce.jobs.specs import MapOutputUpdate, MapTask, ReduceTask, SubjobSpec
from mapreduce.processes.worker_limits import WorkerLimits
from mapreduce.reuse.prints import FingerprintTask, LookTask
from mapreduce.skipping.selection import SelectedTask


class ChildConfig(msgspec.Struct, frozen=True):
    """The first message. `open_store` is a pickled function."""

    open_store: bytes
    files: Files
    place: str
    """The name of the machine or worker in error messages."""
    allowance: WorkerLimits = WorkerLimits()
    began_ns: int = 0
    """For a process that may get `Rest`: when it was started, by the file system's clock."""


class Rest(msgspec.Struct, frozen=True, tag=True):
    """The run has ended. The child answers `Ready`, and exits if no `Resume` comes in time."""

    idle_s: float
    keeping_idle_s: float
    """The same for a child with kept results."""


class Resume(msgspec.Struct, frozen=True, tag=True):
    """Another run begins. The child answers `Ready`."""

    config: ChildConfig


class Ready(msgspec.Struct, frozen=True):
    """The child can serve another run. If it can't, it exits instead."""

    kept_bytes: int
    """Its memory if it has kept results of `per_process`, else 0."""


AnyTask = MapTask | ReduceTask | SelectedTask | InstallTask | FingerprintTask | LookTask
"""The tasks of the engine, and those of the features. `handlers` has what each kind does."""
Message = SubjobSpec | AnyTask | MapOutputUpdate | Rest | Resume
"""All later messages."""
