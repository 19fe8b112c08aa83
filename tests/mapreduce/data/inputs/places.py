"""Input locations of every kind for tests, using real local servers where one is needed."""

import io
import os
import threading
import uuid
import zipfile
from collections.abc import Iterator
from contextlib import contextmanager
from functools import partial
from http.server import SimpleHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from typing import Any

import fsspec

from dynamo import files
from dynamo.store import MemoryStore
from mapreduce.data.locations import Files
from tests.mapreduce import logins, s3


class StorePlace:
    """Input files in the store."""

    plain: Files = "store"
    """Whether a path without a scheme refers to the store or to the local file system."""
    folder = "/books"

    def __init__(self) -> None:
        self.store = MemoryStore()

    def path(self, name: str) -> str:
        """Return the input path for a file name or glob. An empty name means all files."""
        return f"{self.folder}/{name}".rstrip("/")

    def put(self, name: str, content: bytes) -> None:
        files.write(self.store, self.path(name), io.BytesIO(content))

    def remove(self, name: str) -> None:
        # Without `purge`, the file's chunks would still be readable.
        files.remove(self.store, self.path(name), purge=True)


class KeyPlace(StorePlace):
    """Input stored as plain keys in the store."""

    def path(self, name: str) -> str:
        return f"keys:book-{name}"

    def put(self, name: str, content: bytes) -> None:
        self.store.put(f"book-{name}", content)

    def remove(self, name: str) -> None:
        self.store.delete(f"book-{name}")


class LocalPlace(StorePlace):
    """Input files on the local file system."""

    plain: Files = "local"
    written_at = 1e9

    def __init__(self, folder: Path) -> None:
        super().__init__()
        self.folder = str(folder)

    def put(self, name: str, content: bytes) -> None:
        path = Path(self.folder, name)
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_bytes(content)
        # Advance the modification time enough to show at a resolution of seconds.
        LocalPlace.written_at += 10
        os.utime(path, (self.written_at, self.written_at))

    def remove(self, name: str) -> None:
        Path(self.folder, name).unlink()


class FileUrlPlace(LocalPlace):
    """Local input files that are addressed by file:// URLs."""

    def path(self, name: str) -> str:
        return f"file://{self.folder}/{name}"


class ZipPlace(LocalPlace):
    """Input files in a zip archive, which is rewritten after each change."""

    def __init__(self, folder: Path) -> None:
        super().__init__(folder)
        self.contents: dict[str, bytes] = {}

    def path(self, name: str) -> str:
        return f"zip://{name}::file://{self.folder}/all.zip"

    def put(self, name: str, content: bytes) -> None:
        self.contents[name] = content
        with zipfile.ZipFile(Path(self.folder, "all.zip"), "w") as archive:
            for each, data in self.contents.items():
                archive.writestr(each, data)

    def remove(self, name: str) -> None:
        del self.contents[name]
        self.put("other", b"")


class MemoryUrlPlace(StorePlace):
    """Input files in fsspec's in-memory file system."""

    plain: Files = "local"

    def __init__(self) -> None:
        super().__init__()
        self.folder = f"/{uuid.uuid4().hex}"
        self.fs: Any = fsspec.filesystem("memory")

    def path(self, name: str) -> str:
        return f"memory:/{self.folder}/{name}".rstrip("/")

    def put(self, name: str, content: bytes) -> None:
        self.fs.pipe_file(f"{self.folder}/{name}", content)

    def remove(self, name: str) -> None:
        self.fs.rm(f"{self.folder}/{name}")


class S3Place(StorePlace):
    """Input files in an S3 bucket."""

    plain: Files = "local"

    def __init__(self) -> None:
        super().__init__()
        self.folder = s3.new_folder()
        self.fs = s3.client()

    def put(self, name: str, content: bytes) -> None:
        self.fs.pipe_file(self.path(name), content)

    def remove(self, name: str) -> None:
        self.fs.rm_file(self.path(name))


class ServedPlace(LocalPlace):
    """Input files on a web, SFTP or FTP server."""

    def __init__(self, folder: Path, address: str) -> None:
        super().__init__(folder)
        self.address = address

    def path(self, name: str) -> str:
        return f"{self.address}/{name}"


class WithoutRanges(SimpleHTTPRequestHandler):
    """An HTTP handler that ignores Range headers and always sends the whole file."""

    def log_message(self, *arguments: object) -> None:
        """Suppress the request log."""


class WithRanges(WithoutRanges):
    """An HTTP handler that supports range requests (RFC 9110, section 14)."""

    def do_GET(self) -> None:
        path = self.translate_path(self.path)
        asked = self.headers.get("Range", "")
        if not asked or not os.path.isfile(path):  # noqa: PTH113
            super().do_GET()
            return
        start, stop = asked.removeprefix("bytes=").split("-")
        content = Path(path).read_bytes()
        data = content[int(start) : int(stop) + 1]
        self.send_response(206)
        self.send_header("Content-Length", str(len(data)))
        self.send_header("Content-Range", f"bytes {start}-{stop}/{len(content)}")
        self.end_headers()
        self.wfile.write(data)


class WithoutLength(WithoutRanges):
    """An HTTP handler that omits Content-Length, so a file ends when the connection closes."""

    def send_header(self, keyword: str, value: str) -> None:
        if keyword != "Content-Length":
            super().send_header(keyword, value)


class WrongHead(WithRanges):
    """An HTTP handler that answers HEAD with the length `size_bytes` instead of the real size."""

    size_bytes = 0

    def send_header(self, keyword: str, value: str) -> None:
        is_wrong = (self.command, keyword) == ("HEAD", "Content-Length")
        super().send_header(keyword, str(self.size_bytes) if is_wrong else value)


SERVERS = {
    "http": WithRanges,
    "http-whole": WithoutRanges,
    "http-endless": WithoutLength,
    "http-empty-head": WrongHead,
}
KINDS = ["store", "keys", "local", "file", "zip", "memory", "s3", *SERVERS, *logins.KINDS]


@contextmanager
def place_of(kind: str, folder: Path) -> Iterator[StorePlace]:
    """Yield an empty input location of the given kind, with any local files in `folder`."""
    if kind in SERVERS:
        with served(SERVERS[kind], folder) as address:
            yield ServedPlace(folder, address)
        return
    if kind in logins.KINDS:
        with logins.server(kind) as server:
            yield ServedPlace(folder, f"{server.address}{folder}")
        return
    made = {"store": StorePlace, "keys": KeyPlace, "memory": MemoryUrlPlace, "s3": S3Place}
    here = {"local": LocalPlace, "file": FileUrlPlace, "zip": ZipPlace}
    yield made[kind]() if kind in made else here[kind](folder)


@contextmanager
def served(handler: type[WithoutRanges], folder: Path) -> Iterator[str]:
    """Serve `folder` from a local web server, and yield the server's URL."""
    server = ThreadingHTTPServer(("127.0.0.1", 0), partial(handler, directory=str(folder)))
    thread = threading.Thread(target=server.serve_forever, args=(0.01,))
    thread.start()
    try:
        yield f"http://127.0.0.1:{server.server_address[1]}"
    finally:
        server.shutdown()
        thread.join()
        server.server_close()
