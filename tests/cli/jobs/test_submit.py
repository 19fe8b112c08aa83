"""`mapreduce submit` on a real cluster: uploading inputs, running a job, and resubmitting it."""

import json
import os
import signal
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest
from click.testing import CliRunner

from dynamo import files
from dynamo.cli.dynamo import main as dynamo_main
from dynamo.cli.options import open_master
from dynamo.config import ClusterConfig
from dynamo.errors import RequestError
from dynamo.store import MemoryStore
from mapreduce.data import inputs
from mapreduce.errors import InputMissing
from mapreduce.runners.cluster import input_copies
from mapreduce.runners.cluster.submission import Submission
from tests.cli.conftest import Call, done, failed
from tests.cli.jobs.job_sources import SLOW
from tests.support.interleaving import after_first_call
from tests.support.waiting import DEADLINE_S, wait_until

CARELESS = """\
from mapreduce import Mapper, Reducer

class MyMapper(Mapper):
    def map(self, key, value):
        yield value.split()[0], 1

class MyReducer(Reducer):
    def reduce(self, key, values):
        yield key, sum(values)
"""
CORRECT = CARELESS.replace("value.split()[0]", "(value.split() or ['none'])[0]")


@pytest.fixture
def folder(tmp_path: Path, monkeypatch: pytest.MonkeyPatch, mapreduce: Call) -> Iterator[Path]:
    """Change to a folder with input files and a job that fails on an empty line."""
    (tmp_path / "books").mkdir()
    (tmp_path / "books" / "a.txt").write_text("to be\n\n")
    (tmp_path / "books" / "b.txt").write_text("to see\n")
    (tmp_path / "books" / ".hidden").write_text("not input\n")
    (tmp_path / "one.txt").write_text("be\n")
    (tmp_path / "first.py").write_text(CARELESS)
    monkeypatch.chdir(tmp_path)
    yield tmp_path
    done(mapreduce("rm", "first", "--yes", "--output"))


def counts(folder: Path) -> dict[str, int]:
    lines = "".join(file.read_text() for file in folder.glob("part-*")).splitlines()
    return {word: int(count) for word, count in (line.split("\t") for line in lines)}


@pytest.mark.long
def test_resubmitted_job_uses_the_fixed_code_and_uploads_only_changed_inputs(
    folder: Path, mapreduce: Call
) -> None:
    done(mapreduce("rm", "--uploads"))  # delete the uploads of other tests
    submit = ("submit", "first.py", "books", "one.txt", "-o", "/out/first", "--fetch", "counted")
    result = mapreduce(*submit, "--max-attempts", "1", "--reducers", "2")
    failed(result, 1, "job first failed; `mapreduce run_job first --wait --update` runs it again")
    assert "uploaded 3 files of the input" in result.stderr
    assert "IndexError" in result.stdout
    assert not (folder / "counted").exists()

    Path("first.py").write_text(CORRECT)
    result = mapreduce("run_job", "first", "--wait")
    failed(result, 1, "first.py changed after job first was created; this run uses the old version")
    result = done(mapreduce("run_job", "first", "--wait", "--update"))
    assert "job first: succeeded" in result.stdout
    assert "keeps its local inputs as they were uploaded" in result.stderr
    assert json.loads(done(mapreduce("status", "first", "--json")).stdout)["reduce"]["total"] == 2

    failed(mapreduce(*submit), 2, "there is a job 'first' already: replace it with --replace")
    result = done(mapreduce(*submit, "--replace", "--reducers", "2"))
    assert "3 files were in the store already" in result.stderr
    assert "uploaded" not in result.stderr
    assert counts(folder / "counted") == {"to": 2, "none": 1, "be": 1}

    Path("one.txt").write_text("no\n")  # the file's size does not change
    (folder / "books" / "b.txt").unlink()
    result = done(mapreduce(*submit, "--replace"))
    assert "uploaded 1 file of the input, 3 B; 1 file was in the store" in result.stderr
    assert counts(folder / "counted") == {"to": 1, "none": 1, "no": 1}
    assert sorted(file.name for file in (folder / "counted").iterdir()) == [
        "_SUCCESS",
        "part-00000",
    ]

    def uploaded() -> set[str]:
        paths = done(CliRunner().invoke(dynamo_main, ["ls", "/uploads"])).stdout.split()
        return {path.split("/", 3)[3] for path in paths} & {"books/a.txt", "books/b.txt", "one.txt"}

    assert uploaded() == {"books/a.txt", "books/b.txt", "one.txt"}
    result = done(mapreduce("rm", "--uploads"))
    assert result.stdout == "deleted 2 uploaded files that no job uses\n"  # the old inputs
    assert uploaded() == {"books/a.txt", "one.txt"}
    done(mapreduce("run_job", "first", "--wait", "--update"))
    assert (
        "deleted 2 uploaded files" in done(mapreduce("rm", "first", "--output", "--uploads")).stdout
    )
    done(mapreduce(*submit, "--replace"))


