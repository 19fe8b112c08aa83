"""The limits that a machine's owner sets in cluster.ini for a worker's tasks.

The limits that a job sets are in `mapreduce.engine.processes.task_limits`.

Memory and disk limits are for the whole worker and are divided by its slots; open files and
processes are limited for each task. The kernel enforces hard limits (setrlimit(2)) on the task's
process and all its children. `mapreduce.executor.resource_monitor` measures their sum.
"""

import errno
import math
import os
import resource
import signal
import socket
import sys
from collections.abc import Iterator
from typing import Literal

import msgspec

from dynamo.sizes import in_mib
from mapreduce.engine.scheduling.resources import Capacity, Resources
from mapreduce.errors import ProgramFailed

MIB = 1 << 20
Mode = Literal["none", "limits", "bwrap"]
_LOWEST_PRIORITY = 19
"""The highest nice value, which gives the lowest scheduling priority."""


class BindMount(msgspec.Struct, frozen=True, array_like=True):
    """A folder of this machine (`here`) that a sandboxed task sees at the path `inside`."""

    here: str
    inside: str
    writable: bool = False


class WorkerLimits(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """Limits for a worker's tasks, named like its keys in cluster.ini. 0 means no limit.

    >>> allowance = WorkerLimits(worker="w1", slots=2, sandbox="limits", memory_mb=600)
    >>> allowance.task_memory_bytes >> 20
    300
    >>> print(allowance.exceeded("memory_mb", 310 << 20))
    it used 310 MiB of memory; worker w1 allows a task 300 MiB (memory_mb = 600 for its 2 slots, [worker w1] in cluster.ini): its owner set this limit, so make the task use less, or run it on other workers
    """  # noqa: E501

    worker: str = ""
    slots: int = 1
    sandbox: Mode = "none"
    cpu_share: float = 0.0
    """The fraction of the machine's total CPU time that tasks may use, from 0 to 1."""
    memory_mb: int = 0
    disk_mb: int = 0
    open_files: int = 0
    processes: int = 0
    scratch_root: str = ""
    """The parent of the tasks' scratch folders, or "" for the system's temporary folder."""
    binds: tuple[BindMount, ...] = ()
    cpus: int = 0
    memory_bytes: int = 0
    gpu_devices: tuple[str, ...] = ()
    """The GPUs that tasks can request. Like `cpus` and `memory_bytes`, this is not enforced."""
    beyond: Resources = Resources()
    """The machine's resources outside the worker's Slurm job (see `Capacity.beyond`)."""
    task_slots: int = 1
    """The number of slots that a task occupies. It is set in the copy for that task's process."""

    @property
    def capacity(self) -> Capacity:
        memory_bytes = self.memory_mb * MIB or self.memory_bytes
        return Capacity(
            self.cpus, memory_bytes, len(self.gpu_devices), bool(self.memory_mb), self.beyond
        )

    @property
    def is_sandboxed(self) -> bool:
        """True if tasks run in a bubblewrap sandbox."""
        return self.sandbox == "bwrap"

    @property
    def limited(self) -> bool:
        """Whether any limit is set that the `ResourceMonitor` must enforce."""
        return any((self.cpu_share, self.memory_mb, self.disk_mb, self.processes))

    @property
    def task_memory_bytes(self) -> int:
        return self.memory_mb * MIB * self.task_slots // self.slots

    @property
    def task_disk_bytes(self) -> int:
        return self.disk_mb * MIB * self.task_slots // self.slots

    def exceeded(self, key: str, taken: float) -> str:
        """Return the error message for a task that exceeded the limit named `key`.

        `taken` is the amount used: bytes (infinite if unmeasurable), processes, or CPU
        seconds above the share.
        """
        what, allowed = {
            "cpu_share": (f"{taken:.1f} s too much CPU time, although paused", "a share"),
            "memory_mb": (f"{_mib(taken)} of memory", _mib(self.task_memory_bytes)),
            "disk_mb": (f"{_mib(taken)} of disk for its files", _mib(self.task_disk_bytes)),
            "processes": (f"{taken:.0f} processes", f"{self.processes}"),
        }[key]
        return f"it used {what}; worker {self.worker} allows a task {allowed} {self._why(key)}"

    def explained(self, error: BaseException) -> str:
        """Return an explanation if these limits may have caused the error, or else ""."""
        return "\n".join(dict.fromkeys(map(self._explained, _chain(error)))).strip()

    def _explained(self, error: BaseException) -> str:
        number = error.errno if isinstance(error, OSError) else None
        if isinstance(error, MemoryError) and self.memory_mb:
            allowed = f"{_mib(self.task_memory_bytes)} of memory"
            return f"worker {self.worker} allows a task {allowed} {self._why('memory_mb')}"
        if number == errno.EMFILE and self.open_files:
            allowed = f"{self.open_files} open files"
            return f"worker {self.worker} allows a process {allowed} {self._why('open_files')}"
        status = error.status if isinstance(error, ProgramFailed) else 0
        if self.disk_mb and (number == errno.EFBIG or status == -signal.SIGXFSZ):
            allowed = f"{_mib(self.task_disk_bytes)} of disk"
            return f"worker {self.worker} allows a task {allowed} {self._why('disk_mb')}"
        outside = isinstance(error, OSError) and _is_outside(error)
        if self.is_sandboxed and (outside or status is None):
            return self.closed
        return ""

    @property
    def closed(self) -> str:
        """A description of the sandbox's restrictions, for error messages."""
        return (
            f"worker {self.worker} runs tasks in a sandbox (sandbox = bwrap in cluster.ini, set by "
            "its owner): it has no network, and no files except Python, the system's programs and "
            "the job's files; only /tmp is writable"
        )

    def _why(self, key: str) -> str:
        value = getattr(self, key)
        shown = f"{value:.0%}" if key == "cpu_share" else value
        shared = f" for its {self.slots} slots" if key in _SHARED and self.slots > 1 else ""
        return (
            f"({key} = {shown}{shared}, [worker {self.worker}] in cluster.ini): its owner set this "
            "limit, so make the task use less, or run it on other workers"
        )


UNLIMITED = WorkerLimits()

_SHARED = ("memory_mb", "disk_mb", "cpu_share")
_NO_NETWORK = (errno.ENETUNREACH, errno.EHOSTUNREACH, errno.ECONNREFUSED, errno.EADDRNOTAVAIL)


def _mib(size_bytes: float) -> str:
    if size_bytes == math.inf:
        return "an unknown amount, in folders that are too deep or not readable,"
    return in_mib(size_bytes)


def _chain(error: BaseException | None) -> Iterator[BaseException]:
    """Yield an exception and the chain of its causes, which may be circular."""
    seen = set()
    while error is not None and id(error) not in seen:
        seen.add(id(error))
        yield error
        error = error.__cause__ or error.__context__


def _is_outside(error: OSError) -> bool:
    """Return True if the error could come from accessing something outside the sandbox."""
    if isinstance(error, socket.gaierror) or error.errno in (*_NO_NETWORK, errno.EROFS):
        return True
    name = str(error.filename or "")
    return error.errno == errno.ENOENT and name.startswith("/") and not name.startswith("/tmp/")


# In the task's process ---------------------------------------------------------------------------


def apply_rlimits(allowance: WorkerLimits) -> None:
    """Set the limits that the kernel enforces, for this process and its future children."""
    if allowance.open_files:
        _limit(resource.RLIMIT_NOFILE, allowance.open_files)
    if allowance.disk_mb:
        _limit(resource.RLIMIT_FSIZE, allowance.task_disk_bytes)
    if allowance.memory_mb:
        _limit(resource.RLIMIT_DATA, allowance.task_memory_bytes + _unused_bytes() + _STACKS_BYTES)
    if allowance.cpu_share:
        os.setpriority(os.PRIO_PROCESS, 0, _LOWEST_PRIORITY)


_STACKS_BYTES = 64 << 20
"""Extra memory allowed for thread stacks, which are reserved but mostly unused."""


def _limit(kind: int, limit: int) -> None:
    _, hard = resource.getrlimit(kind)
    if hard != resource.RLIM_INFINITY:
        limit = min(limit, hard)
    resource.setrlimit(kind, (limit, limit))


def _unused_bytes() -> int:
    """Return the memory that this process has reserved but not used, which RLIMIT_DATA counts."""
    import psutil  # imported lazily, so that tasks without a limit start sooner

    if sys.platform != "linux":  # other systems don't report the data segment's size
        return 0
    memory = psutil.Process().memory_info()
    return max(0, int(memory.data - (memory.rss - memory.shared)))
