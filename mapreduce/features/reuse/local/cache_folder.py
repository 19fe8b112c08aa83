"""The files of the local cache, and their limits.

    file   := frame ...
    frame  := length checksum bytes
    length, checksum := 4 bytes each, big-endian; the CRC-32 covers the file's name and the bytes

The first frame has the name of the job. A file's modification time is when it expires, and its time
of change when it was last used. Files appear by renaming and never change, so processes need no
locks. Nothing waits for the disk: after a power loss a file is intact, or counts as missing.
"""

import contextlib
import os
import shutil
import struct
import tempfile
import time
from collections.abc import Iterable, Iterator
from pathlib import Path
from typing import NamedTuple, Self

from dynamo import atomic
from dynamo.crc import crc32
from mapreduce.data.locations import cache_home
from mapreduce.errors import JobError

_HEAD = struct.Struct(">II")
_WRITING = "writing-"
_DAY_S = 24 * 3600.0
_SPARED_BYTES = 1 << 30
"""The cache leaves so much of its disk free, or a twentieth if that is less."""


class Damaged(OSError):
    """A file of the cache is cut off, or has other bytes than were written."""


class Limits(NamedTuple):
    size_bytes: int = 10 << 30
    age_s: float = 14 * _DAY_S
    """Since the last use."""


class Usage(NamedTuple):
    """What the cache has of one job. `used_at` is in seconds since 1970."""

    job: str
    entries: int
    size_bytes: int
    used_at: float


class CacheFolder:
    """Files of frames, by name. It creates the folder with the first file.

    For room it removes the files that were used longest ago, but none that this object has used.
    """

    def __init__(self, path: Path, limits: Limits) -> None:
        self.path = path
        self.limits = limits
        self._used: set[str] = set()
        self._size_bytes = 0
        self._others: list[tuple[str, int]] | None = None
        """The name and size of each file at the last `trim`, the oldest last."""

    @classmethod
    def default(cls) -> Self:
        """The user's cache. Raises `JobError` for invalid limits in the environment."""
        size_bytes = _setting("MAPREDUCE_CACHE_MIB", 1 << 20, Limits().size_bytes)
        age_s = _setting("MAPREDUCE_CACHE_DAYS", _DAY_S, Limits().age_s)
        return cls(cache_home() / "reuse", Limits(int(size_bytes), age_s))

    def read(self, name: str) -> Iterator[bytes]:
        """The frames that were written. Raises `OSError` if the file is missing or damaged. Once
        the first is read, the others can be read whoever removes the file."""
        frames = self._frames(name)
        next(frames, None)
        return frames

    def _frames(self, name: str) -> Iterator[bytes]:
        seed = crc32(name.encode())
        with (self.path / name).open("rb") as file:
            status = os.fstat(file.fileno())
            # Results are pickles, which can run code.
            if status.st_uid != os.geteuid() or self._is_expired(status):
                raise FileNotFoundError(name)
            while head := file.read(_HEAD.size):
                length, checksum = _HEAD.unpack(head.ljust(_HEAD.size, b"\xff"))
                data = file.read(min(length, status.st_size))
                if len(data) != length or crc32(data, seed) != checksum:
                    raise Damaged(f"{self.path / name} is damaged")
                yield data

    def write(
        self, name: str, job: str, frames: Iterable[bytes], size_bytes: int, ttl_s: float | None
    ) -> bool:
        """Add or replace a file of about `size_bytes`. Returns False if there is no room."""
        if self._others is None:
            self.path.mkdir(mode=0o700, parents=True, exist_ok=True)
            self.trim()
        self._used.add(name)
        disk = shutil.disk_usage(self.path)
        is_full = disk.free - size_bytes < min(_SPARED_BYTES, disk.total // 20)
        if is_full or size_bytes > self.limits.size_bytes or not self._make_room(size_bytes):
            return False
        seed = crc32(name.encode())
        handle, writing = tempfile.mkstemp(prefix=_WRITING, dir=self.path)
        with atomic.replacing(self.path / name, Path(writing)):
            with os.fdopen(handle, "wb") as file:
                for data in (one for some in ([job.encode()], frames) for one in some):
                    file.writelines((_HEAD.pack(len(data), crc32(data, seed)), data))
                self._size_bytes += file.tell()
            self._set_expiry(writing, ttl_s)
        return True

    def touch(self, name: str) -> None:
        """Count a file as new."""
        self._used.add(name)
        with contextlib.suppress(OSError):
            self._set_expiry(str(self.path / name), None)

    def remove(self, name: str) -> None:
        with contextlib.suppress(OSError):
            (self.path / name).unlink()

    def _set_expiry(self, path: str, ttl_s: float | None) -> None:
        now = time.time()
        os.utime(path, (now, now + (ttl_s or self.limits.age_s)))

    # Limits --------------------------------------------------------------------------------------

    @property
    def is_used(self) -> bool:
        return bool(self._used)

    def trim(self) -> None:
        """Remove what has expired, and what exceeds the limit of size."""
        files = sorted(self._files(), key=lambda file: -file[1].st_ctime_ns)
        self._others = [(name, status.st_size) for name, status in files]
        self._size_bytes = sum(size_bytes for _, size_bytes in self._others)
        self._make_room(0)

    def _make_room(self, size_bytes: int) -> bool:
        while self._size_bytes + size_bytes > self.limits.size_bytes:
            if not self._others:
                return False
            name, freed_bytes = self._others.pop()
            if name not in self._used:
                self.remove(name)
                self._size_bytes -= freed_bytes
        return True

    def _files(self) -> Iterator[tuple[str, os.stat_result]]:
        """Those that are complete. Removes expired ones, and what killed processes have left."""
        for name in os.listdir(self.path) if self.path.is_dir() else ():  # noqa: PTH208 - faster
            with contextlib.suppress(FileNotFoundError):
                status = (self.path / name).stat()
                if name.startswith(_WRITING):
                    if status.st_ctime + _DAY_S < time.time():
                        self.remove(name)
                elif self._is_expired(status):
                    self.remove(name)
                else:
                    yield name, status

    def _is_expired(self, status: os.stat_result) -> bool:
        return min(status.st_mtime, status.st_ctime + self.limits.age_s) < time.time()

    # For `mapreduce cache` -----------------------------------------------------------------------

    def usage(self) -> list[Usage]:
        """By the name of the job that has saved the files; "" for damaged ones."""
        jobs: dict[str, Usage] = {}
        for name, status in self._files():
            job = self._job_of(name)
            _, entries, size_bytes, used_at = jobs.get(job, Usage(job, 0, 0, 0))
            used_at = max(used_at, status.st_ctime)
            jobs[job] = Usage(job, entries + 1, size_bytes + status.st_size, used_at)
        return sorted(jobs.values())

    def clear(self, job: str | None = None) -> int:
        """Remove the files of one job, or all. Returns their size in bytes."""
        freed_bytes = 0
        for name, status in self._files():
            if job is None or self._job_of(name) == job:
                self.remove(name)
                freed_bytes += status.st_size
        return freed_bytes

    def _job_of(self, name: str) -> str:
        try:
            return next(self._frames(name), b"").decode()
        except OSError:
            return ""


def _setting(variable: str, unit: float, default: float) -> float:
    text = os.environ.get(variable, "")
    with contextlib.suppress(ValueError):
        if not text or 0 <= float(text) <= 1e9 / (unit if unit == _DAY_S else 1):
            return float(text) * unit if text else default
    raise JobError(f"{variable} must be a number that is not negative or huge, not {text!r}")
