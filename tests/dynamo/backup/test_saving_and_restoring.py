"""Backups of an in-memory store: their contents, their cost, and their handling of faults."""

import errno
import itertools
import os
import random
import re
import stat
import threading
import time
from pathlib import Path

import fsspec
import msgspec
import pytest

from dynamo import files
from dynamo.backup import format, lock, maintenance, quorum
from dynamo.backup.folder import Damaged, Folder
from dynamo.backup.format import SavedKey, Value
from dynamo.errors import CorruptData, DynamoError, QuorumFailed, RequestError
from dynamo.files.catalog import moves
from dynamo.files.catalog.collector import GarbageCollector
from dynamo.files.manifest import is_zstd
from dynamo.store import MemoryStore
from dynamo.values import versions
from mapreduce.engine.plan import store_keys
from mapreduce.features.reuse.cluster import entries
from tests.dynamo.backup.stores import (
    MIB,
    ZstdStore,
    back_up,
    check,
    contents,
    fill,
    local,
    restore,
    write,
)
from tests.support.paths import ROOT

pytestmark = pytest.mark.slow

DOCS = ROOT / "docs/reference"


class HookedStore(MemoryStore):
    """A store that counts chunk reads, with hooks that simulate a concurrent client."""

    def __init__(self):
        super().__init__()
        self.chunks_read = 0
        self.before_chunks = self.after_list = self.after_put = lambda *what: None

    def multi_get(self, keys, **options):
        keys = list(keys)
        if chunks := [key for key in keys if key.startswith("file:{")]:
            self.chunks_read += len(chunks)
            self.before_chunks()
        return super().multi_get(keys, **options)

    def list(self, prefix, **options):
        keys = super().list(prefix, **options)
        self.after_list(prefix)
        return keys

    def multi_put(self, items, **options):
        written = super().multi_put(items, **options)
        self.after_put(items)
        return written


def once(store, hook, action, when=lambda *what: True):
    def act(*what):
        if when(*what):
            setattr(store, hook, lambda *what: None)
            action()

    setattr(store, hook, act)


def fail_at(call, error=OSError):
    calls = itertools.count(1)

    def progress(moved_bytes):
        if next(calls) >= call:
            raise error("interrupted")

    return progress


def restored(folder, number=None, **options):
    restore(folder, store := MemoryStore(), number, **options)
    return contents(store)


def surplus(folder, keep):
    return maintenance.surplus(maintenance.by_cluster(maintenance.readable(folder))[0], keep)


def damaged_objects(folder):
    return {
        number: one.objects for number, one in maintenance.verify(folder, folder.numbers()).items()
    }


@pytest.fixture
def full():
    fill(store := HookedStore())
    return store


def test_restore_preserves_values_siblings_times_and_files(full, folder):
    back_up(full, folder)
    restore(folder, store := MemoryStore())
    assert contents(store) == contents(full)
    assert len(store.get("cart").values) == 3
    keys = ["cart", "session", "cache", "empty"]
    for old, new in zip(*(one.multi_get_versions(keys).values() for one in (full, store))):
        expiry = [{v.value: v.expires_at for v in copy.versions} for copy in (old, new)]
        assert expiry[1] == pytest.approx(expiry[0], abs=60, rel=0)
        assert versions.is_ephemeral(new) == versions.is_ephemeral(old)
    old, new = (files.stat(one, "/books/long.txt") for one in (full, store))
    assert (new.modified_at, len(new.extents)) == (old.modified_at, 2)


def test_backup_excludes_internal_keys(folder):
    store = MemoryStore()
    run = "wc-0a1b2c3d"
    cache = entries.entry_key("ann", "f" * 64), entries.new_use_key(run), entries.RUNS + run
    pieces = store_keys.block("wc.1", 2, 3, 1, 0, 0), *cache
    pending = (
        store_keys.PENDING_DELETIONS + "f" * 16,
        store_keys.PENDING_DROPS + store_keys.pieces(run),
        f"job:{run}.backup:part-00000",
    )
    store.multi_put(
        dict.fromkeys(["access:people", *pieces, *pending, "job:.workers", "kept"], b"x")
    )
    write(store, "/gone", bytes(5000))
    files.remove(store, "/gone")
    assert [(one.first, one.keys) for one in back_up(store, folder).backup.segments] == [
        ("kept", 1)
    ]


