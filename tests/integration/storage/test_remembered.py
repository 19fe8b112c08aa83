"""Fails each call that a remembered function makes to its storage in turn.

An error must never be taken for a missing answer, reject an item or repeat a call. Only a storage
that keeps failing may lose a paid answer, and it never leaves a damaged answer behind.
"""

import math

import pytest

from dynamo.errors import Unreachable
from dynamo.store import MemoryStore
from mapreduce import Dataset
from mapreduce.errors import JobError
from mapreduce.features.remembering import decorator, folders
from tests.integration.storage import storages
from tests.integration.storage.storages import Fault, Sample
from tests.mapreduce.features.remembering.service import Service


def check_each_fault(storage, new_service, function):
    def run(service):
        ask = getattr(service, function)
        answers = Dataset.from_items(["old", "new"], per_task=2)
        return answers.map(ask, retries=1, on_error="reject").collect(runner="inline")

    def check(fault):
        service = new_service()
        Dataset.from_items(["old"]).map(getattr(service, function)).collect(runner="inline")
        service.paid()
        try:
            with storage.suffering(fault):
                assert run(service) == ["OLD", "NEW"], fault
        except JobError as error:
            may_lose_answer = "can't be saved" in str(error)
            assert fault.length == math.inf or not may_lose_answer, fault
        else:
            may_lose_answer = False
        assert run(service) == ["OLD", "NEW"], fault
        assert service.paid() in (["new"], ["new"] * (1 + may_lose_answer)), fault

    check(counting := Fault())
    for fault in Sample(1).faults(counting.calls, ""):
        check(fault)


@pytest.fixture(autouse=True)
def no_delays(monkeypatch):
    monkeypatch.setattr(decorator, "SAVE_DELAYS_S", (0, 0))


@pytest.mark.parametrize(
    ("kind", "function"),
    [
        pytest.param("local", "ask", marks=pytest.mark.slow),
        pytest.param("local", "ask_async", marks=pytest.mark.long),
        *(
            pytest.param(kind, "ask", marks=pytest.mark.long)
            for kind in storages.WRITABLE
            if kind != "local"
        ),
    ],
)
def test_failed_call_to_a_storage_never_repeats_a_paid_call(kind, function, tmp_path):
    (tmp_path / "storage").mkdir()
    (tmp_path / "template").mkdir()
    (tmp_path / "template/README").touch()
    with storages.WRITABLE[kind](tmp_path / "storage") as storage:

        def new_service():
            return Service(storage.copy_of(tmp_path / "template")[1], tmp_path / "bill")

        check_each_fault(storage, new_service, function)


@pytest.mark.long
def test_nothing_is_paid_if_the_bucket_is_missing(tmp_path):
    with storages.bucket(tmp_path):
        service = Service("s3://mistyped/answers", tmp_path / "bill")
        with pytest.raises(JobError, match=r"the function was not called: .*bucket does not exist"):
            service.ask("a")
    assert service.paid() == []


@pytest.mark.long
def test_failed_call_to_the_store_never_repeats_a_paid_call(tmp_path, monkeypatch):
    storage = storages.Storage(tmp_path)

    class FailingStore(MemoryStore):
        def __getattribute__(self, name):
            if name in ("get", "put", "multi_get", "multi_put", "list") and storage.fails(name):
                raise Unreachable("no node answers")
            return super().__getattribute__(name)

    def new_service():
        folder = folders.StoreFolder(FailingStore(), "/answers")
        monkeypatch.setattr(folders, "at_url", lambda url: folder)
        return Service("dynamo:///answers", tmp_path / "bill")

    check_each_fault(storage, new_service, "ask")
