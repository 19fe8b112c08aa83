"""Job input from pipes and stdin, which can be read only once."""

import codecs
import gzip
import io
import os
import sys
import tarfile
import threading
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from pathlib import Path
from types import SimpleNamespace
from unittest import mock

import pytest
from click.testing import CliRunner

from dynamo.cli.mapreduce import main
from dynamo.store import MemoryStore
from mapreduce import Job, Mapper
from mapreduce.data import inputs
from mapreduce.data.inputs import InputSpec
from mapreduce.errors import JobError
from tests.support.waiting import wait_until


class Names(Mapper):
    def map(self, key, value):
        yield Path(self.context.input).name, value


@contextmanager
def pipe(content: bytes) -> Iterator[str]:
    """Yield the /dev/fd path of a pipe with `content`, like a shell's process substitution."""
    reading, writing = os.pipe()

    def write() -> None:
        with os.fdopen(writing, "wb") as file:
            file.write(content)

    thread = threading.Thread(target=write)
    thread.start()
    try:
        yield f"/dev/fd/{reading}"
    finally:
        os.close(reading)
        thread.join()


@pytest.mark.slow
def test_pipe_from_process_substitution_is_split_like_a_file() -> None:
    content = b"".join(b"%d\n" % number for number in range(100_000))
    with pipe(content) as path:
        result = Job("all", split_bytes=50_000).run(path, path, runner="local")
    assert sorted(int(line) for _, line in result) == list(range(100_000))


@pytest.mark.slow
def test_named_pipe_is_read_once_and_decompressed_by_its_extension(tmp_path: Path) -> None:
    path = tmp_path / "words.txt.gz"
    os.mkfifo(path)
    content = gzip.compress(b"to be\n", mtime=0)
    thread = threading.Thread(target=path.write_bytes, args=(content,))
    thread.start()
    found = list(Job("names", mapper=Names, reducers=0).run(path, runner="inline"))
    thread.join()
    assert found == [("words.txt.gz", "to be")]


