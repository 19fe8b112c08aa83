"""Tests for large files, whose extents are listed in a multi-level index.

Chunks, extents and index sections are tiny here, so a 3 kB file has three levels.
"""

import io
import pickle
import random
import zlib
from contextlib import suppress
from pathlib import Path

import msgspec
import pytest

from dynamo import files
from dynamo.backup import format, maintenance
from dynamo.backup.comparing import Found
from dynamo.backup.folder import Damaged
from dynamo.errors import CorruptData, QuorumFailed
from dynamo.files import index, ranges, smallfiles
from dynamo.files.catalog import contents, damage, keys, leases, moves, naming, scan, trash
from dynamo.files.catalog.collector import GarbageCollector
from dynamo.files.manifest import Chunk, Extent, Manifest, chunk_key
from dynamo.files.streams import FileReader
from dynamo.store import MemoryStore
from mapreduce.data.inputs.store import StoreSource
from mapreduce.data.outputs.store import StoreOutput, manifest_of, sweep
from tests.dynamo.backup import stores as backups
from tests.support.paths import ROOT

DATA = random.Random(1).randbytes(3000).replace(b"\n", b".")
OTHER = DATA[::-1]


@pytest.fixture(autouse=True)
def tiny(monkeypatch):
    for name, value in {"SMALL_BYTES": 8, "CHUNK_BYTES": 50, "EXTENT_BYTES": 100}.items():
        monkeypatch.setattr(f"dynamo.files.writing.{name}", value)
    monkeypatch.setattr(index, "FAN_OUT", 3)


class Counting(MemoryStore):
    read_bytes = 0

    def _read(self, key, options):
        reading = super()._read(key, options)
        self.read_bytes += sum(map(len, reading.values))
        return reading


@pytest.fixture
def store():
    return Counting()


def write(store, path, data=DATA):
    return files.write(store, path, io.BytesIO(data))


def read(store, path):
    ranges._section.cache_clear()
    return b"".join(files.read(store, path))


def collect(store, keep_deleted_s=3600):
    collector = GarbageCollector(store, lease_s=3600, keep_deleted_s=keep_deleted_s)
    collector.collect(), collector.collect()
    return list(store.list(""))


def join(store, target, *paths):
    """Join files and purge the sources, so that only the new index references their chunks."""
    sources = store.multi_get(paths)
    with files.concatenated(store, (files.stat(store, path) for path in paths)) as file:
        moves.join(store, target, file, sources)
    for path in sources:
        files.remove(store, path, purge=True)
    return file


@pytest.fixture
def joined(store):
    write(store, "/a"), write(store, "/tiny", b"tiny"), write(store, "/b", OTHER)
    join(store, "/joined", "/a", "/tiny", "/b")
    return DATA + b"tiny" + OTHER


@pytest.mark.parametrize(
    ("size_bytes", "depth"), [(300, 0), (301, 1), (900, 1), (901, 2), (2700, 2), (3000, 3)]
)
def test_range_reads_are_correct_at_every_index_depth(store, size_bytes, depth):
    data, moved, chance = DATA[:size_bytes], [], random.Random(size_bytes)
    file = files.write(store, "/a", io.BytesIO(data), progress=moved.append)
    assert (file.depth, file._is_sealed, sum(moved)) == (depth, True, size_bytes)
    assert smallfiles.read_many(store, {"/a": file}) == {"/a": data}
    with FileReader(store, file) as reader:
        for start, stop in (sorted(chance.choices(range(size_bytes + 9), k=2)) for _ in range(9)):
            assert b"".join(files.read_range(store, file, start, stop)) == data[start:stop]
            assert reader.seek(start) == start
            assert reader.read(stop - start) == data[start:stop]


@pytest.mark.slow
def test_range_read_fetches_one_index_section_per_level(store):
    costs = []
    for path, data in ("/short", DATA[:900]), ("/long", DATA * 8):
        write(store, path, data)
        store.read_bytes = 0
        assert b"".join(files.read_range(store, files.stat(store, path), 410, 420)) == DATA[410:420]
        costs.append(store.read_bytes / (files.stat(store, path).depth + 1))
    assert costs[1] < 1.2 * costs[0]