def test_backup_includes_user_keys_that_resemble_internal_keys(folder):
    keys = ["piece:rook", "piece:{game:1}:rook", "piece:cache:7", "file-meta:a.jpg", "job:cook"]
    keys += ["job:db.backup:owner", "job:db-20240101.backup:status", "file:{ann:12345}:00001"]
    keys += ["file-meta:shared:a.jpg", "file-meta:deleted:7", "piece:dropping:rook"]
    store = MemoryStore()
    store.multi_put(dict.fromkeys(keys, b"x"))
    assert sum(one.keys for one in back_up(store, folder).backup.segments) == len(keys)


def test_value_that_expired_after_the_backup_is_not_restored(folder):
    store = MemoryStore(lambda: time.time() - 1000)
    store.put("short", b"1", ttl_s=500)
    store.put("long", b"2", ttl_s=5000)
    back_up(store, folder)
    assert restored(folder) == {"long": (b"2",)}


@pytest.mark.max_cases(slow=1)
@pytest.mark.parametrize("prefixes", [["/random/"], ["key:07", "cart"], ["key:1499"], ["/"], ["ü"]])
def test_a_prefix_restores_exactly_its_keys(full, folder, prefixes):
    back_up(full, folder)
    wanted = {key: one for key, one in contents(full).items() if key.startswith(tuple(prefixes))}
    assert restored(folder, prefixes=prefixes) == wanted != {}


def test_backup_and_restore_work_on_a_non_local_fsspec_file_system(full, tmp_path):
    memory = fsspec.filesystem("memory")
    folder = Folder("memory://", memory, str(tmp_path), "other")
    try:
        back_up(full, folder)
        assert restored(folder) == contents(full)
    finally:
        memory.rm(str(tmp_path), recursive=True)


def test_example_reader_in_the_backup_format_docs_reads_every_file(full, folder):
    full._writes_zstd = lambda: True
    write(full, "/books/with-zstd.txt", b"a line\n" * 2000)
    back_up(full, folder)
    code = re.search(r"```python\n(.*?)```", (DOCS / "backup-format.md").read_text(), re.DOTALL)[1]
    exec(code, page := {})
    for path, data in (contents(full, "/random/") | contents(full, "/books/")).items():
        assert b"".join(page["read_file"](folder.url, 1, path)) == data


# Incremental backups and retention ---------------------------------------------------------------


def test_a_second_backup_reads_no_chunk_and_writes_only_what_changed(full, folder):
    first, before = back_up(full, folder), contents(full)
    full.chunks_read = 0
    assert back_up(full, folder).written_bytes == 0 == full.chunks_read
    full.put("key:0700", b"changed")
    full.delete("key:0701")
    moves.move(full, {"/moved": "/books/long.txt"})
    assert 0 < back_up(full, folder).written_bytes < first.written_bytes / 10
    assert (restored(folder, 1), restored(folder)) == (before, contents(full))


def test_new_key_changes_at_most_two_backup_segments():
    entries = [SavedKey(f"user:{number:06d}", (Value(b"x"),)) for number in range(50_000)]
    before = set(map(format.segment_name, format.in_segments(entries)))
    assert 70 < len(before) < 130
    for index in random.Random(1).sample(range(50_000), 3):
        without = entries[:index] + entries[index + 1 :]
        assert len(before - set(map(format.segment_name, format.in_segments(without)))) <= 2


