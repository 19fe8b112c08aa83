"""Divides a machine's CPUs, memory and GPUs among its workers.

A worker receives what cluster.ini declares for it. The other workers share the rest equally.
"""

from collections.abc import Sequence
from typing import Any

from dynamo.config import WorkerConfig
from dynamo.errors import ConfigError
from mapreduce.engine.processes.worker_limits import MIB, WorkerLimits
from mapreduce.engine.scheduling.resources import Resources


def declared(
    me: WorkerConfig,
    workers: Sequence[WorkerConfig],
    machine: WorkerLimits,
    *,
    gpu_restriction: str,
) -> dict[str, Any]:
    """Return the CPU, memory and GPU fields of `WorkerLimits` for the worker `me`.

    Args:
        me: The worker.
        workers: All workers of the cluster.
        machine: The resources of the whole machine.
        gpu_restriction: The name of whatever limits the usable GPUs, or "" if nothing does.

    Raises:
        ConfigError: The workers declare more GPUs than `gpu_restriction` allows.
    """
    local = [worker for worker in workers if worker.host == me.host]
    index = local.index(me)
    share = _worker_share(me, local, machine.cpus, machine.memory_bytes)
    beyond = machine.beyond
    maximum = _worker_share(
        me, local, machine.cpus + beyond.cpus, machine.memory_bytes + beyond.memory_bytes
    )
    gpus = _shares(len(machine.gpu_devices), [_gpus(worker) for worker in local])
    first = sum(gpus[:index])
    last = sum(gpus[: index + 1])
    if gpu_restriction and gpus[index] and last > len(machine.gpu_devices):
        raise ConfigError(
            f"worker {me.name} does not start: the workers of its machine declare {sum(gpus)} "
            f"GPUs, but {gpu_restriction} has {len(machine.gpu_devices)}; lower `gpus`, or make "
            "more GPUs available"
        )
    devices = machine.gpu_devices if gpu_restriction else tuple(map(str, range(last)))
    return {
        "cpus": share.cpus,
        "memory_bytes": share.memory_bytes,
        "beyond": Resources(maximum.cpus - share.cpus, maximum.memory_bytes - share.memory_bytes),
        "gpu_devices": devices[first:last],
    }


def _worker_share(
    me: WorkerConfig, local: list[WorkerConfig], cpus: int, memory_bytes: int
) -> Resources:
    """Return the share of `me` when the `local` workers divide these CPUs and this memory."""
    index = local.index(me)
    cpus = _shares(cpus, [worker.cpus for worker in local])[index]
    memory = _shares(memory_bytes, [_memory_bytes(worker) for worker in local])[index]
    rounded = memory // MIB * MIB if _memory_bytes(me) is None else memory
    return Resources(me.cpus or max(me.slots, cpus), rounded)


def _memory_bytes(worker: WorkerConfig) -> int | None:
    return worker.limits.memory_mb * MIB or worker.memory_bytes


def _gpus(worker: WorkerConfig) -> int | None:
    return 0 if worker.limits.sandbox == "bwrap" else worker.gpus


def _shares(total: int, declared: Sequence[int | None]) -> list[int]:
    """Return `declared` with each None replaced by an equal share of the rest of `total`.

    >>> _shares(8, [None, 3, None])
    [3, 3, 2]
    """
    rest = max(0, total - sum(filter(None, declared)))
    count = declared.count(None)
    shares = (rest // count + (number < rest % count) for number in range(count))
    return [next(shares) if amount is None else amount for amount in declared]
