"""Outputs `keys:PREFIX`, and `reducers="auto"`, under masters that take over from each other."""

import io
import re

import pytest

from dynamo import files
from dynamo.cli.ui import job_page
from dynamo.cli.views import job_view
from dynamo.net.server import permissions
from dynamo.store import MemoryStore
from mapreduce import Dataset, Job
from mapreduce.data.outputs import keys
from mapreduce.engine.scheduling.events import AttemptId, JobState
from mapreduce.errors import BadRecord, JobError
from mapreduce.features.outcomes import FullResult, Outcome
from mapreduce.features.report import stages
from mapreduce.features.report.record import as_status
from mapreduce.runners import bars
from mapreduce.runners.cluster import notebook
from tests.mapreduce.cluster.master.stored.test_takeover import begin, state
from tests.mapreduce.cluster.master.succession import (
    SOURCE,
    Gated,
    TaskServer,
    succession,
    with_texts,
)
from tests.mapreduce.specs import job_spec
from tests.waiting import yield_until

OUTPUT = "keys:n:"


class GatedBatches(Gated):
    """The gate holds back batches too."""

    def multi_put(self, items, **options):
        return {key: self.put(key, value, **options) for key, value in items.items()}


@pytest.fixture
def store(monkeypatch):
    monkeypatch.setattr("mapreduce.cluster.master.calls.worker_service.HOLD_S", 0.02)
    monkeypatch.setattr("mapreduce.engine.runs.lifecycle.LATE_CLEANUP_S", 0.0)
    monkeypatch.setattr("dynamo.files.writing.SMALL_BYTES", -1)  # so that leftovers have chunks
    store = with_texts(GatedBatches())
    yield store
    store.open()


def part_of(store, run, *batches):
    encoder = keys.encoder(OUTPUT)
    blocks = [(encoder.add(batch), len(batch)) for batch in batches]
    return keys.KeysOutput(store, OUTPUT, run).write("part-00000", "", blocks)


def written(store):
    return {key: store.get(key).values for key in store.list("n:")}


@pytest.mark.parametrize("leaders", [1, 2])
def test_only_winners_write_and_no_part_is_left(leaders, store, tmp_path):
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


def test_the_last_value_of_a_key_stays():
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


def test_a_failed_commit_says_that_some_keys_may_be_written(store):
    kept, lost = part_of(store, "r", [("a", 1)]), part_of(store, "r", [("b", 1)])
    output = keys.KeysOutput(store, OUTPUT, "r")
    output.discard(lost)
    with pytest.raises(JobError, match="only some keys of keys:n: may be written"):
        output.commit([kept, lost], {})


def test_values_are_bytes_texts_or_json_in_frames_of_any_size():
    store, large = MemoryStore(), bytes(3 << 20)
    part = part_of(store, "r", [(7, large), (b"b", "é")], [("c", {"x": [1.5, None]})])
    keys.KeysOutput(store, OUTPUT, "r").commit([part], {})
    assert written(store) == {
        "n:7": (large,),
        "n:b": ("é".encode(),),
        "n:c": (b'{"x":[1.5,null]}',),
    }


@pytest.mark.parametrize("pair", [((1, 2), 0), (None, 0), ("k" * 5000, 0), ("k", object())])
def test_a_pair_that_is_no_key_fails_its_task(pair):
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
