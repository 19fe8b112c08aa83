"""A small job output is sent inline with the master's reply, even later or after a takeover."""

import base64
import io
import json
import time
from types import SimpleNamespace

import msgspec
import pytest

from dynamo import files
from dynamo.cli.jobs import waiting
from mapreduce.cluster import inline_output, records
from mapreduce.data.outputs.store import StoreOutput
from mapreduce.engine.plan import store_keys
from mapreduce.engine.scheduling.events import JobState
from mapreduce.errors import JobError
from tests.mapreduce.cluster.master.succession import (
    SOURCE,
    GatedStore,
    TaskServer,
    ended,
    output,
    parts,
    succession,
    with_input_files,
)
from tests.mapreduce.specs import job_spec
from tests.support.waiting import DEADLINE_S, yield_until

SMALL = [b"first result\n", b"second result\n"]
LARGE = [SMALL[0], b"in a chunk\n" * 100]


class RecordingStore(GatedStore):
    """A store that records the keys of durable writes, except server logs and the worker list."""

    def __init__(self):
        super().__init__()
        self.writes = []

    def _write_many(self, items, options):
        self._note(list(items), options)
        return {key: GatedStore._write(self, key, value, options) for key, value in items.items()}

    def _write(self, key, value, options):
        return self._write_many({key: value}, options)[key]

    def _note(self, keys, options):
        keys = [key for key in keys if ".servers:" not in key and key != store_keys.WORKERS]
        if keys and options.durable is not False:
            self.writes.append(keys)


@pytest.fixture
def store():
    return with_input_files(RecordingStore())


@pytest.fixture
def masters(store, tmp_path, monkeypatch):
    monkeypatch.setattr("mapreduce.cluster.master.calls.worker_service.HOLD_S", 0.002)
    monkeypatch.setattr("mapreduce.cluster.master.stored.journal.LINGER_S", DEADLINE_S)
    with succession(store, tmp_path) as masters:
        yield masters
        store.open()


class Action:
    """A started job with two tasks, submitted as a dataset action would submit it."""

    def __init__(self, masters, **options):
        self.store, self.term, self.worker = masters.store, masters.lead(), TaskServer()
        self.worker.report(self.term)
        self.store.writes.clear()
        options = {"is_attached": True, "accepts_inline_output": True, **options}
        spec = job_spec("wc", reducers=0, split_bytes=6, output="/out/wc", **options)
        self.run = self.term.requests.submit_job(spec, SOURCE).run

    def finish(self, texts=SMALL):
        """Finish the tasks in reverse order, and return the master's reply to `await_job`."""
        attempts = [task.attempt for task in self.worker.report(self.term).run][::-1]
        self.worker.report(
            self.term, *(ended(self.store, a, texts[a.task.index]) for a in attempts)
        )
        return answer_of(self.term)


def answer_of(term):
    yield_until(lambda: term.requests.record("wc").state.ended, "the end of the job")
    return term.requests.await_job("wc", 0.0)


def await_cleanup(term):
    yield_until(lambda: all(run.is_closed for run in term.dispatcher.tracker.runs()), "the cleanup")


def texts_in(store, answer):
    folder = StoreOutput(store, answer.output)
    return [b"".join(folder.read_part(part)) for part in inline_output.read(store, answer)]


def test_inline_output_takes_two_durable_writes_before_the_reply_and_three_after(masters, store):
    action = Action(masters)
    store.closed_for = store_keys.past_run("wc")
    assert texts_in(store, action.finish()) == SMALL
    yield_until(lambda: store.waiting, "the first write of the cleanup")
    assert len(store.writes[:-1]) == 2
    store.open()
    await_cleanup(action.term)
    journal = action.term.dispatcher.journal
    yield_until(lambda: journal.kept == journal.noted, "the discarding of the journal")
    assert len(store.writes) == 5
    assert all(key.startswith(store_keys.JOBS) for keys in store.writes for key in keys)


