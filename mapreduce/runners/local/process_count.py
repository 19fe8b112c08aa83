"""Determines the number of processes of a local run.

The default is limited by the available memory, because a container often sees all CPUs of its
host, but may use only a small part of the memory.

A cgroup's `memory.high` (systemd's `MemoryHigh`) lowers this number too, but a step may still
reserve more memory than that.
"""

import contextlib

from dynamo.sizes import in_mib
from mapreduce.api.option_values import as_count
from mapreduce.engine.plan.options import MIB
from mapreduce.engine.plan.specs import JobSpec
from mapreduce.errors import JobError

PROCESS_BYTES = 64 * MIB
"""The memory that a task's process is assumed to need besides its data."""
BATCH_BYTES = 64 * MIB
"""The data that a task is assumed to hold if it has no shuffle buffer."""


def requested(processes: object) -> int:
    """Validate the user's `processes`, and return it as a plain int, or 0 for the default."""
    if not processes:
        return 0
    with contextlib.suppress(JobError):
        return as_count("processes", processes, 1)
    raise JobError(
        f"processes must be a positive integer, not {processes!r}; "
        "omit it to use one process for each CPU"
    )


def bytes_per_process(spec: JobSpec) -> int:
    """Estimate the memory of one process. Only a job with reducers has shuffle buffers."""
    has_shuffle = any(step.reducers for step in spec.steps)
    return PROCESS_BYTES + (spec.memory_bytes if has_shuffle else BATCH_BYTES)


def default(spec: JobSpec, cpus: int, memory_bytes: int) -> int:
    """Return one process for each CPU, or as many as fit into the memory."""
    return max(1, min(cpus, memory_bytes // bytes_per_process(spec)))


def warning(spec: JobSpec, cpus: int, memory_bytes: int) -> str:
    """Explain why the default is lower than the number of CPUs."""
    return (
        f"using {default(spec, cpus, memory_bytes)} of {cpus} processes, because this program may "
        f"use {in_mib(memory_bytes)} of memory and each process may need "
        f"{in_mib(bytes_per_process(spec))}; to choose the number, give processes= (--processes)"
    )
