"""Reading from web servers that send wrong headers, check signatures, or are behind a proxy."""

import gzip
import io
import itertools
import os
import tarfile
import time
import zipfile
from http import HTTPStatus

import pytest

from mapreduce import Job
from mapreduce.data.inputs import url as url_source
from mapreduce.data.remote import web
from mapreduce.errors import InputMissing, JobError
from tests.mapreduce.data.inputs.places import WithoutRanges, WithRanges, WrongHead, served
from tests.mapreduce.data.inputs.url_reading import content, plan

LINES = [f"line {number:04}" for number in range(500)]
TEXT = "".join(f"{line}\n" for line in LINES).encode()


@pytest.fixture(autouse=True)
def old_file(tmp_path):
    (tmp_path / "a.txt").write_bytes(TEXT)
    os.utime(tmp_path / "a.txt", (1e9, 1e9))


def read(url):
    job = Job("read", reducers=0, split_bytes=2000, max_attempts=1)
    return [line for _, line in job.run(url, runner="inline")]


@pytest.mark.slow
@pytest.mark.parametrize("reported", [0, 1, 10, 2500, len(TEXT) - 1])
def test_file_is_read_whole_if_http_head_understates_its_size(reported, tmp_path):
    class Wrong(WrongHead):
        size_bytes = reported

    with served(Wrong, tmp_path) as address:
        assert read(f"{address}/a.txt") == LINES


@pytest.mark.slow
def test_read_fails_if_http_head_overstates_the_file_size(tmp_path):
    class Wrong(WrongHead):
        size_bytes = len(TEXT) + 7

    with served(Wrong, tmp_path) as address, pytest.raises(JobError, match="last 7 bytes"):
        read(f"{address}/a.txt")


@pytest.mark.slow
def test_read_fails_if_a_range_response_is_longer_than_declared(tmp_path):
    class Longer(WithRanges):
        def do_GET(self):  # noqa: N802
            if not self.headers.get("Range", "").endswith(f"-{len(TEXT) - 1}"):
                return super().do_GET()
            start = int(self.headers["Range"].removeprefix("bytes=").partition("-")[0])
            self.send_response(206)
            self.send_header("Content-Range", f"bytes {start}-{len(TEXT) - 1}/{len(TEXT)}")
            self.end_headers()
            return self.wfile.write(TEXT[start:] + b"more\n")

    with served(Longer, tmp_path) as address, pytest.raises(JobError, match="longer than the 5,0"):
        read(f"{address}/a.txt")


@pytest.mark.slow
@pytest.mark.parametrize("sent", ["short", "shifted"])
def test_short_range_response_is_continued_and_shifted_range_is_refused(sent, tmp_path):
    class Own(WithRanges):
        def do_GET(self):  # noqa: N802
            if self.headers.get("Range", "bytes=1-1") != "bytes=1-1":
                start, last = map(int, self.headers["Range"].removeprefix("bytes=").split("-"))
                ends = (start, min(last, start + 700)) if sent == "short" else (0, last - start)
                self.headers.replace_header("Range", "bytes={}-{}".format(*ends))
            super().do_GET()

    with served(Own, tmp_path) as address:
        if sent == "short":
            assert read(f"{address}/a.txt") == LINES
        else:
            with pytest.raises(JobError, match="its server sent bytes 0-"):
                read(f"{address}/a.txt")


@pytest.mark.parametrize("status", [202, 206])
def test_unexpected_202_or_206_response_is_refused(status, tmp_path):
    class Other(WithoutRanges):
        def send_response(self, code, message=None):
            super().send_response(status)

    with served(Other, tmp_path) as address, pytest.raises(JobError, match=f"answered {status}"):
        read(f"{address}/a.txt")


@pytest.mark.parametrize("status", [403, 404, 410, 500, 503])
@pytest.mark.parametrize("form", ["{}/a.txt", "{}/a?v=1", "{}/", "{}/*.txt", "zip://a::{}/a.zip"])
def test_http_error_names_the_status_unless_the_file_is_missing(status, form, tmp_path):
    class Failing(WithoutRanges):
        def send_head(self):
            self.send_error(status)

    with served(Failing, tmp_path) as address, pytest.raises(JobError) as failure:
        read(form.format(address))
    is_missing = status in (404, 410)
    assert isinstance(failure.value, InputMissing) == is_missing
    assert is_missing or HTTPStatus(status).phrase in str(failure.value)


