"""Limits the default number of processes of a local run by the available memory.

A container often sees all CPUs of its host, but may use only a small part of the memory.
"""

from dynamo.sizes import in_mib
from mapreduce.engine.plan.options import MIB
from mapreduce.engine.plan.specs import JobSpec

PROCESS_BYTES = 64 * MIB
"""The memory that a task's process is assumed to need besides its data."""
BATCH_BYTES = 64 * MIB
"""The data that a task is assumed to hold if it has no shuffle buffer."""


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
