"""A master dies after each write of a commit in the format "files", and another takes over."""

import pytest
from msgspec.structs import replace

from dynamo.errors import Unreachable
from mapreduce.data.outputs.store import StoreOutput
from mapreduce.engine.scheduling.events import JobState
from mapreduce.features.outcomes import FullResult, Outcome
from tests.mapreduce.cluster.master.succession import SOURCE, TaskServer, output
from tests.mapreduce.cluster.master.test_cut_short import SPEC, cut, has_closed
from tests.mapreduce.cluster.master.test_last_good_output import masters  # noqa: F401
from tests.waiting import yield_until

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


@pytest.mark.slow
@pytest.mark.parametrize("old", [{}, OLD], ids=["first", "replacing"])
def test_the_next_leader_has_all_files_of_one_run(masters, old):  # noqa: F811
    workers, states = [], set()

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
        if mortal.writes_left % 2:  # it dies before it can give up the commit
            term.dispatcher.decisions.retract = lambda *arguments: None
        work(term, mortal.common, workers[-1], NEW, lambda: mortal.writes_left < 0)
        if mortal.writes_left < 0:
            raise Unreachable("the master is dead")

    for term, store in cut(masters, start, commit):
        record = work(term, store, TaskServer(), NEW)
        states.add(record.state)
        is_new = record.state is JobState.SUCCEEDED or "has replaced" in record.error
        expected = NEW if is_new else old
        found = {path.removeprefix("/out/wc/"): data for path, data in output(store).items()}
        assert not expected or (found.pop("_SUCCESS") and found.pop("_FILES"))
        assert found == {**expected, ".mine": b"mine"}
        assert (StoreOutput(store, SPEC.output).listed_names() or set()) == set(expected)
    assert states == {JobState.SUCCEEDED, JobState.FAILED}
