"""Inject a crash or an error at each system call of a commit.

strace injects the faults, so the storage engines' own system calls are covered too.
"""

import re
import shutil
import subprocess
import sys
from collections import Counter
from contextlib import closing
from typing import NamedTuple

import pytest

from dynamo.disk import value_files
from dynamo.disk.contract import Write
from tests.dynamo.disk import committer
from tests.dynamo.disk.records import large, value_file_contents
from tests.support.waiting import DEADLINE_S

pytestmark = [
    pytest.mark.slow,
    pytest.mark.skipif(not shutil.which("strace"), reason="strace is not installed"),
]

MODIFYING_CALLS = (
    "/^(openat|p?write(v|64)?|f(data)?sync|(mkdir|unlink|rename)(at2?)?|rmdir|ftruncate)$"
)
"""The system calls that can modify a disk. Crashes at other calls produce no further states."""


class Call(NamedTuple):
    name: str
    number: int
    """The 1-based position among the process's system calls of the same name."""
    path: str
    is_refused: bool


class Runs:
    """Runs the `committer` program under strace, each time on a fresh copy of one disk."""

    def __init__(self, engine, tmp_path):
        self.engine, self.folder = engine, tmp_path / "n1"
        self._first, self._trace = tmp_path / "first", tmp_path / "trace"
        with closing(engine(self._first)) as disk:
            disk._write([Write(*item) for item in committer.OLD.items()], sync=True)

    def run(self, *options):
        """Run the committer, and return its number of commits and whether it finished."""
        shutil.rmtree(self.folder, ignore_errors=True)
        shutil.copytree(self._first, self.folder)
        strace = ["strace", "-y", "-o", self._trace, "-e", f"trace={MODIFYING_CALLS}", *options]
        python = [sys.executable, "-B", "-m", committer.__name__, self.engine.engine, self.folder]
        done = subprocess.run(strace + python, capture_output=True, text=True, timeout=DEADLINE_S)
        assert done.stdout.startswith("begins"), done.stderr
        return done.stdout.count("committed"), "ends" in done.stdout

    def calls(self):
        """Return the system calls that modify the disk's folder in a run without faults."""
        assert self.run() == (len(committer.COMMITS), True)
        calls, counts, has_begun = [], Counter(), False
        for line in self._trace.read_text().splitlines():
            name = line.partition("(")[0]
            counts[name] += 1
            has_begun |= '"begins' in line
            path = re.search(f'{re.escape(str(self.folder))}([^">]*)', line)
            if has_begun and path and "O_RDONLY" not in line:
                calls.append(Call(name, counts[name], path[1], " = -1 " in line))
        return calls

    def check(self, committed):
        """Check that the disk contains `committed` commits or one more, and no leaked files."""
        states = [committer.OLD]
        for writes in committer.COMMITS:
            states.append({k: v for k, v in {**states[-1], **dict(writes)}.items() if v})
        with closing(self.engine(self.folder)) as disk:
            assert not disk.records_lost
            found = dict(disk.scan(b"", b"\xff"))
            assert found in states[committed : committed + 2]
            in_database = [value for _, value in disk._scan(b"v", b"w")]
            assert value_file_contents(self.folder) == sorted(
                set(found.values()) - set(in_database)
            )
            while disk.tidy():
                pass
            assert disk.partition_bytes() == {1: sum(len(k + v) for k, v in found.items())}
            disk.commit([Write(committer.A, large("z"))], sync=True)
            assert dict(disk.scan(b"", b"\xff")) == {**found, committer.A: large("z")}


@pytest.fixture
def runs(engine, tmp_path, monkeypatch):
    monkeypatch.setattr(value_files, "FILES_PER_FOLDER", committer.FILES_PER_FOLDER)
    return Runs(engine, tmp_path)


@pytest.mark.guarantee("a node crashes in a commit")
@pytest.mark.max_cases(slow=1)
def test_crash_at_any_system_call_loses_no_data_and_leaks_no_files(runs):
    calls = runs.calls()
    assert len(calls) > 25
    for call in calls:
        committed, ended = runs.run("-e", f"inject={call.name}:signal=KILL:when={call.number}")
        assert not ended, call
        runs.check(committed)
    runs.check(runs.run()[0])


@pytest.mark.long
@pytest.mark.faults
def test_error_in_any_system_call_loses_no_data_and_leaks_no_files(runs):
    for place, call in enumerate(runs.calls()):
        error = ("ENOSPC", "EIO")[place % 2]
        committed, ended = runs.run("-e", f"inject={call.name}:error={error}:when={call.number}")
        assert ended, call
        runs.check(committed)


def test_commit_syncs_files_in_an_order_that_is_safe_on_power_failure(runs):
    """A value file and its folder are synced before the log refers to the file.

    The log is synced before a value file is deleted.
    """
    calls, unsynced = runs.calls(), set()
    for name, _, path, is_refused in calls:
        if "sync" in name:
            unsynced.discard(path)
        elif path.endswith(".log"):
            assert unsynced <= {path}
            unsynced.add(path)
        elif "write" in name:
            unsynced.add(path)
        else:
            assert not any(other.endswith(".log") for other in unsynced)
            if not is_refused:
                unsynced = unsynced - {path} | {path.rpartition("/")[0]}
    assert not unsynced
    assert {"unlink", "unlinkat"} & {call.name for call in calls}
