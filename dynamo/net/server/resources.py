"""The disk space, memory and CPU time that a node uses."""

import os
import resource
import sys
import time
from typing import Any, NamedTuple

from gevent.hub import get_hub

from dynamo import release
from dynamo.disk.contract import Disk

REFRESH_S = 5.0
"""How long the disk usage is cached, because measuring it reads the size of every file."""


class Resources:
    """Measures a node's disk usage (at most every `REFRESH_S`), memory and CPU time."""

    def __init__(self, disk: Disk) -> None:
        self._disk = disk
        self._disk_status: dict[str, Any] = {}
        self._refresh_at = 0.0

    def status(self, partitions: int, is_full: bool, is_hung: bool = False) -> dict[str, Any]:
        """Return the disk and process usage. Measuring the disk blocks the calling greenlet.

        `is_full` overrides the measured state, because a full disk is treated as full until
        somewhat more than its reserve is free. With `is_hung`, the cached usage is returned,
        because measuring might hang too.
        """
        # While one caller measures the disk, other callers use the cached result if there is one.
        if not self._disk_status or (time.monotonic() >= self._refresh_at and not is_hung):
            self._refresh_at = time.monotonic() + REFRESH_S
            usage = get_hub().threadpool.apply(self._disk.usage)
            sizes = self._disk.partition_bytes()
            self._disk_status = {
                "engine": self._disk.engine,
                **usage._asdict(),
                "partition_bytes": [sizes.get(partition, 0) for partition in range(partitions)],
            }
        disk = {**self._disk_status, "space": "full"} if is_full else self._disk_status
        return {"disk": disk, "process": self._process()}

    def _process(self) -> dict[str, Any]:
        used = resource.getrusage(resource.RUSAGE_SELF)
        memory = memory_now()
        return {
            "pid": os.getpid(),
            "version": release.VERSION,
            "memory_bytes": sum(memory),
            "anonymous_bytes": memory.anonymous_bytes,
            "mapped_bytes": memory.mapped_bytes,
            "peak_memory_bytes": used.ru_maxrss * (1 if sys.platform == "darwin" else 1024),
            "processor_s": used.ru_utime + used.ru_stime,
        }


class Memory(NamedTuple):
    """The resident memory of a process."""

    anonymous_bytes: int
    """Memory that is private to the process and not backed by files."""
    mapped_bytes: int
    """Memory-mapped files, such as code and LevelDB tables, which the system can reclaim."""


def memory_now() -> Memory:
    """Return the resident memory of this process. Only Linux reports mapped pages separately."""
    import psutil  # imported late: takes 10 ms

    memory = psutil.Process().memory_info()
    mapped_bytes = getattr(memory, "shared", 0)
    return Memory(memory.rss - mapped_bytes, mapped_bytes)
