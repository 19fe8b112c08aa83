"""Large ephemeral copies are written without fsync. A power failure takes only them."""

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
from tests.dynamo.disk.records import everything, in_files, large, tidy, unsynced, value_files

A, B, C = (copy_key(1, name) for name in "abc")


def piece(letter, size_bytes=LARGE_BYTES):
    value = letter.encode() * size_bytes
    return record.of_siblings(update(EMPTY, None, f"n1{EPHEMERAL}", value, 1.0, 3600.0))


def cut(path):
    os.truncate(path, 4096)


def blank_end(path):
    """The file's size has reached the disk, but not all its data."""
    path.write_bytes(path.read_bytes()[:4096].ljust(path.stat().st_size, b"\0"))


@pytest.fixture
def synced(monkeypatch):
    """The paths that `os.fsync` has been called for."""
    paths, fsync = [], os.fsync

    def noting(descriptor):
        paths.append(Path(f"/proc/self/fd/{descriptor}").readlink())
        fsync(descriptor)

    monkeypatch.setattr(os, "fsync", noting)
    return paths


def test_pieces_wait_for_no_sync_and_survive_a_restart(engine, tmp_path, synced, monkeypatch):
    with closing(engine(tmp_path)) as disk:
        disk.commit([Write(A, piece("a"))], sync=False)
        assert synced == [tmp_path, tmp_path / "values"]  # for the new folders
        syncs, write = [], disk._write
        monkeypatch.setattr(
            disk, "_write", lambda w, sync: (syncs.append(sync), write(w, sync=sync))
        )
        disk.commit([Write(B, piece("b"))], sync=False)
        assert (syncs, synced[2:]) == ([False], [])
    with closing(engine(tmp_path)) as disk:
        tidy(disk)
        assert everything(disk) == {A: piece("a"), B: piece("b")}
        disk.commit([Write(A, None), Write(B, b"tombstone")], sync=False)
        assert (in_files(tmp_path), unsynced(disk)) == ([], {})


@pytest.mark.parametrize("damage", [Path.unlink, cut, blank_end])
def test_a_damaged_piece_is_absent_starts_no_scrub_and_can_be_put_again(engine, tmp_path, damage):
    with closing(engine(tmp_path)) as disk:
        disk.commit([Write(A, piece("a")), Write(B, piece("b"))], sync=False)
        disk.commit([Write(C, large("c"))], sync=True)
    damage(value_files(tmp_path)[0])
    for _ in range(2):
        with closing(engine(tmp_path)) as disk:
            assert (disk.get(A), everything(disk)) == (None, {B: piece("b"), C: large("c")})
            tidy(disk)
            assert not disk.lacks_files
    with closing(engine(tmp_path)) as disk:
        disk.commit([Write(A, piece("a"))], sync=False)
        assert (disk.get(A), len(in_files(tmp_path))) == (piece("a"), 3)


@pytest.mark.parametrize("is_lost", [False, True])
def test_cut_pieces_are_dropped_and_hide_no_lost_durable_file(
    engine, tmp_path, monkeypatch, is_lost
):
    monkeypatch.setattr(ledger, "SLICE_UNSYNCED", 2)
    with closing(engine(tmp_path)) as disk:
        disk.commit([Write(A, large("a"))], sync=True)
        disk.commit([Write(copy_key(2, name), piece(name)) for name in "bcdef"], sync=False)
    for path in value_files(tmp_path)[0 if is_lost else 1 :]:
        os.truncate(path, LARGE_BYTES)
    with closing(engine(tmp_path)) as disk:
        tidy(disk)
        assert disk.lacks_files == is_lost
        assert [key for key, _ in disk.outlines(b"", b"\xff")] == [A]
        assert (len(in_files(tmp_path)), unsynced(disk), disk.partition_bytes()[2]) == (1, {}, 0)


