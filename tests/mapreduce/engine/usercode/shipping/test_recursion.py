"""Importing a module that runs a job does not start jobs without end."""

import subprocess
import sys
from pathlib import Path

import pytest

from tests.support.waiting import DEADLINE_S

pytestmark = pytest.mark.slow

MODULE = """
import os
from mapreduce import Dataset

os.makedirs(f"imports/{os.getpid()}", exist_ok=True)
assert len(os.listdir("imports")) < 5  # protects the machine if the detection is broken

def double(number):
    return 2 * number

def run(function, **options):
    return Dataset.from_items([1]).map(function).collect(processes=1, max_attempts=1, **options)
"""


def run_python(folder: Path, top_level: str, program: str) -> subprocess.CompletedProcess[str]:
    (folder / "scores.py").write_text(MODULE + top_level)
    command = [sys.executable, "-c", program]
    return subprocess.run(command, cwd=folder, capture_output=True, text=True, timeout=DEADLINE_S)


def test_job_started_during_import_fails_with_advice_to_add_a_main_guard(tmp_path: Path) -> None:
    done = run_python(tmp_path, "run(double)", "import scores")
    assert "line 13 of the module scores starts a job" in done.stderr
    assert 'if __name__ == "__main__":' in done.stderr
    assert len(list(tmp_path.glob("imports/*"))) == 2


@pytest.mark.long
def test_non_recursive_jobs_started_during_import_succeed(tmp_path: Path) -> None:
    top_level = "run(double, runner='inline')\nrun(abs)"
    done = run_python(tmp_path, top_level, "import scores; print(scores.run(scores.double))")
    assert done.stdout == "[2]\n", done.stderr
