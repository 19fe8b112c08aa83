"""A `Store` in a local folder, shared by the processes of one job."""

import fcntl
import hashlib
import os
import time
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from urllib.parse import quote, unquote

from dynamo.errors import Conflict, RequestError
from dynamo.options import PutOptions, ReadOptions
from dynamo.store import Reading, Store, Written, check_key
from dynamo.system import atomic, lookup

_NAME_CHARACTERS = 200
"""The maximum length of a path component. Longer keys are divided into nested folders.

File systems allow 255 bytes.
"""


class FolderStore(Store):
    """Stores each key in one file. The last put wins.

    There are no siblings and no quorum, so contexts, `n`, `r`, `w`, `durable` and resolvers have no
    effect. Puts are atomic. The folder is deleted with its job, so a value expires only if
    `compare_and_set` has written it, and only when that or `get_current` looks at it.
    """

    def __init__(self, folder: str | Path) -> None:
        self._folder = Path(folder)

    def locate(
        self, key: str, *, n: int | None = None, timeout_s: float | None = None
    ) -> tuple[str, ...]:
        check_key(key)
        return ()

    def _read(self, key: str, options: ReadOptions) -> Reading:
        try:
            return Reading((self._path(key).read_bytes(),), {}, ("folder",))
        except FileNotFoundError:
            return Reading((), {}, ("folder",))

    def _write(self, key: str, value: bytes | None, options: PutOptions) -> Written:
        if options.if_absent or options.if_context is not None:
            raise RequestError("FolderStore does not support if_absent or if_context")
        if value is None:
            self._path(key).unlink(missing_ok=True)
        else:
            self._write_file(self._path(key), value)
        return Written(("folder",))

    def _read_current(
        self, key: str, settle: bool, timeout_s: float | None
    ) -> tuple[tuple[bytes, ...], str]:
        with self._locked():
            return self._current(key)

    def _swap(self, key: str, version: str, value: bytes | None, options: PutOptions) -> str:
        with self._locked():
            values, current_version = self._current(key)
            if current_version != version:
                raise Conflict(key, {}, len(values))
            self._write(key, value, options)
            if value is None:
                return ""
            now_ns = time.time_ns()  # the file system's own clock is too coarse for versions
            os.utime(self._path(key), ns=(now_ns, now_ns))
            version = _version(self._path(key).stat())
            if expires_at := options.expires_at(now_ns / 1e9):
                self._expiry(version).write_text(repr(expires_at))
            return version

    def _current(self, key: str) -> tuple[tuple[bytes, ...], str]:
        try:
            with self._path(key).open("rb") as file:
                value, version = file.read(), _version(os.fstat(file.fileno()))
        except FileNotFoundError:
            return (), ""
        with suppress(FileNotFoundError):
            if float(self._expiry(version).read_text()) <= time.time():
                self._path(key).unlink()
                return (), ""
        return (value,), version

    def _expiry(self, version: str) -> Path:
        return self._folder / f"expires-{version}"

    @contextmanager
    def _locked(self) -> Iterator[None]:
        self._folder.mkdir(parents=True, exist_ok=True)
        with (self._folder / "lock").open("w") as file:
            fcntl.flock(file, fcntl.LOCK_EX)
            yield

    def _list(self, prefix: str, after: str, options: ReadOptions) -> Iterator[str]:
        paths = (path for path in lookup.tree(self._folder) if path.name.startswith("="))
        keys = (_key(path.relative_to(self._folder)) for path in paths)
        return iter(sorted(key for key in keys if key.startswith(prefix) and key > after))

    def _write_file(self, path: Path, data: bytes) -> None:
        try:
            atomic.write(path, data)
        except FileNotFoundError:
            path.parent.mkdir(parents=True, exist_ok=True)
            atomic.write(path, data)

    def _path(self, key: str) -> Path:
        """Return a key's percent-encoded path. File names begin with =, folder names with +."""
        name = quote(key, safe=" {}:,@")
        starts = range(0, len(name), _NAME_CHARACTERS)
        *folders, last = [name[start : start + _NAME_CHARACTERS] for start in starts]
        return self._folder.joinpath(*(f"+{folder}" for folder in folders), f"={last}")


def _version(file: os.stat_result) -> str:
    return hashlib.blake2b(b"%d %d" % (file.st_ino, file.st_mtime_ns), digest_size=8).hexdigest()


def _key(path: Path) -> str:
    return unquote("".join(part[1:] for part in path.parts))
