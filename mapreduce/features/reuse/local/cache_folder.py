"""The files of the local cache, and their limits.

    file   := frame ...
    frame  := length checksum bytes
    length, checksum := 4 bytes each, big-endian; the CRC-32 covers the file's name and the bytes

The first frame contains the job's name. A file's mtime is its expiry time, and its ctime is
its last use. Files are renamed into place and never modified, so processes need no locks.
Nothing is synced to disk, because a file damaged by a power loss is treated as missing.
"""

import contextlib
import os
import re
import shutil
import struct
import tempfile
import time
from collections.abc import Iterable, Iterator
from pathlib import Path
from typing import NamedTuple, Self

from dynamo import foreign
from dynamo.crc import crc32
from dynamo.system import atomic, lookup
from mapreduce.data.locations import cache_home
from mapreduce.errors import JobError

_HEAD = struct.Struct(">II")
_WRITING = "writing-"
_OWN_NAME = re.compile(rf"[0-9a-f]{{64}}|{_WRITING}\w{{8}}")
"""The names of cache files, which are digests, and of unfinished files. Others are left alone."""
_DAY_S = 24 * 3600.0
_SPARED_BYTES = 1 << 30
"""The disk space that the cache leaves free, or a twentieth of the disk if that is less."""


class Damaged(OSError):
    """A cache file is truncated or fails its checksum."""


class Limits(NamedTuple):
    size_bytes: int = 10 << 30
    age_s: float = 14 * _DAY_S
    """How long a file is kept after its last use."""


class Usage(NamedTuple):
    """A summary of one job's cache files. `used_at` is a Unix timestamp."""

    job: str
    entries: int
    size_bytes: int
    used_at: float


class CacheFolder:
    """A size-limited folder of checksummed cache files. A write creates the folder if needed.

    To free space it removes the least recently used files, except those that this object used.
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
        """Return the user's cache. Raise `JobError` if the environment sets invalid limits."""
        size_bytes = _setting("MAPREDUCE_CACHE_MIB", 1 << 20, Limits().size_bytes)
        age_s = _setting("MAPREDUCE_CACHE_DAYS", _DAY_S, Limits().age_s)
        return cls(cache_home() / "reuse", Limits(int(size_bytes), age_s))

    def read(self, name: str) -> Iterator[bytes]:
        """Return an iterator over a file's frames, after the frame with the job's name.

        The file stays open, so it can be read to the end even if another process removes it.
        A missing or damaged file raises `OSError`.
        """
        frames = self._frames(name)
        next(frames, None)
        return frames

    def _frames(self, name: str) -> Iterator[bytes]:
        seed = crc32(name.encode())
        with (self.path / name).open("rb") as file:
            status = os.fstat(file.fileno())
            # Ignore other users' files, because results are pickles, which can run code.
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
        """Add or replace a file of about `size_bytes`. Return False if it does not fit."""
        try:
            return self._write(name, job, frames, size_bytes, ttl_s)
        except FileNotFoundError as error:
            if not Path(error.filename or "").is_relative_to(self.path):
                raise
            # The user deleted the cache meanwhile. The effect is the same as just after the write.
            return True

    def _write(
        self, name: str, job: str, frames: Iterable[bytes], size_bytes: int, ttl_s: float | None
    ) -> bool:
        if self._others is None or not lookup.is_dir(self.path):
            self.path.mkdir(mode=0o700, parents=True, exist_ok=True)
            self.trim()
        self._used.add(name)
        disk = shutil.disk_usage(self.path)
        is_full = disk.free - size_bytes < min(_SPARED_BYTES, disk.total // 20)
        if is_full or size_bytes > self.limits.size_bytes or not self._make_room(size_bytes):
            return False
        seed = crc32(name.encode())
        handle, writing = tempfile.mkstemp(prefix=_WRITING, dir=self.path)
        with atomic.replacing(self.path / name, Path(writing)), os.fdopen(handle, "wb") as file:
            for data in (frame for group in ([job.encode()], frames) for frame in group):
                file.writelines((_HEAD.pack(len(data), crc32(data, seed)), data))
            self._size_bytes += file.tell()
            file.flush()  # A later write would overwrite the expiry time.
            self._set_expiry(handle, ttl_s)
        return True

    def touch(self, name: str) -> None:
        """Mark a file as just used, and renew its lifetime."""
        self._used.add(name)
        with contextlib.suppress(OSError):
            self._set_expiry(str(self.path / name), None)

    def remove(self, name: str) -> None:
        with contextlib.suppress(OSError):
            (self.path / name).unlink()

    def _set_expiry(self, file: str | int, ttl_s: float | None) -> None:
        now = time.time()
        os.utime(file, (now, now + (ttl_s or self.limits.age_s)))

    # Limits --------------------------------------------------------------------------------------

    @property
    def is_used(self) -> bool:
        return bool(self._used)

    def trim(self) -> None:
        """Remove expired files, then the least recently used, until the cache fits its limit."""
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
        """Yield each cache file's name and status, removing expired and abandoned files."""
        names = os.listdir(self.path) if lookup.is_dir(self.path) else []  # noqa: PTH208 - faster
        for name in foreign.skip(str(self.path), names, _OWN_NAME.fullmatch):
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
        """Return the cache usage of each job. Damaged files are listed under the name ""."""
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
    maximum = 1e9 / (unit if unit == _DAY_S else 1)
    with contextlib.suppress(ValueError):
        if not text or 0 <= float(text) <= maximum:
            return float(text) * unit if text else default
    raise JobError(f"{variable} must be a number from 0 to {maximum:,.0f}, not {text!r}")
