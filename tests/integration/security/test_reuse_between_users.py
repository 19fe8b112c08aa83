"""Tests that a user can't poison another user's reuse cache by briefly changing a job's input."""

import contextlib
import time
import zlib

import msgspec
import pytest
from msgspec.structs import replace

from dynamo import files
from dynamo.errors import RequestError
from dynamo.files.manifest import Chunk, digest_of
from dynamo.keyfiles import Role
from mapreduce import Cluster, Job, Mapper, Reducer, Step
from mapreduce.data.inputs import Slice, uploads
from mapreduce.data.inputs.url import RANGE_BYTES, UrlSource
from mapreduce.data.inputs.url_variables import UrlVariables
from mapreduce.engine.plan import store_keys
from mapreduce.errors import InputChanged, InputMissing
from mapreduce.runners.cluster import input_copies
from tests.integration.keyed_cluster import environment, put, started
from tests.support.checksums import with_the_same_crc
from tests.support.waiting import wait_until

pytestmark = pytest.mark.slow

TEXT = b"right" * 1000
"""File content that is too large to be inlined in a manifest."""
OPTIONS = {
    "input_format": "whole:bytes=yes",
    "task_per_file": True,
    "max_attempts": 1,
    "reuse": True,
}


@pytest.fixture(scope="module")
def cluster(tmp_path_factory):
    with started(tmp_path_factory.mktemp("shared")) as cluster:
        yield cluster


@pytest.fixture(scope="module")
def eve(cluster):
    with Cluster(cluster.config.path, key=cluster.add("eve", Role.USER)) as hers:
        yield hers


@pytest.fixture(scope="module")
def ann(cluster, eve):
    with Cluster(cluster.config.path, key=cluster.add("ann", Role.USER)) as hers:
        yield hers


class Gate:
    """A barrier that blocks a task until the test opens it.

    The markers are empty folders, because these don't affect reuse.
    """

    def __init__(self, folder):
        folder.mkdir()
        self.arrived, self.opened = folder / "arrived", folder / "opened"

    def waiting(self):
        """Return a function that a task calls to wait at this gate."""
        arrived, opened = self.arrived, self.opened

        def wait():
            arrived.mkdir(exist_ok=True)
            while not opened.exists():
                time.sleep(0.01)

        return wait

    @contextlib.contextmanager
    def reached(self, unless=lambda: False):
        try:
            wait_until(lambda: self.arrived.exists() or unless(), "a task at the gate")
            yield
        finally:
            self.opened.mkdir(exist_ok=True)


@pytest.fixture
def gate(tmp_path):
    return Gate(tmp_path / "gate")


def copying(wait=lambda: None):
    """Return a job that outputs each input file's content after calling `wait`.

    The cluster has one slot, so a waiting task delays all the others.
    """

    class Copy(Mapper):
        def map(self, name, content):
            wait()
            yield "content", content

    return Job("copy", mapper=Copy, **OPTIONS)


def contents(result):
    return [content for _, content in result]


def reused(result):
    return result.summary["steps"][0]["map"].get("reused", 0)


def with_chunk(store, path, chunk, digests):
    """Return a file's manifest with its only chunk replaced, keeping the timestamp and keys."""
    manifest = files.stat(store, path)
    extents = (replace(manifest.extents[0], chunks=(chunk,)),)
    return msgspec.msgpack.encode(replace(manifest, extents=extents, digests=digests))


def changes(store, path, kind):
    """Return the store writes that replace TEXT at `path` with other bytes of the same CRC."""
    other = with_the_same_crc(TEXT)
    if kind == "key":
        return {path: other}
    chunk = Chunk(len(other), zlib.crc32(other))
    in_chunk = {files.stat(store, path).chunk_keys[0]: other}
    return {
        "chunk": in_chunk,
        "chunk and digest": in_chunk | {path: with_chunk(store, path, chunk, digest_of(other))},
        "chunk, no digest": in_chunk | {path: with_chunk(store, path, chunk, b"")},
        "manifest": {path: with_chunk(store, path, replace(chunk, stored=other), digest_of(other))},
    }[kind]


def overwrite(store, values):
    """Write `values` to the store and return the previous values."""
    before = store.multi_get(values)
    for key, value in values.items():
        store.put(key, value, context=before[key].context)
    return {key: reading.value for key, reading in before.items()}


@pytest.mark.max_cases(slow=2)
@pytest.mark.parametrize(
    "kind", ["chunk", "chunk and digest", "chunk, no digest", "manifest", "key"]
)
def test_temporarily_changed_input_does_not_poison_the_reuse_cache(ann, eve, gate, tmp_path, kind):
    folder = f"{tmp_path.name}/" if kind == "key" else f"/{tmp_path.name}/"
    for name in "ab":
        if kind == "key":
            ann.store.put(folder + name, TEXT)
        else:
            put(ann, folder + name, TEXT)
    job, given = copying(gate.waiting()), "keys:" * (kind == "key") + folder
    handle = ann.submit(job, given)
    with gate.reached():
        before = overwrite(eve.store, changes(eve.store, folder + "b", kind))
    state = handle.wait().state
    overwrite(eve.store, before)
    again = ann.run(job, given)
    assert contents(again) == [TEXT, TEXT]
    assert (state, reused(again)) == ("failed", 1)


