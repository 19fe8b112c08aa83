"""The mark `max_cases` selects the right cases, and CI runs a test of each core guarantee."""

import re
import subprocess
import sys

import pytest

from tests.support.paths import ROOT

pytestmark = pytest.mark.slow

GUARANTEES = {
    "a store node dies",
    "a host or a zone is lost",
    "a map task runs again, and writes other keys",
    "a node is paused",
    "a writer's clock is slow",
    "a node's clock is fast",
    "a copy of a cluster starts",
    "a replica missed writes",
    "a copy is corrupt",
    "a disk is slow",
    "a disk is full",
    "a node crashes in a commit",
    "the power fails",
    "a disk is lost",
    "a disk is an old copy",
    "several disks are absent",
    "the network is partitioned",
    "an upload is killed or stopped",
    "a client of the S3 gateway is silent",
    "the whole cluster is lost",
    "a worker or the leading master dies",
    "a task fails",
    "a worker is broken",
    "a call of the master to the store fails",
    "a program exits during its action",
    "a task is slow",
    "a former leader continues",
    "all masters lose their disks",
    "a job is killed",
    "a call to the input's storage fails",
    "a call to the output's storage fails",
    "a call fails while a server opens its folder",
    "an entry of the cache is damaged",
    "the runner inline",
    "the runner local",
    "the runner cluster",
    "the runner spark",
    "the installed package",
    "an upgrade",
    "a rolling upgrade",
    "a recovery procedure",
    "pickles of earlier releases",
}
"""The arguments of all `guarantee` marks. With this list, deleting a marked test is noticed."""
GUARANTEE_MARK = re.compile(r'@pytest\.mark\.guarantee\("(.+)"\)(?s:.*?)def (test_\w+)')
SAMPLE = """
import pytest
from tests.support import lengths
@pytest.mark.max_cases({limits})
@pytest.mark.parametrize("row", lengths.first(range(8), quick=1, in_ci=6))
def test_rows(row): pass
@pytest.mark.max_cases(slow=0)
@pytest.mark.faults
def test_dear(): pass
@pytest.mark.slow
def test_other(): pass
"""
STACKED = """
import pytest
@pytest.mark.slow
@pytest.mark.max_cases(slow=4)
@pytest.mark.parametrize("number", [1, 2, 3, 4])
@pytest.mark.parametrize("letter", ["a", "b", "c", "d"])
def test_stacked(letter, number): pass
"""


def collected(folder, *arguments):
    command = [sys.executable, "-m", "pytest", "--collect-only", "--verbosity=-1", *arguments]
    ended = subprocess.run(command, cwd=folder, capture_output=True, text=True)
    assert not ended.returncode, ended.stdout + ended.stderr
    return re.findall(r"^\S+\.py::.*", ended.stdout, re.MULTILINE)


def guarantees_by_test():
    return {
        f"{path.relative_to(ROOT)}::{name}": guarantee
        for path in sorted((ROOT / "tests").rglob("test_*.py"))
        for guarantee, name in GUARANTEE_MARK.findall(path.read_text("utf-8"))
    }


def test_every_core_guarantee_has_a_marked_test():
    assert set(guarantees_by_test().values()) == GUARANTEES


def test_every_test_with_a_guarantee_mark_runs_in_ci():
    marked = guarantees_by_test()
    in_ci = collected(ROOT, "-m", "not long", *marked)
    assert {row.partition("[")[0] for row in in_ci} == set(marked)


def test_max_cases_marks_only_excess_slow_cases_as_long(tmp_path, monkeypatch):
    monkeypatch.setenv("PYTHONPATH", str(ROOT))
    monkeypatch.delenv("PYTEST_ADDOPTS", raising=False)
    (tmp_path / "test_sample.py").write_text(SAMPLE.format(limits="slow=3"))
    long = collected(tmp_path, "-p", "tests.plugins.budget", "-m", "long")
    names = [row.removeprefix("test_sample.py::test_") for row in long]
    assert names == ["rows[2]", "rows[4]", "rows[6]", "rows[7]", "dear"]


def test_case_dropped_from_quick_tests_by_max_cases_still_runs_in_ci(tmp_path, monkeypatch):
    monkeypatch.setenv("PYTHONPATH", str(ROOT))
    monkeypatch.delenv("PYTEST_ADDOPTS", raising=False)
    (tmp_path / "test_sample.py").write_text(SAMPLE.format(limits="quick=0, slow=3"))
    slow = collected(tmp_path, "-p", "tests.plugins.budget", "-m", "slow and not long")
    names = [row.removeprefix("test_sample.py::test_") for row in slow]
    assert names == ["rows[0]", "rows[1]", "rows[3]", "rows[5]", "other"]


@pytest.mark.slow
def test_max_cases_keeps_each_value_of_stacked_parameters(tmp_path, monkeypatch):
    monkeypatch.setenv("PYTHONPATH", str(ROOT))
    monkeypatch.delenv("PYTEST_ADDOPTS", raising=False)
    (tmp_path / "test_sample.py").write_text(STACKED)
    in_ci = collected(tmp_path, "-p", "tests.plugins.budget", "-m", "not long")
    letters, numbers = zip(*(re.search(r"\[(.)-(.)\]", row).groups() for row in in_ci))
    assert (sorted(letters), sorted(numbers)) == (list("abcd"), list("1234"))
