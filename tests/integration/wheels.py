"""Builds a wheel of this checkout, for tests that install it with the system's Python."""

import shutil
from pathlib import Path

from tests.support.environments import CONSTRAINTS, new_python, run
from tests.support.paths import ROOT

SYSTEM_PYTHON = "/usr/bin/python3"


def build(folder: Path, extras: str = "metrics") -> Path:
    """Build wheels of this project and its server dependencies, and return their folder."""
    sources, wheels = folder / "sources", folder / "wheels"
    unneeded = shutil.ignore_patterns(".*", "__pycache__", "*.so", "build", "tests", "var")
    shutil.copytree(ROOT, sources, symlinks=True, ignore=unneeded)
    pip = new_python(folder / "builder", SYSTEM_PYTHON), "-m", "pip"
    run(folder, *pip, "wheel", "-w", wheels, "-c", CONSTRAINTS, f"{sources}[{extras}]")
    return wheels
