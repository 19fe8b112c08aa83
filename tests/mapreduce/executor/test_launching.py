"""Task processes run the same copy of the package as the process that starts them."""

import os
import subprocess
import sys

import pytest

from mapreduce.engine.processes.inheritance import Inheritance
from mapreduce.executor import launching
from tests.support.paths import ROOT

PROGRAM = """
import mapreduce

def location(number):
    return mapreduce.__file__

assert mapreduce.Dataset.range(1).map(location).collect(runner="local") == [mapreduce.__file__]
"""


@pytest.mark.slow
def test_checkout_in_the_current_folder_goes_before_an_installed_copy(tmp_path):
    (tmp_path / "mapreduce").mkdir()
    (tmp_path / "mapreduce/__init__.py").write_text("raise SystemExit('another release')")
    environment = {**os.environ, "PYTHONPATH": str(tmp_path)}
    subprocess.run([sys.executable, "-c", PROGRAM], cwd=ROOT, env=environment, check=True)


def test_plain_folder_named_mapreduce_does_not_put_libraries_before_the_standard_library(tmp_path):
    (tmp_path / "scripts/mapreduce").mkdir(parents=True)
    path = [str(tmp_path / "scripts"), str(tmp_path / "standard")]
    assert launching._boot_path(Inheritance(sys.executable, path)) == [*path, str(ROOT)]
