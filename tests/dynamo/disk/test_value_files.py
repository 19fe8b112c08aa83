"""Value files store large records outside the database: space use, faults and upgrades."""

import shutil
from contextlib import closing
from random import Random

import pytest

from dynamo.disk import compaction, conversion, ledger, record, value_files
from dynamo.disk.contract import LARGE_DATA_BYTES, SCRUBBED, ZSTD, Write, copy_key, hint_key
from dynamo.errors import NodeFailed, ReadOnly
from tests.dynamo.disk import records
from tests.dynamo.disk.engines import other_engine
from tests.dynamo.disk.records import (
    everything,
    folder_bytes,
    large,
    record_of,
    run_maintenance,
    value_file_contents,
)

A, B, C = (copy_key(1, name) for name in "abc")
MIB = 1 << 20


@pytest.fixture
def folder(tmp_path):
    return tmp_path / "n1"


@pytest.fixture
def disk(engine, folder):
    with closing(engine(folder)) as disk:
        yield disk


def test_large_record_is_stored_once_and_deleted_when_unreferenced(disk, folder):
    hint = hint_key("n2", "a")
    disk.commit([Write(A, large("a")), Write(B, large("b")), Write(hint, large("h"))], sync=True)
    assert value_file_contents(folder) == sorted(map(large, "abh"))
    assert folder_bytes(folder) < 3.9 * len(large("a"))
    assert disk.usage().used_bytes == pytest.approx(folder_bytes(folder), rel=0.05)
    disk.commit([Write(A, large("c")), Write(B, b"small"), Write(hint, None)], sync=False)
    assert value_file_contents(folder) == [large("c")]
    disk.commit([Write(A, None)], sync=False)
    assert list((folder / "values").iterdir()) == []


def test_identical_record_is_rewritten_only_if_its_file_is_damaged(disk, folder):
    disk.commit([Write(A, large("a"))], sync=True)
    [path] = records.value_files(folder)
    disk.commit([Write(A, large("a"))], sync=True)
    assert records.value_files(folder) == [path]
    path.write_bytes(large("a")[:-1] + b"x")
    disk.commit([Write(A, large("a"))], sync=True)
    assert value_file_contents(folder) == [large("a")]


@pytest.mark.slow
def test_value_files_are_deleted_in_batches_even_across_a_restart(engine, folder):
    keys = [copy_key(1, str(number)) for number in range(4 * ledger.SLICE_FILES)]
    with closing(engine(folder, fsync=False)) as disk:
        disk.commit([Write(key, large("a")) for key in keys], sync=True)
        disk.commit([Write(key, None) for key in keys], sync=True)
        assert len(value_file_contents(folder)) == 3 * ledger.SLICE_FILES
    with closing(engine(folder, fsync=False)) as disk:
        disk.commit([Write(A, large("b"))], sync=True)
        run_maintenance(disk)
        assert (value_file_contents(folder), disk.lacks_files) == ([large("b")], False)
        disk.commit([], sync=True)
        assert list(disk._scan(ledger.RELEASED, ledger.SIZE)) == []


def test_small_value_is_not_mistaken_for_a_file_reference(disk):
    lookalike = value_files.Reference(0, len(large("a")), large("a")[:4], b"").encode()
    disk.commit([Write(A, large("a")), Write(B, lookalike), Write(b"c", lookalike)], sync=True)
    assert everything(disk) == {b"c": lookalike, A: large("a"), B: lookalike}
    disk.commit([Write(B, None), Write(b"c", None)], sync=True)
    assert everything(disk) == {A: large("a")}


@pytest.mark.parametrize(
    "damage",
    [
        pytest.param(lambda path: path.unlink(), id="missing"),
        pytest.param(lambda path: path.write_bytes(large("a")[:1000]), id="cut"),
        pytest.param(lambda path: path.write_bytes(large("a")[:-99] + bytes(99)), id="garbled"),
        pytest.param(lambda path: path.write_bytes(large("b")), id="another record"),
    ],
)
def test_damaged_value_file_corrupts_only_its_own_record(disk, folder, damage):
    disk.commit([Write(A, large("a")), Write(B, large("b"))], sync=True)
    damage(records.value_files(folder)[0])
    assert record.siblings_in(disk.get(A)) is None
    assert [record.siblings_in(v) is None for v in everything(disk).values()] == [True, False]
    assert disk.outline(A) == record.outline(large("a"))
    disk.commit([Write(A, None)], sync=True)
    assert value_file_contents(folder) == [large("b")]