def test_failed_upload_and_purge_leave_no_index_sections_or_chunks(store):
    with pytest.raises(ZeroDivisionError), files.Writer(store) as writer:
        writer.write(DATA), 1 / 0
    write(store, "/a")
    files.remove(store, "/a", purge=True)
    assert list(store.list("")) == []


@pytest.mark.slow
def test_collector_keeps_indexed_chunks_until_the_file_is_gone(store, joined):
    collect(store)
    assert read(store, "/joined") == joined
    moves.move(store, {"/moved": "/joined"})
    files.remove(store, "/moved")
    collect(store)
    moves.undelete(store, trash.records_under(store, "/moved"))
    assert read(store, "/moved") == joined
    files.remove(store, "/moved")
    assert collect(store, keep_deleted_s=0) == []


@pytest.mark.slow
def test_a_copy_of_a_merged_output_outlives_the_original(store):
    output, parts = StoreOutput(store, "/out", run="job-1"), []
    for number, data in enumerate((DATA, OTHER)):
        writer = output.open(f"part-0000{number}", "attempt")
        writer.write(data, 1)
        parts.append(writer.close())
    output.commit(parts, {"job": "job"}, merged="all")
    sweep(store, "job-1", map(manifest_of, parts))
    moves.copy(store, {"/copy": "/out/all"})
    files.remove(store, "/out/all", purge=True)
    assert not any(key.startswith(keys.LEASES) for key in collect(store))
    assert read(store, "/copy") == DATA + OTHER
    [planned] = StoreSource(store).find("/copy", 100)
    assert [one.start for one in planned.extents] == list(range(0, 6000, 100))


def test_collector_scan_fails_while_an_index_section_is_unreachable(store, joined):
    section, read_one = files.stat(store, "/joined").chunk_keys[0], store._read

    def read_many(names, options):
        if section in names and options.r != 1:
            raise QuorumFailed("get", section, 3, [], ["n2"], 1.0)
        return {key: read_one("none" if key == section else key, options) for key in names}

    store.locate, store._read_many = lambda key: ("memory",) * 3, read_many
    with pytest.raises(QuorumFailed):
        scan.Scan(store).run()


@pytest.mark.parametrize("problem", [damage.Problem.MISSING, damage.Problem.CHANGED])
def test_lost_index_section_fails_reads_and_is_reported_as_damage(store, problem):
    file = write(store, "/a")
    section = file.chunk_keys[0]
    store.delete(section) if problem is damage.Problem.MISSING else store.put(section, b"other")
    with pytest.raises(CorruptData, match="chunk file:"):
        read(store, "/a")
    assert damage.by_reading(store, {"/a": file}) == {"/a": {section: problem}}
    files.remove(store, "/a", purge=True)
    assert collect(store) == []


def test_missing_chunk_of_an_indexed_file_is_found_without_reading_the_file(store):
    file = write(store, "/a")
    store.delete(lost := next(contents.chunk_keys(store, [file])))
    assert scan.damaged(store, scan.Scan(store).run().incomplete) == {"/a": [lost]}
    assert damage.suspects(store, {"/a": file}) == {"/a"}


def test_concatenation_raises_if_its_lease_has_ended(store, monkeypatch):
    monkeypatch.setattr(leases, "MIN_LEASE_S", 0)
    file = write(store, "/a")
    with pytest.raises(naming.LeaseEnded), files.concatenated(store, [file]):
        store.multi_delete(store.list(keys.LEASES))


def forged(store, upload, extent):
    def keep(section):
        route = f"{upload}:{len(list(store.list(''))):05d}"
        store.put(chunk_key(route, 0), section)
        return route

    builder = index.Builder(keep)
    for _ in range(4):
        builder.add(extent, b"")
    return builder.finish()


def test_index_forged_by_a_task_cannot_read_or_delete_foreign_chunks(store):
    secret = write(store, "/secret", DATA[:100])
    file = forged(store, "job-1/4f2a", secret.extents[0])
    with pytest.raises(CorruptData, match="not the index section"):
        list(files.read_range(store, file, 0, 10))
    files.discard(store, file)
    assert read(store, "/secret") == DATA[:100]


