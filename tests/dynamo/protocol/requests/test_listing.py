"""Listings are correct while replicas disagree, and their cost is proportional to the result."""

import io
import random

import msgspec
import pytest

from dynamo import files
from dynamo.disk import record
from dynamo.disk.contract import MemoryDisk
from dynamo.files import listing
from dynamo.files.manifest import Manifest
from dynamo.net.client import paging
from dynamo.options import PutOptions
from dynamo.protocol.messages import OutlineCopies
from dynamo.protocol.replica import pages
from dynamo.store import MemoryStore
from dynamo.values.versions import is_deleted, reconcile
from tests.dynamo.protocol.requests.listed_nodes import (
    CONCURRENT,
    DELETED,
    EXPIRED,
    LIVE,
    REWRITTEN,
    Nodes,
)


@pytest.fixture
def rows_read(monkeypatch):
    rows, outlines = [], MemoryDisk.outlines

    def counted(disk, start, stop):
        return (rows.append(row) or row for row in outlines(disk, start, stop))

    monkeypatch.setattr(MemoryDisk, "outlines", counted)
    return rows


@pytest.mark.max_cases(slow=7)
@pytest.mark.slow
@pytest.mark.parametrize("seed", range(12))
def test_listing_returns_exactly_the_live_keys_while_replicas_disagree(seed, monkeypatch):
    monkeypatch.setattr(pages, "TOMBSTONES_IN_A_STRIDE", 1)
    monkeypatch.setattr(pages, "STRIDES_IN_A_PAGE", 2)
    chance = random.Random(seed)
    monkeypatch.setattr(paging, "PAGE_KEYS", chance.choice([1, 3, 50]))
    store, live = Nodes(chance.choice([3, 5]), down=chance.choice([(), ("n2",)])), set()
    for key in sorted({"".join(chance.choices("ab/\U0010ffff", k=n % 4 + 1)) for n in range(60)}):
        owners = store.ring.preference_list(key, 3)
        writes = chance.sample([LIVE, DELETED, DELETED, REWRITTEN, EXPIRED, CONCURRENT], k=2)
        for copy in writes:
            store.hold(key, copy, chance.sample(owners, k=chance.choice([2, 3])))
        if not is_deleted(reconcile(writes), 5.0):
            live.add(key)
    for prefix, delimiter in ("", ""), ("", "/"), ("a", "/"), ("", "b/"):
        rests = (key.removeprefix(prefix) for key in live if key.startswith(prefix))
        names = sorted({prefix + "".join(one.partition(delimiter or "|")[:2]) for one in rests})
        assert list(store.list(prefix, delimiter=delimiter)) == names
        for at in range(0, len(names), 5):
            following = store.list(prefix, delimiter=delimiter, after=names[at], limit=2)
            assert list(following) == names[at + 1 : at + 3]


def test_a_folder_that_only_a_stale_replica_has_is_not_listed():
    store = Nodes()
    for key in "/gone/1", "/gone/2", "/half/1", "/half/2":
        store.hold(key, LIVE)
    for key in "/gone/1", "/gone/2", "/half/1":
        store.hold(key, DELETED, ["n2", "n3"])
    assert list(store.list("/", delimiter="/")) == ["/half/"]


@pytest.mark.slow
def test_listing_skips_subfolder_contents_and_stops_at_the_limit(rows_read):
    store = Nodes()
    store.multi_put({f"/{folder}/{number}": b"" for folder in "ab" for number in range(200)})
    per_seek = 3 * len(store.ring.owners)
    rows_read.clear()
    assert list(store.list("/", delimiter="/")) == ["/a/", "/b/"]
    assert len(rows_read) <= 2 * per_seek < 200
    rows_read.clear()
    assert list(store.list("/", limit=1)) == ["/a/0"]
    assert len(rows_read) <= per_seek + 3
    assert (store.counts["pages"], store.counts[OutlineCopies]) == (2, 0)


def test_tombstones_do_not_count_toward_the_listing_page_size():
    store = Nodes()
    for number in range(200):
        store.hold(f"/a/{number}", DELETED)
    store.hold("/a/last", LIVE)
    assert list(store.list("/a/", limit=1)) == ["/a/last"]
    assert (store.counts["pages"], store.counts[OutlineCopies]) == (1, 0)


def test_listing_skips_tombstones_without_decoding_them(monkeypatch):
    store = Nodes()
    for number in range(50):
        store.hold(f"/a/{number}", DELETED)
    store.hold("/a/last", LIVE)
    view = record.view
    decoded = []
    monkeypatch.setattr(record, "view", lambda stored: decoded.append(stored) or view(stored))
    assert list(store.list("/a/")) == ["/a/last"]
    assert len(set(decoded)) == 1


@pytest.mark.parametrize("tag", ["etag", "version"])
def test_listing_includes_file_size_time_and_tag_without_extra_gets(tag):
    store = Nodes()
    file = files.write(store, "/a", io.BytesIO(bytes(9000)))
    store.put("/plain", b"12345")
    store.counts.clear()
    known_by = file._entity_tag if tag == "etag" else file.version
    assert dict(listing.described(store, "/", tag)) == {
        "/a": listing.Summary(9000, file.modified_at, "", known_by),
        "/plain": listing.Summary(5),
    }
    assert store.counts["gets"] == 0


def test_listing_falls_back_to_a_get_for_stale_or_oversized_summaries():
    store = Nodes()
    store.put("/huge", msgspec.msgpack.encode(Manifest(7, 1.0, (), writer="w" * 999)))
    store.hold("/stale", LIVE, ["n1"])
    MemoryStore._write(store, "/stale", b"the newer value", PutOptions())
    store.hold("/stale", store._copies["/stale"], ["n2", "n3"])
    sizes = {path: one.size_bytes for path, one in listing.described(store, "/")}
    assert (sizes, store.counts["gets"]) == ({"/huge": 7, "/stale": 15}, 2)


@pytest.mark.slow
def test_small_subfolders_are_skipped_without_new_scans(monkeypatch):
    store = Nodes()
    folders = [f"/{number:03}/" for number in range(100)]
    store.multi_put({f"{folder}file": b"" for folder in folders})
    starts = []
    outlines = MemoryDisk.outlines

    def scan(disk, start, stop):
        starts.append(start)
        return outlines(disk, start, stop)

    monkeypatch.setattr(MemoryDisk, "outlines", scan)
    assert list(store.list("/", delimiter="/")) == folders
    assert len(starts) <= 3 * len(store.ring.owners)
