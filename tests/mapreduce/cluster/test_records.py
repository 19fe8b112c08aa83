"""The job records that a master stores, and the cleanup after a failed commit."""

import io
import json

import msgspec
import pytest

from dynamo import files
from dynamo.errors import DynamoError, QuorumFailed
from dynamo.store import MemoryStore
from mapreduce.cluster import records
from mapreduce.cluster.master.stored import runs
from mapreduce.cluster.serverlog import error_summary
from mapreduce.data.outputs.store import StoreOutput
from mapreduce.engine.plan import store_keys
from mapreduce.engine.runs import effects
from mapreduce.engine.runs.requests import Publish
from mapreduce.engine.runs.run import End, Run
from mapreduce.engine.scheduling.events import AttemptId, JobState, TaskId
from mapreduce.engine.scheduling.scheduler import Scheduler
from mapreduce.errors import JobFailed, TermOver
from mapreduce.features.outcomes import FullResult
from tests.mapreduce.specs import job_spec

SPEC = job_spec(reducers=2)
ATTEMPT = AttemptId(TaskId("wc-1.1", "reduce", 0), 1)


class RefusingStore(MemoryStore):
    """A store in which puts of the key `broken` fail to reach a quorum."""

    broken = ""

    def put(self, key, value, **options):
        if key == self.broken:
            raise QuorumFailed("put", key, 2, ["n1"], ["n2", "n3"], 1.0)
        return super().put(key, value, **options)


def new_run() -> Run:
    return runs.new_run("wc-1", SPEC, b"", Scheduler())


def failed_commit(monkeypatch) -> tuple[MemoryStore, Run, FullResult]:
    """Run a commit that fails after publishing the first of two parts."""
    monkeypatch.setattr(runs.time, "sleep", lambda _: None)
    store, run = RefusingStore(), new_run()
    output = StoreOutput(store, SPEC.output, run.id)
    parts = [output.write(f"part-0000{n}", f"reduce-{n}.1", [(b"be\t2\n", 1)]) for n in range(2)]
    store.broken = "/out/wc/part-00001"
    with pytest.raises(QuorumFailed):
        runs.publish(store, run, Publish(run.last, parts, {}))
    return store, run, FullResult(parts=tuple(parts))


def test_commit_rollback_keeps_a_users_merged_file(monkeypatch):
    store, run, _ = failed_commit(monkeypatch)
    files.write(store, "/out/wc/merged.csv", io.BytesIO(b"mine"))
    runs.retract(store, run, "no quorum")
    assert files.paths_under(store, "/out/wc") == ["/out/wc/merged.csv"]


def test_a_commit_that_fails_leaves_nothing_visible_and_no_chunks(monkeypatch):
    store, run, result = failed_commit(monkeypatch)
    runs.retract(store, run, "no quorum")
    effects.delete(store, run, [(ATTEMPT, result)])
    run.end = End(JobState.FAILED)
    runs.sweep_again(store, run)
    assert list(store.list("")) == []


def test_published_part_keeps_its_chunks_if_the_rollback_fails(monkeypatch):
    def stuck(*_: object, **__: object) -> None:
        raise DynamoError("no quorum")

    store, run, result = failed_commit(monkeypatch)
    monkeypatch.setattr(StoreOutput, "remove", stuck)
    with pytest.raises(JobFailed, match=r"(?s)may be visible.*dynamo delete -r /out/wc") as failed:
        runs.retract(store, run, "the cause")
    assert "the cause; and a part" in error_summary(str(failed.value))
    run.keep_parts = True  # the run's lifecycle sets this flag after a failed rollback
    effects.delete(store, run, [(ATTEMPT, result)])
    assert b"".join(files.read(store, "/out/wc/part-00000")) == b"be\t2\n"


def test_job_record_from_an_older_term_is_refused():
    store = MemoryStore()
    old = msgspec.structs.replace(records.create(store, SPEC, b"", term=1), error="of the old")
    new = msgspec.structs.replace(old, term=2, error="of the new")
    records.save(store, new)
    with pytest.raises(TermOver):
        records.save(store, old)
    assert records.load(store) == {"wc": new}


def test_newer_term_wins_when_job_records_are_written_concurrently():
    class RacingStore(MemoryStore):
        """A store that calls `between` after the next get, to simulate a concurrent write."""

        between = None

        def get(self, key, **options):
            found = super().get(key, **options)
            if between := self.between:
                self.between = None
                between()
            return found

    store = RacingStore()
    old = msgspec.structs.replace(records.create(store, SPEC, b"", term=1), error="of the old")
    new = msgspec.structs.replace(old, term=2, error="of the new")
    store.between = lambda: records.save(store, new)
    records.save(store, old)
    assert records.load(store) == {"wc": new}
    later = msgspec.structs.replace(new, error="later")
    records.save(store, later)
    assert store.get(store_keys.status("wc")).values == (msgspec.json.encode(later),)


def test_commit_rollback_keeps_unrelated_files_in_the_output_folder():
    store = MemoryStore()
    files.write(store, "/out/wc/notes.txt", io.BytesIO(b"mine"))
    runs.retract(store, new_run(), "no quorum")
    assert files.paths_under(store, "/out/wc") == ["/out/wc/notes.txt"]


def test_corrupt_job_record_does_not_hide_other_jobs():
    store = MemoryStore()
    records.create(store, SPEC, b"")
    store.put(store_keys.status("broken"), b"{")
    assert list(records.load(store)) == ["wc"]


def test_job_record_is_encoded_as_plain_json():
    record = records.new(SPEC)
    assert json.loads(msgspec.json.encode(record))["state"] == "new"
