"""A master dies after each write of a commit in the format "files", and another takes over."""

import pytest
from msgspec.structs import replace

from dynamo.store import MemoryStore
from mapreduce.data.outputs.store import StoreOutput
from mapreduce.engine.scheduling.events import JobState
from mapreduce.features.outcomes import FullResult, Outcome
from tests.mapreduce.cluster.master.dying_masters import (
    SPEC,
    die_after_each_write,
    die_after_last_decisions,
    has_closed,
)
from tests.mapreduce.cluster.master.succession import (
    SOURCE,
    TaskServer,
    output,
    succession,
)
from tests.support.waiting import yield_until

OF_FILES = replace(SPEC, output_format="files", overwrite=True)
OLD, NEW = {"a/b.png": b"old", "gone": b"old"}, {"a/b.png": b"new", "c/d.png": b"new"}


def work(term, store, worker, contents, stop=lambda: False):
    def ended(attempt):
        name = list(contents)[attempt.task.index]
        folder = StoreOutput(store, SPEC.output, attempt.task.job.rpartition(".")[0])
        part = folder.write(f"./{name}", "", [(contents[name], 1)])
        return Outcome(attempt=attempt, result=FullResult(parts=(part,)))

    def step():
        worker.report(term, *map(ended, worker.running))
        return stop() or has_closed(term)

    yield_until(step, "the end of the run")
    return term.requests.record("wc")


@pytest.fixture
def masters(tmp_path, monkeypatch):
    monkeypatch.setattr("mapreduce.cluster.master.calls.worker_service.HOLD_S", 0.02)
    monkeypatch.setattr("mapreduce.cluster.master.stored.runs.COMMIT_TRIES", 1)
    monkeypatch.setattr("mapreduce.engine.runs.cleanup.CLEANUP_RETRY_S", 0)
    with succession(MemoryStore(), tmp_path) as masters:
        yield masters


def interrupted_commits(masters, old, last_decisions):
    """Yield the final record and the store, for each write at which a master can lose the store.

    `last_decisions` maps the number of that write to the decisions that the master still makes.
    """
    workers = []

    def start(term, store, worker):
        workers.append(worker)
        term.requests.submit_job(replace(OF_FILES, overwrite=bool(old)), SOURCE)
        StoreOutput(store, SPEC.output).mark(".mine", b"mine")
        if old:
            work(term, store, worker, old)
            term.requests.replace_job(OF_FILES, SOURCE)
            term.requests.run_job("wc")

    def commit(term):
        mortal = masters.store
        term.dispatcher.election.last_decisions = last_decisions(mortal.writes_left)
        work(term, mortal.common, workers[-1], NEW, lambda: mortal.writes_left < 0)
        if mortal.writes_left < 0:
            die_after_last_decisions(term)

    for term, store in die_after_each_write(masters, start, commit):
        yield work(term, store, TaskServer(), NEW), store


def check_files(store, expected):
    found = {path.removeprefix("/out/wc/"): data for path, data in output(store).items()}
    assert not expected or (found.pop("_SUCCESS") and found.pop("_FILES"))
    assert found == {**expected, ".mine": b"mine"}
    assert (StoreOutput(store, SPEC.output).listed_names() or set()) == set(expected)


@pytest.mark.max_cases(slow=1)
@pytest.mark.slow
@pytest.mark.parametrize("old", [{}, OLD], ids=["first", "replacing"])
def test_interrupted_commit_leaves_all_old_files_or_all_new_files(masters, old):
    states = set()
    for record, store in interrupted_commits(
        masters, old, lambda n: () if n % 2 else ("retract:",)
    ):
        states.add(record.state)
        is_new = record.state is JobState.SUCCEEDED or "has replaced" in record.error
        check_files(store, NEW if is_new else old)
    assert states == {JobState.SUCCEEDED, JobState.FAILED}


@pytest.mark.long
@pytest.mark.parametrize("old", [{}, OLD], ids=["first", "replacing"])
def test_error_describes_the_output_if_an_outage_prevents_the_rollback(masters, old):
    states = set()
    for record, store in interrupted_commits(masters, old, lambda _: ("retract:", "concluded:")):
        states.add(record.state)
        if record.state is JobState.SUCCEEDED:
            check_files(store, NEW)
        elif old:
            assert f"it is the new output if that file names the run {record.run}" in record.error
            is_new = record.run.encode() in output(store)["/out/wc/_SUCCESS"]
            check_files(store, NEW if is_new else old)
        else:
            assert "a part of its output may be visible and could not be removed" in record.error
            if "/out/wc/_SUCCESS" in output(store):
                assert all(output(store)[f"/out/wc/{name}"] == NEW[name] for name in NEW)
    assert states == {JobState.SUCCEEDED, JobState.FAILED}