@pytest.mark.slow
@pytest.mark.parametrize("dies_at", ["job:wc:history:", "job:{run}.output", "job:wc:status", ""])
def test_next_leader_returns_the_inline_output_of_a_lost_reply(masters, store, dies_at):
    action = Action(masters)
    store.closed_for = dies_at.format(run=action.run)
    action.finish()
    if dies_at:
        yield_until(lambda: store.waiting, "the leader's last write")
    else:
        await_cleanup(action.term)
    action.term.dispatcher.stop()
    store.closed_for = ""
    term = masters.lead()
    assert texts_in(store, answer_of(term)) == SMALL
    await_cleanup(term)
    assert texts_in(store, answer_of(masters.lead())) == SMALL
    assert output(store) == {}


def test_inline_output_is_read_from_the_store_if_the_record_omits_it(masters, store):
    action = Action(masters)
    answer = action.finish()
    await_cleanup(action.term)
    assert texts_in(store, msgspec.structs.replace(answer, inline_output=b"")) == SMALL


def test_json_status_and_job_list_omit_the_inline_output(masters, store, capsys):
    action = Action(masters)
    store.closed_for = store_keys.past_run("wc")
    answer = msgspec.to_builtins(action.finish())
    to = SimpleNamespace(store=store, master=SimpleNamespace(await_job=lambda *_: answer))
    waiting.wait_and_tell(to, "wc", details=False, as_json=True)
    (listed,) = msgspec.to_builtins(action.term.requests.jobs())
    shown = json.loads(capsys.readouterr().out)
    assert answer.keys() - shown.keys() == answer.keys() - listed.keys() == {"inline_output"}


@pytest.mark.slow
def test_inline_output_expires_after_a_day(masters, store):
    action = Action(masters)
    store.closed_for = store_keys.past_run("wc")
    forms = SMALL[0], base64.b64encode(action.finish().inline_output)
    store.open()

    def holders():
        readings = store.multi_get(list(store.list(""))).items()
        return [key for key, one in readings if any(form in (one.value or b"") for form in forms)]

    await_cleanup(action.term)
    yield_until(lambda: holders() == [store_keys.inline_output(action.run)], "the journal's end")
    store._clock = lambda: time.time() + inline_output.KEPT_S + 1
    assert holders() == []
    with pytest.raises(JobError, match="kept for only 24 hours; run the action again"):
        texts_in(store, answer_of(action.term))


def test_removing_a_job_deletes_its_inline_output_but_no_files(masters, store):
    files.write(store, "/out/wc/part-00000", io.BytesIO(b"another's"))
    action = Action(masters)
    action.finish()
    with pytest.raises(JobError, match=r"has no files.*results\(\)"):
        action.term.requests.output("wc")
    action.term.requests.remove_job("wc", True)
    assert not store.get(store_keys.inline_output(action.run)).values
    assert parts(store) == [b"another's"]


@pytest.mark.parametrize(
    ("texts", "options"),
    [
        (LARGE, {}),
        (SMALL, {"accepts_inline_output": False}),
        (SMALL, {"is_attached": False}),
        (SMALL, {"merged": True}),
    ],
)
def test_output_that_cannot_be_inline_is_written_to_its_folder(masters, store, texts, options):
    assert not Action(masters, **options).finish(texts).has_inline_output
    assert b"".join(parts(store)) == b"".join(texts)


def test_inline_output_limit_applies_to_the_total_size_of_the_parts(store):
    part = StoreOutput(store, "/out", "run").write("part-00000", "", [(SMALL[0], 1)])
    assert inline_output.fits([part] * 1000)
    assert not inline_output.fits([part] * (inline_output.LIMIT_BYTES // len(part.token)))


@pytest.mark.slow
def test_large_output_fails_instead_of_overwriting_an_existing_folder(masters, store):
    files.write(store, "/out/wc/part-00000", io.BytesIO(b"another's"))
    action = Action(masters)
    answer = action.finish(LARGE)
    assert answer.state is JobState.FAILED
    assert "/out/wc" in answer.error
    await_cleanup(action.term)
    assert parts(store) == [b"another's"]


@pytest.mark.slow
def test_restarted_action_writes_a_folder_instead_of_inline_output(masters, store):
    action = Action(masters)
    action.term.requests.kill_job("wc")
    await_cleanup(action.term)
    assert not records.read(store, "wc").has_inline_output
    action.term.requests.run_job("wc")
    assert not action.finish().has_inline_output
    assert parts(store) == SMALL
