"""Output locations of every kind for tests, with fault injection for their operations."""

import errno
import io
import os
import threading
import uuid
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from pathlib import Path
from typing import Any, BinaryIO

import fsspec

from dynamo import files
from dynamo.errors import QuorumFailed
from dynamo.store import MemoryStore, Written
from mapreduce.data.locations import PUBLISHING
from mapreduce.data.outputs import Output, open_output
from mapreduce.data.outputs.folder import FolderOutput
from mapreduce.data.outputs.store import StoreOutput
from mapreduce.data.outputs.tree import TreeOutput
from mapreduce.data.outputs.url import UrlOutput
from tests.mapreduce import logins, s3

KINDS = ["store", "folder", "file", "memory", "s3", *logins.KINDS]
QUICK_KINDS = KINDS[:4]
"""The output kinds that are fast enough for tests that fail each operation in turn."""


class Faults:
    """A fault injector that fails operation number `fails_at`, counted from 0.

    With `forever`, all later operations fail too. Operations listed in `spares` never fail: for
    example, a full disk rejects writes but still allows moves and deletes.
    """

    def __init__(self, error: Exception, fails_at: int, forever: bool, spares: str = "") -> None:
        self.error = error
        self.fails_at = fails_at
        self.forever = forever
        self.spares = spares
        self.count = 0
        self.lock = threading.Lock()

    def check(self, operation: str) -> None:
        if operation in self.spares.split():
            return
        with self.lock:
            number, self.count = self.count, self.count + 1
        if number == self.fails_at or (self.forever and number > self.fails_at):
            raise self.error

    @property
    def seen(self) -> bool:
        return self.count > self.fails_at


class StorePlace:
    """An output folder in the store."""

    kind = "store"

    def __init__(self) -> None:
        self.store = FaultyStore()
        self.output: Output = StoreOutput(self.store, "/out", "job-1")

    def visible(self) -> dict[str, bytes]:
        return {
            path.removeprefix("/out/"): b"".join(files.read(self.store, path))
            for path in files.paths_under(self.store, "/out")
            if path != f"/out/{PUBLISHING}"
        }

    def held(self) -> int:
        """Return the total number of stored keys, including those invisible to readers."""
        return len(list(self.store.list("")))

    def occupy(self) -> None:
        files.write(self.store, "/out/old", io.BytesIO(b"old"))

    def faulty(self, fails_at: int, *, forever: bool = False, full: bool = False) -> Faults:
        """Make operation number `fails_at` fail, and with `forever` all later operations too."""
        error = QuorumFailed("put", "key", 2, ["n1"], ["n2", "n3"], 1.0)
        self.store.faults = Faults(error, fails_at, forever, "delete" if full else "")
        return self.store.faults

    def healed(self) -> None:
        self.store.faults = None


class FaultyStore(MemoryStore):
    """A memory store whose writes and deletes can be made to fail."""

    faults: Faults | None = None

    def put(self, key: str, value: bytes, **options: Any) -> Written:  # type: ignore[override]
        self._check("put")
        return super().put(key, value, **options)

    def multi_put(  # type: ignore[override]
        self, items: Mapping[str, bytes], **options: Any
    ) -> dict[str, Written]:
        self._check("put")
        return {key: MemoryStore.put(self, key, value) for key, value in items.items()}

    def delete(self, key: str, **options: Any) -> Written:  # type: ignore[override]
        self._check("delete")
        return super().delete(key, **options)

    def _check(self, operation: str) -> None:
        if self.faults:
            self.faults.check(operation)