@pytest.mark.parametrize("lost", [False, True])
def test_startup_check_distinguishes_lost_from_deleted_value_files(engine, folder, lost):
    with closing(engine(folder)) as disk:
        disk.commit([Write(A, large("a")), Write(B, large("b"))], sync=True)
    if lost:
        records.value_files(folder)[0].unlink()
    with closing(engine(folder)) as disk:
        disk.commit([Write(B, None), Write(C, large("c"))], sync=True)
        run_maintenance(disk)
        assert disk.lacks_files == lost


@pytest.mark.slow
def test_files_of_records_that_a_damaged_log_has_lost_are_moved_aside(engine, folder, tmp_path):
    with closing(engine(tmp_path / "before")) as disk:
        for key, letter in (A, "a"), (B, "b"), (C, "c"):
            disk.commit(
                [Write(key, large(letter)), Write(b"z", letter.encode() * 99_000)], sync=True
            )
        shutil.copytree(tmp_path / "before", folder)
    [log] = folder.glob("*.log")
    log.write_bytes(log.read_bytes().replace(b"b" * 30_000, b"x" * 30_000, 1))
    with closing(engine(folder)) as disk:
        assert disk.records_lost
        assert everything(disk).keys() == {A, C, b"z"}
        assert value_file_contents(folder) == sorted(map(large, "ac"))
        assert [path.read_bytes() for path in folder.glob("orphaned-*/*")] == [large("b")]
        run_maintenance(disk)
        assert disk.partition_bytes() == {1: 2 * len(A + large("a"))}


def test_startup_reads_no_records_and_lists_only_the_newest_value_folder(
    engine, folder, monkeypatch
):
    monkeypatch.setattr(value_files, "FILES_PER_FOLDER", 2)
    with closing(engine(folder)) as disk:
        disk.commit([Write(copy_key(1, name), large(name)) for name in "abcde"], sync=True)
    listed, numbered = [], value_files._numbered
    monkeypatch.setattr(value_files, "_numbered", lambda at: listed.append(at.name) or numbered(at))
    monkeypatch.delattr(ledger.Ledger, "_records")
    engine(folder).close()
    assert listed == ["values", "2"]


def test_a_full_disk_accepts_only_commits_that_may_use_the_reserve(engine, folder):
    with closing(engine(folder)) as disk:
        disk.commit([Write(A, large("a"))], sync=True)
    with closing(engine(folder, reserve_bytes=1 << 60)) as disk:
        with pytest.raises(ReadOnly, match=r"is full: .* delete files or keys"):
            disk.commit([Write(B, large("b"))], sync=True)
        assert (disk.accepts_deletes(), disk.usage().space) == (True, "full")
        disk.commit([Write(A, b"tombstone")], sync=True, use_reserve=True)
        assert (everything(disk), value_file_contents(folder)) == ({A: b"tombstone"}, [])


@pytest.mark.slow
@pytest.mark.parametrize("slice_bytes", [MIB, 64 * MIB])
def test_space_of_deleted_small_records_is_reclaimed_without_further_writes(
    engine, folder, monkeypatch, slice_bytes
):
    monkeypatch.setattr(compaction, "SLICE_BYTES", slice_bytes)
    chance = Random(1)
    keys = [copy_key(number % 8, str(number)) for number in range(600)]
    with closing(engine(folder)) as disk:
        disk.commit([Write(key, chance.randbytes(10_000)) for key in keys], sync=True)
        disk.commit([Write(key, None) for key in keys[10:]], sync=True)
        assert folder_bytes(folder) > 5 * MIB
    with closing(engine(folder)) as disk:  # the pending compaction survives a restart
        run_maintenance(disk)
        assert folder_bytes(folder) < MIB / 2
        assert everything(disk).keys() == set(keys[:10])
        monkeypatch.delattr(engine, "_compact")  # a second compaction would fail the test
        run_maintenance(disk)


# Data of earlier releases -------------------------------------------------------------------------

OLD = {
    b"c": b"cluster",
    hint_key("n2", "a"): large("h"),
    **{copy_key(number % 3, f"small {number}"): record_of(b"%d" % number) for number in range(20)},
    **{copy_key(number, "large"): large(str(number)) for number in range(4)},
}


@pytest.fixture
def old_folder(engine, folder, monkeypatch):
    """Return a folder in the old format, which has no value files and no ledger."""
    monkeypatch.setattr(ledger, "SLICE_RECORDS", 3)
    with closing(engine(folder)) as disk:
        disk._write([Write(*item) for item in OLD.items()], sync=True)
    return folder


def sizes_of(contents):
    sizes = dict.fromkeys(range(4), 0)
    for key, value in contents.items():
        if key.startswith(b"v"):
            sizes[key[2]] += len(key) + len(value)
    return sizes


