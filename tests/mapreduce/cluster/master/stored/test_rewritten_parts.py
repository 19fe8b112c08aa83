"""Rewriting output parts to a common schema, despite takeovers, task failures and kills."""

import pyarrow as pa
import pyarrow.parquet as pq
import pytest
from msgspec.structs import replace

from dynamo import files
from mapreduce.data import formats
from mapreduce.data.outputs.store import StoreOutput
from mapreduce.engine.plan.specs import RewriteTask
from mapreduce.engine.runs import schemas
from mapreduce.engine.runs.run import Run
from mapreduce.engine.scheduling.events import JobState
from mapreduce.executor import handlers
from mapreduce.features.outcomes import FullResult, Outcome
from tests.mapreduce.cluster.master.succession import (
    GatedStore,
    TaskServer,
    begin,
    kept,
    output,
    parts,
    state,
    succession,
    with_input_files,
)
from tests.mapreduce.specs import job_spec
from tests.support.waiting import yield_until


@pytest.fixture
def store(monkeypatch):
    monkeypatch.setattr("mapreduce.cluster.master.calls.worker_service.HOLD_S", 0.02)
    monkeypatch.setattr("mapreduce.engine.runs.cleanup.LATE_CLEANUP_S", 0.0)
    # Store even small files in chunks, so that the tests can detect leftover files.
    monkeypatch.setattr("dynamo.files.writing.SMALL_BYTES", -1)
    store = with_input_files(GatedStore())
    yield store
    store.open()


def part_of(folder, index, values):
    encoder = formats.writing("parquet").encoder()
    content = encoder.add([(index, value) for value in values]) + encoder.finish()
    part = folder.write(f"part-{index:05d}.parquet", "", [(content, len(values))])
    return replace(part, schema=encoder.schema)


def finish_tasks(masters, store, values, worker):
    """Start a job whose two tasks each write one of `values`, and return its term and run id."""
    term, assigned = begin(masters, worker, output_format="parquet")
    run = term.requests.record("wc").run
    for task in assigned.run:
        index = task.attempt.task.index
        part = part_of(StoreOutput(store, "/out/wc", run), index, [values[index]])
        worker.report(term, Outcome(attempt=task.attempt, result=FullResult(parts=(part,))))
    return term, run


class Rewriter(TaskServer):
    """A fake worker that records the rewrite tasks assigned to it."""

    def __init__(self):
        super().__init__()
        self.rewrites = []

    def report(self, term, *finished):
        reply = super().report(term, *finished)
        self.rewrites += [
            (reply.phases[0], task) for task in reply.run if isinstance(task, RewriteTask)
        ]
        return reply

    def next_rewrite(self, term):
        yield_until(lambda: self.rewrites or not self.report(term), "a task that rewrites a part")
        return self.rewrites.pop()

    def rewrite(self, term, store):
        """Run the next rewrite task, and return its outcome."""
        subjob, task = self.next_rewrite(term)
        host = handlers.Host(store, "store", None, None, None)
        return Outcome(attempt=task.attempt, result=handlers.dispatch(host, subjob, task))


def assert_published(masters, store, run):
    yield_until(lambda: state(masters.terms[-1]) is JobState.SUCCEEDED, "the end")
    yield_until(lambda: len(list(files.chunks_of(store, run))) == 2, "the sweep")
    table = pa.concat_tables(pq.read_table(pa.BufferReader(content)) for content in parts(store))
    assert table["value"].to_pylist() == [6, 0.5]


@pytest.mark.slow
@pytest.mark.parametrize("leaders", [1, 2])
def test_all_leaders_publish_the_same_rewritten_parts_and_delete_the_originals(
    leaders, store, tmp_path
):
    with succession(store, tmp_path) as masters:
        store.closed_for = "/out/wc/"
        term, run = finish_tasks(masters, store, [6, 0.5], worker := Rewriter())
        worker.report(term, worker.rewrite(term, store))
        yield_until(lambda: store.waiting, "the first master's commit")
        written = set(files.chunks_of(store, run))
        if leaders == 2:
            masters.lead()
            yield_until(lambda: store.waiting == 2, "the second master's commit")
        assert set(files.chunks_of(store, run)) == written
        store.open()
        assert_published(masters, store, run)


@pytest.mark.slow
@pytest.mark.parametrize("fault", ["takeover", "failure"])
def test_rewrite_task_runs_again_after_a_takeover_or_failure(fault, store, tmp_path):
    with succession(store, tmp_path) as masters:
        term, run = finish_tasks(masters, store, [6, 0.5], worker := Rewriter())
        lost = worker.rewrite(term, store)
        if fault == "takeover":
            kept(term, worker)
            term = masters.lead()
            worker.report(term, lost)
        else:
            worker.report(term, Outcome(attempt=lost.attempt, error="its process was killed"))
        worker.report(term, worker.rewrite(term, store))
        assert_published(masters, store, run)


@pytest.mark.slow
def test_job_can_be_killed_while_it_waits_for_rewrite_tasks(store, tmp_path):
    with succession(store, tmp_path) as masters:
        term, run = finish_tasks(masters, store, [6, 0.5], worker := Rewriter())
        worker.rewrite(term, store)
        term.requests.kill_job("wc")
        yield_until(lambda: state(term) is JobState.KILLED, "the end")
        yield_until(lambda: not list(files.chunks_of(store, run)), "the sweep")
    assert not output(store)


def test_parts_without_a_common_schema_fail_the_job_and_are_deleted(store, tmp_path):
    with succession(store, tmp_path) as masters:
        term, run = finish_tasks(masters, store, [6, "six"], TaskServer())
        yield_until(lambda: state(term) is JobState.FAILED, "the end")
        assert "'value': int64 and string" in term.requests.record("wc").error
        yield_until(lambda: not list(files.chunks_of(store, run)), "the sweep")
    assert not output(store)


def test_master_unifies_schemas_without_reading_output_parts(store):
    folder, spec = StoreOutput(store, "/out"), job_spec(output_format="parquet")
    own = empty, whole, _ = [part_of(folder, *one) for one in enumerate([[], [6], [0.5]])]
    for part in own:
        folder.discard(part)  # any attempt to read the part now fails
    written, tasks = schemas.unify(Run("run", spec, None, "store", "/work"), folder, own, "errand")
    assert [part.name for part in written] == [empty.name]
    assert [task.part for task in tasks] == [whole]
