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


AnyTask = MapTask | ReduceTask | SelectedTask | InstallTask | FingerprintTask | LookTask
"""The tasks of the engine, and those of the features. `handlers` has what each kind does."""
Message = SubjobSpec | AnyTask | MapOutputUpdate
"""All later messages."""
