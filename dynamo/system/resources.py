"""Finds how many CPUs and how much memory this process may use.

A container or a batch job may use only a part of its machine.

Sources: sched_getaffinity(2), cgroups(7), proc(5) for the format of mountinfo, and srun(1).
"""

import contextlib
import functools
import math
import os
from collections.abc import Iterator
from pathlib import Path

_QUOTA_FILES = {"cgroup": ("cpu.cfs_quota_us", "cpu.cfs_period_us"), "cgroup2": ("cpu.max",)}
"""For each cgroup version, the files with the CPU quota and its period, in microseconds."""
_MEMORY_FILES = {"cgroup": "memory.limit_in_bytes", "cgroup2": "memory.max"}


def usable_cpus() -> int:
    """Return the number of CPUs that both the kernel and Slurm allow this process."""
    allowed = allowed_cpus()
    return min(allowed, slurm_cpus() or allowed)


def usable_memory_bytes(process: Path = Path("/proc/self")) -> int:
    """Return the memory by which to choose defaults, such as a number of processes.

    This also respects `memory.high`, above which a cgroup is slowed down, and the limit of a
    version 1 ancestor that a container can't see. Neither is a reason to refuse a job.
    """
    sizes = [granted_memory_bytes(process)]
    with contextlib.suppress(OSError):  # not Linux
        for kind, folder in _folders(process, "memory"):
            with contextlib.suppress(OSError, ValueError, KeyError):  # no such limit
                sizes.append(_further_memory_limit(kind, folder))
    return min(sizes)


def _further_memory_limit(kind: str, folder: Path) -> int:
    if kind == "cgroup2":
        return int((folder / "memory.high").read_text())
    statistics = dict(line.split() for line in (folder / "memory.stat").read_text().splitlines())
    return int(statistics["hierarchical_memory_limit"])


def granted_memory_bytes(process: Path = Path("/proc/self")) -> int:
    """Return the amount of memory that both the kernel and Slurm allow this process."""
    allowed = allowed_memory_bytes(process)
    return min(allowed, slurm_memory_bytes() or allowed)


def slurm_cpus() -> int:
    """Return this Slurm task's share of the host's allocated CPUs, or 0 outside a job.

    Many sites don't enforce this share, so the kernel's limits may not show it.
    """
    on_host = slurm_number("CPUS_ON_NODE")
    return on_host and max(1, on_host // slurm_tasks_here())


def slurm_memory_bytes() -> int:
    """Return this Slurm task's share of the host's allocated memory, or 0 without a limit."""
    cpus = slurm_number("CPUS_ON_NODE")
    on_host_mib = cpus and (slurm_number("MEM_PER_NODE") or cpus * slurm_number("MEM_PER_CPU"))
    return on_host_mib // slurm_tasks_here() << 20


def slurm_tasks_here() -> int:
    """Return the number of tasks of this Slurm step that run on this host."""
    return os.environ.get("SLURM_GTIDS", "").count(",") + 1


def slurm_number(name: str) -> int:
    """Return the environment variable `SLURM_<name>` as a number, or 0 if it is not one."""
    text = os.environ.get(f"SLURM_{name}", "")
    return int(text) if text.isdecimal() else 0


def allowed_cpus() -> int:
    """Return the number of CPUs in this process's affinity mask, capped by its cgroup quota."""
    allowed = os.cpu_count() or 1
    if hasattr(os, "sched_getaffinity"):  # missing on macOS
        allowed = len(os.sched_getaffinity(0))
    return math.ceil(min(allowed, cgroup_quota(Path("/proc/self"))))


def allowed_memory_bytes(process: Path = Path("/proc/self")) -> int:
    """Return the machine's memory size, capped by the limits of a process's cgroups."""
    sizes = [os.sysconf("SC_PHYS_PAGES") * os.sysconf("SC_PAGE_SIZE")]
    with contextlib.suppress(OSError):  # not Linux
        for kind, folder in _folders(process, "memory"):
            with contextlib.suppress(OSError, ValueError):  # no such controller, or "max"
                sizes.append(int((folder / _MEMORY_FILES[kind]).read_text()))
    return min(sizes)


def cgroup_quota(process: Path) -> float:
    """Return the lowest quota of a process's cgroup and its ancestors, in CPUs, or infinity.

    `process` is the folder of the process in /proc.
    """
    try:
        return min((_quota(kind, folder) for kind, folder in _folders(process)), default=math.inf)
    except OSError:  # not Linux
        return math.inf


def _folders(process: Path, controller: str = "cpu") -> list[tuple[str, Path]]:
    """Return the file system type and the folder of each cgroup that may limit a process."""
    contents = ((process / name).read_text(errors="replace") for name in ("cgroup", "mountinfo"))
    return _folders_in(*contents, controller=controller)


@functools.lru_cache(maxsize=2)  # cached because every local run needs the limits
def _folders_in(cgroups: str, mounts: str, controller: str) -> list[tuple[str, Path]]:
    groups = dict(_groups(cgroups, controller))
    folders = []
    for line in mounts.splitlines():
        mount, _, file_system = line.partition(" - ")
        kind = file_system.partition(" ")[0]
        if kind in groups:
            root, mount_point = mount.split()[3:5]  # a container mounts only its own subtree
            for group in (groups[kind], *groups[kind].parents):
                if group.is_relative_to(root):
                    folders.append((kind, mount_point / group.relative_to(root)))
    return folders


def _groups(cgroups: str, controller: str) -> Iterator[tuple[str, Path]]:
    for line in cgroups.splitlines():
        _, controllers, group = line.split(":", 2)
        if not controllers:
            yield "cgroup2", Path(group)
        elif controller in controllers.split(","):
            yield "cgroup", Path(group)


def _quota(kind: str, folder: Path) -> float:
    try:
        quota, period = " ".join((folder / name).read_text() for name in _QUOTA_FILES[kind]).split()
    except (OSError, ValueError):  # this cgroup has no CPU controller, or the file is empty
        return math.inf
    return math.inf if quota in ("max", "-1") else int(quota) / int(period)
