"""Finds this process's rank, resources and IP address in its Slurm step.

The environment variables that it reads are documented in srun(1).
"""

import contextlib
import os
import re
import secrets
import socket
import subprocess
import threading
from collections.abc import Iterable
from typing import NamedTuple

import psutil

from dynamo.errors import RequestError
from dynamo.system.resources import granted_memory_bytes, slurm_cpus, slurm_number, slurm_tasks_here
from mapreduce.engine.processes import machine

LOOPBACK = "127.0.0.1"
_SPECIAL_STEPS = 0xFFFFFFF0
"""Slurm step ids from this value up denote a batch script or an salloc shell, not an srun step."""


class SlurmStep(NamedTuple):
    """A Slurm step (one call of srun), with this process's `rank` among its `size` tasks."""

    name: str
    """A name that all tasks of this Slurm step share, and that no other step has."""
    rank: int = 0
    size: int = 1


def own_step() -> SlurmStep:
    """Return the Slurm step of this process, or a step with one task if there is no srun.

    Raise `RequestError` if the Slurm job has other hosts, which can't be used without srun.
    """
    size = slurm_number("STEP_NUM_TASKS") if slurm_number("STEP_ID") < _SPECIAL_STEPS else 0
    hosts = slurm_number("JOB_NUM_NODES")
    if not size and hosts > (1 if slurm_cpus() else 0):
        raise RequestError(
            f"without srun the cluster would be on {socket.gethostname()} alone, and not on the "
            f"{hosts} host(s) of this Slurm job: write `srun mapreduce cluster ...`"
        )
    if size <= 1:
        return SlurmStep(secrets.token_hex(4))
    # The restart count is needed because a requeued Slurm job repeats its job and step ids.
    name = "-".join(str(slurm_number(part)) for part in ("JOB_ID", "RESTART_COUNT", "STEP_ID"))
    return SlurmStep(name, slurm_number("PROCID"), size)


def complete_variables() -> None:
    """Set SLURM_MEM_PER_NODE or SLURM_MEM_PER_CPU, which sbatch sets but `srun --mem` does not."""
    if not slurm_cpus() or any(f"SLURM_MEM_PER_{unit}" in os.environ for unit in ("NODE", "CPU")):
        return
    with contextlib.suppress(OSError, subprocess.SubprocessError):
        command = ["scontrol", "show", "job", str(slurm_number("JOB_ID"))]
        job = subprocess.check_output(command, errors="replace", timeout=30)
        if match := re.search(r" MinMemory(Node|CPU)=([\d.]+)([MGT])", job):
            size_mib = float(match[2]) * 1024 ** "MGT".index(match[3])
            os.environ[f"SLURM_MEM_PER_{match[1].upper()}"] = str(int(size_mib))


def memory_variables(reserved_bytes: int) -> dict[str, str]:
    """Return the environment variables that set the memory of this Slurm task's worker.

    The worker receives the Slurm task's memory minus `reserved_bytes`, but at least half of it.
    """
    own_bytes = granted_memory_bytes()
    worker_bytes = max(own_bytes // 2, own_bytes - reserved_bytes)
    return {machine.WORKER_MEMORY: str(worker_bytes)} if slurm_cpus() else {}


def discard_input() -> None:
    """Read and discard standard input in the background.

    srun sends its input to every task, and stops sending as soon as one task does not read.
    """

    def discard() -> None:
        with contextlib.suppress(OSError):
            while os.read(0, 1 << 16):  # `sys.stdin` has a lock, which Python needs at exit
                pass

    threading.Thread(target=discard, name="stdin", daemon=True).start()


def gpu_variables() -> dict[str, str]:
    """Return the environment variables that restrict a worker to its share of the host's GPUs.

    They are needed only if Slurm shows the same GPUs to several Slurm tasks on this host.
    """
    devices = machine.gpu_devices()
    members = slurm_tasks_here()
    if members == 1 or not devices or len(devices) < slurm_number("GPUS_ON_NODE"):
        return {}
    return {machine.VISIBLE_DEVICES: ",".join(devices[slurm_number("LOCALID") :: members])}


def own_ip(hosts: Iterable[str], interface: str | None) -> str:
    """Return the IPv4 address at which the other `hosts` can reach this host.

    A host's own name often resolves to 127.0.1.1. So unless `interface` is given, use the source
    address of the route to another host, or else to the host where srun runs.
    """
    here = socket.gethostname()
    if interface:
        interfaces = psutil.net_if_addrs().items()
        ips = {
            name: entry.address
            for name, entries in interfaces
            for entry in entries
            if entry.family == socket.AF_INET
        }
        if interface not in ips:
            raise RequestError(
                f"{here} has no interface {interface} with an IPv4 address, only {', '.join(ips)}"
            )
        return ips[interface]
    if not (others := [host for host in hosts if host != here]):
        return LOOPBACK
    for target in (others[0], os.environ.get("SLURM_LAUNCH_NODE_IPADDR", LOOPBACK)):
        with contextlib.suppress(OSError), socket.socket(type=socket.SOCK_DGRAM) as probe:
            probe.connect((target, 9))  # chooses a route, and sends nothing
            ip = str(probe.getsockname()[0])
            if not ip.startswith("127."):
                return ip
    raise RequestError(f"{here} finds no IPv4 route to {others[0]}: give --interface")
