"""Large ephemeral copies are written without fsync. A power failure loses no other records."""

import os
from contextlib import closing
from pathlib import Path

import pytest

from dynamo.disk import conversion, ledger, record
from dynamo.disk.contract import LARGE_BYTES, MemoryDisk, Write, copy_key, hint_key
from dynamo.disk.value_files import ValueFiles
from dynamo.simulation.bad_blocks import BadBlocks
from dynamo.values.versions import EMPTY, EPHEMERAL, update
from tests.dynamo.disk.engines import other_engine
from tests.dynamo.disk.records import (
    everything,
    large,
    run_maintenance,
    unsynced_files,
    value_file_contents,
    value_files,
)

A, B, C = (copy_key(1, name) for name in "abc")


def ephemeral(letter, size_bytes=LARGE_BYTES):
    value = letter.encode() * size_bytes
    return record.of_siblings(update(EMPTY, None, f"n1{EPHEMERAL}", value, 1.0, 3600.0))


def cut(path):
    os.truncate(path, 4096)


def blank_end(path):
    """Zero the end of a file, as if its size had reached the disk but not all its data."""
    path.write_bytes(path.read_bytes()[:4096].ljust(path.stat().st_size, b"\0"))


@pytest.fixture
def synced(monkeypatch):
    """Return a list that records the path of each `os.fsync` call."""
    paths, fsync = [], os.fsync

    def noting(descriptor):
        paths.append(Path(f"/proc/self/fd/{descriptor}").readlink())
        fsync(descriptor)

    monkeypatch.setattr(os, "fsync", noting)
    return paths


def test_ephemeral_files_are_not_synced_but_survive_a_restart(
    engine, tmp_path, synced, monkeypatch
):
    with closing(engine(tmp_path)) as disk:
        disk.commit([Write(A, ephemeral("a"))], sync=False)
        assert synced == [tmp_path, tmp_path / "values"]  # only the new folders need a sync
        syncs, write = [], disk._write
        monkeypatch.setattr(
            disk, "_write", lambda w, sync: (syncs.append(sync), write(w, sync=sync))
        )
        disk.commit([Write(B, ephemeral("b"))], sync=False)
        assert (syncs, synced[2:]) == ([False], [])
    with closing(engine(tmp_path)) as disk:
        run_maintenance(disk)
        assert everything(disk) == {A: ephemeral("a"), B: ephemeral("b")}
        disk.commit([Write(A, None), Write(B, b"tombstone")], sync=False)
        assert (value_file_contents(tmp_path), unsynced_files(disk)) == ([], {})


@pytest.mark.parametrize("damage", [Path.unlink, cut, blank_end])
def test_damaged_ephemeral_file_reads_as_absent_and_can_be_rewritten(engine, tmp_path, damage):
    with closing(engine(tmp_path)) as disk:
        disk.commit([Write(A, ephemeral("a")), Write(B, ephemeral("b"))], sync=False)
        disk.commit([Write(C, large("c"))], sync=True)
    damage(value_files(tmp_path)[0])
    for _ in range(2):
        with closing(engine(tmp_path)) as disk:
            assert (disk.get(A), everything(disk)) == (None, {B: ephemeral("b"), C: large("c")})
            run_maintenance(disk)
            assert not disk.lacks_files
    with closing(engine(tmp_path)) as disk:
        disk.commit([Write(A, ephemeral("a"))], sync=False)
        assert (disk.get(A), len(value_file_contents(tmp_path))) == (ephemeral("a"), 3)


@pytest.mark.parametrize("is_lost", [False, True])
def test_truncated_ephemeral_files_are_dropped_without_hiding_real_loss(
    engine, tmp_path, monkeypatch, is_lost
):
    monkeypatch.setattr(ledger, "SLICE_UNSYNCED", 2)
    with closing(engine(tmp_path)) as disk:
        disk.commit([Write(A, large("a"))], sync=True)
        disk.commit([Write(copy_key(2, name), ephemeral(name)) for name in "bcdef"], sync=False)
    for path in value_files(tmp_path)[0 if is_lost else 1 :]:
        os.truncate(path, LARGE_BYTES)
    with closing(engine(tmp_path)) as disk:
        run_maintenance(disk)
        assert disk.lacks_files == is_lost
        assert [key for key, _ in disk.outlines(b"", b"\xff")] == [A]
        assert (
            len(value_file_contents(tmp_path)),
            unsynced_files(disk),
            disk.partition_bytes()[2],
        ) == (1, {}, 0)


