"""Run a small job file inline with reuse, in the folder that the fixture `job_folder` prepares."""

import textwrap
from pathlib import Path

from tests.mapreduce.features.reuse.here import LocalPlace

DESPITE = "--reuse-despite-changes"
JOB = """
import glob, mapreduce, os, pathlib, pickle
def reduced(): return ""
{}
class MyMapper(mapreduce.Mapper):
    def map(self, key, line): yield mapped(), 1
class MyReducer(mapreduce.Reducer):
    def reduce(self, key, values): yield key, reduced()
"""
UNNAMED_LIBRARY = 'def mapped(): return pickle.loads(b"cglossary\\nWORD\\n.")'


def run(code, *flags):
    """Run a job that outputs `mapped()`. Return its keys, how many tasks ran, and its notes."""
    Path("job.py").write_text(JOB.format(textwrap.dedent(code)))
    flags = "--reuse", "--task-per-file", "--reducers", "1", *flags
    ran = LocalPlace("--runner", "inline").run(Path("job.py").resolve(), Path("in"), flags)
    keys = [line.split("\t")[0] for line in ran.files["part-00000"].decode().splitlines()]
    return " ".join(keys), ran.tasks, ran.notes
