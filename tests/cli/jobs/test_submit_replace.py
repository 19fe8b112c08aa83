"""A failed `submit --replace` keeps the previous output, at a URL or in a fetched folder."""

import errno
from pathlib import Path

import pytest

from dynamo.cli.store import file_transfer
from tests.cli.conftest import done, failed

pytestmark = pytest.mark.slow

SOURCE = """
from mapreduce import Job, Mapper, Step

class Divides(Mapper):
    def map(self, key, value):
        yield "quotient", 6 // {}

job = Job("divides", steps=[Step(mapper=Mapper), Step(mapper=Divides)], max_attempts=1)
"""


@pytest.fixture
def submit(mapreduce, tmp_path, monkeypatch):
    def submit(divisor, *options):
        Path("divides.py").write_text(SOURCE.format(divisor))
        return mapreduce("submit", "divides.py", "--input", "range:1", "--replace", *options)

    monkeypatch.chdir(tmp_path)
    yield submit
    done(mapreduce("rm", "divides", "--output"))


def quotient():
    assert sorted(path.name for path in Path("out").iterdir()) == ["_SUCCESS", "part-00000"]
    return int(Path("out/part-00000").read_text().split()[1])


@pytest.mark.long
def test_failed_job_keeps_the_previous_output_at_a_url(submit, mapreduce, tmp_path):
    options = "-o", f"local://{tmp_path}/out"
    done(submit(2, *options))
    failed(submit(0, *options), 1, "job divides failed")
    failed(mapreduce("output", "divides"), 2, "is still in")
    assert Path("out/part-00000").read_text() == "quotient\t3\n"
    done(submit(3, *options))
    assert quotient() == 2


def test_failed_download_keeps_the_previously_fetched_output(submit, monkeypatch):
    def full(*arguments):
        raise OSError(errno.ENOSPC, "No space left on device")

    options = "-o", "/out/divides", "--fetch", "out"
    done(submit(2, *options))
    with monkeypatch.context() as patch:
        patch.setattr(file_transfer, "appearing", full)
        result = submit(1, *options)
    failed(result, 2, "No space left")
    assert "`dynamo get -r /out/divides -o out`" in result.stderr
    assert quotient() == 3
    done(submit(3, *options))
    assert quotient() == 2


def test_a_failed_job_says_how_to_fetch_later(submit):
    result = submit(0, "-o", "/out/divides", "--fetch", "out")
    failed(result, 1, "`dynamo get -r /out/divides -o out` fetches its output")
