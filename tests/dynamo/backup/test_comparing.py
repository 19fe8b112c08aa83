"""Backups and restores compare files by content, and a damaged backup is partly restorable."""

import errno
import random
from pathlib import Path

import msgspec
import pytest

from dynamo import files
from dynamo.backup import format, maintenance, space
from dynamo.backup.comparing import Found
from dynamo.errors import CorruptData, QuorumFailed
from dynamo.files.catalog import moves
from dynamo.files.catalog.collector import GarbageCollector
from dynamo.store import MemoryStore
from tests.dynamo.backup.stores import (
    MIB,
    StoreWithUnreadableKeys,
    back_up,
    check,
    contents,
    restore,
    with_own_crc,
    write,
)

SIZES = [100, 5000, 300_000]
"""File sizes for the three places where data is saved: the manifest, a segment, and an extent."""


def noise(size, seed=0):
    return random.Random(seed).randbytes(size)


def put(store, path, data, *, sealed=True):
    """Write a file. With `sealed=False`, omit its digests, as older releases did."""
    manifest = write(store, path, data)
    if not sealed:
        store.put(path, msgspec.msgpack.encode(msgspec.structs.replace(manifest, digests=b"")))
    return manifest


def extent_of(folder, manifest):
    return Path(folder.url, format.extent_name(manifest.extents[0]))


# The store's files -------------------------------------------------------------------------------


@pytest.mark.slow
@pytest.mark.parametrize("size", SIZES)
@pytest.mark.parametrize("saved_sealed", [True, False])
@pytest.mark.parametrize("present_sealed", [True, False])
def test_restore_distinguishes_different_files_with_equal_crcs(
    folder, size, saved_sealed, present_sealed
):
    store, good = MemoryStore(), with_own_crc(noise(size))
    put(store, "/state", good, sealed=saved_sealed)
    back_up(store, folder)
    put(store, "/state", good, sealed=present_sealed)
    assert check(folder, store)[1] == {"/state": Found.SAME}
    put(store, "/state", with_own_crc(noise(size, 1)), sealed=present_sealed)
    assert check(folder, store)[1] == {"/state": Found.OTHER}
    assert restore(folder, store)["files"] == 1
    assert contents(store) == {"/state": good}


@pytest.mark.parametrize("size", SIZES[1:])
@pytest.mark.parametrize("fault", ["rotten", "overwritten"])
def test_unreadable_file_fails_a_backup_and_is_fixed_by_a_restore(folder, size, fault):
    store, good = StoreWithUnreadableKeys(), with_own_crc(noise(size))
    (key,) = put(store, "/state", good).chunk_keys
    back_up(store, folder)
    if fault == "rotten":
        store.rotten.add(key)
    else:
        store.put(key, with_own_crc(noise(size, 1)))
    assert check(folder, store)[1] == {"/state": Found.NOTHING}
    assert restore(folder, store)["files"] == 1
    assert contents(store) == {"/state": good}

    (key,) = put(store, "/later", good).chunk_keys
    if fault == "rotten":
        store.rotten.add(key)
    else:
        store.put(key, with_own_crc(noise(size, 1)))
    with pytest.raises(CorruptData, match="the file '/later' can't be read"):
        back_up(store, folder)


def test_restore_check_raises_a_quorum_failure_instead_of_assuming_damage(folder):
    store = StoreWithUnreadableKeys()
    (key,) = put(store, "/a", noise(5000)).chunk_keys
    back_up(store, folder)
    store.rotten.add(key)
    store.error = QuorumFailed("get", key, 1, [], ["n1", "n2"], 5.0, "corrupt on n1, see")
    with pytest.raises(QuorumFailed):
        check(folder, store)


# Damaged backups ---------------------------------------------------------------------------------


@pytest.mark.slow
def test_restore_reports_files_in_a_damaged_extent_and_restores_the_rest(folder):
    store = MemoryStore()
    damaged = put(store, "/out/run/part-0", noise(300_000))
    moves.copy(store, {"/copy": "/out/run/part-0"})
    for path in ("/out/run/part-1", "/out/run/_SUCCESS", "/out/other/_SUCCESS"):
        put(store, path, noise(300_000, path))
    back_up(store, folder)
    extent_of(folder, damaged).write_bytes(b"")
    plan, _ = check(folder, target := MemoryStore())
    assert plan.damage == maintenance.verify(folder, [1])[1]
    assert (plan.damage.files, plan.held_back) == (
        {"/out/run/part-0", "/copy"},
        {"/out/run/_SUCCESS"},
    )
    restore(folder, target)
    assert contents(target) == contents(store, "/out/run/part-1") | contents(store, "/out/other/")


