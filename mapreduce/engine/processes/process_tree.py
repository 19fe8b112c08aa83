"""Measures the resources that a process and its descendants use.

While the root process lives, all processes that it started remain its descendants, because a
task process adopts orphans (`killing.adopt_orphans`), as does the first process of a sandbox.

Memory and open files are read from /proc (proc(5)). psutil does not distinguish shared memory
from mapped files, which cost nothing, and it does not list deleted files.
"""

import contextlib
import errno
import math
import os
import signal
import stat
from pathlib import Path

from mapreduce.engine.processes import killing

_PROC = "/proc"
_BLOCK_BYTES = 512
"""The unit of `st_blocks` (stat(2))."""
_ENTRY_BYTES = 4096
"""The minimum disk space charged per file, because even empty files can exhaust the inodes."""
_UNREADABLE = (errno.ENAMETOOLONG, errno.EACCES)
"""The errors from listing a folder that is nested too deeply, or lacks permissions."""


def processes_of(leader: int) -> list[int]:
    """Return the IDs of a process and all its descendants, including zombies."""
    return [leader, *killing.descendants(leader)]


def stop(leader: int) -> None:
    """Send SIGSTOP to a process and its descendants, including any that start meanwhile."""
    killing.stop_all(lambda: set(processes_of(leader)), scans=1)


def resume(leader: int) -> None:
    for process in processes_of(leader):
        killing.send(process, signal.SIGCONT)


def cpu_s(processes: list[int]) -> float:
    """Return the CPU time of these processes and of all children that they have waited for."""
    import psutil  # imported lazily, because most workers never measure CPU time

    total_s = 0.0
    for process in processes:
        with contextlib.suppress(psutil.Error):
            used = psutil.Process(process).cpu_times()
            total_s += used.user + used.system + used.children_user + used.children_system
    return total_s


def memory_bytes(processes: list[int], enough: int) -> int:
    """Return the total memory of these processes, counting shared pages once.

    That is slow to measure. So a quick upper bound, which counts shared pages for each
    process, is returned instead if it is less than `enough`.
    """
    quick = sum(_memory_bytes(p, "status", ("RssAnon", "RssShmem", "VmSwap")) for p in processes)
    if quick < enough:
        return quick
    wanted = ("Pss_Anon", "Pss_Shmem", "SwapPss")
    return sum(_memory_bytes(process, "smaps_rollup", wanted) for process in processes)


def _memory_bytes(process: int, file: str, names: tuple[str, ...]) -> int:
    kib = 0
    for line in _read(f"{_PROC}/{process}/{file}").splitlines():
        name, _, value = line.partition(b":")
        if name.decode() in names:
            kib += int(value.split()[0])
    return kib << 10


def disk_bytes(folder: str, processes: list[int]) -> float:
    """Return the disk space used by a folder, and by deleted files that the processes hold open.

    Returns infinity if the folder or a subfolder can't be read.
    """
    return _folder_bytes(folder) + sum(_unnamed(processes).values())


def _folder_bytes(folder: str) -> float:
    total = 0.0
    waiting = [folder]
    while waiting:
        try:
            with os.scandir(waiting.pop()) as entries:
                for entry in entries:
                    with contextlib.suppress(FileNotFoundError):
                        size = entry.stat(follow_symlinks=False).st_blocks * _BLOCK_BYTES
                        total += max(size, _ENTRY_BYTES)
                    if entry.is_dir(follow_symlinks=False):
                        waiting.append(entry.path)
        except OSError as error:
            if error.errno in _UNREADABLE:
                return math.inf
    return total


def open_files(process: int) -> set[str]:
    """Return the paths that a process has open. The set is empty if it ended, or without /proc."""
    paths = set()
    with contextlib.suppress(OSError):
        for link in Path(_PROC, str(process), "fd").iterdir():
            with contextlib.suppress(OSError):  # the file was closed meanwhile
                paths.add(str(link.readlink()))
    return paths


def _unnamed(processes: list[int]) -> dict[tuple[int, int], int]:
    """Return the sizes of open deleted or in-memory (memfd) files, by device and inode."""
    sizes = {}
    for process in processes:
        with contextlib.suppress(OSError):
            for fd in os.listdir(f"{_PROC}/{process}/fd"):  # noqa: PTH208
                with contextlib.suppress(OSError):
                    file = os.stat(f"{_PROC}/{process}/fd/{fd}")  # noqa: PTH116
                    if stat.S_ISREG(file.st_mode) and not file.st_nlink:
                        sizes[file.st_dev, file.st_ino] = file.st_blocks * _BLOCK_BYTES
    return sizes


def _read(path: str) -> bytes:
    """Read a file in /proc. Return b"" if its process has exited."""
    try:
        with open(path, "rb", buffering=0) as file:  # noqa: PTH123
            return file.read()
    except OSError:
        return b""
