"""Only one commit at a time changes a folder, and a commit is undone only if its process died."""

import errno
import fcntl
import os
import stat
import threading
from concurrent.futures import ThreadPoolExecutor

import pytest

from mapreduce.data.outputs import commit_locking
from mapreduce.data.outputs.folder import FolderOutput
from mapreduce.errors import JobError
from tests.mapreduce.data.outputs.places import place_of
from tests.mapreduce.data.outputs.table_updates import (
    LATER,
    OLD,
    folder_for,
    rows_in,
    update,
    with_old_rows,
)
from tests.support.waiting import DEADLINE_S


def with_a_dead_replacement(kind, tmp_path):
    place = with_old_rows(place_of(kind, tmp_path))
    with pytest.raises(SystemExit), commit_locking.replacing(place.output, "dead", lambda: None):
        place.output.mark()
        place.output.back_up("dead")
        place.output.mark("day=9/part-00000", b"new")
        raise SystemExit
    return place


def test_replacement_is_undone_if_its_process_died(tmp_path):
    place = with_a_dead_replacement("folder", tmp_path)
    commit_locking.settle_dead(folder_for(place))
    assert rows_in(place) == OLD


@pytest.mark.parametrize("kind", ["folder", "memory"])
def test_unfinished_replacement_is_reported_but_not_undone_without_locks(
    kind, tmp_path, monkeypatch
):
    def unsupported(*arguments):
        raise OSError(errno.ENOLCK, "no locks")

    place = with_a_dead_replacement(kind, tmp_path)
    monkeypatch.setattr(fcntl, "flock", unsupported)
    before = place.output.files()
    commit_locking.settle_dead(folder_for(place))
    commit_locking.recover(folder_for(place), "refused")
    with pytest.raises(JobError, match="out/_backup-"):
        update(place, "run", LATER)
    assert place.output.files() == before


def test_commit_lock_works_where_only_writable_files_can_be_locked(tmp_path, monkeypatch):
    flock, is_waiting = fcntl.flock, threading.Event()

    def as_on_nfs(descriptor, how):
        is_writable = fcntl.fcntl(descriptor, fcntl.F_GETFL) & os.O_ACCMODE != os.O_RDONLY
        if is_writable and stat.S_ISREG(os.fstat(descriptor).st_mode):
            flock(descriptor, how)

    def second():
        folder = FolderOutput(tmp_path)
        folder.on_wait = lambda reason: is_waiting.set()
        with folder.locked():
            return folder.names()

    monkeypatch.setattr(fcntl, "flock", as_on_nfs)
    with ThreadPoolExecutor() as threads, FolderOutput(tmp_path).locked():
        names = threads.submit(second)
        assert is_waiting.wait(DEADLINE_S)
    # The second commit creates a new lock file, on which a third commit would wait.
    assert names.result() == ["_LOCK"]
    assert not any(tmp_path.iterdir())