def test_markers_behind_a_corrupt_block_are_checked(tmp_path):
    database = BadBlocks(MemoryDisk())
    markers = [ledger.UNSYNCED + number.to_bytes(8, "big") for number in range(3)]
    database.commit([*map(Write, markers, (A, B, C))], sync=True)
    database.corrupt(markers[:1])
    files = ValueFiles(tmp_path, fsync=False)
    accounts = ledger.Ledger(database.get, database.scan, files, recount=False)
    accounts.first_new_file = len(markers)
    change, _ = accounts.drop_incomplete(0)
    assert change.writes == [Write(marker, None) for marker in markers[1:]]


MUST_LAST = {
    "durable": [(A, piece("a"), True)],
    "sent again as durable": [(A, piece("a"), False), (A, piece("a"), True)],
    "sent again as not durable": [(A, piece("a"), True), (A, piece("a"), False)],
    "replaces a durable file": [(A, piece("a"), True), (A, piece("b"), False)],
    "replaces a small durable copy": [(A, piece("a", 1), True), (A, piece("b"), False)],
    "not ephemeral": [(A, large("a"), False)],
    "a hint": [(hint_key("n2", "a"), piece("a"), False)],
}


@pytest.mark.parametrize("commits", MUST_LAST.values(), ids=MUST_LAST)
def test_any_other_file_is_synced_and_its_loss_is_corruption(engine, tmp_path, synced, commits):
    with closing(engine(tmp_path)) as disk:
        for key, value, sync in commits:
            disk.commit([Write(key, value)], sync=sync)
    [path] = value_files(tmp_path)
    assert path.parent in synced[synced.index(path) :]
    cut(path)
    with closing(engine(tmp_path)) as disk:
        tidy(disk)
        assert (disk.get(key), disk.lacks_files) == (b"", True)


@pytest.mark.parametrize("commits", MUST_LAST.values(), ids=MUST_LAST)
def test_the_disk_of_the_simulation_loses_the_same(commits):
    disk = MemoryDisk()
    for key, value, sync in [(B, piece("b"), False), *commits]:
        disk.commit([Write(key, value)], sync=sync)
    disk.commit([], sync=True)
    disk.crash()
    assert everything(disk) == {key: value}


def test_a_lasting_file_is_synced_beside_a_piece(engine, tmp_path, synced):
    with closing(engine(tmp_path)) as disk:
        disk.commit([Write(A, large("a")), Write(B, piece("b"))], sync=False)
    assert value_files(tmp_path)[0] in synced


def test_damage_under_a_running_node_is_corruption(engine, tmp_path):
    with closing(engine(tmp_path)) as disk:
        disk.commit([Write(A, piece("a"))], sync=False)
        cut(*value_files(tmp_path))
        assert disk.get(A) == b""


def test_a_mark_that_an_earlier_release_has_left_harms_no_later_record(engine, tmp_path):
    with closing(engine(tmp_path)) as disk:
        disk.commit([Write(A, piece("a"))], sync=False)
        disk.commit([Write(A, large("b"))], sync=True)
        disk._write([Write(ledger.UNSYNCED + bytes(8), A)], sync=True)
    with closing(engine(tmp_path)) as disk:
        tidy(disk)
        assert (disk.get(A), unsynced(disk)) == (large("b"), {})


def test_a_conversion_skips_lost_pieces_and_keeps_durable_ones_durable(
    engine, tmp_path, monkeypatch
):
    monkeypatch.setattr(conversion, "BATCH_BYTES", 1)
    with closing(engine(tmp_path)) as disk:
        disk.commit([Write(A, piece("a"))], sync=False)
        disk.commit([Write(B, piece("b"))], sync=True)
    cut(value_files(tmp_path)[0])
    conversion.convert(tmp_path, other_engine(engine).engine, lambda size_bytes: None)
    with closing(other_engine(engine)(tmp_path)) as disk:
        assert (everything(disk), unsynced(disk)) == ({B: piece("b")}, {})
