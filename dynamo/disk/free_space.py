"""Checks whether a folder's file system has enough free space for a write.

Both bytes and inodes are checked, because each large value is a separate file.
"""

import os
import shutil
from pathlib import Path
from typing import NamedTuple

from dynamo.disk.contract import Space
from dynamo.errors import ReadOnly
from dynamo.sizes import in_mib

MIN_FREE_BYTES = 1 << 20
"""The free space below which even deletes are rejected. A smaller reserve lowers this limit."""
LOW_SHARE = 0.05
LOW_BYTES = (64 << 20, 5 << 30)
"""Space is "low" if less than `LOW_SHARE` of the disk is free beyond the reserve.

That threshold is clamped to the range `LOW_BYTES`.
"""
RESERVE_INODES = 1024
"""The inodes kept free for the engine's own files, capped at a quarter of all inodes."""
REMEDY = "delete files or keys, or free other space on that disk"


class FreeSpace(NamedTuple):
    """The free space on the file system of `folder`, where `reserve_bytes` must stay free."""

    folder: Path
    reserve_bytes: int

    @property
    def free_bytes(self) -> int:
        return shutil.disk_usage(self.folder).free

    @property
    def free_inodes(self) -> int | None:
        """The number of free inodes, or None if the file system has no limit."""
        disk = os.statvfs(self.folder)
        return disk.f_favail if disk.f_files else None

    @property
    def space(self) -> Space:
        total_bytes, _, free_bytes = shutil.disk_usage(self.folder)
        disk = os.statvfs(self.folder)
        if free_bytes < self.reserve_bytes or disk.f_favail < _reserve_inodes(disk):
            return "full"
        low_bytes = min(max(LOW_SHARE * total_bytes, LOW_BYTES[0]), LOW_BYTES[1])
        is_low = free_bytes < self.reserve_bytes + low_bytes
        return "low" if is_low or disk.f_favail < 2 * _reserve_inodes(disk) else "ok"

    def check(self, needed_bytes: int, remedy: str = REMEDY) -> None:
        """Raise `ReadOnly` if less than `needed_bytes` is free, or too little even for a delete.

        The check takes a few microseconds, which is much less than a commit.
        """
        disk = os.statvfs(self.folder)
        if disk.f_flag & os.ST_RDONLY:
            raise ReadOnly(f"the disk of {self.folder} is read-only")
        free_bytes = disk.f_bavail * disk.f_frsize
        if free_bytes < min(MIN_FREE_BYTES, self.reserve_bytes):
            needed_bytes = max(needed_bytes, MIN_FREE_BYTES)
            remedy = "even deletes fail until you free other space on that disk"
        if free_bytes < needed_bytes:
            raise ReadOnly(
                f"the disk of {self.folder} is full: {mib(free_bytes)} are free, "
                f"{mib(needed_bytes)} are needed (reserve_mb = {self.reserve_bytes >> 20}); "
                f"{remedy}"
            )

    def check_inodes(self, new_files: int = 0, *, reserves: float = 1.0) -> None:
        """Raise `ReadOnly` unless `new_files` would leave `reserves` times the inode reserve."""
        disk = os.statvfs(self.folder)
        needed = int(reserves * _reserve_inodes(disk)) + new_files
        if disk.f_files and disk.f_favail < needed:
            raise ReadOnly(
                f"the disk of {self.folder} is full: {disk.f_favail:,} inodes are free, {needed:,} "
                f"are needed (each large value is a file; see `df -i`); {REMEDY}"
            )


def _reserve_inodes(disk: os.statvfs_result) -> int:
    return min(RESERVE_INODES, disk.f_files // 4)


def mib(size_bytes: int) -> str:
    return in_mib(size_bytes, decimals=1)
