"""A sample of the `mutation` test, on the oldest and the newest Python."""

import shutil
import subprocess
import sys
from pathlib import Path

import pytest

from tests.mapreduce.features.reuse.mutation import LIBRARIES, mutants
from tests.support import lengths
from tests.support.environments import PYTHONS, run
from tests.support.paths import ROOT

SEED = 1


@pytest.mark.long
@pytest.mark.parametrize("version", lengths.first([PYTHONS[-1], PYTHONS[0]], in_ci=1))
def test_after_any_edit_reuse_equals_a_fresh_run(tmp_path: Path, version: str) -> None:
    is_this_one = version == "{}.{}".format(*sys.version_info)
    if (base := sys.executable if is_this_one else shutil.which(f"python{version}")) is None:
        pytest.skip(f"needs python{version}: see .ci/install")
    uv, python = (sys.executable, "-m", "uv"), tmp_path / "venv/bin/python"
    run(tmp_path, *uv, "venv", "--python", base, "venv")
    needed = "-r", ROOT / "pyproject.toml", "pytest", *LIBRARIES
    try:
        run(tmp_path, *uv, "pip", "install", "--python", python, *needed)
    except AssertionError as error:
        pytest.skip(f"uv can't install the libraries, perhaps without an index: {error}")
    [site] = tmp_path.glob("venv/lib/python*/site-packages")
    (site / "checkout.pth").write_text(str(ROOT))
    sample = "--mutants", "2", "--seed", str(SEED + PYTHONS.index(version))
    command = [python, "-m", "tests.mapreduce.features.reuse.mutation", *sample]
    done = subprocess.run(command, cwd=tmp_path, capture_output=True, text=True)
    assert done.returncode == 0, done.stdout + done.stderr


def test_each_mutant_changes_one_constant_operator_or_data_value() -> None:
    found = mutants.of_project({"job.py": "f(True, 'a') + 2", "rates": "3 4"})
    assert {one.text for one in found} == {
        *("f(False, 'a') + 2", "f(True, 'A') + 2", "f(True, 'a') - 2", "f(True, 'a') + 3"),
        *("4 4", "3 5"),
    }
