"""Importing on Windows fails with advice, instead of with a missing Unix module."""

import subprocess
import sys

import pytest


@pytest.mark.parametrize("module", ["dynamo", "mapreduce", "dynamo.cli.mapreduce"])
def test_import_on_windows_asks_for_linux_or_wsl(module: str) -> None:
    program = (
        "import sys; sys.platform = 'win32'; "
        f"sys.modules.update(fcntl=None, pwd=None, resource=None); import {module}"
    )
    result = subprocess.run([sys.executable, "-c", program], capture_output=True, text=True)
    error = result.stderr.splitlines()[-1]
    assert error.startswith("ImportError: dynamo-mapreduce needs Linux")
    assert "WSL" in error
