"""What only URLs have: libraries, servers that don't answer, requests that cost time."""

import gzip
import io
import os
import socket
import sys
import threading
from pathlib import Path
from typing import Any

import aiohttp
import pytest
from fsspec.implementations.http import HTTPFileSystem
from fsspec.registry import _registry

from dynamo.store import MemoryStore
from mapreduce.data import inputs
from mapreduce.data.locations import is_url
from mapreduce.errors import InputMissing, JobError
from tests.mapreduce import s3
from tests.mapreduce.data.inputs.places import WithoutRanges, WithRanges, served
from tests.mapreduce.data.inputs.url_reading import content, plan
from tests.support.waiting import stall


@pytest.mark.parametrize(
    ("url", "message"),
    [
        ("gs://bucket/key", "install gcsfs .*; use pip"),
        ("nothing://a", "Protocol not known: nothing"),
        ("http://127.0.0.1:1/a.txt", "Cannot connect to host 127.0.0.1"),
    ],
)
def test_what_can_not_be_opened_says_why(url: str, message: str) -> None:
    with pytest.raises(JobError, match=message):
        plan(url)


def test_a_missing_library_is_named_with_its_remedy(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.delitem(_registry, "s3", raising=False)
    monkeypatch.setitem(sys.modules, "s3fs", None)
    with pytest.raises(JobError, match=r"Install s3fs.*pip install s3fs"):
        plan("s3://bucket/key")


def test_a_server_that_refuses_is_told(tmp_path: Path) -> None:
    with served(WithoutRanges, tmp_path) as address, pytest.raises(InputMissing, match="404"):
        plan(f"{address}/a.txt")


def test_a_server_that_has_gone_is_not_taken_for_a_change(tmp_path: Path) -> None:
    (tmp_path / "a.txt").write_bytes(b"line\n")
    with served(WithRanges, tmp_path) as address:
        [split] = plan(f"{address}/a.txt")
    with pytest.raises(JobError, match="can't be read: Cannot connect"):
        inputs.open_reader(MemoryStore()).prepare(split.slices)


def test_a_file_that_ends_too_early_is_told(tmp_path: Path) -> None:
    class Short(WithRanges):
        def do_GET(self) -> None:  # noqa: N802
            self.send_response(200)
            self.end_headers()
            self.wfile.write(b"line\n")

    (tmp_path / "a.txt").write_bytes(b"line\n" * 20)
    with served(Short, tmp_path) as address:
        [split] = plan(f"{address}/a.txt")
        reader = inputs.open_reader(MemoryStore())
        reader.prepare(split.slices)
        with pytest.raises(JobError, match="cut off: the last 95 bytes did not arrive"):
            list(reader.read(split.slices[0], 0, 100))


def test_a_file_is_read_in_ranges_if_its_server_never_sends_it_whole(tmp_path: Path) -> None:
    dropped: list[str] = []
    drops = threading.Event()

    class Dropping(WithRanges):
        """From a time on it sends ranges only, and of whole files the headers."""

        def do_GET(self) -> None:  # noqa: N802
            if not drops.is_set() or "Range" in self.headers:
                super().do_GET()
                return
            dropped.append(self.path)
            self.send_response(200)
            self.send_header("Content-Length", "100")
            self.end_headers()
            self.close_connection = True

    (tmp_path / "a.txt").write_bytes(b"line\n" * 20)
    with served(Dropping, tmp_path) as address:
        [split] = plan(f"{address}/a.txt")
        reader = inputs.open_reader(MemoryStore())
        reader.prepare(split.slices)
        drops.set()
        assert b"".join(reader.read(split.slices[0], 0, 100)) == b"line\n" * 20
    assert len(dropped) == 1


def test_a_slice_asks_for_its_own_bytes_only(tmp_path: Path) -> None:
    asked: list[str] = []
    lock = threading.Lock()

    class Noting(WithRanges):
        def do_GET(self) -> None:  # noqa: N802
            with lock:
                asked.append(self.headers.get("Range", "all"))
            super().do_GET()

    (tmp_path / "a.txt").write_bytes(b"line\n" * 200)
    os.utime(tmp_path / "a.txt", (1e9, 1e9))
    with served(Noting, tmp_path) as address:
        splits = plan(f"{address}/a.txt", split_bytes=400)
        assert asked == ["bytes=1-1"]  # whether it has ranges
        asked.clear()
        reader = inputs.open_reader(MemoryStore())
        [part] = splits[1].slices
        reader.prepare([part])
        assert len(b"".join(reader.read(part, part.start, part.stop))) == 400
    assert asked == ["bytes=400-799"]


@pytest.mark.slow
def test_a_query_does_not_hide_the_codec_nor_is_it_a_glob(tmp_path: Path) -> None:
    (tmp_path / "a.gz").write_bytes(b"\x1f\x8b" + b"x" * 1000)
    with served(WithRanges, tmp_path) as address:
        splits = plan(f"{address}/a.gz?version=2", split_bytes=10)
    assert [part.stop for split in splits for part in split.slices] == [1002]


@pytest.mark.parametrize("name", ["a.txt.gz", "a.txt"])
def test_a_file_that_its_server_calls_encoded_is_unpacked_once(name: str, tmp_path: Path) -> None:
    class Encoded(WithRanges):
        def end_headers(self) -> None:
            self.send_header("Content-Encoding", "gzip")
            super().end_headers()

    (tmp_path / name).write_bytes(gzip.compress(b"line\n" * 9))
    with served(Encoded, tmp_path) as address:
        assert content(f"{address}/{name}") == b"line\n" * 9


def test_a_stream_may_take_longer_than_requests_do(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("aiohttp.client.DEFAULT_TIMEOUT", aiohttp.ClientTimeout(total=0.1))
    HTTPFileSystem.clear_instance_cache()  # which hold the sessions of other tests
    (tmp_path / "a.txt").write_bytes(b"line\n" * 2_000_000)
    with served(WithoutRanges, tmp_path) as address:
        [split] = plan(f"{address}/a.txt")
        reader = inputs.open_reader(MemoryStore())
        reader.prepare(split.slices)
        blocks = reader.read(split.slices[0], 0, 10_000_000)
        size_bytes = len(next(blocks))
        stall(0.2)  # what a slow mapper does
        assert size_bytes + sum(map(len, blocks)) == 10_000_000


def test_a_connection_that_breaks_is_told_with_its_url(tmp_path: Path) -> None:
    class Breaking(WithoutRanges):
        def copyfile(self, source: Any, outputfile: Any) -> None:
            outputfile.write(source.read(100))
            self.connection.shutdown(socket.SHUT_RDWR)

    (tmp_path / "a.txt").write_bytes(b"line\n" * 100)
    with served(Breaking, tmp_path) as address, pytest.raises(JobError, match=r"http.*/a\.txt'"):
        content(f"{address}/a.txt")


def test_a_file_is_read_on_after_its_server_has_closed_an_idle_connection(tmp_path: Path) -> None:
    class Closing(WithRanges):
        def copyfile(self, source: Any, outputfile: Any) -> None:
            outputfile.write(source.read(100_001))
            self.connection.shutdown(socket.SHUT_RDWR)

    wanted = b"".join(b"%d\n" % number for number in range(50_000))
    (tmp_path / "a.txt").write_bytes(wanted)
    with served(Closing, tmp_path) as address:
        assert content(f"{address}/a.txt") == wanted


APACHE = """<html><head><title>Index of /logs</title></head><body><pre>
<a href="?C=N;O=D">Name</a> <a href="/logs/?C=M;O=A">Last modified</a> <a href="./?C=S">Size</a>
<a href="/">Parent Directory</a> <a href="../">..</a>
<a href="%s">%s</a>
<a href="./may%%202024/">may 2024/</a>
</pre></body></html>"""


def test_links_that_sort_a_web_index_or_lead_up_are_no_data(tmp_path: Path) -> None:
    class Index(WithRanges):
        def list_directory(self, path: str | os.PathLike[str]) -> io.BytesIO:
            name = "b.txt" if "may" in str(path) else "a%20b.txt"
            page = APACHE if "may" not in str(path) else APACHE[: APACHE.index('<a href="./may')]
            content = (page % (name, name)).encode()
            self.send_response(200)
            self.send_header("Content-Type", "text/html;charset=utf-8")
            self.send_header("Content-Length", str(len(content)))
            self.end_headers()
            return io.BytesIO(content)

    (tmp_path / "logs" / "may 2024").mkdir(parents=True)
    (tmp_path / "logs" / "a b.txt").write_bytes(b"line\n")
    (tmp_path / "logs" / "may 2024" / "b.txt").write_bytes(b"line\n")
    with served(Index, tmp_path) as address:
        for given in "logs/", "logs", "logs/**":
            [split] = plan(f"{address}/{given}")
            assert [part.path.rpartition("/")[2] for part in split.slices] == ["a%20b.txt", "b.txt"]


def test_a_folder_of_the_web_that_cannot_be_listed_is_told(tmp_path: Path) -> None:
    class Closed(WithRanges):
        def do_GET(self) -> None:  # noqa: N802
            if "closed" in self.path:
                self.send_error(403)
            else:
                super().do_GET()

    (tmp_path / "logs" / "closed").mkdir(parents=True)
    (tmp_path / "logs" / "a.txt").write_bytes(b"line\n")
    with served(Closed, tmp_path) as address, pytest.raises(JobError, match=r"403.*closed"):
        plan(f"{address}/logs/")


@pytest.mark.slow
def test_objects_that_stand_for_empty_folders_are_no_data() -> None:
    folder = s3.new_folder()
    bucket, _, key = folder.removeprefix("s3://").partition("/")
    for name in "", "may/", "june/":
        s3.client().call_s3("put_object", Bucket=bucket, Key=f"{key}/{name}", Body=b"")
    s3.client().pipe_file(f"{folder}/may/a.txt", b"line\n")
    for given in "", "/", "/*/*", "/**":
        [split] = plan(folder + given)
        assert [part.path for part in split.slices] == [f"{folder}/may/a.txt"]
    assert plan(f"{folder}/june/") == [inputs.Split(())]


def test_a_url_as_programs_write_it_names_the_same_file(tmp_path: Path) -> None:
    path = tmp_path / "year [2024]" / "50% ü.txt"
    path.parent.mkdir()
    path.write_bytes(b"line\n")
    for url in path.as_uri(), f"file://{path}", f"{path.parent.as_uri()}/*.txt":
        [split] = plan(url)
        assert [part.path for part in split.slices] == [f"file://{path}"]


@pytest.mark.parametrize(
    ("path", "url"),
    [
        ("s3://a/b", True),
        ("simplecache::s3://a/b", True),
        ("zip://a::b.zip", True),
        ("/a://b", False),
        ("a:b", False),
        ("keys:a", False),
        ("books/a.txt", False),
    ],
)
def test_urls_are_told_from_paths(path: str, url: bool) -> None:
    assert is_url(path) is url
