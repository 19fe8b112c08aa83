"""Each stretch of a file has one node in common, so that a task can read it on one host."""

import io
import random

import pytest

from dynamo import files
from dynamo.backup import writing as restoring
from dynamo.files import routes, writing
from dynamo.files.writing import CHUNK_BYTES
from tests.support.ring_store import equal_nodes

STRETCH_EXTENTS = 4
STRETCHES = 3
CONTENT = random.Random(1).randbytes(CHUNK_BYTES).replace(b"\n", b" ") * STRETCH_EXTENTS * STRETCHES


@pytest.fixture
def store(monkeypatch):
    monkeypatch.setattr(routes, "STRETCH_EXTENTS", STRETCH_EXTENTS)
    for module in writing, restoring:
        monkeypatch.setattr(module, "EXTENT_BYTES", CHUNK_BYTES)
    return equal_nodes(30)


def common_owners(store, extents):
    return set.intersection(*(set(store.locate(extent.chunk_key(0))) for extent in extents))


def stretches_of(manifest):
    starts = range(0, len(manifest.extents), STRETCH_EXTENTS)
    return [manifest.extents[start : start + STRETCH_EXTENTS] for start in starts]


@pytest.mark.slow
def test_each_stretch_of_an_upload_or_a_restored_file_has_a_common_node(store):
    files.write(store, "/large", io.BytesIO(CONTENT))
    assert b"".join(files.read(store, "/large")) == CONTENT
    uploaded = files.stat(store, "/large")
    restored = restoring._renamed(uploaded, routes.Routes(store, "restored"))
    for manifest in uploaded, restored:
        assert [bool(common_owners(store, part)) for part in stretches_of(manifest)] == [True] * 3


@pytest.mark.slow
def test_homes_store_all_extents_and_an_abort_deletes_them(store):
    with files.Writer(store, owner="run", homes=lambda: ["n7"]) as writer:
        writer.write(CONTENT)
    assert "n7" in common_owners(store, writer.manifest.extents)
    writer.abort()
    assert not list(store.list("file:"))


def test_home_that_has_left_the_ring_is_ignored(store):
    with files.Writer(store, homes=lambda: ["gone"]) as writer:
        writer.write(CONTENT[: 2 * CHUNK_BYTES])
    writer.publish("/file")
    assert b"".join(files.read(store, "/file")) == CONTENT[: 2 * CHUNK_BYTES]
