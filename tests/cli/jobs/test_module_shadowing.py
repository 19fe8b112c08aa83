"""Files in the current folder don't shadow the modules that the commands import."""

import os
import subprocess
import sys
from pathlib import Path

import pytest

from mapreduce.cluster.launch.loopback import write_config
from tests.support.waiting import DEADLINE_S

pytestmark = [pytest.mark.slow, pytest.mark.spawns]

JOB = """
from helpers import words
from mapreduce import Mapper

class MyMapper(Mapper):
    def map(self, key, value):
        yield from words(value)
"""
HELPERS = "def words(line):\n    return [(word, len(word)) for word in line.split()]\n"
NAMES = ("json", "queue", "cli", "dynamo", "select", "re", "threading", "signal", "msgspec")


@pytest.fixture
def folder(tmp_path: Path) -> Path:
    """Return a folder with the job file mapreduce.py, beside modules that exit when imported.

    The job's own helper module is in a second folder, which is put on PYTHONPATH.
    """
    here = tmp_path / "here"
    here.mkdir()
    for name in NAMES:
        (here / f"{name}.py").write_text(f"raise SystemExit('{name}.py was imported')\n")
    (here / "mapreduce.py").write_text(JOB)
    (here / "in.txt").write_text("to be or\n")
    (tmp_path / "own").mkdir()
    (tmp_path / "own" / "helpers.py").write_text(HELPERS)
    return here


def mapreduce(folder: Path, *arguments: str, first: str = "") -> str:
    """Run `mapreduce` in `folder`, and return its output. `first` is prepended to PYTHONPATH."""
    own = [str(folder.parent / "own"), *filter(None, [os.environ.get("PYTHONPATH")])]
    ended = subprocess.run(
        [sys.executable, "-P", "-m", "dynamo.cli.mapreduce", *arguments],
        cwd=folder,
        env={**os.environ, "PYTHONPATH": first + os.pathsep.join(own)},
        capture_output=True,
        text=True,
        timeout=DEADLINE_S,
        check=False,
    )
    assert ended.returncode == 0, ended.stderr
    return ended.stdout


@pytest.mark.long
def test_a_job_file_called_mapreduce_runs_beside_files_named_as_modules(folder: Path) -> None:
    mapreduce(folder, "run", "mapreduce.py", "in.txt", "-o", "out", "--reducers", "0")
    assert (folder / "out" / "part-00000").read_text() == "to\t2\nbe\t2\nor\t2\n"


def test_empty_pythonpath_entry_does_not_let_a_job_file_shadow_the_package(folder: Path) -> None:
    for name in NAMES:
        (folder / f"{name}.py").unlink()  # these files would keep any Python program from starting
    command = ["run", "mapreduce.py", "in.txt", "-o", "out", "--reducers", "0"]
    mapreduce(folder, *command, first=os.pathsep)
    assert (folder / "out" / "part-00000").read_text() == "to\t2\nbe\t2\nor\t2\n"


def test_servers_start_where_files_are_named_as_modules(folder: Path) -> None:
    write_config(folder, nodes=1, workers=1, settings="partitions = 8")
    try:
        assert "worker w1 answers" in mapreduce(folder, "up")
    finally:
        mapreduce(folder, "down")


@pytest.mark.long
def test_tasks_start_although_sys_path_begins_with_a_folder_of_shadowing_files(
    folder: Path,
) -> None:
    """A notebook first imports its own modules, and then prepends the current folder."""
    program = """
import json, queue, re, select, signal, sys, threading, msgspec
from mapreduce.runners.local import runner as local
from mapreduce import Job, Mapper
sys.path.insert(0, "")

class Lengths(Mapper):
    def map(self, key, value):
        yield value, len(value)

print(list(Job("lengths", mapper=Lengths, reducers=0).run("in.txt")))
"""
    ended = subprocess.run(
        [sys.executable, "-P", "-c", program], cwd=folder, capture_output=True, text=True
    )
    assert not ended.returncode, ended.stderr
    assert ended.stdout == "[('to be or', 8)]\n"
