"""Fails each system call in turn with which a starting server accesses its folder.

The start must find all the data, or fail. The next start must find all the data. strace injects
the errors, so the storage engines' own calls are covered too.
"""

import math
import random
import re
import shutil
import subprocess
import sys
from collections import Counter

import pytest

from tests.dynamo.disk.engines import ENGINES, engine_named
from tests.integration.storage import starts
from tests.support.waiting import DEADLINE_S

pytestmark = pytest.mark.skipif(not shutil.which("strace"), reason="strace is not installed")

TRACED = "trace=%file,%%stat,getdents64,read,pread64,write,fsync,fdatasync,ftruncate"


class Starts:
    """Starts a server under strace, each time on a fresh copy of one folder."""

    def __init__(self, name, tmp_path):
        self._name = name
        self._trace = tmp_path / "trace"
        self._first = tmp_path / "first"
        self.folder = tmp_path / "folder"
        starts.SERVERS[name].fill(self.folder)
        shutil.copytree(self.folder, self._first)
        self._filter = []
        assert self.run() == "complete"
        # Count only the calls on these paths, because the calls of imports vary between runs.
        paths = re.findall(f'{re.escape(str(self.folder))}[^">]*', self._trace.read_text())
        self._filter = [f"--trace-path={path}" for path in sorted(set(paths))]

    def run(self, *options):
        """Start the server, and return what it prints."""
        shutil.rmtree(self.folder)
        shutil.copytree(self._first, self.folder)
        strace = ["strace", "-y", "-o", self._trace, "-e", TRACED, *self._filter, *options]
        python = [sys.executable, "-B", "-m", starts.__name__, self._name, self.folder]
        done = subprocess.run(strace + python, capture_output=True, text=True, timeout=DEADLINE_S)
        return done.stdout.strip() or done.stderr

    def calls(self):
        """Return the name, number and trace of each call on the folder in a normal start."""
        assert self.run() == "complete"
        calls = []
        counts = Counter()
        for line in self._trace.read_text().splitlines():
            if starts.END in line or line.startswith("+++"):
                break
            name = line.partition("(")[0]
            counts[name] += 1
            calls.append((name, counts[name], line))
        return calls

    def injected_call(self):
        """Return the name of the call that strace made fail in the latest run."""
        [line] = (line for line in self._trace.read_text().splitlines() if "(INJECTED)" in line)
        return line.partition("(")[0]


@pytest.mark.guarantee("a call fails while a server opens its folder")
@pytest.mark.parametrize(
    "share", [pytest.param(1 / 80, marks=pytest.mark.slow), pytest.param(1, marks=pytest.mark.long)]
)
@pytest.mark.parametrize("name", starts.SERVERS)
def test_failed_call_during_a_start_loses_no_data(name, share, tmp_path):
    if name in ENGINES:
        engine_named(name)  # skips the test if the engine is not installed
    server = starts.SERVERS[name]
    runs = Starts(name, tmp_path)
    calls = runs.calls()
    for call, number, line in random.Random(name).sample(calls, math.ceil(len(calls) * share)):
        outcome = runs.run("-e", f"inject={call}:error=EIO:when={number}")
        assert runs.injected_call() == call
        assert outcome.startswith(("complete", "failed")), line
        assert server.start(runs.folder) == server.data, line
