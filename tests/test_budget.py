"""budget.toml names tests that exist, and takes no promise out of CI."""

import re
import subprocess
import sys
from pathlib import Path

import pytest

from tests.budget import PROMISES, QUICK_ROWS, ROWS_IN_CI

ROOT = Path(__file__).parents[1]
SAMPLE = """
import pytest
from tests import budget, lengths
budget.ROWS_IN_CI = {"test_sample.py::test_rows": 3, "test_sample.py::test_dear": 0}
@pytest.mark.parametrize("row", lengths.first(range(8), quick=1, in_ci=6))
def test_rows(row): pass
@pytest.mark.faults
def test_dear(): pass
@pytest.mark.slow
def test_other(): pass
"""


def collected(folder, *arguments):
    command = [sys.executable, "-m", "pytest", "--collect-only", "--verbosity=-1", *arguments]
    ended = subprocess.run(command, cwd=folder, capture_output=True, text=True)
    assert not ended.returncode, ended.stdout + ended.stderr
    return re.findall(r"^\S+\.py::.*", ended.stdout, re.MULTILINE)


def test_every_listed_test_exists():
    def exists(test):
        file, name, *_ = test.split("::")  # a class may inherit its tests
        return (ROOT / file).exists() and re.search(rf" {name}[(:]", (ROOT / file).read_text())

    stale = [test for test in (*QUICK_ROWS, *ROWS_IN_CI, *PROMISES.values()) if not exists(test)]
    assert not stale, "rename or remove them in tests/budget.toml"


@pytest.mark.slow
def test_each_promise_has_its_test_in_ci():
    in_ci = collected(ROOT, "-m", "not long", *PROMISES.values())
    assert {row.partition("[")[0] for row in in_ci} == set(PROMISES.values())


@pytest.mark.slow
def test_only_the_surplus_of_slow_rows_becomes_long(tmp_path, monkeypatch):
    monkeypatch.setenv("PYTHONPATH", str(ROOT))
    monkeypatch.delenv("PYTEST_ADDOPTS", raising=False)
    (tmp_path / "test_sample.py").write_text(SAMPLE)
    long = collected(tmp_path, "-p", "tests.budget", "-m", "long")
    names = [row.removeprefix("test_sample.py::test_") for row in long]
    assert names == ["rows[2]", "rows[4]", "rows[6]", "rows[7]", "dear"]


@pytest.mark.slow
def test_a_row_that_leaves_the_quick_tests_stays_in_ci(tmp_path, monkeypatch):
    monkeypatch.setenv("PYTHONPATH", str(ROOT))
    monkeypatch.delenv("PYTEST_ADDOPTS", raising=False)
    limit = 'budget.QUICK_ROWS = {"test_sample.py::test_rows": 0}'
    (tmp_path / "test_sample.py").write_text(SAMPLE + limit)
    slow = collected(tmp_path, "-p", "tests.budget", "-m", "slow and not long")
    names = [row.removeprefix("test_sample.py::test_") for row in slow]
    assert names == ["rows[0]", "rows[1]", "rows[3]", "rows[5]", "other"]
