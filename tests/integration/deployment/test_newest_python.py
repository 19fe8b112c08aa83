"""Runs the tests of bytecode analysis on the newest supported Python.

Bytecode changes with each Python version. The environment contains only the libraries that these
tests need, and no compiled core.
"""

import pytest

from tests.support import environments
from tests.support.paths import ROOT

pytestmark = pytest.mark.systems

LIBRARIES = (
    "click cloudpickle lz4 msgspec numpy psutil pytest pytest-timeout rich urllib3 zlib-ng "
    "zstandard"
)
TESTS = (
    "tests/mapreduce/data/test_once.py",
    "tests/mapreduce/engine/usercode/own_modules",
    "tests/mapreduce/engine/usercode/fingerprints/test_edits.py",
    "tests/mapreduce/engine/usercode/shipping/test_imports.py",
    "tests/mapreduce/engine/usercode/shipping/test_unpicklable.py",
    "tests/mapreduce/conformance/test_own_modules.py::test_user_modules_and_log_levels_reach_tasks",
)


@pytest.mark.long
def test_bytecode_analysis_works_on_the_newest_python(tmp_path):
    python = environments.new_python(
        tmp_path / "venv", environments.find_python(environments.PYTHONS[-1])
    )
    install = "-m", "pip", "install", "--constraint", environments.CONSTRAINTS
    environments.run(tmp_path, python, *install, *LIBRARIES.split())
    variables = f"PYTHONPATH={ROOT}", "PYTEST_ADDOPTS="
    # tests/conftest.py is excluded because it imports the cluster libraries.
    options = (
        "--confcutdir=tests/mapreduce",
        f"--basetemp={tmp_path / 'tests'}",
        "-pno:cacheprovider",
        "-knot test_cluster_",
        "-Wignore:unclosed database:ResourceWarning",  # the sample modules keep theirs open
    )
    environments.run(ROOT, "env", *variables, python, "-m", "pytest", *options, *TESTS)
