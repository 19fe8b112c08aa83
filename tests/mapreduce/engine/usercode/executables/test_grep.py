"""Tests that a job tolerates grep finding no match, but fails on every other error."""

import subprocess

import pytest

from mapreduce import Executable, Job
from mapreduce.engine.usercode.executables.grep import found_nothing
from mapreduce.errors import JobError


def run(tmp_path, **programs):
    book = tmp_path / "book.txt"
    book.write_text("the whale\n" + "the sea\n" * 40)
    job = Job("find", split_bytes=100, **{role: Executable(one) for role, one in programs.items()})
    return [line for line, _ in job.run(book, runner="inline")]


@pytest.mark.slow
@pytest.mark.parametrize(
    "mapper",
    [
        "grep whale",
        "env LC_ALL=C grep -F whale",
        "sh -c 'cat | LC_ALL=C grep -E \"(wh|;)ale\"'",
        "sh -c 'cat |\n  grep whale\n'",
    ],
)
def test_grep_mapper_succeeds_on_splits_without_a_match(tmp_path, mapper):
    assert run(tmp_path, mapper=mapper) == [b"the whale"]


def test_grep_reducer_succeeds_without_any_match(tmp_path):
    assert run(tmp_path, mapper="cat", reducer="grep squid") == []


@pytest.mark.slow
@pytest.mark.parametrize(
    ("mapper", "says"),
    [
        ("grep -E (", "status 2"),
        ("sh -c 'cat > /dev/null; false'", r"status 1; .*\|\| \[ \$\? = 1 \]"),
        ("sh -c 'false && grep whale'", "status 1"),
        ("sh -c 'grep whale\nfalse'", "status 1"),
        ("bash -o pipefail -c 'false | grep whale'", "status 1"),
        ("sh -c 'cat absent | grep whale'", "absent"),
        ("grep whale /dev/null", "status 1 without reading"),
    ],
)
def test_failure_other_than_grep_finding_no_match_fails_the_job(tmp_path, mapper, says):
    with pytest.raises(JobError, match=says):
        run(tmp_path, mapper=mapper)


def test_matches_that_grep_drops_as_binary_fail_the_job(tmp_path):
    book = tmp_path / "book.txt"
    book.write_bytes(b"a whale\n\0\nthe whale\n")
    said = subprocess.run(["grep", "whale", book], capture_output=True, check=True).stderr
    if b"binary file matches" not in said:
        pytest.skip("this grep does not say so on stderr")
    with pytest.raises(JobError, match=r"dropped matches.*grep -a"):
        Job("find", mapper=Executable("grep whale")).run(book, runner="inline")
    found = Job("find", mapper=Executable("grep -a whale")).run(book, runner="inline")
    assert [line for line, _ in found] == [b"a whale", b"the whale"]


def test_no_match_detection_ignores_warnings_but_not_errors_on_stderr():
    assert found_nothing(["/bin/egrep", "a"], 1, "egrep: warning: egrep is obsolescent")
    assert not found_nothing(["zgrep", "a"], 1, "gzip: stdin: unexpected end of file")
