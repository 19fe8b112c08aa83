"""A command that only queries a master does not import the modules that run tasks."""

import subprocess
import sys

import pytest

pytestmark = pytest.mark.slow


def test_master_client_does_not_import_task_execution_modules() -> None:
    code = (
        "import sys, mapreduce.cluster.connection; "
        "print({'mapreduce.engine.processes', 'mapreduce.data', 'mapreduce.api'} "
        "& set(sys.modules))"
    )
    output = subprocess.run(
        [sys.executable, "-c", code], capture_output=True, text=True, check=True
    )
    assert output.stdout == "set()\n"
