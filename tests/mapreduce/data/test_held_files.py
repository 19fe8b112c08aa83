"""Jobs don't release the POSIX locks that their program holds on files."""

import fcntl
import subprocess
import sys
from pathlib import Path

import pytest

from mapreduce import Cluster, Dataset
from mapreduce.data.held_files import read_safely

pytestmark = pytest.mark.slow

TRY_LOCK = "import fcntl, sys; fcntl.lockf(open(sys.argv[1], 'a'), fcntl.LOCK_EX | fcntl.LOCK_NB)"


@pytest.fixture
def locked(tmp_path, monkeypatch):
    """Yield a file in a package's folder, and check afterwards that it is still locked."""
    monkeypatch.chdir(tmp_path)
    Path("rates").mkdir()
    Path("rates/__init__.py").touch()
    with (path := Path("rates/held.json")).open("w") as file:
        file.write("[1]")
        file.flush()
        fcntl.lockf(file, fcntl.LOCK_EX)
        yield path
        other = subprocess.run([sys.executable, "-c", TRY_LOCK, path], capture_output=True)
        assert b"BlockingIOError" in other.stderr


def test_file_is_read_by_any_of_its_names(locked):
    Path("link").hardlink_to(locked)
    assert read_safely(locked) == read_safely("link") == b"[1]"


def test_declared_mentioned_and_side_files_stay_locked(locked):
    names = Dataset.from_items([1]).map(lambda _: "rates/held.json")
    assert names.count(runner="inline", reuse=True) == 1
    assert Dataset.range(1).count(runner="inline", reuse=True, depends_on="rates") == 1
    assert names.count(runner="inline", reuse=True, files=[locked]) == 1


def test_uploaded_files_stay_locked(locked, common_cluster):
    with Cluster(common_cluster.path) as cluster:
        files = Dataset.read(locked, format="whole")
        assert files.count(cluster=cluster, files=[locked], modules=["rates"]) == 1
