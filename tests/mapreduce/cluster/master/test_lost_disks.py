"""Masters after a power failure, and after the loss of their disks."""

import errno
import os
import shutil
import signal
from pathlib import Path

import pytest

from mapreduce.cluster.consensus import raftlog
from mapreduce.cluster.consensus.raftlog import RaftLog
from tests.mapreduce.cluster.serving import cluster_with_books
from tests.mapreduce.specs import job_spec
from tests.support.paths import ROOT
from tests.support.waiting import wait_until


class Synced:
    """The state that survives a power failure: each file and folder as of its last fsync."""

    def __init__(self):
        self._files = {}
        self._folders = {}
        self.failures = 0
        """The number of upcoming `fsync` calls that will fail."""

    def fsync(self, descriptor):
        if self.failures:
            self.failures -= 1
            raise OSError(errno.EIO, "Input/output error")
        path = Path(f"/proc/self/fd/{descriptor}")
        if path.is_dir():
            entries = {entry.name: entry.stat().st_ino for entry in path.iterdir()}
            self._folders[path.stat().st_ino] = entries
        else:
            self._files[path.stat().st_ino] = path.read_bytes()

    def remains_of(self, folder):
        entries = self._folders.get(folder.stat().st_ino, {})
        return {name: self._files.get(inode, b"") for name, inode in entries.items()}


@pytest.fixture
def synced(monkeypatch):
    synced = Synced()
    monkeypatch.setattr(os, "fsync", synced.fsync)
    return synced


def restore(folder, remains):
    shutil.rmtree(folder)
    folder.mkdir()
    for name, data in remains.items():
        (folder / name).write_bytes(data)


@pytest.mark.slow
@pytest.mark.parametrize("failures", [0, 1, 2])
def test_a_flushed_vote_and_entry_survive_a_power_failure(tmp_path, synced, monkeypatch, failures):
    monkeypatch.setattr(raftlog, "RETRY_S", 0)
    log = RaftLog(tmp_path)
    log.add(b"commit", 1, 6)
    log.setCurrentTerm(7, "m3")
    synced.failures = failures
    log.flush()
    remains = synced.remains_of(tmp_path)
    log._destroy()
    restore(tmp_path, remains)
    log = RaftLog(tmp_path)
    log._destroy()
    assert (log[:], log.getCurrentTerm(), log.getVotedForNodeId()) == ([(b"commit", 1, 6)], 7, "m3")


def test_decisions_in_a_snapshot_and_after_it_survive_a_power_failure(tmp_path, synced, masters):
    single = masters(1)
    single.start()
    leader = single.leader()
    for key in "abc":
        leader.decide(key, "commit", leader.leader_info.term)
    leader._raft.forceLogCompaction()
    wait_until(lambda: len(leader._log) == 2, "a snapshot")
    leader.decide("d", "commit", leader.leader_info.term)
    remains = synced.remains_of(tmp_path / "m1")
    single.end("m1")
    restore(tmp_path / "m1", remains)
    single.start()
    assert single.leader().decided == dict.fromkeys("abcd", "commit")


@pytest.mark.slow
def test_a_running_worker_follows_a_master_that_has_lost_its_folder(tmp_path):
    code = (ROOT / "examples/wordcount.py").read_bytes()
    with cluster_with_books(tmp_path / "store", workers=1) as cluster:
        for loses_folder in False, False, True:
            cluster.wait_for_workers(1)
            cluster.end("m1", signal.SIGKILL)
            if loses_folder:
                shutil.rmtree(tmp_path / "m1.raft")
            cluster.start_master()
            cluster.wait_for_leader()
        cluster.wait_for_workers(1)
        cluster.connection.submit_job(job_spec(name="next", inputs=["/books"], output="/n"), code)
        wait_until(lambda: cluster.connection.job_status("next")["state"] == "succeeded", "its end")