def test_unsynced_file_markers_after_a_corrupt_block_are_checked(tmp_path):
    database = BadBlocks(MemoryDisk())
    markers = [ledger.UNSYNCED + number.to_bytes(8, "big") for number in range(3)]
    database.commit([*map(Write, markers, (A, B, C))], sync=True)
    database.corrupt(markers[:1])
    files = ValueFiles(tmp_path, fsync=False)
    accounts = ledger.Ledger(database.get, database.scan, files, recount=False)
    accounts.first_new_file = len(markers)
    change, _ = accounts.drop_incomplete(0)
    assert change.writes == [Write(marker, None) for marker in markers[1:]]


MUST_SURVIVE = {
    "durable": [(A, ephemeral("a"), True)],
    "sent again as durable": [(A, ephemeral("a"), False), (A, ephemeral("a"), True)],
    "sent again as not durable": [(A, ephemeral("a"), True), (A, ephemeral("a"), False)],
    "replaces a durable file": [(A, ephemeral("a"), True), (A, ephemeral("b"), False)],
    "replaces a small durable copy": [(A, ephemeral("a", 1), True), (A, ephemeral("b"), False)],
    "not ephemeral": [(A, large("a"), False)],
    "a hint": [(hint_key("n2", "a"), ephemeral("a"), False)],
}


@pytest.mark.parametrize("commits", MUST_SURVIVE.values(), ids=MUST_SURVIVE)
def test_file_that_must_survive_is_synced_and_its_loss_is_corruption(
    engine, tmp_path, synced, commits
):
    with closing(engine(tmp_path)) as disk:
        for key, value, sync in commits:
            disk.commit([Write(key, value)], sync=sync)
    [path] = value_files(tmp_path)
    assert path.parent in synced[synced.index(path) :]
    cut(path)
    with closing(engine(tmp_path)) as disk:
        run_maintenance(disk)
        assert (disk.get(key), disk.lacks_files) == (b"", True)


@pytest.mark.parametrize("commits", MUST_SURVIVE.values(), ids=MUST_SURVIVE)
def test_memory_disk_crash_loses_only_unsynced_ephemeral_records(commits):
    disk = MemoryDisk()
    for key, value, sync in [(B, ephemeral("b"), False), *commits]:
        disk.commit([Write(key, value)], sync=sync)
    disk.commit([], sync=True)
    disk.crash()
    assert everything(disk) == {key: value}


def test_non_ephemeral_file_is_synced_in_a_commit_with_an_ephemeral_file(engine, tmp_path, synced):
    with closing(engine(tmp_path)) as disk:
        disk.commit([Write(A, large("a")), Write(B, ephemeral("b"))], sync=False)
    assert value_files(tmp_path)[0] in synced


def test_ephemeral_file_damaged_while_the_disk_is_open_reads_as_corrupt(engine, tmp_path):
    with closing(engine(tmp_path)) as disk:
        disk.commit([Write(A, ephemeral("a"))], sync=False)
        cut(*value_files(tmp_path))
        assert disk.get(A) == b""


def test_stale_unsynced_marker_does_not_affect_a_later_record(engine, tmp_path):
    with closing(engine(tmp_path)) as disk:
        disk.commit([Write(A, ephemeral("a"))], sync=False)
        disk.commit([Write(A, large("b"))], sync=True)
        disk._write([Write(ledger.UNSYNCED + bytes(8), A)], sync=True)
    with closing(engine(tmp_path)) as disk:
        run_maintenance(disk)
        assert (disk.get(A), unsynced_files(disk)) == (large("b"), {})


def test_conversion_skips_lost_ephemeral_files_and_syncs_durable_files(
    engine, tmp_path, monkeypatch
):
    monkeypatch.setattr(conversion, "BATCH_BYTES", 1)
    with closing(engine(tmp_path)) as disk:
        disk.commit([Write(A, ephemeral("a"))], sync=False)
        disk.commit([Write(B, ephemeral("b"))], sync=True)
    cut(value_files(tmp_path)[0])
    conversion.convert(tmp_path, other_engine(engine).engine, lambda size_bytes: None)
    with closing(other_engine(engine)(tmp_path)) as disk:
        assert (everything(disk), unsynced_files(disk)) == ({B: ephemeral("b")}, {})
