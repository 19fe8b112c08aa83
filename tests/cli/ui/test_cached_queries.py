"""The dashboard shares each query among all browsers, and repeats slow queries less often."""

import threading
from types import SimpleNamespace

from dynamo.cli.ui import cached_queries
from dynamo.cli.ui.cached_queries import Answer, Question
from dynamo.errors import Unreachable
from mapreduce.errors import JobError
from tests.support.waiting import DEADLINE_S, wait_until


def test_concurrent_readers_share_one_query(monkeypatch) -> None:
    monkeypatch.setattr(cached_queries, "FIRST_WAIT_S", DEADLINE_S)
    calls = []
    may_answer = threading.Event()

    def ask() -> int:
        calls.append(1)
        may_answer.wait(DEADLINE_S)
        return 7

    asked = Question(ask)
    answers: list[Answer[int]] = []
    readers = [threading.Thread(target=lambda: answers.append(asked.answer())) for _ in range(8)]
    for reader in readers:
        reader.start()
    may_answer.set()
    for reader in readers:
        reader.join()
    assert [answer.value for answer in answers] == 8 * [7]
    assert len(calls) == 1


def test_query_does_not_run_until_its_answer_is_requested() -> None:
    calls = []
    asked = Question(lambda: calls.append(1), every_s=0.0)
    assert calls == []
    asked.answer()
    assert len(calls) == 1


def test_failed_query_returns_the_previous_answer_with_the_error() -> None:
    answers = iter([7])

    def ask() -> int:
        for answer in answers:
            return answer
        raise Unreachable("no master answers")

    asked = Question(ask, every_s=0.0)
    assert asked.answer()[:2] == (7, "")
    asked.ask_again()
    wait_until(lambda: asked.answer().error, "the second answer")
    assert asked.answer()[:2] == (7, "no master answers")


def test_answer_is_overdue_after_a_pause_until_its_refresh_ends(monkeypatch) -> None:
    may_answer = threading.Event()
    may_answer.set()
    asked = Question(lambda: may_answer.wait(DEADLINE_S))
    wait_until(lambda: asked.answer().value, "the first answer")
    assert not asked.answer().is_overdue
    may_answer.clear()
    monotonic = cached_queries.time.monotonic
    monkeypatch.setattr(cached_queries, "time", SimpleNamespace(monotonic=lambda: monotonic() + 15))
    answer = asked.answer()
    assert answer.value and answer.is_overdue
    may_answer.set()
    wait_until(lambda: not asked.answer().is_overdue, "the refresh")


def test_query_that_is_invalidated_while_running_is_repeated() -> None:
    may_answer = threading.Event()
    states = iter(["running", "paused"])

    def ask() -> str:
        state = next(states)
        may_answer.wait(DEADLINE_S)
        return state

    asked = Question(ask, every_s=3600.0)
    assert asked.answer().value is None
    asked.ask_again()  # the first query is still running
    may_answer.set()
    wait_until(lambda: asked.answer().value == "paused", "the new state")


def test_slow_query_is_repeated_less_often(monkeypatch) -> None:
    now = 1000.0
    monkeypatch.setattr(cached_queries.time, "monotonic", lambda: now)
    monkeypatch.setattr(cached_queries, "FIRST_WAIT_S", DEADLINE_S)
    monkeypatch.setattr(cached_queries, "NEXT_WAIT_S", DEADLINE_S)

    def ask() -> float:
        nonlocal now
        now += 2.0
        return now

    asked = Question(ask)
    first = asked.answer().value
    now += 7.0
    assert asked.answer().value == first
    now += 1.0
    assert asked.answer().value != first


def test_removed_job_is_no_longer_shown() -> None:
    jobs = ["wc"]

    def ask() -> str:
        if not jobs:
            raise JobError("no job 'wc'")
        return jobs.pop()

    question = Question(ask, every_s=0.0)
    wait_until(lambda: question.answer().is_missing, "the master's refusal")
    assert question.answer().value is None