def test_record_in_a_temporarily_changed_chunk_is_not_cached_as_skipped(ann, eve, tmp_path):
    """The task runs three times: to count records, to probe its only record, and to map it."""
    second, third = Gate(tmp_path / "second"), Gate(tmp_path / "third")
    waits, setups = {2: second.waiting(), 3: third.waiting()}, tmp_path / "setups"

    class Copy(Mapper):
        def setup(self):
            with setups.open("a") as file:
                file.write(".")
            if wait := waits.get(setups.stat().st_size):
                wait()

        def map(self, name, content):
            yield "content", content

    put(ann, path := "/skipped/a", TEXT)
    job = Job("skip", mapper=Copy, skip_bad_records=1, **OPTIONS)
    handle = ann.submit(job, path)
    with second.reached():
        before = overwrite(eve.store, changes(eve.store, path, "chunk"))
    with third.reached(unless=lambda: handle.status().state.ended):
        overwrite(eve.store, before)
    handle.wait()
    assert contents(ann.run(job, path)) == [TEXT]


@pytest.mark.max_cases(slow=1)
@pytest.mark.parametrize("kind", ["chunk", "order"])
def test_changed_intermediate_data_fails_the_job_and_is_not_cached(ann, eve, gate, tmp_path, kind):
    wait = gate.waiting()

    class Held(Mapper):
        def cleanup(self):
            wait()

    class Listed(Mapper):
        def map(self, key, value):
            yield "all", value

    folder = f"/{tmp_path.name}"
    for name in "ab":
        put(ann, f"{folder}/{name}", name.encode() + TEXT)
    first = Step(mapper=Listed)
    steps = [first, second := Step(mapper=Held), Step(inputs=[first, second], reducer=Reducer)]
    job = Job("steps", steps=steps, **OPTIONS)
    handle = ann.submit(job, folder)
    with gate.reached():
        written = f"/_runs/{handle.record()['run']}/step-1"
        manifest = files.stat(eve.store, f"{written}/part-00000")
        if kind == "chunk":
            content = b"".join(files.read(eve.store, f"{written}/part-00000"))
            overwrite(eve.store, {manifest.chunk_keys[0]: with_the_same_crc(content)})
        else:
            files.publish(eve.store, f"{written}/z/part-00000", manifest)
            eve.store.delete(f"{written}/part-00000")
        with pytest.raises(RequestError, match="needs the role server"):
            eve.store.put(store_keys.pieces(handle.record()["run"]) + "any", b"")
    state = handle.wait().state
    assert contents(ann.run(job, folder)) == [b"a" + TEXT, b"b" + TEXT] * 2
    assert state == "failed"


def test_file_without_digests_is_read_but_its_tasks_are_not_reused(ann):
    put(ann, "/old/a", TEXT)
    chunk = Chunk(len(TEXT), zlib.crc32(TEXT))
    overwrite(ann.store, {"/old/a": with_chunk(ann.store, "/old/a", chunk, b"")})
    for _ in range(2):
        result = ann.run(copying(), "/old")
        assert (contents(result), reused(result)) == ([TEXT], 0)
    assert "a change of /old/a would not be noticed" in str(result.summary["notes"])


def test_tampered_input_copies_and_file_lists_are_uploaded_again(ann, eve, tmp_path):
    for name in "ab":
        (tmp_path / name).write_bytes(TEXT)
    found = input_copies.find(ann.store, [str(tmp_path)])
    assert len(input_copies.upload(ann.store, found)) == 2
    [(path, listing)], (_, second) = found.lists.items(), found.copies
    put(eve, second.path, with_the_same_crc(TEXT))
    put(eve, path, listing.replace(b'"a"', b'"c"'))
    with pytest.raises(InputMissing, match="the list was changed"):
        uploads.read_list(ann.store, path)
    assert input_copies.upload(ann.store, found) == [second]
    assert contents(ann.run(copying(), path)) == [TEXT, TEXT]


@pytest.fixture
def as_ann(cluster, ann, monkeypatch, tmp_path):
    for name, value in environment(cluster).items():
        monkeypatch.setenv(name, value)
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path))


@pytest.mark.usefixtures("as_ann")
def test_reading_a_replaced_url_input_fails_before_returning_any_data(ann, eve):
    put(ann, "/url/large", bytes(2 * RANGE_BYTES))
    source = UrlSource("", UrlVariables())
    [file] = source.find("dynamo:///url/large", 1)
    part = Slice(file.path, 0, file.size_bytes, version=file.version, source="url")
    source.prepare([part])
    put(eve, "/url/large", b"x" * file.size_bytes)
    with pytest.raises(InputChanged):
        next(source.read(part, 0, part.stop))


@pytest.mark.max_cases(slow=1)
@pytest.mark.usefixtures("as_ann")
@pytest.mark.parametrize(("chain", "count"), [("", 1), ("simplecache::", 0)])
def test_tasks_are_reused_for_plain_urls_but_not_for_chained_urls(ann, chain, count):
    put(ann, "/url/small", TEXT)
    for expected in 0, count:
        # The job uses no code from this module, which refers to the cluster's folder. The changing
        # logs there would prevent reuse.
        result = Job("copy", **OPTIONS).run(f"{chain}dynamo:///url/small", runner="inline")
        assert (contents(result), reused(result)) == ([TEXT], expected)
