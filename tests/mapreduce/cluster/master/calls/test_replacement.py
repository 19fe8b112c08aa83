"""Replacing a stored job is atomic: the job is replaced completely or not at all."""

import io

import msgspec
import pytest

from dynamo import files
from dynamo.errors import QuorumFailed
from dynamo.store import MemoryStore
from mapreduce.cluster import records
from mapreduce.cluster.master.calls import replacement
from mapreduce.engine.plan import store_keys
from mapreduce.engine.plan.specs import SideFile
from mapreduce.engine.scheduling.events import JobState
from mapreduce.errors import OutputExists
from tests.mapreduce.specs import job_spec

CODE = b"class MyMapper: ...\nclass MyReducer: ..."
OLD = job_spec(files=(SideFile(name="stop", path="/_jobs/wc-1/files/stop"),))
NEW = job_spec(reducers=7)


class RefusingStore(MemoryStore):
    """A store that can refuse to write one key."""

    refused = ""

    def put(self, key, value, **options):
        if key == self.refused:
            raise QuorumFailed("put", key, 2, ["n1"], ["n2", "n3"], 1.0)
        return super().put(key, value, **options)


@pytest.fixture
def store() -> RefusingStore:
    """Return a store that contains a failed job and the keys that its run left behind."""
    store = RefusingStore()
    files.write(store, OLD.files[0].path, io.BytesIO(b"the\n"))
    record = records.started(records.create(store, OLD, b"old code"), "wc-1a2b3c4d")
    records.save(store, msgspec.structs.replace(record, state=JobState.FAILED))
    for key in (
        "job:wc-1a2b3c4d:code",
        "job:wc-1a2b3c4d.1:log:map-00000.1",
        "job:wc:history:wc-1a2b3c4d:record",
    ):
        store.put(key, b"")
    return store


def replace_job(store: MemoryStore, old: records.JobRecord, term: int = 0) -> records.JobRecord:
    record = replacement.new_record(store, old, NEW, term)
    replacement.replace(store, old, record, NEW, CODE)
    return record


def contents(store: MemoryStore) -> dict[str, bytes | None]:
    return {key: store.get(key).value for key in store.list("")}


def test_replacing_a_job_leaves_only_the_new_job_and_the_run_history(store: RefusingStore) -> None:
    old = records.read(store, "wc")
    record = replace_job(store, old, term=3)
    assert records.read(store, "wc") == record
    assert (record.state, record.run, record.term) == (JobState.NEW, "", 3)
    assert records.read_spec(store, "wc") == (NEW, CODE)
    new = {store_keys.code("wc", record.revision), store_keys.spec("wc", record.revision)}
    assert set(store.list("")) == {*new, "job:wc:status", "job:wc:history:wc-1a2b3c4d:record"}


def test_application_keys_survive_job_replacement_and_removal(store: RefusingStore) -> None:
    theirs = dict.fromkeys(["job:wc:owner", "job:wc:history:2024", "job:wc:code:python"], b"ann")
    theirs["job:wc:history:wc-notes"] = b"bo"
    store.multi_put(theirs)
    record = replace_job(store, records.read(store, "wc"))
    records.remove(store, record, with_output=False)
    assert contents(store) == theirs


@pytest.mark.parametrize("refused", [store_keys.replaced("wc"), store_keys.status("wc")])
def test_old_job_is_intact_if_the_store_fails_during_replacement(
    store: RefusingStore, refused: str
) -> None:
    before = contents(store)
    store.refused = refused
    with pytest.raises(QuorumFailed):
        replace_job(store, records.read(store, "wc"))
    assert contents(store).items() >= before.items()
    assert records.read_spec(store, "wc") == (OLD, b"old code")


def test_replacement_accepts_an_existing_output_only_from_the_replaced_job(
    store: RefusingStore,
) -> None:
    old = msgspec.structs.replace(records.read(store, "wc"), state=JobState.SUCCEEDED)
    for job, reads in (("other", "/books"), ("wc", "/out/*")):
        files.write(store, "/out/wc/_SUCCESS", io.BytesIO(b'{"job": "%s"}' % job.encode()))
        with pytest.raises(OutputExists):
            records.check_output(store, job_spec(inputs=(reads,)), old)
    records.check_output(store, NEW, old)
    assert replace_job(store, old).replaces_output
    assert list(store.list("/")) == ["/out/wc/_SUCCESS"]
