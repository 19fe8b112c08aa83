"""Jobs that read and write S3, whose tasks find the server through environment variables."""

import gzip
import os
from collections import Counter
from pathlib import Path

import pytest

from mapreduce import Job, Mapper, Reducer
from mapreduce.data.outputs.url import UrlOutput
from mapreduce.data.remote import buckets, uploads
from mapreduce.errors import OutputExists
from tests.mapreduce import s3

LONG = b"".join(b"to be %d\n" % (n % 7) for n in range(2000))


class Words(Mapper):
    def map(self, position, line):
        for word in line.split():
            yield word, 1
            self.context.emit(position, word, to="seen")


class DiesOnce(Reducer):
    """A reducer that exits its process once, at the end of its task, with an upload unfinished."""

    def reduce(self, word, ones):
        if word == "be":
            self.context.emit(word, "x" * (9 << 20), to="large")
        yield word, sum(ones)

    def cleanup(self):
        mark = Path(self.context.params["mark"])
        if not mark.exists():
            mark.touch()
            os._exit(9)


@pytest.mark.long
def test_a_job_reads_and_writes_s3_and_an_attempt_that_died_leaves_no_trace(tmp_path: Path) -> None:
    folder, out = s3.new_folder(), s3.new_folder()
    contents = {"a.txt": LONG, "b.txt": b"be\n", "c.txt.gz": gzip.compress(LONG), "d.csv": b"no\n"}
    for name, content in contents.items():
        s3.client().pipe_file(f"{folder}/{name}", content)
    job = Job(
        "words",
        mapper=Words,
        reducer=DiesOnce,
        reducers=1,
        split_bytes=7000,
        outputs={"seen": "text", "large": "text"},
        params={"mark": tmp_path / "mark"},
    )
    result = job.run(f"{folder}/*.txt*", output=f"{out}/words", processes=1)

    expected = Counter((LONG + LONG + b"be\n").decode().split())
    assert dict(result) == {word: str(count) for word, count in expected.items()}
    [step] = result.summary["steps"]
    # The long file is split, and its last slice shares a task with the small files.
    assert step["map"]["tasks"] == 3
    assert step["reduce"]["lost_attempts"] + step["reduce"]["failed_attempts"] == 1
    named = {path.rpartition("/")[2] for path in s3.client().find(out)}
    maps = {f"seen-m-{task:05d}" for task in range(step["map"]["tasks"])}
    assert named == {"_SUCCESS", "part-00000", "large-r-00000", *maps}

    with pytest.raises(OutputExists, match="words' exists already"):
        job.run(f"{folder}/b.txt", output=f"{out}/words", processes=1)


def test_upload_part_sizes_grow_to_fit_5_tib_within_s3_limits() -> None:
    sizes, written = [], 0
    while written < 5 << 40:
        sizes.append(uploads.part_bytes(written))
        written += sizes[-1]
    assert len(sizes) <= 10_000
    assert max(sizes) <= 5 << 30
    assert set(sizes[:1000]) == {8 << 20}


@pytest.mark.slow
def test_multipart_upload_and_copy_scale_their_part_size_with_the_file(monkeypatch) -> None:
    monkeypatch.setattr(uploads, "FIRST_PART_BYTES", 5 << 20)
    monkeypatch.setattr(uploads, "SHARE", 1)
    monkeypatch.setattr(buckets, "_COPY_PARTS", 2)
    monkeypatch.setattr(buckets, "_COPY_PART_BYTES", 5 << 20)
    monkeypatch.setattr("s3fs.core.MANAGED_COPY_THRESHOLD", 0)
    url, blocks = s3.new_folder(), [bytes([number]) * (1 << 20) for number in range(21)]
    output = UrlOutput(url)

    def parts_of(name: str) -> str:
        return s3.client().info(f"{url}/{name}", refresh=True)["ETag"].strip('"').split("-")[1]

    with output.create("written") as file:
        for block in blocks:
            file.write(block)
    assert parts_of("written") == "4"  # the parts have 5, 5, 10 and 1 MiB
    output.move("written", "moved")
    assert parts_of("moved") == "2"
    assert b"".join(output.read("moved")) == b"".join(blocks)
