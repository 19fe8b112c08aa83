"""A file that a job file leaves open is flushed when the command ends, as after any script."""

import subprocess
import sys

import pytest

pytestmark = [pytest.mark.slow, pytest.mark.spawns]

SOURCE = """
import typing
from mapreduce import Job

log = open({log!r}, "a")
log.write("loaded ")

def note(line):
    log.write(line + " ")
    yield line, 1

# A cache in `typing` now refers to the log, so freezing even older objects would lose its lines.
typing.Annotated[str, note]

job = Job("noting", mapper=note)
"""


def test_unclosed_log_receives_the_lines_of_all_inline_tasks(tmp_path):
    log = tmp_path / "log"
    (tmp_path / "job.py").write_text(SOURCE.format(log=str(log)))
    for word in ("one", "two"):
        (tmp_path / word).write_text(word)
    arguments = "run", "job.py", "one", "two", "-o", "out", "--runner", "inline"
    subprocess.run([sys.executable, "-m", "mapreduce", *arguments], cwd=tmp_path, check=True)
    assert set(log.read_text().split()) == {"loaded", "one", "two"}