@pytest.mark.slow
@pytest.mark.parametrize("content", [b"to be\n", gzip.compress(b"to be\n", mtime=0)])
def test_a_dash_is_stdin_on_the_command_line(
    content: bytes, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.chdir(tmp_path)
    command = ["run", "--mapper", "cat", "--reducers", "0", "-o", "out", "--runner", "inline", "-"]
    result = CliRunner().invoke(main, command, input=content)
    assert result.exit_code == 0, result.output
    assert (tmp_path / "out" / "part-00000").read_bytes() == b"to be\n"
    again = CliRunner().invoke(main, command, input=b"")
    assert "'out' exists already" in str(again.exception) + again.output


@pytest.mark.slow
def test_existing_file_takes_precedence_over_special_input_names(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.chdir(tmp_path)
    for name in ("-", "keys:a", "range:3", "zip::a"):
        Path(name).write_text("line\n")
        found = list(Job("names", mapper=Names, reducers=0).run(name, runner="inline"))
        assert found == [(name, "line")]


@pytest.mark.parametrize("path", ["-", "/dev/stdin", "/dev/fd/63"])
def test_cluster_refuses_pipe_input_and_says_how_to_upload_it(path: str) -> None:
    with pytest.raises(JobError, match="put it there first, as in `dynamo put - /input"):
        inputs.check("store", [InputSpec(path)], MemoryStore())


@pytest.mark.slow
def test_second_run_does_not_take_consumed_stdin_for_empty_input(monkeypatch) -> None:
    stdin = io.TextIOWrapper(io.BytesIO(b"to be\n"))
    monkeypatch.setattr("sys.stdin", stdin)
    job = Job("names", mapper=Names, reducers=0)
    assert list(job.run("-", runner="inline")) == [("stdin", "to be")]
    with pytest.raises(JobError, match="an earlier run has read all of stdin"):
        job.run("-", runner="inline")
    stdin.seek(0)
    assert list(job.run("-", runner="inline")) == [("stdin", "to be")]


@pytest.mark.slow
def test_empty_stdin_can_be_read_twice(monkeypatch) -> None:
    monkeypatch.setattr("sys.stdin", io.TextIOWrapper(io.BytesIO()))
    job = Job("names", mapper=Names, reducers=0)
    assert list(job.run("-", runner="inline")) == list(job.run("-", runner="inline")) == []


@pytest.mark.max_cases(slow=9)
@pytest.mark.slow
@pytest.mark.parametrize("name", ["-", "/dev/fd/N"])
@pytest.mark.parametrize("encoding", ["utf-8", "latin-1", "ascii"])
@pytest.mark.parametrize(
    "read_header",
    [input, lambda: next(sys.stdin), lambda: sys.stdin.buffer.readline()],
    ids=["input", "next", "buffer"],
)
def test_job_reads_the_rest_of_stdin_after_the_program_has_read_a_header(
    monkeypatch, name, encoding, read_header
) -> None:
    lines = [f"Zoë {number}" for number in range(2000)]  # more than Python reads ahead
    with (
        pipe("\n".join(["header", *lines]).encode()) as path,
        Path(path).open(encoding=encoding, errors="surrogateescape", newline="\n") as stdin,
    ):
        monkeypatch.setattr("sys.stdin", stdin)
        read_header()
        job = Job("names", mapper=Names, reducers=0)
        result = job.run("-" if name == "-" else path, runner="inline")
        assert [line for _, line in result] == lines


def test_binary_stdin_is_refused_after_the_program_has_read_text_from_it(monkeypatch) -> None:
    content = b"line\n" * 5000 + b"\xff"
    monkeypatch.setattr("sys.stdin", io.TextIOWrapper(io.BytesIO(content), encoding="utf-8"))
    input()
    with pytest.raises(JobError, match=r"is not utf-8 text.*use `sys\.stdin\.buffer`"):
        Job("names", mapper=Names, reducers=0).run("-", runner="inline")


@pytest.mark.slow
def test_job_waits_for_the_rest_of_a_non_blocking_stdin(monkeypatch) -> None:
    reading, writing = os.pipe()
    os.write(writing, b"early\n")
    os.set_blocking(reading, False)

    def write_late():
        with os.fdopen(writing, "wb") as file:
            wait_until(lambda: os.get_blocking(reading), "the job to wait for its input")
            file.write(b"late\n")

    with os.fdopen(reading) as stdin, ThreadPoolExecutor(1) as pool:
        monkeypatch.setattr("sys.stdin", stdin)
        pool.submit(write_late)
        result = Job("names", mapper=Names, reducers=0).run("-", runner="inline")
        assert [line for _, line in result] == ["early", "late"]
        assert not os.get_blocking(reading)


def test_pipe_is_opened_by_its_path_if_the_program_has_wrapped_stdin(monkeypatch) -> None:
    with pipe(b"to be\n") as path, Path(path).open("rb") as binary:
        monkeypatch.setattr("sys.stdin", codecs.getreader("utf-8")(binary))
        result = Job("names", mapper=Names, reducers=0).run(path, runner="inline")
        assert [line for _, line in result] == ["to be"]


def test_pipe_is_opened_by_its_path_if_stdin_is_a_mock(monkeypatch) -> None:
    monkeypatch.setattr("sys.stdin", mock.Mock())
    with pipe(b"to be\n") as path:
        result = Job("names", mapper=Names, reducers=0).run(path, runner="inline")
        assert [line for _, line in result] == ["to be"]


@pytest.mark.parametrize("substitute", [SimpleNamespace, mock.Mock])
def test_job_reads_a_substitute_for_stdin_that_only_has_a_buffer(substitute, monkeypatch) -> None:
    monkeypatch.setattr("sys.stdin", substitute(buffer=io.BytesIO(b"to be\n")))
    result = Job("names", mapper=Names, reducers=0).run("-", runner="inline")
    assert [line for _, line in result] == ["to be"]


def tar_member(data):
    archive = io.BytesIO()
    with tarfile.open(fileobj=archive, mode="w") as tar:
        member = tarfile.TarInfo("book")
        member.size = len(data)
        tar.addfile(member, io.BytesIO(data))
    archive.seek(0)
    return tarfile.TarFile(fileobj=archive).extractfile("book")


@pytest.mark.slow
@pytest.mark.parametrize(
    "buffer_of",
    [
        tar_member,
        lambda data: SimpleNamespace(read=io.BytesIO(data).read),
        lambda data: mock.Mock(read=io.BytesIO(data).read),
    ],
    ids=["tar member", "only read", "mock"],
)
def test_job_reads_a_substitute_for_stdin_without_a_file_descriptor(buffer_of, monkeypatch) -> None:
    monkeypatch.setattr("sys.stdin", SimpleNamespace(buffer=buffer_of(b"to be\n")))
    job = Job("names", mapper=Names, reducers=0)
    assert [line for _, line in job.run("-", runner="inline")] == ["to be"]
    with pytest.raises(JobError, match="an earlier run has read all of stdin"):
        job.run("-", runner="inline")
