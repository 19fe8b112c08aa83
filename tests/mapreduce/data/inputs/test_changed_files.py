"""Reading fails if an input file changes after a task has looked it up."""

import io
import random
import tarfile
import zipfile

import pytest

from mapreduce import Job, Mapper
from mapreduce.data import inputs
from mapreduce.errors import JobError
from tests.mapreduce.data.inputs.places import LocalPlace, place_of

pytestmark = pytest.mark.slow

OLD = random.Random(1).randbytes(10_000) * 1000
CHANGES = {"shorter": OLD[:100], "same size": OLD[::-1], "longer": OLD + b"more"}


def blocks_of(place, path):
    [split] = inputs.plan(place.plain, [inputs.InputSpec(path)], place.store, split_bytes=1 << 30)
    reader = inputs.open_reader(place.store)
    reader.prepare(split.slices)
    return reader.read(split.slices[0], 0, len(OLD))


def check_fails_before_the_last_byte(blocks, received=0):
    with pytest.raises(JobError, match=r"day\.log.*' was changed"):
        for block in blocks:
            received += len(block)
    assert received < len(OLD)


@pytest.mark.max_cases(slow=7)
@pytest.mark.parametrize("change", CHANGES)
@pytest.mark.parametrize("kind", ["local", "file", "memory", "http", "zip", "sftp", "ftp"])
def test_file_change_between_two_blocks_fails_the_read(kind, change, tmp_path):
    with place_of(kind, tmp_path) as place:
        place.put("day.log", OLD)
        blocks = blocks_of(place, place.path("day.log"))
        first = next(blocks)
        place.put("day.log", CHANGES[change])
        check_fails_before_the_last_byte(blocks, len(first))
        place.remove("day.log")


@pytest.mark.parametrize("kind", ["local", "file", "http", "store", "sftp", "ftp"])
def test_file_removed_after_planning_fails_the_read(kind, tmp_path):
    with place_of(kind, tmp_path) as place:
        place.put("day.log", OLD)
        blocks = blocks_of(place, place.path("day.log"))
        place.remove("day.log")
        check_fails_before_the_last_byte(blocks)


def test_a_change_of_an_archive_without_checksums_fails_the_read(tmp_path):
    def packed(content):
        member = tarfile.TarInfo("day.log")
        member.size = len(content)
        with tarfile.open(fileobj=(file := io.BytesIO()), mode="w") as archive:
            archive.addfile(member, io.BytesIO(content))
        return file.getvalue()

    place = LocalPlace(tmp_path)
    place.put("all.tar", packed(OLD))
    blocks = blocks_of(place, f"tar://day.log::{tmp_path}/all.tar")
    place.put("all.tar", packed(CHANGES["same size"]))
    check_fails_before_the_last_byte(blocks)


def test_a_job_fails_if_its_zip_archive_changes(tmp_path):
    path = tmp_path / "all.zip"
    with zipfile.ZipFile(path, "w") as archive:
        archive.writestr("a", "first\n")
        archive.writestr("b", "second\n" * 100_000)

    class Empties(Mapper):
        def map(self, position, line):
            path.write_bytes(b"")

    with pytest.raises(JobError, match=r"all\.zip' was changed"):
        Job("zip", mapper=Empties).run(path, runner="inline")
