"""Jobs give the same results with each kind of remote server as with local files."""

import contextlib
import gzip

import pytest

from mapreduce import Input, Job
from tests.mapreduce import logins, s3
from tests.mapreduce.data.inputs.places import SERVERS, place_of
from tests.support import lengths

ROWS = [
    {"sold": number, "year": 2024 + number % 2, "town": ("San Remo", "a/b", "50%")[number % 3]}
    for number in range(4)
]
WRITTEN = ["local", "s3", *logins.KINDS]


def rows_at(path, format, **options):
    job = Job("read", reducers=0, **options)
    rows = (row for _, row in job.run(Input(path, format), runner="inline"))
    return sorted(rows, key=lambda row: row["sold"])


@contextlib.contextmanager
def empty_folder(kind, tmp_path):
    if kind in logins.KINDS:
        with logins.server(kind) as server:
            yield f"{server.address}{tmp_path}/out"
    else:
        yield s3.new_folder() if kind == "s3" else f"{tmp_path}/out"


def write(output, format, **how):
    job = Job(
        "write",
        output_format=f"{format}:keys=no",
        partition_by=["year", "town"],
    )
    job.run(ROWS, output=output, **how)


@pytest.mark.max_cases(slow=1)
@pytest.mark.slow
@lengths.each(format=["jsonlines", "parquet"], kind=[*WRITTEN, *SERVERS])
def test_partitions_are_read_as_they_were_written(kind, format, tmp_path):
    with empty_folder(kind, tmp_path) as folder:
        write(folder, format, runner="inline")
        if kind in SERVERS:
            with place_of(kind, tmp_path) as place:
                assert rows_at(place.path("out/"), f"{format}:hive=yes") == ROWS
        else:
            assert rows_at(folder, f"{format}:hive=yes") == ROWS


@pytest.mark.max_cases(slow=1)
@pytest.mark.slow
@pytest.mark.parametrize("kind", logins.KINDS)
def test_tasks_in_several_processes_write_one_output(kind, tmp_path):
    with empty_folder(kind, tmp_path) as folder:
        write(folder, "jsonlines", processes=2)
    assert rows_at(f"{tmp_path}/out", "jsonlines:hive=yes") == ROWS
    assert not (tmp_path / "out/_temporary").exists()


@pytest.mark.max_cases(slow=3)
@pytest.mark.slow
@pytest.mark.parametrize("kind", [*WRITTEN, *SERVERS])
def test_split_compressed_and_empty_files_are_read_completely(kind, tmp_path):
    lines = [b'{"sold": %d}\n' % number for number in range(600)]
    with place_of(kind, tmp_path) as place:
        place.put("a #1.jsonl", b"".join(lines[:400]))
        place.put("b/c.jsonl.gz", gzip.compress(b"".join(lines[400:])))
        place.put("empty.jsonl", b"")
        rows = rows_at(place.path(""), "jsonlines", split_bytes=2000)
    assert rows == [{"sold": number} for number in range(600)]
