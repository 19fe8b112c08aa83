"""When the lock of a folder of backups is free, and when it is not."""

import shutil
import subprocess
import sys
import time

import msgspec
import pytest

from dynamo.backup import lock
from dynamo.errors import DynamoError
from tests.support.waiting import DEADLINE_S

TAKE = """
import os, sys
from dynamo.backup.lock import locked
from tests.dynamo.backup.stores import local
with locked(local(sys.argv[1])):
    os._exit(0)
"""
OTHER = "locks/" + "0" * 32


def take_and_die(folder, *wrapper):
    command = [*wrapper, sys.executable, "-c", TAKE, folder.url]
    return subprocess.run(command, capture_output=True, text=True, timeout=DEADLINE_S)


@pytest.fixture(autouse=True)
def created(folder):
    folder.create()


@pytest.fixture
def dead(folder):
    """The lock of a process that has ended."""
    assert take_and_die(folder).returncode == 0
    (name,) = folder.names("locks")
    return name


def test_the_lock_of_a_dead_process_is_free_at_once(folder, dead):
    with lock.locked(folder):
        assert dead not in folder.names("locks")


@pytest.mark.slow
@pytest.mark.parametrize("namespace", ["", "of a container"])
def test_a_number_from_another_namespace_says_nothing_of_its_process(folder, dead, namespace):
    holder = msgspec.json.decode(folder.read(dead)) | {"pid_namespace": namespace}
    folder.write(dead, msgspec.json.encode(holder))
    with pytest.raises(DynamoError, match="is writing to"), lock.locked(folder):
        pass


@pytest.mark.slow
def test_a_container_with_the_name_of_its_host_leaves_the_lock_alone(folder):
    container = ["bwrap", "--bind", "/", "/", "--dev", "/dev", "--unshare-pid", "--proc", "/proc"]
    if not shutil.which("bwrap"):
        pytest.skip("bubblewrap is not installed")
    if subprocess.run([*container, "true"], capture_output=True).returncode:
        pytest.skip("bubblewrap does not work here")
    with lock.locked(folder) as confirm:
        assert "is writing to" in take_and_die(folder, *container).stderr
        confirm()


def test_a_lock_that_is_being_written_is_read_again(folder, monkeypatch):
    monkeypatch.setattr(lock, "REREAD_S", 0.0)
    folder.write(OTHER, b"")
    reads = iter([b"", msgspec.json.encode(lock.Holder("far", 1, time.time()))])
    with monkeypatch.context() as patched:
        patched.setattr(folder, "read", lambda name: next(reads))
        with pytest.raises(DynamoError, match="on far is writing"), lock.locked(folder):
            pass
    with lock.locked(folder):  # it has stayed empty
        assert OTHER not in folder.names("locks")
