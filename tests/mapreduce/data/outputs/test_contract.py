"""Contract tests that run against every kind of output.

A commit publishes either all parts or none, and never a part of a discarded attempt.
"""

import json
from collections.abc import Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor, wait
from pathlib import Path

import pytest

from dynamo import files
from dynamo.errors import RequestError
from dynamo.store import MemoryStore
from mapreduce.data import formats, inputs
from mapreduce.data.inputs import InputSpec
from mapreduce.data.outputs import Output, Part
from mapreduce.data.outputs.folder import FolderOutput
from mapreduce.data.outputs.store import StoreOutput
from mapreduce.errors import JobError, OutputExists
from tests.mapreduce.data.outputs.places import KINDS, Place, StorePlace, place_of, served_place

pytestmark = pytest.mark.slow


@pytest.fixture(params=KINDS)
def place(request: pytest.FixtureRequest, tmp_path: Path) -> Iterator[Place]:
    with served_place(request.param, tmp_path) as place:
        yield place


def blocks(*texts: bytes) -> Iterator[tuple[bytes, int]]:
    return ((text, text.count(b"\n")) for text in texts)


def test_parts_are_visible_only_after_the_commit(place: Place) -> None:
    output = place.output
    output.check_absent()
    parts = [
        output.write("part-00000", "reduce-00000.1", blocks(b"a\t1\n", b"b\t2\n")),
        output.write("part-00001", "reduce-00001.1", blocks()),
    ]
    assert [(part.size_bytes, part.records) for part in parts] == [(8, 2), (0, 0)]
    assert place.visible() == {}
    output.commit(parts, {"records": 2})
    seen = place.visible()
    assert json.loads(seen.pop("_SUCCESS")) == {"records": 2}
    assert seen == {"part-00000": b"a\t1\nb\t2\n", "part-00001": b""}


def test_only_the_winning_attempts_part_remains_after_the_commit(place: Place) -> None:
    loser = place.output.write("part-00000", "reduce-00000.1", blocks(b"x\n" * 1000))
    winner = place.output.write("part-00000", "reduce-00000.2", blocks(b"x\n" * 1000))
    place.output.discard(loser)
    place.output.discard(loser)
    place.output.commit([winner], {})
    assert place.visible().keys() == {"part-00000", "_SUCCESS"}
    # In the store, the part's chunk is a third key.
    assert place.held() == (3 if place.kind == "store" else 2)


def test_an_attempt_that_fails_in_the_middle_leaves_nothing(place: Place) -> None:
    def failing() -> Iterator[tuple[bytes, int]]:
        yield b"x" * (9 << 20), 1
        raise RuntimeError("reducer")

    with pytest.raises(RuntimeError, match="reducer"):
        place.output.write("part-00000", "reduce-00000.1", failing())
    assert place.held() == 0


def test_existing_output_is_refused_and_left_unchanged(place: Place) -> None:
    place.occupy()
    with pytest.raises(OutputExists, match="exists already"):
        place.output.check_absent()
    assert place.visible() == {"old": b"old"}


def test_a_commit_may_be_repeated(place: Place) -> None:
    part = place.output.write("part-00000", "map-00000.1", blocks(b"a\n"))
    for _ in range(2):
        place.output.commit([part], {"records": 1})
        assert place.visible()["part-00000"] == b"a\n"
        assert json.loads(place.visible()["_SUCCESS"]) == {"records": 1}


@pytest.mark.parametrize("place", [kind for kind in KINDS if kind != "store"], indirect=True)
def test_the_outputs_of_two_jobs_are_not_mixed(place: Place) -> None:
    """Both jobs start with an empty folder. In the store, the master prevents this race."""
    slow = [place.output.write(f"part-0000{n}", "reduce.1", blocks(b"a\n")) for n in range(2)]
    place.output.commit([place.output.write("part-00000", "reduce.1", blocks(b"b\n"))], {"job": 2})
    seen = place.visible()
    with pytest.raises(OutputExists, match="exists already"):
        place.output.commit(slow, {"job": 1})
    assert place.visible() == seen
    assert seen["part-00000"] == b"b\n"


def test_a_job_waits_while_another_one_commits_to_its_folder(tmp_path: Path) -> None:
    """After waiting, the job finds the other job's output and fails instead of mixing files."""
    output, other = FolderOutput(tmp_path / "out"), FolderOutput(tmp_path / "out")
    part = output.write("part-00000", "reduce.1", blocks(b"a\n"))
    with ThreadPoolExecutor(1) as thread, other.locked():
        late = thread.submit(output.commit, [part], {"job": 1})
        wait([late], timeout=0.2)
        assert not (tmp_path / "out" / "part-00000").exists()
        (tmp_path / "out" / "_SUCCESS").write_text('{"job": 2}')
    with pytest.raises(OutputExists, match="exists already"):
        late.result()


