"""Tests for the state that a client keeps after a failed compare-and-set."""

from concurrent.futures import Future
from itertools import count
from types import SimpleNamespace

import pytest

from dynamo.errors import NotPermitted, OutcomeUnknown, Overloaded, Unreachable
from dynamo.net.client import round_errors
from dynamo.net.client.rounds import Rounds
from dynamo.protocol.messages import Get, Item, Put, RoundReply, Verdict


def write(rounds, error, raised):
    def begin(request, left_s):
        answer = Future()
        answer.set_exception(error)
        return answer

    with pytest.raises(raised):
        rounds.call(Put(0, (Item("key", b"value"),), 1.0), "", begin, timeout_s=0.0)


def read_is_a_round(rounds):
    ballots = []

    def begin(request, left_s):
        ballots.append(request.round.ballot)
        answer = Future()
        answer.set_result(RoundReply(0, Verdict.YES))
        return answer

    rounds.call(Get(0, ("key",)), "", begin, timeout_s=0.0)
    return any(ballots)


def test_read_after_a_refused_write_needs_no_paxos_round():
    rounds = Rounds(count().__next__)
    write(rounds, NotPermitted("a reader"), NotPermitted)
    assert not rounds._doubts._ballots
    assert not read_is_a_round(rounds)


def test_refused_write_does_not_resolve_an_earlier_unknown_outcome():
    rounds = Rounds(count().__next__)
    write(rounds, Unreachable("no reply"), OutcomeUnknown)
    write(rounds, NotPermitted("a reader"), NotPermitted)
    assert [read_is_a_round(rounds) for _ in range(2)] == [True, False]


@pytest.mark.parametrize(("outbid_at", "cause"), [(9.9, Overloaded), (0.1, Unreachable)])
def test_timeout_error_names_the_cause_that_took_the_most_time(outbid_at, cause, monkeypatch):
    clock = SimpleNamespace(monotonic=iter([0.0, outbid_at, 10.0]).__next__)
    monkeypatch.setattr(round_errors, "time", clock)
    setbacks = round_errors.Setbacks(Get(0, ("key",)))
    setbacks.add(RoundReply(0, Verdict.AGAIN, promised=7))
    setbacks.add(Unreachable("no answer"))
    with pytest.raises(cause):
        setbacks.raise_error(may_have_written=False)