@pytest.mark.slow
def test_partly_restored_output_or_job_is_never_marked_complete(folder, monkeypatch):
    """An incomplete output or job is also never mixed into a complete version in the store."""
    monkeypatch.setattr(format, "SEGMENT_KEYS", 16)
    units = {"/a/": "_SUCCESS", "/b/": "_SUCCESS", "job:a:": "status", "job:b:": "status"}

    def filled(value, parts):
        store = MemoryStore()
        for unit, last in units.items():
            names = [last, *(f"part-{number:04d}" for number in range(parts))]
            store.multi_put({unit + name: value for name in names})
        return store

    saved, other = filled(b"saved", 40), contents(filled(b"other", 30))
    segments = back_up(saved, folder).backup.segments
    assert len(segments) > len(units) + 2
    for segment in segments:
        whole = folder.read(segment.name)
        folder.delete([segment.name])
        assert maintenance.verify(folder, [1])[1].segments == {segment}
        restore(folder, empty := MemoryStore())
        restore(folder, used := filled(b"other", 30))
        for unit, last in units.items():
            expected = contents(saved, unit)
            intact = {k: v for k, v in expected.items() if not segment.first <= k <= segment.last}
            if intact == expected:
                assert contents(empty, unit) == contents(used, unit) == expected
            else:
                intact.pop(unit + last, None)
                assert contents(empty, unit) == intact
                assert contents(used, unit) == {k: other[k] for k in other if k.startswith(unit)}
        folder.write(segment.name, whole)


@pytest.mark.parametrize("size", SIZES[1:])
def test_saved_chunks_are_checked_against_the_digests_of_their_file(folder, size):
    """An earlier release saved any chunk with a matching CRC-32, even if its data was wrong."""
    store, junk = MemoryStore(), with_own_crc(noise(size, 1))
    manifest = put(store, "/state", with_own_crc(noise(size)))
    (segment,) = back_up(store, folder).backup.segments
    if format.is_inline(manifest):
        (entry,) = folder.segment(segment.name)
        entry = msgspec.structs.replace(entry, chunks=(junk,))
        folder.add_object(segment.name, format.encode_segment([entry]))
    else:
        folder.add_object(format.extent_name(manifest.extents[0]), format.encode_extent([junk]))
    assert maintenance.verify(folder, [1])[1].files == {"/state"}
    back_up(store, folder, repair=True)
    assert not maintenance.verify(folder, [1])[1]


@pytest.mark.slow
def test_a_repair_writes_only_the_damaged_objects_again(folder):
    store = MemoryStore()
    store.put("colour", b"green")
    damaged, _ = (put(store, path, noise(300_000, path)) for path in ("/a", "/b"))
    segment = back_up(store, folder).backup.segments[-1]
    for path in (extent_of(folder, damaged), Path(folder.url, segment.name)):
        path.write_bytes(path.read_bytes()[:-1])
    assert 300_000 < back_up(store, folder, repair=True).written_bytes < 310_000
    assert not any(maintenance.verify(folder, [1, 2]).values())


def test_bad_sector_in_a_backup_loses_only_the_affected_file(folder, monkeypatch):
    store = MemoryStore()
    damaged, _ = (put(store, path, noise(300_000, path)) for path in ("/a", "/b"))
    back_up(store, folder)
    cat_file = folder._fs.cat_file

    def failing(path):
        if Path(path) == extent_of(folder, damaged):
            raise OSError(errno.EIO, "Input/output error")
        return cat_file(path)

    monkeypatch.setattr(folder._fs, "cat_file", failing)
    restore(folder, target := MemoryStore())
    assert contents(target) == contents(store, "/b")


# Space needed for a restore ----------------------------------------------------------------------


def chunk_bytes(store):
    return sum(len(one.value) for one in store.multi_get(store.list("file:{")).values())


@pytest.fixture
def days(folder):
    """Back up and return a store with a file, three copies of it, and a compressible file."""
    store = MemoryStore()
    put(store, "/days/0", noise(2 * MIB))
    moves.copy(store, {f"/days/{day}": "/days/0" for day in (1, 2, 3)})
    put(store, "/text", b"to be or not to be\n" * 100_000)
    back_up(store, folder)
    return store


@pytest.mark.slow
def test_restored_file_copies_share_chunks_and_survive_deleting_the_original(folder, days):
    plan, _ = check(folder, store := MemoryStore())
    assert restore(folder, store)["files"] == 5
    assert chunk_bytes(store) == chunk_bytes(days)
    assert plan.stored_bytes[Found.NOTHING] == pytest.approx(chunk_bytes(store), rel=0.01)
    assert files.stat(store, "/days/3").modified_at == files.stat(days, "/days/3").modified_at
    files.remove(store, "/days/0", purge=True)
    for _ in range(3):
        GarbageCollector(store, lease_s=3600, keep_deleted_s=0).collect()
    assert contents(store) == {
        path: one for path, one in contents(days).items() if path != "/days/0"
    }


@pytest.mark.max_cases(slow=2)
@pytest.mark.slow
@pytest.mark.parametrize("path", ["/days/0", "/days/2"])
@pytest.mark.parametrize("is_file", [True, False])
def test_restore_of_file_copies_overwrites_existing_files_and_values(folder, days, path, is_file):
    store = MemoryStore()
    put(store, path, noise(2 * MIB, 1)) if is_file else store.put(path, b"plain")
    restore(folder, store)
    assert contents(store) == contents(days)


def test_nodes_on_one_file_system_share_its_free_space():
    def status(name, volume, free_bytes):
        return {"name": name, "disk": {"volume": volume, "free_bytes": free_bytes}}

    statuses = [status("a", "x", 160), status("b", "x", 160), status("c", "y", 70)]
    lists = [("a", "b"), ("a", "b"), ("b", "c"), ("c", "a")]
    volumes = space.volumes([*statuses, status("leaving", "z", 0)], lists, reserve_bytes=10)
    assert volumes == [(("a", "b"), 1.5, 150), (("c",), 0.5, 60)]
    assert [len(space.too_small(volumes, size)) for size in (100, 101, 122)] == [0, 1, 2]
