"""A job file that changes the current folder does so once, as a script would."""

import subprocess
import sys

import pytest

from tests.support.waiting import DEADLINE_S

pytestmark = pytest.mark.slow

JOB = """
import os
from pathlib import Path
from mapreduce import Job
import sibling

os.chdir({folder})
SUFFIX = Path(__file__).with_name("suffix.txt").read_text()

def mapper(line):
    yield sibling.PREFIX + line + SUFFIX, Path.cwd().name

job = Job("folders", mapper=mapper)
"""


@pytest.mark.max_cases(slow=1)
@pytest.mark.parametrize(
    ("folder", "runner", "name"),
    [
        ("os.path.dirname(os.path.abspath(__file__))", "local", "project"),
        ("'project'", "inline", "project"),
        ("'..'", "inline", "outer"),
    ],
)
def test_job_file_may_change_to_a_relative_folder(tmp_path, folder, runner, name):
    project = tmp_path / "outer/start/project"
    project.mkdir(parents=True)
    (project / "count.py").write_text(JOB.format(folder=folder))
    (project / "sibling.py").write_text("PREFIX = '<'")
    (project / "suffix.txt").write_text(">")
    (tmp_path / "in.txt").write_text("a\n")
    arguments = [
        "project/count.py",
        tmp_path / "in.txt",
        "-o",
        tmp_path / "out",
        "--runner",
        runner,
    ]
    command = [sys.executable, "-m", "mapreduce", "run", *arguments]
    subprocess.run(command, cwd=project.parent, check=True, timeout=DEADLINE_S)
    assert (tmp_path / "out/part-00000").read_text() == f"<a>\t{name}\n"


MODULE_JOB = """
import os
from mapreduce import Job
import helper

os.chdir("data")
job = Job("modules", mapper=lambda line: [(line, helper.PLACE)])
"""


def test_tasks_receive_the_module_that_the_job_file_imported_before_it_changed_folder(tmp_path):
    (tmp_path / "data/lib").mkdir(parents=True)
    (tmp_path / "lib").mkdir()
    (tmp_path / "lib/helper.py").write_text("PLACE = 'start'")
    (tmp_path / "data/lib/helper.py").write_text("PLACE = 'data'")
    (tmp_path / "data/in.txt").write_text("a\n")
    (tmp_path / "job.py").write_text(MODULE_JOB)
    arguments = ["job.py", "in.txt", "--module", "lib/helper.py", "-o", "out"]
    command = [sys.executable, "-m", "mapreduce", "run", *arguments]
    subprocess.run(command, cwd=tmp_path, check=True, timeout=DEADLINE_S)
    assert (tmp_path / "data/out/part-00000").read_text() == "a\tstart\n"
