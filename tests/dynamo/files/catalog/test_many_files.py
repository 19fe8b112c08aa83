"""Deletes, moves and the collector don't hold the contents of all small files at once."""

import os
import shutil
import tempfile
import tracemalloc
from contextlib import nullcontext
from pathlib import Path
from types import SimpleNamespace

import pytest

from dynamo import files
from dynamo.cli.store import deletion
from dynamo.cli.store.file_commands import _Files
from dynamo.files import smallfiles
from dynamo.files.catalog import calls, spool, trash
from dynamo.files.catalog.collector import GarbageCollector
from dynamo.files.manifest import SMALL_BYTES
from dynamo.net.client import Client
from mapreduce.cluster.launch.loopback import write_config
from tests.support.running import running
from tests.support.waiting import DEADLINE_S

FEW, MANY = 30, 300


@pytest.fixture(autouse=True)
def small_batches(monkeypatch):
    monkeypatch.setattr(calls, "BATCH_KEYS", 20)
    monkeypatch.setattr(spool, "MIN_FREE_FRACTION", 0.0)


def peak_bytes(work):
    tracemalloc.start()
    try:
        work()
        return tracemalloc.get_traced_memory()[1]
    finally:
        tracemalloc.stop()


def peaks(store, count):
    contents = {f"/a/{name}": os.urandom(SMALL_BYTES) for name in (*range(count), "_SUCCESS")}
    smallfiles.write_many(store, contents)
    fs = _Files(store)
    found = {"mv": peak_bytes(lambda: fs.mv("/a", "/b", recursive=True))}
    found["cp"] = peak_bytes(lambda: fs.copy("/b", "/a", recursive=True))
    assert fs.cat(list(contents)) == contents
    found["rm"] = peak_bytes(lambda: fs.rm("/a", recursive=True, purge=True))
    options = {"recursive": True, "purge": False, "ask": False}
    found["delete"] = peak_bytes(lambda: deletion.delete_files(None, "/b", **options))
    times = [record.deleted_at for _, record in trash.records_under(store)]
    assert times == times[:1] * len(contents)
    found["collector"] = peak_bytes(GarbageCollector(store, lease_s=3600, keep_deleted_s=0).collect)
    assert not files.paths_under(store, "/") and not list(trash.records_under(store))
    return found


@pytest.mark.long
def test_bulk_file_operations_do_not_hold_all_contents_in_memory(tmp_path, monkeypatch):
    config = write_config(tmp_path, nodes=1, masters=0, workers=0, settings="fsync = no")
    with running(config), Client(config.node_addresses.values(), timeout_s=DEADLINE_S) as store:
        monkeypatch.setattr(deletion, "open_store", lambda config: nullcontext(store))
        few, many = peaks(store, FEW), peaks(store, MANY)
    for_each_file = {name: (many[name] - few[name]) // (MANY - FEW) for name in few}
    assert max(for_each_file.values()) < SMALL_BYTES / 2, for_each_file


def test_spool_falls_back_to_memory_if_disk_writes_fail(monkeypatch):
    items = [(str(number), number) for number in range(100)]
    with Path("/dev/full").open("r+b", buffering=0) as full:
        monkeypatch.setattr(tempfile, "TemporaryFile", lambda buffering: full)
        assert list(spool.Spool(items).items()) == items


def test_spool_stays_in_memory_when_the_disk_is_nearly_full(monkeypatch):
    monkeypatch.setattr(spool, "MIN_FREE_FRACTION", 0.1)
    monkeypatch.setattr(shutil, "disk_usage", lambda _: SimpleNamespace(free=1e9, total=1e11))
    monkeypatch.delattr(tempfile, "TemporaryFile")
    assert len(list(spool.Spool((str(number), number) for number in range(100)))) == 100
