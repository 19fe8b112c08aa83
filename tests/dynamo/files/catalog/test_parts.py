"""Tests for multipart uploads and for the metadata in manifests."""

import io
import time

import msgspec
import pytest

from dynamo import files
from dynamo.errors import Unreachable
from dynamo.files.catalog import moves, parts, trash
from dynamo.files.catalog.collector import GarbageCollector
from dynamo.files.manifest import Manifest
from dynamo.store import MemoryStore
from tests.dynamo.backup.stores import back_up, local, restore
from tests.dynamo.file_system.file_systems import contents

ONE, TWO = b"1" * 300_000, b"2" * 5000
DESCRIBED = {"writer": "ann", "etag": "e", "headers": (("content-type", "text/csv"),)}


def change(store, path, **fields):
    manifest = msgspec.structs.replace(files.stat(store, path), **fields)
    store.put(path, msgspec.msgpack.encode(manifest))


def description(store, path):
    return {name: getattr(files.stat(store, path), name) for name in DESCRIBED}


def upload(store):
    """Upload two parts, and return their folder, their readings and the joined manifest."""
    folder = f"/top/{parts.FOLDER}/{parts.new_id()}/"
    sources = {folder + "00001": ONE, folder + "00002": TWO}
    files.write(store, folder + parts.RECORD, io.BytesIO())
    manifests = [files.write(store, path, io.BytesIO(data)) for path, data in sources.items()]
    return folder, store.multi_get(sources), files.concatenate(manifests)


def collect(store):
    collector = GarbageCollector(store, lease_s=3600, keep_deleted_s=0)
    for _ in range(3):
        collector.collect()


def test_joined_file_reuses_the_chunks_of_its_parts_and_survives_their_deletion():
    store = MemoryStore()
    folder, readings, joined = upload(store)
    chunks = list(store.list("file:"))
    moves.join(store, "/top/whole", joined, readings)
    parts.drop(store, folder)
    collect(store)
    assert contents(store) == {"/top/whole": ONE + TWO}
    assert list(store.list("file:")) == chunks


def test_joining_deleted_parts_fails_and_keeps_the_old_file():
    store = MemoryStore()
    files.write(store, "/top/whole", io.BytesIO(b"older"))
    folder, readings, joined = upload(store)
    parts.drop(store, folder)
    with pytest.raises(Unreachable, match="one of its parts was deleted"):
        moves.join(store, "/top/whole", joined, readings)
    assert contents(store) == {"/top/whole": b"older"}


def test_joined_file_survives_abort_and_collection_before_it_is_published():
    store = MemoryStore()
    folder, readings, file = upload(store)
    joined = parts.join(store, file, readings)
    parts.drop(store, folder)
    collect(store)
    parts.publish(store, joined, "/top/whole")
    assert contents(store) == {"/top/whole": ONE + TWO}


def test_copying_a_purged_file_leaves_the_target_unchanged():
    store = MemoryStore()
    for path, data in {"/a": ONE, "/b": TWO}.items():
        files.write(store, path, io.BytesIO(data))
    links = moves.copies_of(store, {"/b": "/a"})
    files.remove(store, "/a", purge=True)
    with pytest.raises(Unreachable, match="was not written: its source was purged"):
        moves.link(store, links)
    assert contents(store) == {"/b": TWO}


def test_the_collector_drops_an_upload_only_if_all_its_files_are_old():
    store, long_ago = MemoryStore(), time.time() - parts.ABANDONED_S - 1
    folder, _, _ = upload(store)
    files.write(store, folder + "notes", io.BytesIO(b"no part"))
    for name in (parts.RECORD, "00001", "notes"):
        change(store, folder + name, modified_at=long_ago)
    collect(store)
    assert len(contents(store)) == 4
    change(store, folder + "00002", modified_at=long_ago)
    collect(store)
    assert list(store.list("")) == [folder + "notes"]


@pytest.mark.parametrize("fields", [3, 4])
def test_manifests_of_older_releases_can_be_decoded(fields):
    old = msgspec.msgpack.encode([0, 1.0, [], b""][:fields])
    assert msgspec.msgpack.decode(old, type=Manifest) == Manifest(0, 1.0, ())


@pytest.mark.slow
@pytest.mark.parametrize("data", [b"", TWO, ONE], ids=len)
def test_file_metadata_survives_copy_move_undelete_and_backup(data, tmp_path):
    store, restored, folder = MemoryStore(), MemoryStore(), local(tmp_path / "backups")
    files.write(store, "/a", io.BytesIO(data))
    moves.copy(store, {"/plain": "/a", "/tagged": "/a"})
    change(store, "/tagged", etag="other")
    change(store, "/a", **DESCRIBED)
    moves.copy(store, {"/b": "/a"})
    moves.move(store, {"/c": "/a"})
    files.remove(store, "/c")
    moves.undelete(store, trash.records_under(store, "/c"))
    back_up(store, folder)
    restore(folder, restored)
    assert description(restored, "/c") == DESCRIBED
    # A copy records its own writer instead of the original's writer.
    assert description(restored, "/b") == {**DESCRIBED, "writer": ""}
    assert description(restored, "/tagged") == {"writer": "", "etag": "other", "headers": ()}
    change(restored, "/b", headers=())
    assert restore(folder, restored)["files"] == 1
