"""Tests for upload leases, copies, deleted files and the garbage collector.

Race conditions are tested in tests/simulation/files.
"""

import gc
import io
from types import SimpleNamespace

import msgspec
import pytest

from dynamo import files
from dynamo.errors import QuorumFailed, ReadOnly, Unreachable
from dynamo.files import smallfiles
from dynamo.files.catalog import collector, keys, leases, moves, naming, trash
from dynamo.files.catalog.collector import GarbageCollector
from dynamo.files.streams import FileWriter
from dynamo.store import MemoryStore, Sightings
from mapreduce.cluster import records
from mapreduce.data.outputs.store import StoreOutput, sweep
from mapreduce.engine.plan import store_keys
from mapreduce.engine.scheduling.events import JobState
from tests.dynamo.file_system.file_systems import collected, contents

ONE, TWO = b"1" * 5000, b"2" * 5000
LEASE_S, KEEP_S = 100, 1000


class Failing(MemoryStore):
    """A store whose puts raise `error` when it is set. Deletes still succeed."""

    error = None

    def _write(self, key, value, options):
        if self.error and value is not None:
            raise self.error
        return super()._write(key, value, options)


@pytest.fixture
def store():
    return Failing()


@pytest.fixture
def advance(store, monkeypatch):
    """Return a function that advances a fake clock and runs the collector every ten seconds."""
    now = [0.0]
    clock = SimpleNamespace(time=lambda: now[0], monotonic=lambda: now[0])
    for module in (collector, leases, trash):
        monkeypatch.setattr(module, "time", clock)
    monkeypatch.setattr(leases, "_process", SimpleNamespace(held={}, start_beating=int))
    collecting = GarbageCollector(store, LEASE_S, KEEP_S)

    def advance(seconds, beating=True, **options):
        for _ in range(seconds // 10):
            now[0] += 10
            leases.beat(list(leases._process.held) if beating else [])
            collecting.collect(**options)

    return advance


def write(store, path, data):
    return files.write(store, path, io.BytesIO(data))


def uploaded(store, data):
    with files.Writer(store) as writer:
        writer.write(data)
    return writer.manifest


@pytest.mark.slow
def test_upload_with_heartbeats_never_loses_its_lease(store, advance):
    manifest = uploaded(store, ONE)
    advance(10 * LEASE_S)
    files.publish(store, "/a", manifest)
    assert contents(store) == {"/a": ONE}
    assert list(store.list(keys.RECORDS)) == []


def test_upload_with_an_expired_lease_fails_and_keeps_the_old_file(store, advance):
    write(store, "/a", ONE)
    manifest = uploaded(store, TWO)
    advance(2 * LEASE_S, beating=False)
    for _ in range(2):
        with pytest.raises(Unreachable, match="'/a' was not written"):
            files.publish(store, "/a", manifest)
    assert contents(store) == {"/a": ONE}


@pytest.mark.slow
@pytest.mark.parametrize(("live", "leases_long"), [({"a", "c"}, 1), ({"c"}, leases.PATIENCE)])
def test_lease_lasts_longer_if_all_nodes_watching_the_writer_have_restarted(
    store, advance, live, leases_long
):
    store._witnesses = lambda: ("replaced",)
    manifest = uploaded(store, ONE)
    store._witnesses = lambda: ("a", "b")
    advance(10)
    store._sightings = lambda: Sightings(live, stopped=set())
    advance(leases_long * LEASE_S - 10, beating=False)
    assert set(store.list(keys.LEASES))
    advance(30, beating=False)
    assert not store.get(manifest.chunk_keys[0]).values


@pytest.mark.parametrize("data", [ONE, bytes(files.CHUNK_BYTES + 1)], ids=["small", "large"])
def test_a_file_whose_upload_was_paused_too_long_is_uploaded_again(store, advance, data):
    moved = []

    def pause_once(size_bytes):
        if not moved:
            advance(2 * LEASE_S, beating=False)
            assert not list(store.list(keys.CHUNKS))
        moved.append(size_bytes)

    source = io.BytesIO(b"skipped" + data)
    source.seek(len(b"skipped"))
    files.write(store, "/a", source, progress=pause_once)
    advance(2 * LEASE_S)
    assert contents(store) == {"/a": data}
    assert moved == [len(data), -len(data), len(data)]


def test_small_file_awaits_liveness_connections_only_on_a_repeated_upload(
    store, advance, monkeypatch
):
    publish, waits = naming.publish, []

    def pause_once(*arguments):
        monkeypatch.setattr(naming, "publish", publish)
        advance(2 * LEASE_S, beating=False)
        return publish(*arguments)

    monkeypatch.setattr(naming, "publish", pause_once)
    store._stay_connected = lambda is_needed, wait: waits.append(wait) or ""
    with FileWriter(store, "/a") as file:
        file.write(ONE)
    advance(2 * LEASE_S)
    assert (contents(store), waits) == ({"/a": ONE}, [False, True])


def test_small_files_whose_upload_was_paused_too_long_are_uploaded_again(
    store, advance, monkeypatch
):
    publish = naming.publish

    def pause_once(*arguments):
        monkeypatch.setattr(naming, "publish", publish)
        advance(2 * LEASE_S, beating=False)
        assert not list(store.list(keys.CHUNKS))
        return publish(*arguments)

    monkeypatch.setattr(naming, "publish", pause_once)
    smallfiles.write_many(store, {"/a": ONE, "/b": TWO})
    advance(2 * LEASE_S)
    assert contents(store) == {"/a": ONE, "/b": TWO}


@pytest.mark.slow
def test_chunks_of_an_abandoned_writer_are_collected(store, advance):
    writer = files.Writer(store)
    writer.write(bytes(files.CHUNK_BYTES * files.WINDOW_CHUNKS))
    writer._await_oldest()
    del writer
    gc.collect()
    assert list(store.list(keys.CHUNKS))
    advance(2 * LEASE_S)
    assert list(store.list("")) == []


def test_only_the_later_of_two_concurrent_uploads_survives_collection(store):
    before = files.read_target(store, "/a")
    for data in (ONE, TWO):
        manifest = uploaded(store, data)
        files.publish(store, "/a", manifest, before)
    assert list(collected(store).list("")) == ["/a", *manifest.chunk_keys]


@pytest.mark.parametrize("purged", ["/a", "/b"])
def test_shared_chunks_are_kept_until_original_and_copy_are_both_purged(store, purged):
    manifest = write(store, "/a", ONE)
    moves.copy(store, {"/b": "/a"})
    assert list(store.list(keys.CHUNKS)) == manifest.chunk_keys
    files.remove(store, purged, purge=True)
    ((other, data),) = contents(collected(store)).items()
    assert data == ONE
    files.remove(store, other, purge=True)
    assert list(collected(store).list("")) == []


def test_manifest_published_under_two_paths_is_treated_as_a_copy(store):
    files.publish(store, "/b", write(store, "/a", ONE))
    files.remove(store, "/a", purge=True)
    assert contents(collected(store)) == {"/b": ONE}


def test_two_identical_concurrent_moves_keep_the_file(store):
    write(store, "/a", ONE)
    links = moves.moves_of(store, {"/b": "/a"})
    moves.move(store, {"/b": "/a"})
    with pytest.raises(Unreachable, match="its source was purged or moved"):
        moves.link(store, links, moving=True)
    assert contents(collected(store)) == {"/b": ONE}


def test_moved_file_overwritten_by_a_concurrent_writer_can_be_undeleted(store, monkeypatch):
    write(store, "/a", ONE)
    put, other, empty = naming.put, uploaded(store, TWO), store.get("/b")

    def put_first(*arguments):
        monkeypatch.undo()
        failed = put(*arguments)
        files.publish(store, "/b", other, empty)
        return failed

    monkeypatch.setattr(naming, "put", put_first)
    moves.move(store, {"/b": "/a"})
    moves.undelete(store, trash.records_under(store, "/b"))
    assert contents(store) == {"/b": ONE}


@pytest.mark.slow
def test_deleted_file_is_kept_for_the_retention_period(store, advance):
    manifest = write(store, "/a", ONE)
    files.remove(store, "/a")
    advance(KEEP_S - 10)
    assert list(store.list(keys.CHUNKS)) == manifest.chunk_keys
    advance(10)
    assert list(store.list("")) == []


@pytest.mark.slow
def test_interrupted_delete_leaves_the_file_intact(store, advance):
    trash.keep(store, {"/a": [write(store, "/a", ONE)]})
    advance(2 * KEEP_S)
    assert contents(store) == {"/a": ONE}


@pytest.mark.parametrize(
    "error", [ReadOnly("n1 is full"), QuorumFailed("put", "k", 2, [], [], 0, "n1 is full")]
)
def test_a_full_store_can_be_emptied(store, advance, error):
    for path in ("/deleted", "/plain", "/old"):
        write(store, path, ONE)
    moves.move(store, {"/moved": "/old"})
    files.remove(store, "/deleted")
    store.error = error
    files.remove(store, "/plain")
    files.remove(store, "/moved")
    advance(20, is_short_of_space=True)
    assert list(store.list("")) == []


def test_file_is_not_deleted_if_its_trash_record_misses_the_quorum(store):
    write(store, "/a", ONE)
    store.error = QuorumFailed("put", "k", 2, ["n1"], ["n2"], 1.0)
    with pytest.raises(QuorumFailed):
        files.remove(store, "/a")
    assert contents(store) == {"/a": ONE}


def test_the_longest_path_can_be_deleted_and_restored(store):
    paths = ["/" + "\N{GRINNING FACE}" * 255 + end for end in ("abc", "abd")]
    for path in paths:
        write(store, path, ONE)
        files.remove(store, path)
    moves.undelete(store, trash.records_under(store, paths[0]))
    assert contents(store) == {paths[0]: ONE}


def test_collector_does_not_delete_application_keys(store):
    theirs = ["/plain", "file:1", "file:{mine}:1", "job:x.backup:y"]
    theirs += ["file:{ann:12345}:00001", "file-meta:beat:drum", "file-meta:shared:ann"]
    store.multi_put(dict.fromkeys(theirs, b"text"))
    assert list(collected(store).list("")) == sorted(theirs)


@pytest.mark.slow
@pytest.mark.parametrize("end", [state for state in JobState if state.ended])
def test_uncommitted_output_parts_are_kept_only_while_their_job_runs(store, advance, end):
    run = "my-job.2-1a2b"
    new = records.JobRecord(
        name="my-job.2", state=JobState.NEW, inputs=(), output="/", output_format="", created_at=0
    )
    record = records.started(new, run)
    records.save_first(store, record)
    StoreOutput(store, "/out", run).write("part-00000", "", [(ONE, 1)])
    advance(10 * LEASE_S, is_short_of_space=True)
    assert files.chunks_of(store, run)
    ended = msgspec.structs.replace(record, state=end)
    store.put(store_keys.status(record.name), msgspec.json.encode(ended))
    advance(20)
    assert not files.chunks_of(store, run)


def test_copy_of_an_output_part_survives_a_retracted_commit(store):
    output = StoreOutput(store, "/out", "job-1")
    part = output.write("part-00000", "", [(ONE, 1)])
    output.commit([part], {})
    moves.copy(store, {"/saved": "/out/part-00000"})
    output.retract()
    output.discard(part)
    sweep(store, "job-1", ())
    assert contents(collected(store)) == {"/saved": ONE}


def test_an_output_that_a_job_has_replaced_can_be_restored(store):
    for run, data in (("job-1", ONE), ("job-2", TWO)):
        output = StoreOutput(store, "/out", run)
        output.replace(run, [output.write("part-00000", "", [(data, 1)])], {"job": "job"})
    moves.undelete(store, trash.records_under(store, "/out"))
    assert contents(collected(store))["/out/part-00000"] == ONE
