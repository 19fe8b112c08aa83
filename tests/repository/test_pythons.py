"""Each Python receives the storage engine that has a wheel, and `make` copes if there is none."""

import re
import shutil
import subprocess
import sys

import pytest
from packaging.requirements import Requirement

from dynamo.disk.engines import LIBRARIES
from tests.support.environments import PYPROJECT, WITH_WHEELS
from tests.support.paths import ROOT

MINOR = sys.version_info.minor


def engines_installed(python, machine):
    platform = {"python_version": python, "platform_machine": machine, "sys_platform": "linux"}
    requirements = map(Requirement, PYPROJECT["project"]["dependencies"])
    engines = (entry for entry in requirements if entry.name in LIBRARIES.values())
    return [entry.name for entry in engines if entry.marker.evaluate(platform)]


@pytest.mark.parametrize("machine", ["x86_64", "aarch64"])
def test_pip_installs_one_engine_up_to_the_newest_python_with_wheels_and_then_none(machine):
    newest_minor = int(WITH_WHEELS.partition(".")[2])
    for minor in range(11, newest_minor + 1):
        expected = "plyvel" if machine == "x86_64" and minor < 13 else "rocksdict"
        assert engines_installed(f"3.{minor}", machine) == [expected]
    for minor in range(newest_minor + 1, 30):
        assert engines_installed(f"3.{minor}", machine) == []
    assert f"\nWITH_WHEELS := {WITH_WHEELS}\n" in (ROOT / "Makefile").read_text()


def choose(folder, with_wheels, compiler):
    """Run the Makefile's choice of Python. `compiler` is "true" if it finds the headers."""
    command = [sys.executable, ROOT / ".ci/choose_python.py", with_wheels]
    variables = {"PATH": str(folder), "CXX": shutil.which(compiler) or compiler}
    return subprocess.run(command, env=variables, capture_output=True, text=True)


@pytest.mark.slow
def test_make_keeps_a_python_that_has_wheels_or_can_build_the_engine(tmp_path):
    assert choose(tmp_path, f"3.{MINOR}", "false").stdout == f"{sys.executable}\n"
    assert choose(tmp_path, f"3.{MINOR - 1}", "true").stdout == f"{sys.executable}\n"


@pytest.mark.slow
@pytest.mark.parametrize("compiler", ["false", "not-installed"])
def test_make_prints_the_command_that_installs_the_headers(tmp_path, compiler):
    ended = choose(tmp_path, f"3.{MINOR - 1}", compiler)
    assert (ended.returncode, ended.stdout) == (1, "")
    assert re.search(r"^ +sudo apt-get install g\+\+ libleveldb-dev", ended.stderr, re.MULTILINE)


@pytest.mark.skipif(MINOR < 13, reason="does not apply: needs two older supported versions")
def test_make_falls_back_to_an_older_python_that_works(tmp_path):
    (tmp_path / f"python3.{MINOR - 1}").symlink_to(shutil.which("false"))
    (tmp_path / f"python3.{MINOR - 2}").symlink_to(sys.executable)
    assert choose(tmp_path, f"3.{MINOR - 1}", "false").stdout == f"python3.{MINOR - 2}\n"