@pytest.mark.slow
def test_an_invalid_submission_changes_nothing(
    folder: Path, mapreduce: Call, config: ClusterConfig
) -> None:
    Path("first.py").write_text(CORRECT)
    done(mapreduce("submit", "first.py", "one.txt", "-o", "/out/first"))
    before = listing(), done(mapreduce("jobs", "--json")).stdout
    Path("one.txt").write_text("new\n")
    Path("full").mkdir()
    Path("full", "mine").write_text("")
    submit = ("submit", "first.py", "one.txt", "--replace")
    for arguments, text in (
        ((*submit, "-o", "/texts"), "'/texts' exists already"),
        ((*submit, "-o", "out"), "'out' can't name a file in the store"),
        ((*submit, "-o", "/out/first", "--fetch", "full"), "'full' exists already"),
        ((*submit, "-o", "/out/first", "--mapper", "Other"), "has no class Other"),
        ((*submit, "-o", "/out/first", "--input", "/out/first"), "'/out/first' exists already"),
        ((*submit, "-o", "s3://out", "--fetch", "x"), "--fetch downloads from the store"),
        ((*submit, "nowhere", "-o", "/out/x"), "no input 'nowhere'; there is no such local file"),
        (
            (*submit, "/nowhere", "-o", "/out/x"),
            "no such local file or folder, and none in the store",
        ),
        ((*submit, "-", "-o", "/out/x"), "dynamo put - /input.txt"),
        (("submit", "first.py", "one.txt", "-o", "/out/x"), "there is a job 'first' already"),
    ):
        failed(mapreduce(*arguments), 2, text)
    assert (listing(), done(mapreduce("jobs", "--json")).stdout) == before
    assert done(mapreduce("output", "first")).stdout == "be\t1\n"


@pytest.mark.slow
def test_a_job_whose_input_is_deleted_while_it_starts_fails(
    folder: Path, mapreduce: Call, monkeypatch: pytest.MonkeyPatch
) -> None:
    def delete_uploads() -> None:
        done(CliRunner().invoke(dynamo_main, ["delete", "-r", "/uploads"]))

    Path("first.py").write_text(SLOW)
    after_first_call(monkeypatch, Submission, "_send", delete_uploads)
    result = mapreduce("submit", "first.py", "one.txt", "-o", "/out/first")
    failed(result, 2, "inputs of job first were deleted while it started; submit it again with")
    wait_until(lambda: "killed" in done(mapreduce("status", "first")).stdout, "the kill")


def listing() -> str:
    return done(CliRunner().invoke(dynamo_main, ["ls", "/"])).stdout


@pytest.mark.slow
def test_ctrl_c_in_submit_leaves_the_job_running_and_replace_is_refused(
    folder: Path, mapreduce: Call, config: ClusterConfig
) -> None:
    Path("first.py").write_text(SLOW)
    submit = ["submit", "first.py", "one.txt", "-o", "/out/first", "--fetch", "counted"]
    master = open_master(config)
    with subprocess.Popen(
        [sys.executable, "-m", "dynamo.cli.mapreduce", *submit],
        env={**os.environ, "DYNAMO_CONFIG": str(config.path)},
        stderr=subprocess.PIPE,
        text=True,
    ) as waiting:
        wait_until(
            lambda: any(r["name"] == "first" and r["map"]["running"] for r in master.jobs()),
            "a running task",
        )
        waiting.send_signal(signal.SIGINT)
        _, errors = waiting.communicate(timeout=DEADLINE_S)
    try:
        assert waiting.returncode == 1, errors
        assert "job first continues" in errors
        assert "`dynamo get -r /out/first -o counted` fetches its output" in errors
        failed(mapreduce(*submit, "--replace"), 2, "'first' is running and can't be replaced")
    finally:
        done(mapreduce("kill_job", "first"))


@pytest.mark.slow
def test_submit_accepts_executables_and_inputs_with_their_own_mapper(
    folder: Path, mapreduce: Call
) -> None:
    """The inputs include an absolute local path, a glob, and a path in the store."""
    Path("count.sh").write_text("#!/bin/sh\nwc -l\n")
    Path("count.sh").chmod(0o755)
    programs = ("--mapper", "./count.sh", "--name", "first", "-o", "/out/first")
    done(mapreduce("submit", folder / "books", *programs, "--fetch", "lines"))
    assert Path("lines", "part-00000").read_text().split() == ["2", "1"]  # a task for each file
    Path("count.sh").write_text("#!/bin/sh\nwc -w\n")
    done(mapreduce("run_job", "first", "--wait", "--update"))
    assert done(mapreduce("output", "first")).stdout.split() == ["2", "2"]

    Path("first.py").write_text(CORRECT + "\nclass Other(MyMapper): ...\n")
    done(mapreduce("submit", "first.py", "books/*.txt", "/texts", "--input-for", "Other", "one.txt",
                   "-o", "/out/first", "--fetch", "lines", "--replace"))  # fmt: skip
    assert counts(folder / "lines") == {"to": 52, "that": 50, "none": 1, "be": 1}


# Uploading inputs to an in-memory store ----------------------------------------------------------


