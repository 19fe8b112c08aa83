"""A split without a match does not fail a job of grep; all other failures still do."""

import pytest

from mapreduce import Executable, Job
from mapreduce.errors import JobError
from mapreduce.usercode.executables.grep import found_nothing


def run(tmp_path, **programs):
    book = tmp_path / "book.txt"
    book.write_text("the whale\n" + "the sea\n" * 40)
    job = Job("find", split_bytes=100, **{role: Executable(one) for role, one in programs.items()})
    return [line for line, _ in job.run(book, runner="inline")]


@pytest.mark.parametrize(
    "mapper",
    [
        "grep whale",
        "env LC_ALL=C grep -F whale",
        "sh -c 'cat | LC_ALL=C grep -E \"(wh|;)ale\"'",
        "sh -c 'cat |\n  grep whale\n'",
    ],
)
def test_splits_without_a_match_have_no_output(tmp_path, mapper):
    assert run(tmp_path, mapper=mapper) == [b"the whale"]


def test_a_reducer_may_find_nothing_at_all(tmp_path):
    assert run(tmp_path, mapper="cat", reducer="grep squid") == []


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
def test_other_failures_fail_the_job(tmp_path, mapper, says):
    with pytest.raises(JobError, match=says):
        run(tmp_path, mapper=mapper)


def test_a_warning_is_no_error_text():
    assert found_nothing(["/bin/egrep", "a"], 1, "egrep: warning: egrep is obsolescent")
    assert not found_nothing(["zgrep", "a"], 1, "gzip: stdin: unexpected end of file")
