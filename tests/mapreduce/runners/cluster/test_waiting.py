"""Waiting for a job to end while the master or the store is sometimes unreachable."""

from collections.abc import Iterator

import pytest

from dynamo.errors import BatchFailed, Unreachable
from mapreduce.runners.cluster import outages, polling
from tests.mapreduce.features.report.records import record
from tests.support.waiting import FOREVER_S


def asker(*answers: str):
    """Return a function that reports each job state in turn, and raises `Unreachable` for ""."""
    states: Iterator[str] = iter(answers)

    def ask():
        if state := next(states):
            return record(state)
        raise Unreachable("no master answers")

    return ask


@pytest.fixture(autouse=True)
def no_pauses(monkeypatch):
    monkeypatch.setattr(outages, "ASK_AGAIN_S", 0)


def test_brief_master_outage_is_waited_out_silently(monkeypatch, capsys):
    monkeypatch.setattr(outages, "BRIEF_S", FOREVER_S)
    ask = asker("running", "", "", "running", "succeeded", "never asked")
    states = [one.state for one in polling.records("wc", ask)]
    assert states == ["running", "running", "succeeded"]
    assert capsys.readouterr().err == ""


def test_long_outage_and_the_recovery_are_each_reported_once(monkeypatch, capsys):
    monkeypatch.setattr(outages, "BRIEF_S", -1)
    list(polling.records("wc", asker("running", "", "", "running", "succeeded")))
    assert capsys.readouterr().err.splitlines() == [
        "lost the cluster; job wc goes on; trying again for up to 600 s",
        "the cluster answers again",
    ]


def test_permanent_master_outage_raises_after_at_least_two_tries(monkeypatch):
    monkeypatch.setattr(outages, "PATIENCE_S", -1)
    assert len(list(polling.records("wc", asker("running", "", "succeeded")))) == 2
    with pytest.raises(Unreachable, match="`mapreduce status wc --wait` waits for it again"):
        list(polling.records("wc", asker("running", "", "", "succeeded")))


def test_caller_can_stop_waiting_early_during_an_outage():
    with pytest.raises(Unreachable, match="job wc was not killed"):
        list(polling.records("wc", asker("", "succeeded"), lambda lost_s: True))


def test_request_is_retried_during_a_store_outage():
    errors = [BatchFailed("get", {}, {"/a": Unreachable("no node answered")})]

    def ask() -> str:
        if errors:
            raise errors.pop()
        return "stored"

    assert outages.about_job("wc", ask) == "stored"
