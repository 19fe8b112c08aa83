"""Outputs `keys:PREFIX`, and `reducers="auto"`, under masters that take over from each other."""

import io
import re
from types import SimpleNamespace

import pytest

from dynamo import files
from dynamo.cli.ui import job_page
from dynamo.cli.views import job_view
from dynamo.net.server import permissions
from dynamo.store import MemoryStore
from mapreduce import Dataset, Job
from mapreduce.cluster import records
from mapreduce.cluster.master.key_writer import KeyWriter
from mapreduce.data.outputs import keys
from mapreduce.engine.scheduling.events import AttemptId, JobState
from mapreduce.errors import BadRecord, JobError
from mapreduce.features.checks import check_spec
from mapreduce.features.outcomes import FullResult, Outcome
from mapreduce.features.report import stages
from mapreduce.features.report.record import as_status
from mapreduce.runners import bars
from mapreduce.runners.cluster import notebook
from tests.mapreduce.cluster.master.keys_output import OUTPUT, part_of, written
from tests.mapreduce.cluster.master.succession import (
    SOURCE,
    GatedStore,
    TaskServer,
    begin,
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


@pytest.mark.slow
@pytest.mark.parametrize("leaders", [1, 2])
def test_only_winning_attempts_write_keys_and_temporary_parts_are_deleted(leaders, store, tmp_path):
    with succession(store, tmp_path) as masters:
        worker = TaskServer()
        term, assigned = begin(masters, worker, output=OUTPUT)
        run = term.requests.record("wc").run
        first, second = (task.attempt for task in assigned.run)

        def report(attempt, *pairs):
            result = FullResult(parts=(part_of(store, run, list(pairs)),))
            worker.report(term, Outcome(attempt=attempt, result=result))

        part_of(store, run, [("unreported", 0)])
        report(first, ("a", 1))
        report(AttemptId(first.task, 2), ("a", "loser"), ("loser", 0))
        assert not written(store)
        store.closed_for = "n:"
        report(second, ("b", 2))
        yield_until(lambda: store.waiting, "the first master's commit")
        if leaders == 2:
            masters.lead()
            yield_until(lambda: store.waiting == 2, "the second master's commit")
        store.open()
        yield_until(lambda: state(masters.terms[-1]) is JobState.SUCCEEDED, "the end")
        yield_until(lambda: not list(files.chunks_of(store, run)), "the sweep")
    assert written(store) == {"n:a": (b"1",), "n:b": (b"2",)}


@pytest.mark.slow
def test_users_see_how_many_keys_are_written(store, tmp_path, monkeypatch, capsys):
    monkeypatch.setenv("FORCE_COLOR", "1")
    with succession(store, tmp_path) as masters:
        worker = TaskServer()
        term, assigned = begin(masters, worker, output=OUTPUT)

        def record():
            return term.requests.job_status("wc")

        assert stages.KEYS not in stages.in_progress(record())
        store.closed_for = "n:c"
        for task, pairs in zip(assigned.run, ([("a", 1), ("b", 1)], [("c", 1), ("c", 2)])):
            result = FullResult(parts=(part_of(store, record().run, pairs),))
            worker.report(term, Outcome(attempt=task.attempt, result=result))
        yield_until(lambda: store.waiting, "the second batch")
        assert "  keys     2 of 4 written" in job_view.details(record())
        assert job_page.stages(record())[-1][:2] == ("keys", 50.0)
        assert "2 of 4" in notebook.job(record())
        with bars.job_bars() as show:
            show(as_status(record()))
        assert re.search("keys .*2/4", capsys.readouterr().err)
        store.open()
        yield_until(lambda: state(term) is JobState.SUCCEEDED, "the end")
        assert record().written_keys == (4, 4)


def test_a_killed_job_writes_no_key(store, tmp_path):
    with succession(store, tmp_path) as masters:
        worker = TaskServer()
        term, assigned = begin(masters, worker, output=OUTPUT)
        run = term.requests.record("wc").run
        result = FullResult(parts=(part_of(store, run, [("a", 1)]),))
        worker.report(term, Outcome(attempt=assigned.run[0].attempt, result=result))
        term.requests.kill_job("wc")
        yield_until(lambda: not list(files.chunks_of(store, run)), "the sweep")
    assert not written(store)


def test_keys_output_keeps_the_last_value_of_a_repeated_key():
    store = MemoryStore()
    parts = [part_of(store, "r", [("a", 1)]), part_of(store, "r", [("a", 2)], [("a", 3), ("a", 4)])]
    keys.KeysOutput(store, OUTPUT, "r").commit(parts, {})
    assert written(store) == {"n:a": (b"4",)}


def test_a_repeated_commit_leaves_later_changes_alone():
    store = MemoryStore()
    parts, output = [part_of(store, "r", [("a", "old")])], keys.KeysOutput(store, OUTPUT, "r")
    output.commit(parts, {})
    store.put("n:a", b"new")
    output.commit(parts, {})
    assert written(store) == {"n:a": (b"new",)}


def finish_tasks(masters, *batches, counters=None, **options):
    """Run a job whose first task writes `batches`, and return the leader's term."""
    worker = TaskServer()
    term, assigned = begin(masters, worker, output=OUTPUT, **options)
    run = term.requests.record("wc").run
    for task, own in zip(assigned.run, (batches, ())):
        result = FullResult(parts=(part_of(masters.store, run, *own),), counters=counters or {})
        worker.report(term, Outcome(attempt=task.attempt, result=result))
    return term


def final_record(term):
    yield_until(lambda: state(term).ended, "the end")
    return term.requests.record("wc")


def test_a_failed_commit_says_how_many_keys_it_wrote(store, tmp_path):
    with succession(store, tmp_path) as masters:
        worker = TaskServer()
        term, assigned = begin(masters, worker, output=OUTPUT)
        run = term.requests.record("wc").run
        parts = [part_of(store, run, [(key, 1)]) for key in "ab"]
        keys.KeysOutput(store, OUTPUT, run).discard(parts[1])
        for task, part in zip(assigned.run, parts):
            worker.report(term, Outcome(attempt=task.attempt, result=FullResult(parts=(part,))))
        record = final_record(term)
    assert record.state is JobState.FAILED
    assert "the job wrote 1 of 2 keys to keys:n:, and these keys" in record.error


@pytest.mark.slow
@pytest.mark.parametrize(
    ("takeover", "count"),
    [("never", "2"), ("before the decision", "at least 1"), ("after the decision", "2")],
)
def test_a_kill_stops_the_commit_under_any_leader(store, tmp_path, monkeypatch, takeover, count):
    store.put("n:stale", b"")
    store.closed_for = "n:b"
    with succession(store, tmp_path) as masters:
        term = finish_tasks(masters, [("a", 1)], [("b", 1)], [("c", 1)], overwrite=True)
        yield_until(lambda: store.waiting, "the second batch")
        # The successor must learn of the kill from the Raft decision alone.
        if takeover == "after the decision":
            monkeypatch.setattr(term.dispatcher, "save", lambda name: True)
            monkeypatch.setattr(term.dispatcher, "settle", lambda run, unneeded: None)
        term.requests.kill_job("wc")
        if takeover == "before the decision":
            final_record(masters.lead())
        store.open()
        if takeover == "after the decision":
            final_record(term)
            masters.lead()
        record = final_record(masters.terms[-1])
        yield_until(lambda: "n:b" in written(store), "the second batch")
        yield_until(lambda: not list(files.chunks_of(store, record.run)), "the sweep")
    assert record.state is JobState.KILLED
    assert record.error.startswith(f"the job wrote {count} of 3 keys")
    assert set(written(store)) == {"n:a", "n:b", "n:stale"}


@pytest.mark.slow
def test_the_job_warns_of_keys_that_kept_a_newer_value(store, tmp_path):
    store.closed_for = "n:a"
    with succession(store, tmp_path) as masters:
        term = finish_tasks(masters, [("a", 1)], [("b", 1), ("c", 1)], overwrite=True)
        yield_until(lambda: store.waiting, "the first batch")
        store.multi_put({"n:b": b"app", "n:d": b"app"})
        store.delete("n:c")
        store.open()
        [note] = [note for note in final_record(term).notes if note.topic == "warning"]
    assert note.text.startswith("about 2 of the keys in keys:n: kept a newer value")
    assert written(store) == {"n:a": (b"1",), "n:b": (b"app",), "n:d": (b"app",)}


@pytest.mark.parametrize(
    ("pairs", "counters", "reason"),
    [
        ([], {}, "the result is empty"),
        ([("a", 1)], {"rejected: bad": 1}, "the job rejected some items"),
        ([("a", 1)], {"skipped_records": 1}, "the job skipped some records"),
    ],
)
def test_overwrite_deletes_no_keys_if_the_result_is_incomplete(
    store, tmp_path, pairs, counters, reason
):
    store.put("n:stale", b"")
    with succession(store, tmp_path) as masters:
        record = final_record(finish_tasks(masters, pairs, counters=counters, overwrite=True))
    assert record.state is JobState.SUCCEEDED
    assert [note.text for note in record.notes] == [
        f"overwrite has deleted no key of keys:n:, because {reason}"
    ]
    assert "n:stale" in written(store)


@pytest.mark.parametrize("output", ["keys:user", "keys:v2", "keys:n:é"])
def test_overwrite_needs_a_prefix_that_ends_in_a_separator(output):
    check_spec(job_spec(output=output))
    with pytest.raises(JobError, match=f"as in {output}:"):
        check_spec(job_spec(output=output, overwrite=True))


@pytest.mark.parametrize("path", ["scan:n:", "scan:", "scan:n:a", "keys:n"])
@pytest.mark.parametrize("overwrite", [False, True])
def test_input_that_overlaps_a_keys_output_is_refused(path, overwrite):
    inputs = "scan:no:", path
    check_spec(job_spec(output=OUTPUT, inputs=inputs[:1], overwrite=overwrite))
    with pytest.raises(JobError, match=f"the input {path} overlaps the output"):
        check_spec(job_spec(output=OUTPUT, inputs=inputs, overwrite=overwrite))


@pytest.mark.slow
def test_stored_job_that_rewrites_its_input_keys_does_not_start(store, tmp_path):
    store.put("n:a", b"kept")
    with succession(store, tmp_path) as masters:
        term = masters.lead()
        TaskServer().report(term)
        term.requests.new_job(job_spec(output=OUTPUT), SOURCE)
        # Earlier releases stored such a job.
        store.multi_put(records.description(job_spec(output=OUTPUT, inputs=["keys:n:"]), SOURCE))
        with pytest.raises(JobError, match="overlaps the output"):
            term.requests.run_job("wc")
        with pytest.raises(JobError, match="overlaps the output"):
            term.requests.preview_run("wc", [])
    assert written(store) == {"n:a": (b"kept",)}


def test_resumed_commit_of_an_earlier_release_deletes_no_keys_of_its_input(store):
    store.put("n:input", b"kept")
    spec = job_spec(output=OUTPUT, overwrite=True, earlier_key_inputs=("scan:n:",))
    parts = [part_of(store, "r", [("a", 1)])]
    writer = KeyWriter(store, SimpleNamespace(id="r", spec=spec, visible=parts, driver_notes=[]))
    while not writer.step():
        pass
    assert written(store) == {"n:a": (b"1",), "n:input": (b"kept",)}


@pytest.mark.slow
def test_keys_output_stores_large_bytes_strings_and_json_values():
    store, large = MemoryStore(), bytes(3 << 20)
    part = part_of(store, "r", [(7, large), (b"b", "é")], [("c", {"x": [1.5, None]})])
    keys.KeysOutput(store, OUTPUT, "r").commit([part], {})
    assert written(store) == {
        "n:7": (large,),
        "n:b": ("é".encode(),),
        "n:c": (b'{"x":[1.5,null]}',),
    }


@pytest.mark.parametrize("pair", [((1, 2), 0), (None, 0), ("k" * 5000, 0), ("k", object())])
def test_pair_that_cannot_be_stored_as_a_key_raises_bad_record(pair):
    with pytest.raises(BadRecord, match="can't be written as a key"):
        keys.encoder(OUTPUT).add([pair])


@pytest.mark.slow
@pytest.mark.parametrize("prefix", [*permissions.RESERVED, "", "j", "job:x", "/out/", "file:"])
def test_a_master_refuses_prefixes_of_reserved_keys(prefix, store, tmp_path):
    with succession(store, tmp_path) as masters, pytest.raises(JobError, match="cluster itself"):
        masters.lead().requests.new_job(job_spec(output=f"keys:{prefix}"), SOURCE)


@pytest.mark.slow
@pytest.mark.parametrize("runner", ["inline", "local"])
def test_runners_without_a_store_write_no_keys_and_say_so(runner, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    with pytest.raises(JobError, match='give runner="cluster"'):
        Dataset.from_items([("a", 1)]).write(OUTPUT, runner=runner)
    assert not list(tmp_path.iterdir())
    (note,) = Job("copy").run([1], output=OUTPUT, runner=runner).notes
    assert "to write keys, run the job on a cluster" in note.text
    assert (tmp_path / OUTPUT / "_SUCCESS").exists()


@pytest.mark.slow
def test_the_number_of_reducers_survives_a_takeover(store, tmp_path, monkeypatch):
    files.write(store, "/books/c", io.BytesIO(b"line\n" * 300_000))
    with succession(store, tmp_path) as masters:
        term, _ = begin(masters, TaskServer(), reducers="auto", split_bytes=None)
        assert term.requests.job_status("wc").reduce.total == 2
        monkeypatch.setattr("mapreduce.engine.plan.auto_reducers.for_size", lambda size: 5)
        second = masters.lead()
        yield_until(lambda: second.requests.job_status("wc").takeovers, "the takeover")
        yield_until(lambda: second.requests.job_status("wc").map.total, "the tasks")
        assert second.requests.job_status("wc").reduce.total == 2
