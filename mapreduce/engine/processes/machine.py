"""Detects the CPUs, memory and GPUs that this process may use for tasks."""

import itertools
import os
import re
from pathlib import Path

from dynamo.system.resources import (
    allowed_cpus,
    allowed_memory_bytes,
    granted_memory_bytes,
    usable_cpus,
)
from mapreduce.engine.processes.worker_limits import WorkerLimits
from mapreduce.engine.scheduling.resources import Resources

WORKER_MEMORY = "MAPREDUCE_WORKER_MEMORY"
"""The variable with which `mapreduce cluster` tells a worker its share of memory, in bytes."""
VISIBLE_DEVICES = "CUDA_VISIBLE_DEVICES"
_INDEX = re.compile(r"\+?[0-9]+")


def gpu_devices(device_files: Path = Path("/dev")) -> tuple[str, ...]:
    """Return the CUDA IDs of the GPUs in CUDA_VISIBLE_DEVICES, or else of all NVIDIA GPUs.

    GPUs are counted by their device files, so a container sees only its own.
    """
    count = len(list(device_files.glob("nvidia[0-9]*")))
    if VISIBLE_DEVICES in os.environ:
        return _visible(os.environ[VISIBLE_DEVICES], count)
    # Slurm unsets the variable in a job without GPUs, but that job can still see the device
    # files of other jobs' GPUs.
    if _is_in_slurm_job() and os.environ.get("SLURM_GPUS_ON_NODE") != str(count):
        return ()
    return tuple(map(str, range(count)))


def gpu_restriction() -> str:
    """Name what restricts this process's GPUs, for messages. Return "" if nothing does."""
    if VISIBLE_DEVICES in os.environ:
        return VISIBLE_DEVICES
    return "the Slurm job" if _is_in_slurm_job() else ""


def _is_in_slurm_job() -> bool:
    return "SLURM_JOB_ID" in os.environ


def _visible(variable: str, count: int) -> tuple[str, ...]:
    """Parse a value of CUDA_VISIBLE_DEVICES as CUDA does.

    Returns the indexes or UUIDs before the first invalid entry, or nothing if a device is
    listed twice. `count` is the number of device files. If it is 0, as in WSL, every index is
    valid.

    Sources: the CUDA Programming Guide on environment variables, and PyTorch's tests of them.

    >>> _visible("0, 2,-1,1", 4), _visible("1,4,0", 4), _visible("0,1,0", 4)
    (('0', '2'), ('1',), ())
    """
    names = [name.strip() for name in variable.split(",")]
    devices: list[str] = []
    if names[0].startswith(("GPU-", "MIG-")):
        devices += itertools.takewhile(lambda name: name[:4] == names[0][:4], names)
    else:
        for index in map(_INDEX.match, names):  # CUDA ignores what follows the digits
            if index is None or 0 < count <= int(index[0]):
                break
            devices.append(str(int(index[0])))
    return tuple(devices) if len(set(devices)) == len(devices) else ()


def whole(processes: int = 0, memory_bytes: int = 0) -> WorkerLimits:
    """Return worker limits that offer all usable resources, for the local runner.

    If the user asks for more `processes` than there are CPUs, the CPU count is raised to match.
    `memory_bytes`, if given, replaces the memory that the kernel and Slurm allow.
    """
    cpus = max(processes, usable_cpus())
    memory_bytes = memory_bytes or granted_memory_bytes()
    beyond = Resources()
    if _is_in_slurm_job():
        beyond = Resources(max(0, allowed_cpus() - cpus), allowed_memory_bytes() - memory_bytes)
    return WorkerLimits(
        cpus=cpus,
        memory_bytes=memory_bytes,
        beyond=beyond,
        gpu_devices=gpu_devices(),
    )
