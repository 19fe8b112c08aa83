"""Tests the support for running the test suite in parallel and in random order."""

import re
import subprocess
import sys

import pytest

from tests.support import processes
from tests.support.paths import ROOT


@pytest.mark.parametrize(
    ("cores", "memory_gb", "count"),
    [(1, 16, 1), (2, 16, 3), (2, 2, 2), (4, 16, 4), (64, 256, 8), (64, 5, 5), (4, 0.5, 1)],
)
def test_number_of_pytest_processes_depends_on_cores_and_memory(cores, memory_gb, count):
    assert processes.count(cores, int(memory_gb * 10**9)) == count


def printed(folder, source, *options):
    (folder / "test_it.py").write_text(source)
    command = [sys.executable, "-m", "pytest", "-c/dev/null", f"--rootdir={folder}", folder]
    return subprocess.run([*command, *options], cwd=ROOT, env={}, capture_output=True).stdout


@pytest.mark.slow
def test_lone_surrogate_in_a_report_does_not_abort_an_xdist_run(tmp_path):
    source = (
        "import logging\n"
        "def test_log(): logging.error('\\udcff')\n"
        "def test_raise(): raise OSError('\\udcff')\n"
    )
    assert b"1 failed, 1 passed" in printed(tmp_path, source, "-ptests.plugins.reports", "-n1")


@pytest.mark.slow
def test_shuffle_option_reorders_modules_but_not_their_tests_under_xdist(tmp_path):
    for module in range(6):
        source = "".join(f"def test_{module}{test}(): ...\n" for test in range(7 - module))
        (tmp_path / f"test_{module}.py").write_text(source)
    output = printed(
        tmp_path, "", "-ptests.plugins.order", "--shuffle=1", "-v", "-n1", "--dist=loadfile"
    )
    order = [(int(m), int(t)) for m, t in re.findall(rb"PASSED .*::test_(\d)(\d)", output)]
    modules = list(dict.fromkeys(module for module, _ in order))
    assert modules != sorted(modules) == [*range(6)]
    assert order == [(module, test) for module in modules for test in range(7 - module)]