def test_dropping_old_backups_deletes_only_unreferenced_objects(folder):
    store = MemoryStore()
    for number, cluster in enumerate(["lost", "one", "one", "one"]):
        write(store, "/a", bytes([number]) * MIB)
        back_up(store, folder, cluster)
    Path(folder.url, "extents", "README").write_text("not ours")
    old = surplus(folder, keep=2)
    assert old == [2]
    maintenance.drop(folder, old, lambda: None)
    assert len(folder.names("extents")) == len(folder.names("segments")) == 3
    assert [restored(folder, number)["/a"][0] for number in folder.numbers()] == [0, 2, 3]
    assert Path(folder.url, "extents", "README").exists()


def test_empty_backups_do_not_evict_a_backup_with_data(full, folder):
    back_up(full, folder)
    for _ in range(2):
        back_up(MemoryStore(), folder)
    assert surplus(folder, keep=1) == [2]


@pytest.mark.parametrize(
    ("disks", "dropped"),
    [
        (["ab", "ab", "cd", "cd"], [3]),  # the cluster was rebuilt at the same addresses
        (["ab", "bc", "cd", "d"], [3, 2, 1]),  # the cluster's disks were replaced one by one
        (["ab", "cd", "cd", "ab"], [1]),  # the cluster ran on empty folders for a while
    ],
)
def test_backup_evicts_only_backups_of_a_cluster_with_shared_disks(folder, disks, dropped):
    (store := MemoryStore()).put("probe", b"1")
    for ids in disks:
        back_up(store, folder, disks=tuple(ids))
    assert surplus(folder, keep=1) == dropped


@pytest.mark.parametrize(("disks", "dropped"), [(("", "new"), [1]), (("new",), [])])
def test_backup_without_disk_ids_is_evicted_only_by_a_cluster_predating_ids(folder, disks, dropped):
    (store := MemoryStore()).put("probe", b"1")
    record = msgspec.to_builtins(back_up(store, folder).backup)
    del record["disks"]
    text, name = msgspec.json.encode(record), format.backup_name(1)
    sealed = {"format": 1, "sha256": format.checksum(name, text).hex(), "backup": msgspec.Raw(text)}
    folder.write(name, msgspec.json.encode(sealed))
    back_up(store, folder, disks=disks)
    assert surplus(folder, keep=1) == dropped


def test_drop_deletes_nothing_if_the_backup_records_are_missing(full, folder):
    back_up(full, folder)
    back_up(full, folder)
    records = Path(folder.url, "backups")
    away = records.rename(records.with_name("away"))
    with pytest.raises(DynamoError, match="nothing was dropped"):
        maintenance.drop(folder, [1], lambda: None)
    away.rename(records)
    assert damaged_objects(folder) == {1: {}, 2: {}}


# Interruptions and damage ------------------------------------------------------------------------


@pytest.mark.max_cases(slow=1)
@pytest.mark.parametrize("error", [OSError, KeyboardInterrupt])
def test_interrupted_backup_cannot_be_restored_but_can_be_resumed(full, folder, error):
    with pytest.raises(error):
        back_up(full, folder, progress=fail_at(2, error))
    with pytest.raises(RequestError, match="unfinished"):
        restored(folder)
    saved = {name: Path(folder.url, name).stat().st_ino for name in folder.names("extents")}
    back_up(full, folder)
    assert {name: Path(folder.url, name).stat().st_ino for name in saved} == saved != {}
    assert restored(folder) == contents(full)
    assert not folder.names("locks")


def test_full_disk_is_reported_and_leaves_the_last_backup_intact(full, folder, monkeypatch):
    back_up(full, folder)
    before = contents(full)
    write(full, "/new", bytes(MIB))
    with monkeypatch.context() as patched:
        calls = itertools.count()

        def fsync(descriptor):
            if next(calls):  # let the first fsync succeed, which is for the lock file
                raise OSError(errno.ENOSPC, "No space left on device")

        patched.setattr(os, "fsync", fsync)
        with pytest.raises(DynamoError, match="can't be written: No space left on device"):
            back_up(full, folder)
    assert restored(folder) == before
    assert not list(Path(folder.url).glob("*/*.partial"))
    back_up(full, folder)
    assert restored(folder) == contents(full)