def test_input_path_that_exists_both_locally_and_in_the_store_is_refused(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.chdir(tmp_path)
    Path("a.txt").write_text("a\n")
    store, path = MemoryStore(), str(tmp_path / "a.txt")
    store.put(path, b"")
    with pytest.raises(RequestError, match=f"write 'a.txt' for .*, or --input {path} for"):
        input_copies.find(store, [path])
    assert input_copies.find(store, ["a.txt"]).copies


def test_uploads_keep_their_order_and_names(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Each argument remains one input, and a file that is named twice is uploaded once."""
    monkeypatch.chdir(tmp_path)
    for folder in ("x", "y"):
        Path(folder).mkdir()
        for name in ("a", "b", "_c"):
            Path(folder, name).write_text(f"{folder}{name}\n")
    store = MemoryStore()
    found = input_copies.find(store, ["x/a", "x/b", "keys:k", "x/b", "y/a", "x/_c", "y"])
    input_copies.upload(store, found)
    assert [path if path == "keys:k" else words(store, path) for path in found.paths] == [
        "xa", "xb", "keys:k", "xb", "ya", "x_c", "ya yb",
    ]  # fmt: skip
    assert len(found.copies) == 5
    assert found.paths[-1].endswith("/y")
    assert input_copies.find(store, ["x/a", "x/b"]).paths == found.paths[:2]
    Path("x", "b").write_text("new")  # the file's size does not change
    assert input_copies.find(store, ["x/a", "x/b"]).paths != found.paths[:2]


@pytest.mark.slow
@pytest.mark.parametrize(
    "given",
    [
        ["x"],
        ["x/a"],
        ["x/a", "x/b", "y/a"],
        ["*/a"],
        ["**"],
        ["./x/*"],
        ["?/_*"],
        ["x/b", "x", "y"],
        ["x", "x/b", "./x"],
    ],
)
def test_uploaded_inputs_are_split_like_the_local_files(tmp_path, monkeypatch, given):
    monkeypatch.chdir(tmp_path)
    for folder in ("x", "y"):
        Path(folder).mkdir()
        for name in ("a", "b", "_c"):
            Path(folder, name).write_text("the same in all files\n")
    store = MemoryStore()
    found = input_copies.find(store, given)
    input_copies.upload(store, found)

    def planned(kind, paths):
        splits = inputs.plan(kind, list(map(inputs.InputSpec, paths)), store, split_bytes=None)
        return [(split.name, split.size_bytes) for split in splits]

    assert planned("store", found.paths) == planned("local", given)


def words(store: MemoryStore, path: str) -> str:
    """Return the words that a job would read from a path in the store."""
    blocks = (block for file in versions(store, path) for block in files.read(store, file))
    return " ".join(b"".join(blocks).decode().split())


def versions(store: MemoryStore, path: str) -> dict[str, str]:
    """Return the version of each input file, keyed by the path that tasks see."""
    splits = inputs.plan("store", [inputs.InputSpec(path)], store, split_bytes=None)
    return {part.path: part.version for split in splits for part in split.slices}


def test_only_changed_files_are_uploaded_and_earlier_inputs_stay(tmp_path: Path) -> None:
    store = MemoryStore()

    def submitted() -> str:
        found = input_copies.find(store, [str(tmp_path)])
        input_copies.upload(store, found)
        return found.paths[0]

    for name in "abc":
        (tmp_path / name).write_text(f"{name}1\n")
    first = submitted()
    before = versions(store, first)
    old = (tmp_path / "b").stat()
    (tmp_path / "b").write_text("b2\n")
    os.utime(tmp_path / "b", ns=(old.st_atime_ns, old.st_mtime_ns))
    (tmp_path / "c").rename(tmp_path / "d")
    second = submitted()
    assert (words(store, first), words(store, second)) == ("a1 b1 c1", "a1 b2 c1")
    assert versions(store, first) == before
    same = before.items() & versions(store, second).items()
    assert [Path(path).name for path, _ in same] == ["a"]

    assert input_copies.delete_unused(store, [second]) == 2
    assert words(store, second) == "a1 b2 c1"
    with pytest.raises(InputMissing, match="`mapreduce submit` uploads it again"):
        words(store, first)


def test_version_of_a_concatenated_file_changes_when_a_part_changes() -> None:
    store = MemoryStore()
    a, b, c = map(files.of_small_file, (b"a\n", b"b\n", b"c\n"))
    files.publish(store, "/merged", files.concatenate([a, b]))
    before = versions(store, "/merged")
    files.publish(store, "/merged", files.concatenate([a, c]))
    assert versions(store, "/merged") != before


def test_a_file_that_changes_during_the_upload_is_not_stored(tmp_path: Path) -> None:
    store, file = MemoryStore(), tmp_path / "a.txt"
    file.write_text("old\n")
    found = input_copies.find(store, [str(file)])
    file.write_text("newer\n")
    with pytest.raises(RequestError, match=r"a\.txt changed while it was uploaded"):
        input_copies.upload(store, found)
    assert list(store.list("/")) == []
