"""Tests for folder rules, without a cluster.

`tests/integration/security/test_folder_rules.py` tests them on a real cluster.
"""

import io

import msgspec
import pytest

from dynamo import files
from dynamo.errors import Unreachable
from dynamo.files.catalog import census, folders, keys, trash
from dynamo.files.catalog.folders import Rule
from dynamo.net.server.folder_guard import FolderGuard
from dynamo.protocol.messages import ErrorReason, Item, Put
from dynamo.store import MemoryStore
from dynamo.values.versions import NOTHING_SEEN


@pytest.fixture
def store():
    store = MemoryStore()
    folders.change(store, "/lab", lambda _: Rule(owner="ann"))
    return store


def test_concurrent_rule_changes_merge_without_reviving_a_cleared_rule(store):
    old = msgspec.json.decode(store.get(folders.RULES).value)
    folders.change(store, "/lab", lambda _: Rule())
    concurrent = msgspec.json.encode({**old, "/bo": {"owner": "bo"}})
    store.put(folders.RULES, concurrent, context=NOTHING_SEEN)
    assert folders.read(store).rules == {"/bo": Rule(owner="bo")}


def test_census_sums_live_files_and_marks_live_and_deleted_uploads_as_shared(store):
    written = {
        path: files.write(store, path, io.BytesIO(bytes(5000)))
        for path in ("/lab/a", "/lab/gone", "/laboratory/a")
    }
    files.remove(store, "/lab/gone")
    store.put("/lab/plain", b"value")
    census.take(store)
    assert folders.read(store).used_bytes == {"/lab": 5005}
    marked = {key.removeprefix(keys.SHARED) for key in store.list(keys.SHARED)}
    assert marked == keys.uploads_in([written["/lab/a"], written["/lab/gone"]])


def test_trash_record_forged_under_another_folder_is_ignored(store):
    record = msgspec.msgpack.encode(trash.Deleted("/lab/a", 1.0, files.of_small_file(b"forged")))
    store.put(keys.deleted("/lab2/a", record), record)
    assert not trash.versions(store, "/lab")


def test_folder_guard_uses_cached_rules_and_refuses_chunks_during_an_outage(store, monkeypatch):
    monkeypatch.setattr(folders, "FRESH_S", -1.0)
    is_down = True

    def read(names, r, timeout_s):
        if is_down and names:
            raise Unreachable("the owners are down")
        return {key: one.values for key, one in store.multi_get(names).items()}

    def reason(key):
        (reply,) = guard.refusals("bo", [Put(1, (Item(key, b""),), 0.0)])
        return reply and reply.reason

    guard, written = FolderGuard(read), ("/lab/a", "/shared/a", "file:{4f2a:00000}:00000")
    assert set(map(reason, written)) == {ErrorReason.QUORUM}
    is_down = False
    assert list(map(reason, written)) == [ErrorReason.KEY, None, None]
    is_down = True
    assert list(map(reason, written)) == [ErrorReason.KEY, None, ErrorReason.QUORUM]