@pytest.mark.slow
@pytest.mark.parametrize("seed", range(3))
def test_old_data_is_upgraded_correctly_amid_commits_and_restarts(engine, old_folder, seed):
    chance, expected = Random(seed), dict(OLD)
    disk = engine(old_folder)
    assert disk.usage().upgrading
    while disk.usage().upgrading:
        assert everything(disk) == expected
        key = chance.choice(sorted(OLD)[1:])
        value = chance.choice([None, large("n"), record_of(b"new")])
        disk.commit([Write(key, value)], sync=False)
        expected = {k: v for k, v in {**expected, key: value}.items() if v is not None}
        disk.tidy()
        if chance.random() < 0.3:
            disk.close()
            disk = engine(old_folder)
    assert everything(disk) == expected
    assert dict.fromkeys(range(4), 0) | disk.partition_bytes() == sizes_of(expected)
    assert value_file_contents(old_folder) == sorted(v for v in expected.values() if len(v) > 1000)
    disk.close()


def test_upgrade_on_a_full_disk_counts_old_records_without_moving_them(engine, old_folder):
    with closing(engine(old_folder, reserve_bytes=1 << 60)) as disk:
        run_maintenance(disk)
        assert (everything(disk), value_file_contents(old_folder)) == (OLD, [])
        assert disk.partition_bytes() == sizes_of(OLD)


def test_earlier_releases_fail_on_new_data_with_advice_to_upgrade(disk):
    disk.commit([Write(A, large("a"))], sync=True)
    with pytest.raises(ValueError, match="needs a newer release of dynamo-mapreduce"):
        [float(value) for _, value in disk._scan(*SCRUBBED)]  # earlier releases do this at startup
    assert list(disk.scan(*SCRUBBED)) == []


def test_an_earlier_format_opens_and_its_first_commit_locks_out_earlier_releases(engine, folder):
    earlier = b"this data has format 2, which needs a newer release of dynamo-mapreduce: upgrade it"
    with closing(engine(folder)) as disk:
        disk.commit([Write(A, large("a"))], sync=True)
        disk._write([Write(ledger.FORMAT_KEY, earlier)], sync=True)
    with closing(engine(folder)) as disk:
        assert (disk.get(A), disk._get(ledger.FORMAT_KEY)) == (large("a"), earlier)
        disk.commit([Write(b"c", b"any write")], sync=True)
        assert b"has format 5" in disk._get(ledger.FORMAT_KEY)


def test_switch_to_zstd_raises_the_format_for_good(engine, folder):
    with closing(engine(folder)) as disk:
        disk.commit([Write(ZSTD, b"")], sync=True)
    with closing(engine(folder)) as disk:
        disk.commit([Write(A, large("a"))], sync=True)
    other = other_engine(engine)
    conversion.convert(folder, other.engine, int)
    with closing(other(folder)) as disk:
        assert b"has format 6" in disk._get(ledger.FORMAT_KEY)


@pytest.mark.parametrize(
    ("key", "file_count"), [("file:{a:00000}:00000", 1), ("piece:{a}:1", 1), ("cart:7", 0)]
)
def test_only_chunks_and_pieces_have_files_from_the_lower_limit(engine, folder, key, file_count):
    stored = record_of(bytes(LARGE_DATA_BYTES))
    writes = [Write(copy_key(1, key), stored), Write(copy_key(2, key), record_of(bytes(30_000)))]
    with closing(engine(folder)) as disk:
        disk.commit(writes, sync=True)
        assert everything(disk) == dict(writes)
    assert value_file_contents(folder) == [stored] * file_count


def test_newer_disk_format_is_refused(engine, folder):
    with closing(engine(folder)) as disk:
        disk._write([Write(ledger.FORMAT_KEY, ledger.FORMAT.replace(b"5", b"7"))], sync=True)
    with pytest.raises(NodeFailed, match="has format 7, which needs a newer release"):
        engine(folder)


@pytest.mark.slow
def test_conversion_keeps_large_records_of_the_old_and_new_formats(engine, old_folder):
    for target in other_engine(engine), engine:
        assert conversion.convert(old_folder, target.engine, lambda size_bytes: None)
        with closing(target(old_folder)) as disk:
            assert (everything(disk), disk.partition_bytes()) == (OLD, sizes_of(OLD))
        assert value_file_contents(old_folder) == sorted(map(large, "h0123"))


def test_a_conversion_refuses_a_folder_that_lacks_a_file(engine, folder):
    with closing(engine(folder)) as disk:
        disk.commit([Write(A, large("a"))], sync=True)
    records.value_files(folder)[0].unlink()
    with pytest.raises(NodeFailed, match=r"missing or damaged.*start the node"):
        conversion.convert(folder, other_engine(engine).engine, lambda size_bytes: None)
