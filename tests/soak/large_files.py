"""A workload that uploads, copies, moves, deletes and restores large files, and kills uploads."""

import io
import subprocess
import sys
import zlib
from contextlib import suppress
from random import Random

from dynamo import files
from dynamo.config import ClusterConfig
from dynamo.errors import CorruptData, FileMissing
from dynamo.files.catalog import moves, trash
from dynamo.net.client import Client
from tests.soak.calls import Calls

FOLDER = "/large"


class LargeFiles:
    """The large file workload. Its files are kept, so disk usage can be compared with them."""

    PAUSE_S = 3.0
    NAMES = 4
    SIZES_BYTES = 8 << 20, 24 << 20

    def __init__(self, config: ClusterConfig, store: Client, calls: Calls, random: Random) -> None:
        self._config, self._store, self._calls, self._random = config, store, calls, random
        self._known: dict[str, int] = {}
        """The checksum of each existing file, by path."""

    def step(self) -> None:
        path, other = (f"{FOLDER}/{n}" for n in self._random.sample(range(self.NAMES), 2))
        if path not in self._known:
            self._upload(path)
            return
        self._check(path)
        steps = self._upload, self._kill_upload, self._copy, self._move, self._delete, self._restore
        self._random.choice(steps)(path, other)

    def end(self) -> None:
        for path in self._known:
            self._check(path)

    def _contents(self) -> bytes:
        return self._random.randbytes(self._random.randint(*self.SIZES_BYTES))

    def _check(self, path: str) -> None:
        def look() -> dict[str, int]:
            with suppress(FileMissing):
                return {path: zlib.crc32(b"".join(files.read(self._store, path)))}
            return {}

        self._calls.expect({path: self._known[path]}, look)

    def _upload(self, path: str, other: str = "") -> None:
        data = self._contents()
        self._calls.insist(lambda: files.write(self._store, path, io.BytesIO(data)))
        self._known[path] = zlib.crc32(data)
        self._calls.count("large files")

    def _kill_upload(self, path: str, other: str) -> None:
        put = ["put", "-", path, "--config", str(self._config.path)]
        command = [sys.executable, "-m", "dynamo.cli.dynamo", *put]
        with subprocess.Popen(command, stdin=subprocess.PIPE, bufsize=0) as upload:
            assert upload.stdin
            with suppress(BrokenPipeError):  # the upload process has already failed
                upload.stdin.write(self._contents())
            upload.kill()
        self._calls.count("killed uploads")

    def _copy(self, path: str, other: str) -> None:
        self._calls.insist(lambda: moves.copy(self._store, {other: path}))
        self._known[other] = self._known[path]
        self._calls.count("copies")

    def _move(self, path: str, other: str) -> None:
        with suppress(FileMissing):  # a try that reported failure has already moved the file
            self._calls.insist(lambda: moves.move(self._store, {other: path}))
        self._known[other] = self._known.pop(path)
        self._calls.count("moves")

    def _delete(self, path: str, other: str = "", may_purge: bool = True) -> None:
        purge = may_purge and self._random.random() < 0.5
        with suppress(FileMissing):
            self._calls.insist(lambda: files.remove(self._store, path, purge=purge))
        del self._known[path]

    def _restore(self, path: str, other: str) -> None:
        """Delete and undelete a file. Faults may delay the undelete past the retention period."""
        checksum = self._known[path]
        manifest = self._calls.insist(lambda: files.stat(self._store, path))
        self._delete(path, may_purge=False)

        def undelete() -> bool:
            kept = [
                one for one in trash.records_under(self._store, path) if one[1].manifest == manifest
            ]
            with suppress(CorruptData):
                moves.undelete(self._store, kept[:1])
            return bool(self._store.get(path).values)

        if self._calls.insist(undelete):
            self._known[path] = checksum
            self._calls.count("undeletes")
