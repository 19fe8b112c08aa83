"""When a process may take the lock of a backup folder."""

import os
import shutil
import subprocess
import sys
import time

import msgspec
import pytest

from dynamo.backup import lock, maintenance
from dynamo.errors import DynamoError
from dynamo.store import MemoryStore
from tests.dynamo.backup.stores import back_up, local, write
from tests.support.volumes import Volume, mounted
from tests.support.waiting import DEADLINE_S

LOCK_AND_EXIT = """
import os, sys
from dynamo.backup.lock import locked
from tests.dynamo.backup.stores import local
with locked(local(sys.argv[1])):
    os._exit(0)
"""
OTHER_LOCK = "locks/" + "0" * 32


def take_and_die(folder, *wrapper):
    command = [*wrapper, sys.executable, "-c", LOCK_AND_EXIT, folder.url]
    return subprocess.run(command, capture_output=True, text=True, timeout=DEADLINE_S)


@pytest.fixture(autouse=True)
def created(folder):
    folder.create()


@pytest.fixture
def stale_lock(folder):
    """Return the name of a lock file whose process has exited."""
    assert take_and_die(folder).returncode == 0
    (name,) = folder.names("locks")
    return name


@pytest.mark.slow
def test_the_lock_of_a_dead_process_is_free_at_once(folder, stale_lock):
    with lock.locked(folder):
        assert stale_lock not in folder.names("locks")


@pytest.mark.slow
@pytest.mark.parametrize("namespace", ["", "of a container"])
def test_lock_from_another_pid_namespace_is_not_treated_as_stale(folder, stale_lock, namespace):
    holder = msgspec.json.decode(folder.read(stale_lock)) | {"pid_namespace": namespace}
    folder.write(stale_lock, msgspec.json.encode(holder))
    with pytest.raises(DynamoError, match="is writing to"), lock.locked(folder):
        pass


@pytest.mark.slow
def test_container_with_the_same_hostname_respects_the_hosts_lock(folder):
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
    folder.write(OTHER_LOCK, b"")
    reads = iter([b"", msgspec.json.encode(lock.Holder("far", 1, time.time()))])
    with monkeypatch.context() as patched:
        patched.setattr(folder, "read", lambda name: next(reads))
        with pytest.raises(DynamoError, match="on far is writing"), lock.locked(folder):
            pass


def test_empty_lock_file_is_held_until_it_expires(folder, monkeypatch):
    monkeypatch.setattr(lock, "REREAD_S", 0.0)
    folder.write(OTHER_LOCK, b"")
    with pytest.raises(DynamoError, match="another process is writing"), lock.locked(folder):
        pass
    long_ago = time.time() - lock.STALE_S - 1
    os.utime(f"{folder.url}/{OTHER_LOCK}", (long_ago, long_ago))
    with lock.locked(folder):
        assert OTHER_LOCK not in folder.names("locks")


@pytest.fixture
def volume(tmp_path):
    yield from mounted(Volume, tmp_path / "volume")


@pytest.mark.slow
def test_backup_is_dropped_under_a_lock_on_a_full_disk(volume, monkeypatch):
    monkeypatch.setattr(lock, "REREAD_S", 0.0)
    store, backups = MemoryStore(), local(volume.folder)
    for day in b"1", b"2":
        write(store, "/day", day * 100_000)
        back_up(store, backups)
    volume.fill(but_bytes=0)
    with lock.locked(backups) as confirm:
        with pytest.raises(DynamoError, match="another process is writing"), lock.locked(backups):
            pass
        maintenance.drop(backups, [1], confirm)
    assert (backups.numbers(), backups.names("locks")) == ([2], [])
