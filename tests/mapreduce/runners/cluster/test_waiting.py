"""Waiting for a job's end, from what a master answers, or does not."""

from collections.abc import Iterator

import pytest

from dynamo.errors import BatchFailed, Unreachable
from mapreduce.runners.cluster import outages, polling
from tests.mapreduce.features.report.records import record
from tests.support.waiting import FOREVER_S


def asker(*answers: str):
    """Asks a master that gives these states; for "" none answers."""
    states: Iterator[str] = iter(answers)

    def ask():
        if state := next(states):
            return record(state)
        raise Unreachable("no master answers")

    return ask


@pytest.fixture(autouse=True)
def no_pauses(monkeypatch):
    monkeypatch.setattr(outages, "ASK_AGAIN_S", 0)


def test_a_master_that_is_away_for_a_moment_is_waited_for_in_silence(monkeypatch, capsys):
    monkeypatch.setattr(outages, "BRIEF_S", FOREVER_S)
    ask = asker("running", "", "", "running", "succeeded", "never asked")
    states = [one.state for one in polling.records("wc", ask)]
    assert states == ["running", "running", "succeeded"]
    assert capsys.readouterr().err == ""


def test_a_longer_outage_and_its_end_are_told_once(monkeypatch, capsys):
    monkeypatch.setattr(outages, "BRIEF_S", -1)
    list(polling.records("wc", asker("running", "", "", "running", "succeeded")))
    assert capsys.readouterr().err.splitlines() == [
        "lost the cluster; job wc goes on; trying again for up to 600 s",
        "the cluster answers again",
    ]


def test_a_master_that_stays_away_is_an_error_after_two_tries_at_least(monkeypatch):
    monkeypatch.setattr(outages, "PATIENCE_S", -1)
    assert len(list(polling.records("wc", asker("running", "", "succeeded")))) == 2
    with pytest.raises(Unreachable, match="`mapreduce status wc --wait` waits for it again"):
        list(polling.records("wc", asker("running", "", "", "succeeded")))


def test_the_caller_may_give_up_sooner():
    with pytest.raises(Unreachable, match="job wc was not killed"):
        list(polling.records("wc", asker("", "succeeded"), lambda lost_s: True))


def test_a_store_that_does_not_answer_is_waited_for_too():
    errors = [BatchFailed("get", {}, {"/a": Unreachable("no node answered")})]

    def ask() -> str:
        if errors:
            raise errors.pop()
        return "stored"

    assert outages.about_job("wc", ask) == "stored"
