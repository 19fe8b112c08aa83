"""What this machine has for tasks, as far as this process may use it."""

import os
from pathlib import Path

from dynamo.cpus import usable_cpus, usable_memory_bytes
from mapreduce.jobs.worker_limits import WorkerLimits

VISIBLE_DEVICES = "CUDA_VISIBLE_DEVICES"


def gpu_devices(device_files: Path = Path("/dev")) -> tuple[str, ...]:
    """The GPUs as CUDA names them: those in CUDA_VISIBLE_DEVICES, or else all of NVIDIA's. A
    container has device files only for its own."""
    if VISIBLE_DEVICES not in os.environ:
        return tuple(str(number) for number, _ in enumerate(device_files.glob("nvidia[0-9]*")))
    named = (name.strip() for name in os.environ[VISIBLE_DEVICES].split(","))
    return tuple(name for name in named if name.isdigit() or name.startswith(("GPU-", "MIG-")))


def whole(processes: int = 0) -> WorkerLimits:
    """All of it, for the local runner. Who asks for more `processes` than there are CPUs gets a CPU
    for each."""
    return WorkerLimits(
        cpus=max(processes, usable_cpus()),
        memory_bytes=usable_memory_bytes(),
        gpu_devices=gpu_devices(),
    )