@pytest.mark.parametrize("code", [errno.EINVAL, errno.ENOTSUP, errno.EIO])
def test_failed_sync_of_a_folder_is_an_error_unless_it_is_unsupported(folder, monkeypatch, code):
    def fsync(descriptor):
        if stat.S_ISDIR(os.fstat(descriptor).st_mode):
            raise OSError(code, os.strerror(code))

    monkeypatch.setattr(os, "fsync", fsync)
    write(store := MemoryStore(), "/a", b"text")
    if code == errno.EIO:
        with pytest.raises(DynamoError, match="can't be synced: Input/output error"):
            back_up(store, folder)
    else:
        back_up(store, folder)
        assert restored(folder) == {"/a": b"text"}


def test_interrupted_restore_writes_no_success_marker_and_can_be_resumed(full, folder):
    for name in ("_SUCCESS", "part-00000"):
        write(full, f"/a/{name}", name.encode())
    back_up(full, folder)
    store = MemoryStore()
    with pytest.raises(OSError, match="interrupted"):
        restore(folder, store, progress=fail_at(5))
    assert contents(store) and not store.get("/a/_SUCCESS").values
    assert restore(folder, store)["same"] > 0
    assert contents(store) == contents(full)


def test_verify_and_restore_detect_damage_in_any_backup_file(folder):
    store, chance = MemoryStore(), random.Random(3)
    store.put("colour", b"green")
    for size in (5000, 300_000):
        write(store, f"/{size}", chance.randbytes(size))
    back_up(store, folder)
    assert damaged_objects(folder) == {1: {}}
    paths = sorted(Path(folder.url).glob("*/*"))
    for path in paths:
        whole = path.read_bytes()
        others = [other.read_bytes() for other in paths if other != path]
        places = [*range(0, min(len(whole), 400), 7), *chance.sample(range(len(whole)), 10)]
        flipped = [whole[:at] + bytes([whole[at] ^ 4]) + whole[at + 1 :] for at in places]
        for damaged in (*flipped, *others, whole[:-1], whole[:10], b"", whole + b"x"):
            path.write_bytes(damaged)
            name = f"{path.parent.name}/{path.name}"
            assert list(damaged_objects(folder)[1]) == [name]
            if path.suffix == ".json":
                with pytest.raises(Damaged, match=name):
                    check(folder, MemoryStore())
            else:
                assert list(check(folder, MemoryStore())[0].damage.objects) == [name]
        path.write_bytes(whole)


def test_newer_backup_format_is_refused(folder):
    back_up(MemoryStore(), folder)
    record = Path(folder.url, "backups", "000001.json")
    record.write_text(record.read_text().replace('"format":2', '"format":4'))
    with pytest.raises(RequestError, match="version 4"):
        restored(folder)


@pytest.mark.parametrize("kind", [MemoryStore, ZstdStore])
def test_restore_keeps_zstd_chunks_only_in_a_store_that_has_switched(folder, kind):
    source = ZstdStore()
    texts = {"/in a segment": b"a line\n" * 2000, "/in extents": b"a line\n" * 200_000}
    for path, text in texts.items():
        write(source, path, text)
    back_up(source, folder)
    assert '"format":3' in Path(folder.url, "backups", "000001.json").read_text()
    target = kind()
    restore(folder, target)
    assert contents(target) == texts
    chunks = [reading.value for reading in target.multi_get(target.list("file:{")).values()]
    assert [is_zstd(chunk, MIB) for chunk in chunks] == [kind is ZstdStore] * 3


def test_the_next_backup_writes_a_missing_object_again(full, folder):
    back_up(full, folder)
    folder.delete([lost := folder.names("extents")[0]])
    assert damaged_objects(folder) == {1: {lost: "is missing"}}
    back_up(full, folder)
    assert damaged_objects(folder) == {1: {}, 2: {}}