def test_an_abandoned_folder_is_removed(tmp_path: Path) -> None:
    output = FolderOutput(tmp_path / "out")
    output.write("part-00000", "map-00000.1", blocks(b"a\n"))
    output.abandon()
    assert list(tmp_path.iterdir()) == []


def test_commit_fails_if_a_part_was_removed(tmp_path: Path) -> None:
    output = FolderOutput(tmp_path / "out")
    part = output.write("part-00000", "map-00000.1", blocks(b"a\n"))
    output.discard(part)
    with pytest.raises(JobError, match="is gone"):
        output.commit([part], {})


def test_a_file_where_the_folder_should_be_is_an_error(tmp_path: Path) -> None:
    (tmp_path / "out").write_text("a file")
    with pytest.raises(OutputExists):
        FolderOutput(tmp_path / "out").check_absent()


def test_relative_output_path_in_the_store_is_refused() -> None:
    with pytest.raises(RequestError, match="can't name a file"):
        StoreOutput(MemoryStore(), "out")


def test_failed_commit_publishes_nothing_and_can_be_retried(tmp_path: Path) -> None:
    place = place_of("folder", tmp_path)
    good = place.output.write("part-00000", "reduce-00000.1", blocks(b"a\n"))
    other = place.output.write("part-00001", "reduce-00001.1", blocks(b"b\n"))
    bad = Part("no/folder", b"bad", 2, 1)
    with pytest.raises(JobError, match="is gone"):
        place.output.commit([good, other, bad], {})
    assert place.visible() == {}
    place.output.commit([good, other], {})
    assert place.visible().keys() == {"part-00000", "part-00001", "_SUCCESS"}


NAMES = ["part-00000", "part-00001", "part-00002", "errors-m-00000.csv"]


def stored(output: Output, contents: Sequence[bytes], number: int = 1) -> list[Part]:
    """Write a part for each of `contents`. The fourth part belongs to a named output."""
    return [
        output.write(name, f"reduce-{index}.{number}", blocks(content))
        for index, (name, content) in enumerate(zip(NAMES, contents))
    ]


@pytest.mark.max_cases(slow=3)
def test_merging_concatenates_parts_in_order_and_excludes_named_outputs(place: Place) -> None:
    parts = stored(place.output, [b"a\nb\n", b"", b"c", b"bad\n"])
    place.output.commit(parts, {"records": 4}, merged="merged.txt")
    assert place.output.files().keys() == {"_SUCCESS", "errors-m-00000.csv", "merged.txt"}
    assert place.visible()["merged.txt"] == b"a\nb\nc"
    assert b"".join(place.output.read("errors-m-00000.csv")) == b"bad\n"
    assert place.output.summary() == {"records": 4}
    place.output.commit(parts, {"records": 4}, merged="merged.txt")
    assert place.visible()["merged.txt"] == b"a\nb\nc"


def test_merging_in_the_store_copies_no_data_and_keeps_records_intact() -> None:
    place = StorePlace()
    parts = stored(place.output, [b"one li", b"ne\n" + b"two\n" * 1000, b"three", b""])
    assert place.held() == 1  # Only the second part is large enough to need a chunk.
    place.output.commit(parts, {}, merged="merged")
    assert place.held() == 4  # The commit adds the manifests of both files and of _SUCCESS.
    splits = inputs.plan("store", [InputSpec("/out/merged")], place.store, split_bytes=1)
    reader = inputs.open_reader(place.store)
    lines = []
    for split in splits:
        reader.prepare(split.slices)
        for part in split.slices:
            for batch in formats.reading("text").read(part, reader):
                lines += [line for _, line in batch.pairs]
    assert lines == ["one line", *["two"] * 1000, "three"]
    files.remove(place.store, "/out/merged", purge=True)
    assert list(place.store.list("file:")) == []


@pytest.mark.max_cases(slow=4)
@pytest.mark.parametrize("merged", ["", "merged"])
def test_retract_removes_only_the_committed_files(place: Place, merged: str) -> None:
    parts = stored(place.output, [b"a\n", b"b\n", b"c\n", b"bad\n"])
    place.output.commit(parts, {}, merged=merged)
    place.occupy()
    assert place.output.summary() == {}
    place.output.retract()
    assert place.visible() == {"old": b"old"}
    assert place.output.summary() is None


@pytest.mark.max_cases(slow=3)
def test_a_part_that_is_aborted_leaves_nothing(place: Place) -> None:
    writer = place.output.open("part-00000", "map-00000.1")
    writer.write(b"x" * (9 << 20), 1)
    writer.abort()
    place.output.abandon()
    assert place.held() == 0
    writer = place.output.open("part-00000", "map-00000.2")
    writer.write(b"x\n", 1)
    writer.close()
    writer.abort()
    assert place.held() == 0
