"""Tests that the mark `alone` isolates a test from earlier tests and still reports its failure."""

import os
import subprocess
import sys

import pytest

from tests.support.paths import ROOT

pytestmark = pytest.mark.slow

TESTS = """
import pytest

left = []

def test_untidy():
    left.append("crumbs")

@pytest.mark.alone
@pytest.mark.parametrize("expected", [[], ["crumbs"]], ids=["nothing", "some crumbs"])
def test_finds(expected):
    assert left == expected
"""


def test_alone_mark_gives_each_case_a_new_process_and_its_own_result(tmp_path):
    (tmp_path / "pytest.ini").write_text(
        "[pytest]\naddopts = -p tests.plugins.alone -p tests.plugins.skips"
    )
    (tmp_path / "test_table.py").write_text(TESTS)
    done = subprocess.run(
        [sys.executable, "-m", "pytest"],
        cwd=tmp_path,
        env=os.environ | {"PYTHONPATH": str(ROOT), "PYTEST_ADDOPTS": "--color=no"},
        capture_output=True,
        text=True,
    )
    assert "1 failed, 2 passed" in done.stdout
    assert "FAILED test_table.py::test_finds[some crumbs]" in done.stdout
    assert "assert [] == ['crumbs']" in done.stdout