def with_clock(modified_at):
    """Return an HTTP handler whose clock advances with each request.

    `modified_at` computes the Last-Modified time from the handler's current time.
    """
    seconds = itertools.count(2_000_000_000)

    class Clocked(WithRanges):
        def send_header(self, keyword, value):
            if keyword == "Date":
                self.now = next(seconds)
                value = self.date_time_string(self.now)
            elif keyword == "Last-Modified":
                value = self.date_time_string(modified_at(self.now))
            super().send_header(keyword, value)

    return Clocked


@pytest.mark.slow
@pytest.mark.parametrize(
    ("modified_at", "splits"), [(lambda now: now, 1), (lambda now: 2_000_000_000, 3)]
)
def test_recently_modified_file_is_split_but_a_generated_page_is_not(
    modified_at, splits, tmp_path, monkeypatch
):
    monkeypatch.setattr(url_source, "SETTLE_S", 0)
    with served(with_clock(modified_at), tmp_path) as address:
        assert len(plan(f"{address}/a.txt", 2000)) == splits
        assert read(f"{address}/a.txt") == LINES


def test_download_resumes_after_a_files_timestamp_stops_being_recent(tmp_path):
    class Closing(WithRanges):
        now = 1e9

        def date_time_string(self, timestamp=None):
            return super().date_time_string(timestamp or Closing.now)

        def copyfile(self, source, outputfile):
            Closing.now += 100
            outputfile.write(source.read(100))

    with served(Closing, tmp_path) as address:
        assert content(f"{address}/a.txt") == TEXT


@pytest.mark.slow
def test_change_to_a_recently_modified_web_file_fails_the_job(tmp_path):
    def replaces(line):
        os.utime(tmp_path / "a.txt", (time.time() - 100,) * 2)
        return []

    os.utime(tmp_path / "a.txt")
    (tmp_path / "b.txt").symlink_to("a.txt")
    job = Job("read", mapper=replaces, max_attempts=1)
    with served(WithoutRanges, tmp_path) as address, pytest.raises(JobError, match="was changed"):
        job.run(f"{address}/", runner="inline")


@pytest.mark.max_cases(slow=2)
@pytest.mark.slow
@pytest.mark.parametrize("query", ["?type=text%2Fplain&at=00%3a00&x=%7E", "?key=*[a/b]/"])
@pytest.mark.parametrize("form", ["{}", "zip://a.txt::{}"])
def test_signed_url_is_sent_unchanged_even_after_a_redirect(query, form, tmp_path):
    signed = ("/%61.txt" if form == "{}" else "/%61.zip") + query
    with zipfile.ZipFile(tmp_path / "a.zip", "w") as archive:
        archive.writestr("a.txt", TEXT)

    class Checking(WithRanges):
        def parse_request(self):
            if super().parse_request() and self.path != signed:
                self.send_response(302 if self.path == "/latest" else 403)
                self.send_header("Location", signed)
                self.end_headers()
            return self.path == signed

    with served(Checking, tmp_path) as address:
        assert read(form.format(address + signed)) == LINES
        assert read(form.format(f"{address}/latest")) == LINES


@pytest.mark.slow
def test_the_proxy_is_used_unless_the_server_is_exempt(tmp_path, monkeypatch):
    class Proxy(WithRanges):
        def translate_path(self, path):
            return str(tmp_path / "a.txt")

    for name in [name for name in os.environ if name.lower().endswith("_proxy")]:
        monkeypatch.delenv(name)
    with served(Proxy, tmp_path) as proxy, served(WithRanges, tmp_path) as address:
        monkeypatch.setenv("http_proxy", proxy)
        assert read(f"{address}/behind.txt") == LINES
        monkeypatch.setenv("no_proxy", "127.0.0.1")
        with pytest.raises(JobError, match="404"):
            read(f"{address}/behind.txt")


