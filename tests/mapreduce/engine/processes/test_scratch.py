"""Tests that only the scratch folders of dead processes are cleaned up."""

import os
import subprocess
import sys
from pathlib import Path

import pytest

from mapreduce.engine.processes import scratch
from tests.mapreduce.bench import Bench
from tests.support.hosts import on_another_host
from tests.support.waiting import wait_until

KILLED = """
import os, signal, sys
from mapreduce.engine.processes import scratch
print(scratch.create(sys.argv[1])[0], flush=True)
os.kill(os.getpid(), signal.SIGKILL)
"""


def left_by_a_killed_process(root: Path) -> Path:
    done = subprocess.run([sys.executable, "-c", KILLED, root], capture_output=True, text=True)
    return Path(done.stdout.strip())


def make_old(folder: Path) -> None:
    os.utime(folder, (0, 0))


@pytest.mark.slow
def test_scratch_cleanup_spares_locked_folders_and_recent_empty_folders(tmp_path: Path) -> None:
    used, lock = scratch.create(str(tmp_path))
    abandoned, new = left_by_a_killed_process(tmp_path), left_by_a_killed_process(tmp_path)
    (abandoned / "folder").mkdir()
    (Path(used) / "folder").mkdir()
    make_old(left_by_a_killed_process(tmp_path))
    scratch.remove_abandoned(str(tmp_path))
    assert set(tmp_path.iterdir()) == {Path(used), new}
    os.close(lock)
    scratch.remove_abandoned(str(tmp_path))
    assert set(tmp_path.iterdir()) == {new}


def test_scratch_cleanup_spares_folders_of_other_and_unknown_hosts(tmp_path: Path) -> None:
    used, lock = scratch.create(str(tmp_path))
    (of_old_release := tmp_path / f"{scratch.PREFIX}0a1b2c3d").mkdir()
    for folder in tmp_path.iterdir():
        make_old(folder)
    with on_another_host():
        scratch.remove_abandoned(str(tmp_path))
    os.close(lock)
    assert set(tmp_path.iterdir()) == {Path(used), of_old_release}


@pytest.mark.slow
def test_executor_deletes_abandoned_scratch_folders(tmp_path: Path, monkeypatch) -> None:
    monkeypatch.setattr("tempfile.tempdir", str(tmp_path))
    abandoned = left_by_a_killed_process(tmp_path)
    make_old(abandoned)
    bench = Bench(tmp_path)
    try:
        wait_until(lambda: not abandoned.exists(), "the folder to go")
    finally:
        bench.executor.close()