@pytest.mark.parametrize("is_inline", [True, False], ids=["inline", "odd route"])
def test_disguised_index_section_cannot_delete_foreign_chunks(store, is_inline):
    other = write(store, "/other", DATA[:100])
    section = msgspec.msgpack.encode(other)
    chunk = Chunk(len(section), zlib.crc32(section), section if is_inline else b"")
    route = "4f2a:00000" if is_inline else "job-1/4f2a"
    file = Manifest(100, 0.0, (Extent(route, 0, 100, True, (chunk,)),), depth=1)
    store.multi_put(dict.fromkeys(file.chunk_keys, section))
    assert all(key.startswith(files.chunks_prefix("job-1")) for key in file.chunk_keys)
    with suppress(CorruptData), files.concatenated(store, [file]) as merged:
        files.discard(store, merged)
    files.discard(store, file)
    assert read(store, "/other") == DATA[:100]


def test_repeatedly_referenced_index_section_is_visited_once(store):
    file = write(store, "/a")
    repeated = msgspec.structs.replace(file, extents=file.extents * 50, digests=file.digests * 50)
    assert len(list(contents.with_sections(store, [repeated]))) == 10 + 4 + 2 + 1
    assert msgspec.structs.replace(file, depth=0).version != file.version


def test_manifest_pickled_by_an_earlier_release_can_be_loaded():
    old = b"cdynamo.manifest\nManifest\n(I0\nF1.5\n(ttR."
    assert pickle.loads(old) == Manifest(0, 1.5, ())


# Backups of indexed files ------------------------------------------------------------------------


@pytest.fixture
def folder(tmp_path):
    return backups.local(tmp_path / "backups")


@pytest.mark.slow
def test_restored_indexed_file_shares_its_extents_with_its_copy(store, joined, folder):
    moves.copy(store, {"/copy": "/joined"})
    backups.back_up(store, folder)
    second = backups.back_up(store, folder)
    maintenance.drop(folder, [1], lambda: None)
    assert (second.written_bytes, bool(maintenance.verify(folder, [2])[2])) == (0, False)
    page = ROOT / "docs/reference/backup-format.md"
    exec(page.read_text().split("```python")[1].split("```")[0], reader := {})
    assert b"".join(reader["read_file"](folder.url, 2, "/joined")) == joined
    other = MemoryStore()
    assert backups.restore(folder, other)["files"] == 2
    collect(other)
    assert backups.contents(other) == {"/copy": joined, "/joined": joined}
    assert files.stat(other, "/copy").extents == files.stat(other, "/joined").extents
    assert backups.restore(folder, other)["same"] == 2


@pytest.mark.slow
@pytest.mark.parametrize("is_sealed", [True, False])
def test_backup_comparison_detects_changed_chunks_of_an_indexed_file(store, folder, is_sealed):
    file = write(store, "/a")
    if not is_sealed:
        store.put("/a", msgspec.msgpack.encode(msgspec.structs.replace(file, digests=b"")))
    backups.back_up(store, folder)
    assert backups.check(folder, store)[1] == {"/a": Found.SAME}
    store.delete(next(contents.chunk_keys(store, [file])))
    assert backups.check(folder, store)[1] == {"/a": Found.NOTHING}
    write(store, "/a", DATA[:-1] + b"!")
    assert backups.check(folder, store)[1] == {"/a": Found.OTHER}
    write(store, "/a")
    assert backups.check(folder, store)[1] == {"/a": Found.SAME}


@pytest.mark.slow
def test_missing_index_section_in_a_backup_is_detected_and_repaired(store, folder):
    file = write(store, "/a")
    backups.back_up(store, folder), backups.back_up(store, folder)
    Path(folder.url, format.extent_name(file.extents[0])).unlink()
    assert maintenance.verify(folder, [2])[2].files == {"/a"}
    with pytest.raises(Damaged):
        maintenance.drop(folder, [1], lambda: None)
    backups.back_up(store, folder)
    assert not maintenance.verify(folder, [2])[2]
