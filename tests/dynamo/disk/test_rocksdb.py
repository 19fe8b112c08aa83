"""Behaviour that is specific to RocksDB or the rocksdict package."""

import time
from pathlib import Path

import pytest

from dynamo.disk.contract import Write
from dynamo.errors import CorruptData, ReadOnly

rocksdb = pytest.importorskip("dynamo.disk.rocksdb", reason="rocksdict is not installed")


@pytest.mark.slow
def test_commit_waits_during_a_rocksdb_write_stall(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """RocksDB refuses writes while it flushes, which must not be mistaken for a broken disk."""
    monkeypatch.setattr(rocksdb, "WRITE_BUFFER_BYTES", 1 << 16)
    waits: list[float] = []
    sleep = time.sleep
    monkeypatch.setattr(time, "sleep", lambda delay_s: (waits.append(delay_s), sleep(delay_s)))
    disk = rocksdb.RocksDisk(tmp_path / "n1")
    keys = [b"%03d" % number for number in range(200)]
    for key in keys:
        disk.commit([Write(key, bytes(1 << 16))], sync=False)
    assert waits
    assert [key for key, _ in disk.scan(b"", b"\xff")] == keys
    disk.close()


@pytest.mark.slow
def test_corruption_that_blocks_compaction_raises_instead_of_hanging(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(rocksdb, "WRITE_BUFFER_BYTES", 1 << 16)
    monkeypatch.setattr(rocksdb, "STALL_TIMEOUT_S", 0.5)
    folder = tmp_path / "n1"
    for _ in range(2):  # reopening flushes the log to a sorted file
        disk = rocksdb.RocksDisk(folder)
        disk.commit([Write(b"%03d" % number, bytes(1000)) for number in range(50)], sync=True)
        disk.close()
    path = next(folder.glob("*.sst"))
    path.write_bytes(path.read_bytes()[:-100])
    disk = rocksdb.RocksDisk(folder)
    assert disk.records_lost
    with pytest.raises(ReadOnly, match="can't compact"):
        for number in range(200):
            disk.commit([Write(b"%03d" % number, bytes(1 << 16))], sync=False)
    with pytest.raises(ReadOnly, match="move all files out of its folder"):
        disk.recover()
    disk.close()


def test_unfinished_scan_does_not_keep_a_closed_database_open(tmp_path: Path) -> None:
    disk = rocksdb.RocksDisk(tmp_path / "n1")
    disk.commit([Write(b"a", b"1"), Write(b"b", b"2")], sync=True)
    scan = disk.scan(b"a", b"z")
    assert next(scan) == (b"a", b"1")
    disk.close()
    rocksdb.RocksDisk(tmp_path / "n1").close()
    with pytest.raises(CorruptData, match="closed"):
        next(scan)
