"""Storing the history of finished runs, and deleting it with its job."""

import msgspec
import pytest

from dynamo.store import MemoryStore
from mapreduce.cluster import history, records
from mapreduce.cluster.history import PastTask
from mapreduce.cluster.records import JobRecord
from mapreduce.engine.plan import store_keys
from tests.mapreduce.specs import job_spec

TASK = PastTask(step="1", task="map-00000", state="succeeded", attempts=())


def ended(store: MemoryStore) -> JobRecord:
    """Create a job in the store, and return the record of a run of that job."""
    record = records.create(store, job_spec("wc"), b"")
    return records.started(record, "wc-1a2b3c4d", term=1)


def test_the_record_and_the_tasks_of_a_run_are_kept() -> None:
    store = MemoryStore()
    record = ended(store)
    store.multi_put(history.final_items(record, {"wc-1a2b3c4d.1": [TASK]}))
    assert history.runs(store, "wc") == [record]
    assert list(history.tasks(store, "wc", "wc-1a2b3c4d")) == [TASK]


def test_the_last_runs_of_a_replaced_job_are_kept() -> None:
    store = MemoryStore()
    first = ended(store)
    for number in range(history.RUNS_KEPT + 2):
        run = f"wc-{number:04d}"
        record = msgspec.structs.replace(first, run=run, started_at=float(number))
        store.multi_put(history.final_items(record, {f"{run}.1": [TASK]}))
    history.forget_old_runs(store, "wc")
    kept = [record.run for record in history.runs(store, "wc")]
    assert kept == [f"wc-{number:04d}" for number in range(history.RUNS_KEPT + 1, 1, -1)]
    assert all(list(history.tasks(store, "wc", run)) for run in kept)
    assert len(list(store.list(store_keys.past_run("wc")))) == 2 * len(kept)


def test_history_stored_after_its_job_was_removed_is_deleted() -> None:
    """A master that was paused can store history after the job has been removed."""
    store = MemoryStore()
    record = ended(store)
    records.remove(store, record, with_output=False)
    history.keep_tasks(store, "wc", "wc-1a2b3c4d", "wc-1a2b3c4d.1", [TASK])
    assert not records.save(store, record)
    assert list(store.list("")) == []


def test_history_that_is_stored_during_the_removal_of_its_job_is_deleted(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    store = MemoryStore()
    record = ended(store)
    delete = store.delete

    def delete_late(key: str) -> None:
        if key == store_keys.status("wc"):
            store.multi_put(history.final_items(record, {"wc-1a2b3c4d.1": [TASK]}))
        delete(key)

    monkeypatch.setattr(store, "delete", delete_late)
    records.remove(store, record, with_output=False)
    assert list(store.list("")) == []
