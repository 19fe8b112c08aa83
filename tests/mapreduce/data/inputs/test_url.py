"""URL inputs: missing libraries, failing servers, range requests and folder listings."""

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
def test_error_explains_why_a_url_cannot_be_opened(url: str, message: str) -> None:
    with pytest.raises(JobError, match=message):
        plan(url)


def test_error_for_missing_s3fs_says_how_to_install_it(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.delitem(_registry, "s3", raising=False)
    monkeypatch.setitem(sys.modules, "s3fs", None)
    with pytest.raises(JobError, match=r"Install s3fs.*pip install s3fs"):
        plan("s3://bucket/key")


def test_http_404_is_reported_as_a_missing_input(tmp_path: Path) -> None:
    with served(WithoutRanges, tmp_path) as address, pytest.raises(InputMissing, match="404"):
        plan(f"{address}/a.txt")


def test_unreachable_server_is_not_reported_as_a_changed_file(tmp_path: Path) -> None:
    (tmp_path / "a.txt").write_bytes(b"line\n")
    with served(WithRanges, tmp_path) as address:
        [split] = plan(f"{address}/a.txt")
    with pytest.raises(JobError, match="can't be read: Cannot connect"):
        inputs.open_reader(MemoryStore()).prepare(split.slices)


def test_truncated_download_is_an_error(tmp_path: Path) -> None:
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
        """A handler that omits the body of whole-file responses once `drops` is set."""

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


def test_slice_requests_only_its_own_byte_range(tmp_path: Path) -> None:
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
        assert asked == ["bytes=1-1"]  # Planning probes whether the server supports ranges.
        asked.clear()
        reader = inputs.open_reader(MemoryStore())
        [part] = splits[1].slices
        reader.prepare([part])
        assert len(b"".join(reader.read(part, part.start, part.stop))) == 400
    assert asked == ["bytes=400-799"]


@pytest.mark.slow
def test_query_string_neither_hides_the_codec_nor_acts_as_a_glob(tmp_path: Path) -> None:
    (tmp_path / "a.gz").write_bytes(b"\x1f\x8b" + b"x" * 1000)
    with served(WithRanges, tmp_path) as address:
        splits = plan(f"{address}/a.gz?version=2", split_bytes=10)
    assert [part.stop for split in splits for part in split.slices] == [1002]


@pytest.mark.parametrize("name", ["a.txt.gz", "a.txt"])
def test_file_with_gzip_content_encoding_is_decompressed_once(name: str, tmp_path: Path) -> None:
    class Encoded(WithRanges):
        def end_headers(self) -> None:
            self.send_header("Content-Encoding", "gzip")
            super().end_headers()

    (tmp_path / name).write_bytes(gzip.compress(b"line\n" * 9))
    with served(Encoded, tmp_path) as address:
        assert content(f"{address}/{name}") == b"line\n" * 9


@pytest.mark.slow
def test_streamed_download_may_outlast_the_default_request_timeout(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("aiohttp.client.DEFAULT_TIMEOUT", aiohttp.ClientTimeout(total=0.1))
    HTTPFileSystem.clear_instance_cache()  # Cached instances hold other tests' sessions.
    (tmp_path / "a.txt").write_bytes(b"line\n" * 2_000_000)
    with served(WithoutRanges, tmp_path) as address:
        [split] = plan(f"{address}/a.txt")
        reader = inputs.open_reader(MemoryStore())
        reader.prepare(split.slices)
        blocks = reader.read(split.slices[0], 0, 10_000_000)
        size_bytes = len(next(blocks))
        stall(0.2)  # Simulate a slow mapper.
        assert size_bytes + sum(map(len, blocks)) == 10_000_000


def test_error_for_a_broken_connection_names_the_url(tmp_path: Path) -> None:
    class Breaking(WithoutRanges):
        def copyfile(self, source: Any, outputfile: Any) -> None:
            outputfile.write(source.read(100))
            self.connection.shutdown(socket.SHUT_RDWR)

    (tmp_path / "a.txt").write_bytes(b"line\n" * 100)
    with served(Breaking, tmp_path) as address, pytest.raises(JobError, match=r"http.*/a\.txt'"):
        content(f"{address}/a.txt")


def test_download_resumes_after_the_server_closes_the_connection(tmp_path: Path) -> None:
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


@pytest.mark.slow
def test_sort_and_parent_links_in_a_web_index_are_ignored(tmp_path: Path) -> None:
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


def test_web_folder_that_cannot_be_listed_is_an_error(tmp_path: Path) -> None:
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
def test_s3_folder_marker_objects_are_not_read_as_data() -> None:
    folder = s3.new_folder()
    bucket, _, key = folder.removeprefix("s3://").partition("/")
    for name in "", "may/", "june/":
        s3.client().call_s3("put_object", Bucket=bucket, Key=f"{key}/{name}", Body=b"")
    s3.client().pipe_file(f"{folder}/may/a.txt", b"line\n")
    for given in "", "/", "/*/*", "/**":
        [split] = plan(folder + given)
        assert [part.path for part in split.slices] == [f"{folder}/may/a.txt"]
    assert plan(f"{folder}/june/") == [inputs.Split(())]


def test_percent_encoded_and_literal_urls_name_the_same_file(tmp_path: Path) -> None:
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
def test_is_url_distinguishes_urls_from_paths(path: str, url: bool) -> None:
    assert is_url(path) is url
