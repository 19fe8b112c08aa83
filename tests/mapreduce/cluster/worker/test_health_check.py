"""How a worker handles oversized reports, and the loss of files that its tasks need."""

import io
import shutil
import tempfile
from types import SimpleNamespace

import gevent
import msgspec
import pytest

from dynamo import files, keyfiles
from dynamo.cli.cluster.scoreboard import WORKER_CELLS
from dynamo.config import MasterConfig
from mapreduce.cluster import messages
from mapreduce.cluster.master.leadership import Leadership
from mapreduce.cluster.master.server import CALL_LIMIT_BYTES
from mapreduce.cluster.messages import FINISHED_BYTES, OUTCOME_BYTES, ReportReply
from mapreduce.cluster.worker import health_check, joining
from mapreduce.engine.processes import scratch
from mapreduce.engine.processes.worker_limits import UNLIMITED
from mapreduce.engine.scheduling.events import JobState
from mapreduce.features.outcomes import FullResult, Outcome
from tests.mapreduce.bench import Bench
from tests.mapreduce.cluster.serving import SingleNodeStore
from tests.mapreduce.cluster.worker.scripted_master import (
    SOURCE,
    TEXT,
    ScriptedMaster,
    served,
    working,
)
from tests.mapreduce.engine.scheduling.helpers import map_attempt
from tests.mapreduce.specs import job_spec
from tests.support.waiting import yield_until


def outcome_of_size(index, size_bytes):
    return Outcome(attempt=map_attempt(index), result=FullResult(worker="w" * size_bytes))


@pytest.mark.slow
def test_large_results_are_split_over_reports_and_pending_tasks_stay_listed(tmp_path):
    master = ScriptedMaster(ReportReply(term=1))
    outcomes = [outcome_of_size(index, FINISHED_BYTES // 3) for index in range(7)]
    with served(master) as address, working(tmp_path, address) as worker:
        yield_until(lambda: master.heard, "the first report")
        for outcome in outcomes:
            worker._on_done(outcome)
        # A slow report is overtaken by later ones, which may repeat results.
        yield_until(
            lambda: len({done.attempt for one in master.heard for done in one.finished}) == 7,
            "all results",
        )
    reports = sorted((one for one in master.heard if one.finished), key=lambda one: one.number)
    assert max(len(messages.encode(one)) for one in reports) < FINISHED_BYTES
    first = [outcome.attempt for outcome in reports[0].finished]
    assert [*first, *reports[0].running] == [outcome.attempt for outcome in outcomes]


@pytest.mark.slow
def test_task_result_too_large_for_a_report_becomes_a_failure():
    small, large, huge = (
        outcome_of_size(0, 1),
        outcome_of_size(1, 2 * FINISHED_BYTES),
        outcome_of_size(2, OUTCOME_BYTES),
    )
    assert messages.for_one_report([small, large]) == [small]
    assert messages.for_one_report([large, small]) == [large]
    [failed] = messages.for_one_report([huge, small])
    assert (failed.attempt, failed.result) == (huge.attempt, None)
    assert "over the limit of 16,777,216" in failed.error
    assert OUTCOME_BYTES < CALL_LIMIT_BYTES


@pytest.fixture
def temporary(tmp_path, monkeypatch):
    """Redirect the system's temporary folder to a new folder, and return its path."""
    folder = tmp_path / "tmp"
    folder.mkdir()
    monkeypatch.setenv("TMPDIR", str(folder))
    monkeypatch.setattr(tempfile, "tempdir", str(folder))
    return folder


@pytest.mark.slow
def test_scratch_folders_that_were_deleted_are_made_again(tmp_path, temporary):
    bench = Bench(tmp_path)
    uses_scratch = "import tempfile; tempfile.TemporaryFile().close()"
    with bench.executor:
        assert bench.run(uses_scratch).error == ""
        shutil.rmtree(temporary)
        assert bench.run(uses_scratch, number=2).error == ""
        assert list(temporary.glob(f"{scratch.PREFIX}*"))


def test_joined_worker_recreates_its_deleted_config_and_key_link(temporary, monkeypatch):
    path, key = temporary / "worker" / "cluster.ini", SimpleNamespace(path=temporary / "own.key")
    monkeypatch.setattr(joining, "KEEP_S", 0.002)
    keeping = gevent.spawn(joining._keep, path, "[cluster]\n", key)
    try:
        for _ in range(2):
            yield_until(path.exists, "its cluster.ini")
            assert path.read_text() == "[cluster]\n"
            assert path.with_name(keyfiles.SERVER_KEY).readlink() == key.path
            shutil.rmtree(temporary)
    finally:
        keeping.kill()


def test_health_check_reports_a_missing_python_executable(monkeypatch, tmp_path):
    own = health_check.Fitness(UNLIMITED)
    own.check()
    assert own.trouble == ""
    monkeypatch.setattr("sys.executable", str(tmp_path / "python"))
    own.check()
    assert own.trouble.startswith(f"{tmp_path}/python is gone")


@pytest.fixture
def term(tmp_path):
    (tmp_path / "store").mkdir()
    store = SingleNodeStore(tmp_path / "store")
    files.write(store, "/books/a", io.BytesIO(TEXT.encode()))
    leadership = Leadership("m1", [MasterConfig("m1", "127.0.0.1:1", "", tmp_path / "m1")], store)
    leadership.start()
    yield_until(lambda: leadership.leader_info.term, "its term")
    yield leadership.term
    leadership.stop()


class Leading:
    def __init__(self, term):
        self._hear = term.reports.report

    def report(self, data):
        return messages.encode(self._hear(messages.decode_report(data)))


@pytest.mark.slow
def test_unhealthy_worker_takes_no_tasks_until_it_recovers(
    term, tmp_path, temporary, monkeypatch, capfd
):
    monkeypatch.setattr(health_check, "AGAIN_S", 0.01)
    monkeypatch.setattr("mapreduce.cluster.master.calls.worker_service.HOLD_S", 0.02)
    requests = term.requests
    temporary.rmdir()
    temporary.touch()
    with served(Leading(term)) as address, working(tmp_path / "store", address):
        yield_until(requests.workers, "the worker")
        requests.submit_job(job_spec(reducers=0, max_attempts=3), SOURCE)
        yield_until(lambda: requests.workers()[0].trouble, "its trouble")
        [worker] = msgspec.to_builtins(requests.workers())
        assert WORKER_CELLS["state"](worker).startswith("unfit: it can't write temporary files")
        waits = {"all workers are drained or unfit": 1}
        yield_until(lambda: requests.record("wc").map.waits == waits, "the task to wait")
        temporary.unlink()
        yield_until(lambda: requests.record("wc").state.ended, "the end")
    assert requests.record("wc").state is JobState.SUCCEEDED
    assert "worker w1: it takes no tasks: it can't write" in capfd.readouterr().err