class TreePlace:
    """An output folder on the local file system or at a URL."""

    def __init__(self, kind: str, folder: Path, address: str = "") -> None:
        self.kind = kind
        urls = {"file": f"file://{folder}", "memory": f"memory://{uuid.uuid4().hex}"}
        if kind == "s3":
            urls["s3"] = s3.new_folder()
        if address:
            urls[kind] = f"{address}{folder}"
        self.path = urls.get(kind, str(folder)) + "/out"
        self.fs: Any
        self.fs, self.root = fsspec.core.url_to_fs(f"{folder}/out" if address else self.path)
        if kind == "s3":
            self.fs = s3.client()
        self.tree = UrlOutput(self.path) if kind in urls else FolderOutput(Path(self.path))
        self.output = open_output("local", self.path, MemoryStore())

    def visible(self) -> dict[str, bytes]:
        self.fs.invalidate_cache()
        return {
            name: self.fs.cat_file(f"{self.root}/{name}")
            for name in self._files()
            if "/" not in name and name != PUBLISHING
        }

    def held(self) -> int:
        return len(self._files())

    def _files(self) -> list[str]:
        return [path.removeprefix(f"{self.root}/") for path in self.fs.find(self.root)]

    def occupy(self) -> None:
        self.fs.makedirs(self.root, exist_ok=True)
        self.fs.pipe_file(f"{self.root}/old", b"old")

    def faulty(self, fails_at: int, *, forever: bool = False, full: bool = False) -> Faults:
        error = OSError(errno.ENOSPC, os.strerror(errno.ENOSPC))
        spares = "move remove" if full else ""
        faults = Faults(error, fails_at, forever, spares)
        self.output = FaultyTree(self.tree, faults)
        return faults

    def healed(self) -> None:
        self.output = open_output("local", self.path, MemoryStore())


class FaultyTree(TreeOutput):
    """A `TreeOutput` wrapper whose operations can be made to fail."""

    def __init__(self, tree: TreeOutput, faults: Faults) -> None:
        self._tree = tree
        self._faults = faults

    def __str__(self) -> str:
        return str(self._tree)

    def entries(self) -> list[str]:
        return self._tree.entries()

    def all_entries(self) -> list[str]:
        return self._tree.all_entries()

    def occupied(self) -> bool:
        return self._tree.occupied()

    def check_writable(self) -> None:
        self._tree.check_writable()

    def create(self, name: str) -> BinaryIO:
        self._faults.check("create")
        return FaultyFile(self._tree.create(name), self._faults)  # type: ignore[return-value]

    def read(self, name: str) -> Iterator[bytes]:
        return self._tree.read(name)

    def exists(self, name: str) -> bool:
        return self._tree.exists(name)

    def move(self, name: str, to: str) -> None:
        self._faults.check("move")
        self._tree.move(name, to)

    def remove(self, name: str) -> None:
        self._faults.check("remove")
        self._tree.remove(name)

    def remove_folder(self, name: str) -> None:
        self._tree.remove_folder(name)

    def names_in(self, folder: str) -> list[str]:
        return self._tree.names_in(folder)

    def files(self) -> dict[str, int]:
        return self._tree.files()


class FaultyFile:
    """A file wrapper whose `write` and `close` can be made to fail."""

    def __init__(self, file: BinaryIO, faults: Faults) -> None:
        self._file = file
        self._faults = faults

    def write(self, data: bytes) -> int:
        self._faults.check("write")
        return self._file.write(data)

    def close(self) -> None:
        self._file.close()
        self._faults.check("close")

    def __enter__(self) -> "FaultyFile":
        return self

    def __exit__(self, *error: object) -> None:
        self.close()


Place = StorePlace | TreePlace


def place_of(kind: str, folder: Path) -> Place:
    """Return an empty output location of the given kind, with any local files in `folder`."""
    return StorePlace() if kind == "store" else TreePlace(kind, folder)


@contextmanager
def served_place(kind: str, folder: Path) -> Iterator[Place]:
    """Yield an empty output location, running an SFTP or FTP server if the kind needs one."""
    if kind not in logins.KINDS:
        yield place_of(kind, folder)
        return
    with logins.server(kind) as server:
        yield TreePlace(kind, folder, server.address)
