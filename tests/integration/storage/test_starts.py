"""Fails each system call in turn with which a starting server accesses its folder.

The start must find all the data, or fail. The next start must find all the data. strace injects
the errors, so the storage engines' own calls are covered too.
"""

import math
import random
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

    def run(self, *options):
        """Start the server, and return the last line that it prints."""
        shutil.rmtree(self.folder)
        shutil.copytree(self._first, self.folder)
        strace = ["strace", "-y", "-o", self._trace, "-e", TRACED, *options]
        python = [sys.executable, "-B", "-m", starts.__name__, self._name, self.folder]
        done = subprocess.run(strace + python, capture_output=True, text=True, timeout=DEADLINE_S)
        return (done.stdout.splitlines()[1:] or [done.stderr])[-1]

    def calls(self):
        """Return the name, number and trace of each call on the folder in a normal start."""
        assert self.run() == "complete"
        calls = []
        counts = Counter()
        has_begun = False
        for line in self._trace.read_text().splitlines():
            name = line.partition("(")[0]
            counts[name] += 1
            has_begun |= starts.BEGINS in line
            if starts.ENDS in line:
                break
            if has_begun and str(self.folder) in line:
                calls.append((name, counts[name], line))
        return calls


@pytest.mark.guarantee("a call fails while a server opens its folder")
@pytest.mark.parametrize(
    "share", [pytest.param(1 / 40, marks=pytest.mark.slow), pytest.param(1, marks=pytest.mark.long)]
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
        assert outcome.startswith(("complete", "failed")), line
        assert server.start(runs.folder) == server.data, line