def test_nothing_is_dropped_while_a_kept_backup_is_unreadable(full, folder):
    back_up(full, folder)
    back_up(full, folder)
    Path(folder.url, "backups", "000002.json").write_text("")
    with pytest.raises(Damaged):
        maintenance.drop(folder, [1], lambda: None)
    assert restored(folder, 1) == contents(full)


@pytest.mark.max_cases(slow=1)
@pytest.mark.parametrize("path", ["/random/5000", "/books/long.txt"])
def test_file_with_a_lost_chunk_fails_a_backup_and_is_fixed_by_a_restore(full, tmp_path, path):
    before = contents(full)
    back_up(full, earlier := local(tmp_path / "earlier"))
    full.delete(files.stat(full, path).chunk_keys[-1])
    with pytest.raises(CorruptData, match=f"the file '{path}' can't be read"):
        back_up(full, local(tmp_path / "later"))
    assert restore(earlier, full)["files"] == 1
    assert contents(full) == before


# Concurrent clients ------------------------------------------------------------------------------


@pytest.mark.parametrize("size", [5000, MIB])
def test_file_replaced_during_a_backup_is_saved_with_its_new_contents(folder, size):
    store = HookedStore()
    old = write(store, "/a", bytes(size))

    def replace():
        write(store, "/a", b"n" * size)
        store.multi_delete(old.chunk_keys)

    once(store, "before_chunks", replace)
    back_up(store, folder)
    assert restored(folder) == {"/a": b"n" * size}


def test_file_moved_after_the_backup_listed_it_is_saved(folder):
    store = HookedStore()
    write(store, "/z", bytes(5000))
    once(store, "after_list", lambda: moves.move(store, {"/a": "/z"}), lambda at: at == "/")
    back_up(store, folder)
    assert restored(folder) == {"/a": bytes(5000)}


@pytest.mark.parametrize("size", [5, 5000, 300_000])
def test_file_that_is_moved_onto_a_saved_file_is_saved(folder, size):
    class MovingAfterTheTargetIsRead(MemoryStore):
        def multi_get_versions(self, keys, **options):
            if keys != ["/a", "/b", "/z"]:
                return super().multi_get_versions(keys, **options)
            copies = super().multi_get_versions(["/a", "/b"], **options)
            moves.move(self, {"/a": "/z"})
            return copies | super().multi_get_versions(["/z"], **options)

    store = MovingAfterTheTargetIsRead()
    for name in "abz":
        write(store, f"/{name}", name.encode() * size)
    back_up(store, folder)
    assert restored(folder) == {"/a": b"z" * size, "/b": b"b" * size}


@pytest.mark.parametrize("method", ["list", "multi_get_versions"])
def test_backup_continues_with_a_warning_while_a_majority_is_readable(folder, method):
    store = MemoryStore()
    store.put("order", b"paid")
    read = getattr(store, method)
    nodes = ["n1", "n2", "n3"]
    readable = 2

    def read_intact_replicas(keys, r, **options):
        if r > readable:
            raise QuorumFailed("get", "order", r, nodes[:readable], nodes[readable:], 1.0)
        return read(keys, **options)

    setattr(store, method, read_intact_replicas)
    [warning] = back_up(store, folder, r=3).backup.warnings
    assert warning.startswith("n3 could not be read in full")
    assert restored(folder) == {"order": (b"paid",)}
    readable = 1
    with pytest.raises(QuorumFailed):
        back_up(store, folder, r=3)


def test_repair_keeps_foreign_files_beside_damaged_objects(folder):
    write(store := MemoryStore(), "/large", bytes(300_000))
    back_up(store, folder)
    names = [*folder.names("segments"), *folder.names("extents")]
    for name in names:
        Path(folder.url, name).write_text("damaged")
        Path(folder.url, f"{name}.bak").write_text("mine")
    back_up(store, folder, repair=True)
    assert restored(folder) == contents(store)
    assert {Path(folder.url, f"{name}.bak").read_text() for name in names} == {"mine"}


