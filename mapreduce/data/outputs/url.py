"""Output to a folder at an fsspec URL.

Object stores have no folders and no rename. A commit there copies each part to its final name and
deletes the original, so readers have to wait for `_SUCCESS`.
"""

import contextlib
import random
import re
import time
import uuid
from collections.abc import Iterable, Iterator
from pathlib import Path
from typing import Any, BinaryIO, cast

from mapreduce.data import remote
from mapreduce.data.outputs.folder import sync_all
from mapreduce.data.outputs.parts import tag_for
from mapreduce.data.outputs.tree import TreeOutput, partitions_around
from mapreduce.data.remote import buckets, lookups, uploads
from mapreduce.errors import JobError

_BLOCK_BYTES = 4 << 20
_CLAIM = "_lock-"
LOCK_WAIT_S = 600.0
"""How long a table update waits for the lock, whose holder may have died unnoticed."""
_LOCK_RETRY_S = 1.0
_MAX_RETRY_S = 16.0
"""The limit of the lock's backoff. Without backoff, waiting jobs would keep each other out."""
_IN_PARTITIONS = re.compile(r"([^/=]*=[^/]*/)*[^/]+")
_WILDCARD = re.compile(r"[*?\[]")


class UrlOutput(TreeOutput):
    """An output folder at an fsspec URL."""

    def __init__(self, url: str) -> None:
        self._url = url.rstrip("/")
        self._fs, path = remote.opened(url)
        self._root = path.rstrip("/")
        self._has_buckets = remote.has_buckets(self._fs)
        self._is_locked = False

    def __str__(self) -> str:
        return self._url

    def occupied(self) -> bool:
        self._check_name()
        with remote.job_errors(self._url, "looked up", "the output "):
            return bool(self._list()) or self._is_file()

    def entries(self) -> list[str]:
        self._check_name()
        with remote.job_errors(self._url, "looked up", "the output "):
            if not (entries := self._list()):
                return [self._url] if self._is_file() else []
        names = (entry["name"].rstrip("/").rpartition("/")[2] for entry in entries)
        return [*self.names(), *(name for name in names if "=" not in name)]

    def _is_file(self) -> bool:
        try:
            return lookups.is_file(self._fs, self._root)
        except PermissionError:
            if self._has_buckets:  # the user's rights may cover only the keys below the folder
                return False
            raise

    def _check_name(self) -> None:
        if _WILDCARD.search(self._root):
            # fsspec treats paths as globs when it deletes, so it could delete other folders too.
            raise JobError(f"the output {self._url!r} has a wildcard, * ? or [: name one folder")

    def check_writable(self) -> None:
        trial = f"{self.own_folder}/{uuid.uuid4().hex}"
        with (
            remote.job_errors(self._url, "written to", "the output "),
            self.create(trial) as file,
        ):
            file.write(b"trial")
        self.abandon()

    @contextlib.contextmanager
    def locked(self) -> Iterator[bool]:
        """Lock the folder for a table update. Other commits take no lock, and get False.

        An update writes its own lock file, and holds the lock if a listing then shows no other.
        This requires strongly consistent listings, which S3 provides.
        """
        if self._is_locked or not self.update:
            yield self._is_locked
            return
        claim = _CLAIM + tag_for(self.update)
        try:
            self._take(claim)
            self._is_locked = True
            yield True
        finally:
            self._is_locked = False
            self._release(claim)

    def _release(self, claim: str) -> None:
        try:
            self.unmark(claim)
        except (OSError, JobError) as error:
            raise JobError(
                f"the lock {self}/{claim} can't be deleted ({error}): delete it yourself, because "
                "other updates of the table wait for it"
            ) from error

    def _take(self, claim: str) -> None:
        deadline = time.monotonic() + LOCK_WAIT_S
        pause_s = _LOCK_RETRY_S
        while True:
            self.mark(claim)
            names = (entry["name"].rpartition("/")[2] for entry in self._list())
            other = next((n for n in names if n.startswith(_CLAIM) and n != claim), None)
            if other is None:
                self.on_wait("")
                return
            self.unmark(claim)
            remedy = f"if the job that updates the table has died, delete {self}/{other}"
            if time.monotonic() >= deadline:
                raise JobError(f"{self} is still locked after {LOCK_WAIT_S:.0f} s: {remedy}")
            self.on_wait(f"the lock of {self}: {remedy}")
            time.sleep(random.SystemRandom().uniform(0, pause_s))
            pause_s = min(2 * pause_s, _MAX_RETRY_S)

    def create(self, name: str) -> BinaryIO:
        path = self._path(name)
        with remote.job_errors(self._url, "written to"):
            if not self._has_buckets:
                self._fs.makedirs(path.rpartition("/")[0], exist_ok=True)
            file = self._fs.open(path, "wb", block_size=uploads.FIRST_PART_BYTES)
        # Some S3-compatible stores require all upload parts to have the same size.
        grows = buckets.is_s3(self._fs) and not getattr(self._fs, "fixed_upload_size", False)
        return cast(BinaryIO, uploads.GrowingUpload(file) if grows else file)

    def sync(self, names: Iterable[str]) -> None:
        if remote.is_local(self._fs):
            sync_all(Path(self._path(name)) for name in names)

    def read(self, name: str) -> Iterator[bytes]:
        path = self._path(name)
        with (
            remote.job_errors(self._url, "read"),
            self._fs.open(path, "rb", cache_type="none") as file,  # no read-ahead
        ):
            while block := file.read(_BLOCK_BYTES):
                yield block

    def exists(self, name: str) -> bool:
        self._fs.invalidate_cache()
        with remote.job_errors(self._url, "looked up"):
            return lookups.exists(self._fs, self._path(name))

    def move(self, name: str, to: str) -> None:
        with remote.job_errors(self._url, "written to"):
            if not self._has_buckets:
                self._fs.makedirs(self._path(to).rpartition("/")[0], exist_ok=True)
                self._fs.mv(self._path(name), self._path(to))
                self._remove_empty_partitions(name)
                return
            buckets.move(self._fs, self._path(name), self._path(to))

    def remove(self, name: str) -> None:
        with contextlib.suppress(FileNotFoundError), remote.job_errors(self._url, "written to"):
            self._fs.rm_file(self._path(name))
        self._remove_empty_partitions(name)

    def _remove_empty_partitions(self, name: str) -> None:
        with contextlib.suppress(Exception):
            for folder in () if self._has_buckets else partitions_around(name):
                if not self._list(folder):
                    self._fs.rmdir(self._path(folder))

    def remove_folder(self, name: str) -> None:
        self._fs.invalidate_cache()
        with contextlib.suppress(Exception):
            buckets.delete_files(self._fs, self._path(name))
        # A path without a slash is a bucket, which we must not delete.
        with contextlib.suppress(Exception):
            if "/" in self._root.strip("/") and not self._list():
                self._fs.rmdir(self._root)

    def names_in(self, folder: str) -> list[str]:
        return [entry["name"].rstrip("/").rpartition("/")[2] for entry in self._list(folder)]

    def files(self) -> dict[str, int]:
        with remote.job_errors(self._url, "looked up"):
            return dict(sorted(self._objects() if self._has_buckets else self._files_in("")))

    def _objects(self) -> Iterator[tuple[str, int]]:
        """Yield each file's name and size, using one bucket listing for all partitions."""
        self._fs.invalidate_cache()
        for path, entry in self._fs.find(self._root, detail=True).items():
            name = path[len(self._root) + 1 :]
            if entry["type"] == "file" and _IN_PARTITIONS.fullmatch(name):
                yield name, entry["size"]

    def _files_in(self, folder: str) -> Iterator[tuple[str, int]]:
        for entry in self._list(folder):
            name = entry["name"].rstrip("/").rpartition("/")[2]
            if entry["type"] == "file":
                yield folder + name, entry["size"]
            elif "=" in name:
                yield from self._files_in(f"{folder}{name}/")

    def _list(self, folder: str = "") -> list[dict[str, Any]]:
        """List the output folder or one of its subfolders; return [] if it does not exist."""
        path = self._path(folder).rstrip("/")
        self._fs.invalidate_cache()
        try:
            options = {"_in_commit": True} if self._fs.protocol == "dynamo" else {}
            entries = self._fs.ls(path, detail=True, **options)
        except (FileNotFoundError, NotADirectoryError):
            return []
        return [entry for entry in entries if entry["name"].rstrip("/") != path]

    def _path(self, name: str) -> str:
        return f"{self._root}/{name}"
