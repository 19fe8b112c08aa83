"""Create virtual environments for the supported Python versions, and run commands in them."""

import os
import re
import shutil
import subprocess
import sys
import tomllib
from pathlib import Path

import pytest

from dynamo.disk.engines import NEWEST_WITH_WHEELS
from tests.support.paths import ROOT

CONSTRAINTS = ROOT / "constraints.txt"
PYPROJECT = tomllib.loads((ROOT / "pyproject.toml").read_text())
PYTHONS = re.findall(r"Python :: (3\.\d+)", " ".join(PYPROJECT["project"]["classifiers"]))
"""The supported Python versions, oldest first."""
WITH_WHEELS = "{}.{}".format(*NEWEST_WITH_WHEELS)
"""The newest Python version on which pip installs a storage engine by default."""
QUICKLY = {"CFLAGS": "-O0 -g0", "PIP_COMPILE": "no", "PYTHONDONTWRITEBYTECODE": ""}
"""Variables that speed up installation by skipping C optimization and bytecode precompilation."""
ENVIRONMENT = QUICKLY | {
    name: value
    for name, value in os.environ.items()
    if name not in (*QUICKLY, "PYTHONPATH", "VIRTUAL_ENV", "MAPREDUCE_CORE")
}


def run(folder: Path, *command: object) -> str:
    """Run a command and return its output. Fail the test if the command fails."""
    done = subprocess.run(
        [str(word) for word in command],
        cwd=folder,
        env=ENVIRONMENT,
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        text=True,
    )
    assert done.returncode == 0, done.stdout
    return done.stdout


def new_python(folder: Path, base: str | Path = sys.executable) -> Path:
    """Create a virtual environment and return the path of its interpreter."""
    run(folder.parent, base, "-m", "venv", folder)
    return folder / "bin" / "python"


def find_python(version: str) -> Path:
    """Return the interpreter for a Python version, or skip the test if it is not installed."""
    found = shutil.which(f"python{version}")
    # Version managers also put shims for inactive versions on PATH, so try running the command.
    if not found or subprocess.run([found, "--version"], capture_output=True).returncode:
        pytest.skip(f"needs python{version} on PATH")
    return Path(found).resolve()
