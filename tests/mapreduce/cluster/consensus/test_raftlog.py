"""A master's Raft log on healthy, damaged and full disks."""

import gzip
import pickle
from collections.abc import Iterator
from pathlib import Path

import pytest
from pysyncobj.journal import FileJournal

from mapreduce.cluster.consensus import raftlog
from mapreduce.cluster.consensus.raftfile import MAGIC, read
from mapreduce.cluster.consensus.raftlog import RaftLog
from tests.support.volumes import Volume, mounted

ENTRIES = [(b"command %d" % index, index, 1 + index // 4) for index in range(1, 11)]


def write_log(folder: Path) -> RaftLog:
    """Write a log that contains `ENTRIES` and a vote in term 3, and return it closed."""
    log = RaftLog(folder)
    for entry in ENTRIES:
        log.add(*entry)
    log.setCurrentTerm(3, "m2")
    log._destroy()
    return log


def read_log(folder: Path) -> tuple[list[tuple[bytes, int, int]], int, str | None, bool]:
    log = RaftLog(folder)
    log._destroy()
    return log[:], log.getCurrentTerm(), log.getVotedForNodeId(), log.must_catch_up


def test_raft_log_persists_entries_term_vote_and_deletions(tmp_path: Path) -> None:
    write_log(tmp_path)
    assert read_log(tmp_path) == (ENTRIES, 3, "m2", False)
    log = RaftLog(tmp_path)
    log.deleteEntriesFrom(8)
    log.add(b"another", 9, 4)
    log._destroy()
    assert read_log(tmp_path)[0] == [*ENTRIES[:8], (b"another", 9, 4)]
    log = RaftLog(tmp_path)
    log.clear()
    log.add(b"first", 1, 0)
    log._destroy()
    assert read_log(tmp_path)[0] == [(b"first", 1, 0)]


def test_space_is_reserved_without_posix_fallocate_as_on_macos(tmp_path, monkeypatch):
    monkeypatch.delattr("os.posix_fallocate", raising=False)
    monkeypatch.setattr(raftlog, "RESERVED_BYTES", 4096)
    entries = [(b"x" * 1000, index, 1) for index in range(1, 21)]
    log = RaftLog(tmp_path)
    for entry in entries:
        log.add(*entry)
        log.flush()
    log._destroy()
    assert max(path.stat().st_size for path in tmp_path.iterdir()) >= 20_000 + 2048
    assert read_log(tmp_path)[0] == entries


@pytest.mark.slow
def test_raft_log_file_is_compacted_when_it_grows(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(raftlog, "REWRITTEN_BYTES", 4096)
    monkeypatch.setattr(raftlog, "RESERVED_BYTES", 4096)
    log = RaftLog(tmp_path)
    for index in range(1, 1001):
        log.add(bytes(100), index, 1)
        if len(log) > 10:
            log.deleteEntriesTo(9)
        log.flush()
    assert (tmp_path / "raft.journal").stat().st_size < 20_000
    log._destroy()
    with gzip.open(tmp_path / "raft.dump", "wb") as dump:
        pickle.dump(([{}, {}], log[1], log[0], set()), dump)
    assert read_log(tmp_path)[0] == log[:]


def test_corrupt_byte_in_the_raft_log_is_detected_and_earlier_entries_are_kept(
    tmp_path: Path,
) -> None:
    write_log(tmp_path)
    data = (tmp_path / "raft.journal").read_bytes().rstrip(b"\0")
    assert read(data).entries == ENTRIES
    for place in range(len(data)):
        found = read(data[:place] + bytes([data[place] ^ 0x10]) + data[place + 1 :])
        assert found.damage
        assert found.entries == ENTRIES[: len(found.entries)]


def test_partly_written_last_record_is_not_treated_as_corruption(tmp_path: Path) -> None:
    write_log(tmp_path)
    data = (tmp_path / "raft.journal").read_bytes().rstrip(b"\0")
    kept = [read(data[:end] + bytes(100)) for end in range(len(MAGIC), len(data))]
    assert {found.damage for found in kept} == {""}
    assert {len(found.entries) for found in kept} == set(range(11))
    (tmp_path / "raft.journal").write_bytes(data[:-60] + bytes(1000))
    log = RaftLog(tmp_path)
    left = log[:]
    log.add(b"next", left[-1][1] + 1, 4)
    log._destroy()
    assert read_log(tmp_path) == ([*left, (b"next", left[-1][1] + 1, 4)], 0, None, False)


@pytest.mark.parametrize(
    ("kept", "behind"),
    [(0, b""), (0, bytes(5000)), (0, b"PYSYNCOBJ"), (10, b"garbage" * 9)],
)
def test_master_that_lost_log_entries_takes_a_new_term_and_must_catch_up(
    tmp_path: Path, kept: int, behind: bytes
) -> None:
    write_log(tmp_path)
    path = tmp_path / "raft.journal"
    before = path.read_bytes().rstrip(b"\0") + behind if kept else behind
    path.write_bytes(before)
    entries, term, vote, must_catch_up = read_log(tmp_path)
    assert (entries, vote, must_catch_up) == (ENTRIES[:kept], None, True)
    assert term > 1_000_000_000_000
    [aside] = tmp_path.glob("raft.journal.damaged-*")
    assert aside.read_bytes() == before
    assert read_log(tmp_path) == (entries, term, vote, True)
    log = RaftLog(tmp_path)
    log.add(b"of before", 11, 3)
    assert log.must_catch_up
    log.add(b"of a leader elected since", 12, term + 1)
    assert not log.must_catch_up
    log._destroy()


def test_raft_log_is_discarded_if_its_snapshot_is_corrupt(tmp_path: Path) -> None:
    log = write_log(tmp_path)
    with gzip.open(tmp_path / "raft.dump", "wb") as dump:
        pickle.dump(([{}, {}], ENTRIES[5], ENTRIES[4], set()), dump)
    # The master stopped after writing the snapshot, but before dropping the entries it covers.
    assert read_log(tmp_path) == (ENTRIES[4:], 3, "m2", False)
    (tmp_path / "raft.dump").write_bytes(b"\x1f\x8b damaged")
    entries, term, _, must_catch_up = read_log(tmp_path)
    assert (entries, must_catch_up) == ([], True)
    assert term > log.getCurrentTerm()
    assert len(list(tmp_path.glob("raft.*.damaged-*"))) == 2
    (tmp_path / "raft.journal").unlink()
    assert read_log(tmp_path)[3]


def test_journal_in_pysyncobj_format_is_migrated(tmp_path: Path) -> None:
    old = FileJournal(str(tmp_path / "raft.journal"))
    for entry in ENTRIES:
        old.add(*entry)
    old.setCurrentTerm(5, "127.0.0.1:7410")
    old._destroy()
    for _ in range(2):
        assert read_log(tmp_path) == (ENTRIES, 5, "127.0.0.1:7410", False)
    assert [path.name for path in tmp_path.iterdir()] == ["raft.journal"]


def test_master_must_catch_up_if_the_vote_in_a_pysyncobj_journal_is_corrupt(tmp_path: Path) -> None:
    old = FileJournal(str(tmp_path / "raft.journal"))
    old.add(*ENTRIES[0])
    old._destroy()
    (tmp_path / "raft.journal.meta").write_bytes(b"corrupt")
    entries, _, _, must_catch_up = read_log(tmp_path)
    assert (entries, must_catch_up) == (ENTRIES[:1], True)


def test_a_snapshot_with_a_wrong_checksum_is_corrupt(tmp_path: Path) -> None:
    write_log(tmp_path)
    dump = gzip.compress(pickle.dumps(([{}, {"term": "one"}], ENTRIES[1], ENTRIES[0], set())), 0)
    (tmp_path / "raft.dump").write_bytes(dump.replace(b"one", b"two"))
    entries, _, _, must_catch_up = read_log(tmp_path)
    assert (entries, must_catch_up) == ([], True)


@pytest.fixture
def volume(tmp_path: Path) -> Iterator[Volume]:
    yield from mounted(Volume, tmp_path / "m1")


@pytest.mark.slow
def test_raft_log_uses_its_reserved_space_on_a_full_disk(volume: Volume) -> None:
    log = RaftLog(volume.folder)
    volume.fill(but_bytes=0)
    for index in range(1, 101):
        log.add(bytes(5000), index, 1)
        log.flush()
    log._destroy()
    assert len(read((volume.folder / "raft.journal").read_bytes()).entries) == 100
    log = RaftLog(volume.folder)
    assert len(log) == 100
    log.close()
    with pytest.raises(OSError, match="No space left"):
        for index in range(101, 1000):
            log.add(bytes(5000), index, 1)
            log.flush()
    volume.make_room()
    log._destroy()
