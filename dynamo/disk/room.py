"""The free space of a folder's disk, and what may be written there."""

import os
import shutil
from pathlib import Path
from typing import NamedTuple

from dynamo.disk.contract import Space
from dynamo.errors import ReadOnly
from dynamo.sizes import in_mib

LAST_BYTES = 1 << 20
"""With less free space even deletes are rejected, unless the reserve is smaller."""
LOW_SHARE, LOW_BYTES = 0.05, (64 << 20, 5 << 30)
"""Space is low with less than this share of the disk above the reserve, within these limits."""
REMEDY = "delete files or keys, or make room there"


class Room(NamedTuple):
    """The disk of `folder`, of which `reserve_bytes` are kept free."""

    folder: Path
    reserve_bytes: int

    @property
    def free_bytes(self) -> int:
        return shutil.disk_usage(self.folder).free

    @property
    def space(self) -> Space:
        total_bytes, _, free_bytes = shutil.disk_usage(self.folder)
        if free_bytes < self.reserve_bytes:
            return "full"
        low_bytes = min(max(LOW_SHARE * total_bytes, LOW_BYTES[0]), LOW_BYTES[1])
        return "low" if free_bytes < self.reserve_bytes + low_bytes else "ok"

    def check(self, needed_bytes: int, remedy: str = REMEDY) -> None:
        """Raise `ReadOnly` if less is free, or too little even for a delete. Takes a few
        microseconds, much less than a commit."""
        disk = os.statvfs(self.folder)
        if disk.f_flag & os.ST_RDONLY:
            raise ReadOnly(f"the disk of {self.folder} is read-only")
        free_bytes = disk.f_bavail * disk.f_frsize
        if free_bytes < min(LAST_BYTES, self.reserve_bytes):
            needed_bytes = max(needed_bytes, LAST_BYTES)
            remedy = "even deletes need more: make room there"
        if free_bytes < needed_bytes:
            raise ReadOnly(
                f"the disk of {self.folder} is full: {mib(free_bytes)} are free, "
                f"{mib(needed_bytes)} are needed (reserve_mb = {self.reserve_bytes >> 20}); "
                f"{remedy}"
            )


def mib(size_bytes: int) -> str:
    return in_mib(size_bytes, decimals=1)