@pytest.mark.slow
def test_web_index_links_are_found_in_any_html_syntax(tmp_path):
    names = ["R&D.txt", "bare.txt", "it's.txt", "part.txt"]
    (folder := tmp_path / "data").mkdir()
    for name in [*names, "year=1_$folder$"]:
        (folder / name).write_text(name)
    (folder / "index.html").write_text(
        """<a href="R&amp;D.txt"><A HREF=bare.txt><a class=x href="./it's.txt">"""
        """<a href='/data/part.txt#top'><a href="year=1_$folder$"><a href="../a.txt">"""
    )
    with served(WithRanges, tmp_path) as address:
        assert sorted(read(f"{address}/data/")) == names


def busy(status, retry_after):
    """Return an HTTP handler that sends Retry-After once for each method and path."""

    seen = set()

    class Busy(WithRanges):
        def parse_request(self):
            is_valid = super().parse_request()
            if is_valid and (self.command, self.path) not in seen:
                seen.add((self.command, self.path))
                self.send_response(status)
                self.send_header("Retry-After", retry_after)
                self.send_header("Content-Length", "0")
                self.end_headers()
                return False
            return is_valid

    return Busy


@pytest.mark.parametrize(
    ("status", "retry_after", "form"),
    [
        (429, "1", "{}/a.txt"),
        pytest.param(503, "Mon, 01 Jan 2024 10:00:00 GMT", "{}/", marks=pytest.mark.long),
    ],
)
@pytest.mark.slow
def test_request_is_retried_after_a_retry_after_response(status, retry_after, form, tmp_path):
    with served(busy(status, retry_after), tmp_path) as address:
        assert read(form.format(address)) == LINES


def test_excessive_retry_after_fails_with_the_delay_and_the_limit(tmp_path):
    said = f"429 Too Many Requests, and asks to wait 3,600 s .* at most {web.RETRY_AFTER_S} s"
    with served(busy(429, "3600"), tmp_path) as address, pytest.raises(JobError, match=said):
        read(f"{address}/a.txt")


def with_content_encoding(encoding):
    class Labelled(WithRanges):
        def end_headers(self):
            self.send_header("Content-Encoding", encoding)
            super().end_headers()

    return Labelled


@pytest.mark.slow
@pytest.mark.parametrize("name", ["all.tgz", "all.tar.gz"])
def test_archive_with_gzip_content_encoding_is_decompressed_once(name, tmp_path):
    with tarfile.open(tmp_path / name, "w:gz") as archive:
        archive.add(tmp_path / "a.txt", "a.txt")
    with served(with_content_encoding("x-gzip"), tmp_path) as address:
        assert read(f"{address}/{name}") == LINES


@pytest.mark.slow
@pytest.mark.parametrize("label", ["UTF-8", "aws-chunked", "UTF-8, gzip"])
def test_content_encoding_that_is_not_a_compression_is_ignored(label, tmp_path):
    if "gzip" in label:
        (tmp_path / "a.txt").write_bytes(gzip.compress(TEXT))
    with served(with_content_encoding(label), tmp_path) as address:
        assert read(f"{address}/a.txt") == LINES


@pytest.mark.slow
def test_an_unknown_compression_is_not_read_as_text(tmp_path):
    with (
        served(with_content_encoding("br"), tmp_path) as address,
        pytest.raises(JobError, match="encoding 'br'"),
    ):
        read(f"{address}/a.txt")


@pytest.mark.slow
def test_folder_page_that_is_sent_compressed_is_listed(tmp_path):
    class Compressing(WithRanges):
        def list_directory(self, path):
            page = gzip.compress(b'<a href="a.txt">a.txt</a>')
            self.send_response(200)
            self.send_header("Content-Type", "text/html")
            self.send_header("Content-Encoding", "gzip")
            self.send_header("Content-Length", str(len(page)))
            self.end_headers()
            return io.BytesIO(page)

    with served(Compressing, tmp_path) as address:
        assert read(f"{address}/") == LINES