def test_backup_and_drop_keep_foreign_files(folder):
    folder.create()
    names = ["notes.txt", "backups/0000007.json", "segments/202401.json", "extents/" + "a" * 32]
    foreign = {Path(folder.url, name) for name in (*names, "locks/" + "a" * 40)}
    for path in foreign:
        path.write_text("mine")
    write(store := MemoryStore(), "/large", bytes(300_000))
    back_up(store, folder, repair=True)
    with lock.locked(folder) as confirm:
        maintenance.drop(folder, [1], confirm)
    assert set(filter(Path.is_file, Path(folder.url).rglob("*"))) == foreign


@pytest.mark.parametrize("runs", [1, 100])
def test_output_replaced_during_a_backup_is_consistent_or_marked_incomplete(folder, runs):
    store, numbers = HookedStore(), itertools.count()

    def run():
        if (number := next(numbers)) <= runs:
            for name in ("part-00000", "_SUCCESS", "_UPDATE"):
                write(store, f"/out/{name}", bytes([number]) * 5000)

    run()
    store.before_chunks = run
    backup = back_up(store, folder).backup
    if runs == 1:
        assert restored(folder) == contents(store) and not backup.warnings
    else:
        assert list(restored(folder)) == ["/out/_PUBLISHING", "/out/part-00000"]
        assert "/out/_SUCCESS is left out" in backup.warnings[0]


def test_garbage_collector_keeps_the_chunks_of_a_running_restore(full, folder):
    back_up(full, folder)
    store = HookedStore()
    collector = GarbageCollector(store, lease_s=3600, keep_deleted_s=0)
    collecting = threading.Lock()

    def collect(items):
        if any(key.startswith("file:{") for key in items):
            with collecting:
                assert [collector.collect().chunks for _ in range(3)] == [0, 0, 0]

    store.after_put = collect
    restore(folder, store)
    collect(["file:{"])
    assert contents(store) == contents(full)
    assert not list(store.list("file-meta:lease:"))


def test_backup_fails_if_its_lock_is_held_or_taken_over(folder, monkeypatch):
    store = HookedStore()
    store.put("colour", b"green")
    folder.create()
    with lock.locked(folder), pytest.raises(DynamoError, match="is writing to"):
        back_up(store, folder)
    monkeypatch.setattr(lock, "STALE_S", 0.0)
    once(store, "after_list", lambda: back_up(MemoryStore(), folder))
    with pytest.raises(DynamoError, match="has taken over"):
        back_up(store, folder)
    assert folder.numbers() == [1]


# Quorums -----------------------------------------------------------------------------------------


def statuses(down=(), hints=(), read_only=()):
    nodes = ("n1", "n2", "n3")
    return {
        name: "no answer"
        if name in down
        else {
            "name": name,
            "members": dict.fromkeys(nodes, True),
            "ring": {"replicas": 3},
            "anti_entropy": {"filling": {}},
            "disk": {"id": f"disk of {name}"},
            "read_only": "full" * (name in read_only),
            "hints": {owner: {"age_s": 1e6} for owner in hints},
        }
        for name in nodes
    }


def test_backup_waits_for_hint_delivery_and_reads_all_replicas():
    answers = iter([statuses(hints=["n2"]), statuses()])
    assert quorum.settle(answers.__next__) == (3, (), ("disk of n1", "disk of n2", "disk of n3"))
    assert next(answers, None) is None


@pytest.mark.parametrize(("trouble", "r"), [("down", 2), ("read_only", 3)])
def test_backup_warns_about_a_node_that_cannot_receive_its_hints(trouble, r):
    settled = quorum.settle(iter([statuses(hints=["n2"], **{trouble: ["n2"]})]).__next__)
    assert settled.r == r and settled.warnings[0].startswith("n2 could not be read")
